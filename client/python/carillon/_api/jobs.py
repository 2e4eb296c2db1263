"""Operations on jobs, which change all timers that match a filter."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping, Sequence
from typing import Literal

from .. import models
from .._call import Call
from .._codec import decode
from .._time import Instant, Span, seconds
from ..errors import StillWaitingError, invalid
from .base import BaseClient, Operation
from .timers import FILTER_ARGUMENTS, filter_of

Action = Literal["cancel", "pause", "resume", "move", "fire", "redrive"]


def plan_job(
    client: BaseClient, action: Action, *, prefix: str = "", queue: str = "", labels: Mapping[str, str] | None = None,
    states: Sequence[str] = (), due_from: Instant | None = None, due_before: Instant | None = None, all: bool = False,
    search: str = "", failing: bool = False, missed: bool = False, recurring: bool = False,
    by: Span | None = None, to: Instant | None = None,
) -> Operation[models.JobPlan]:
    """Says how many timers start_job would change, and which of them is due first."""
    chosen = filter_of(locals())
    request = {"action": action, "prefix": prefix, "filter": chosen, "all": all, "by": by, "to": to}
    return decode(models.JobPlan, (yield Call("jobs/plan", request, FILTER_ARGUMENTS)))


def start_job(
    client: BaseClient, action: Action, *, prefix: str = "", queue: str = "", labels: Mapping[str, str] | None = None,
    states: Sequence[str] = (), due_from: Instant | None = None, due_before: Instant | None = None, all: bool = False,
    search: str = "", failing: bool = False, missed: bool = False, recurring: bool = False,
    by: Span | None = None, to: Instant | None = None, request_id: str = "",
) -> Operation[models.Job]:
    """Begins to change all timers that match. A move takes by or to. The job runs in the cluster: see wait_job."""
    chosen = filter_of(locals())
    request = {
        "action": action, "prefix": prefix, "filter": chosen, "all": all, "by": by, "to": to, "request_id": request_id,
    }
    return decode(models.Job, (yield Call("jobs/start", request, FILTER_ARGUMENTS)))


def jobs(client: BaseClient) -> Operation[list[models.Job]]:
    """The jobs that run, or ended within the last hour, oldest first."""
    return decode(models.ListJobsResponse, (yield Call("jobs/list", {}))).jobs


def wait_job(client: BaseClient, name: str, *, timeout: Span = math.inf) -> Operation[models.Job]:
    """Waits until a job, or its undo, has ended."""
    end, pause = time.monotonic() + seconds("timeout", timeout), 0.05
    while True:
        job = next((job for job in (yield from jobs(client)) if job.name == name), None)
        if job is None:
            raise invalid("name", name, "expected a job that is running or has ended within the last hour")
        if job.state not in ("running", "undoing"):
            return job
        if time.monotonic() + pause > end:
            raise StillWaitingError(f"job {name} is still {job.state}", "STILL_WAITING")
        yield pause
        pause = min(2 * pause, 1)


def stop_job(client: BaseClient, name: str) -> Operation[models.Job]:
    """Ends a job where it is."""
    return decode(models.Job, (yield Call("jobs/stop", {"name": name})))


def undo_job(client: BaseClient, name: str) -> Operation[models.Job]:
    """Begins to take back what a job has done, up to an hour after its end."""
    return decode(models.Job, (yield Call("jobs/undo", {"name": name})))
