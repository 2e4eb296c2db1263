"""Operations on one timer, and on lists of timers."""

from __future__ import annotations

import inspect
import time
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Literal

from .. import models
from .._call import Call
from .._codec import Json, decode, enum_word
from .._time import Instant, Span, in_zone, parse_instant, seconds
from ..errors import InvalidArgumentError, NotFoundError, invalid
from ..records import CancelOutcome, Delivery, Explanation, Scheduled, Timer, scheduled_of, timer_of
from .base import BaseClient, Operation, Pages
from .newtimer import Days, Dialect, NewTimer, RequestBuilder

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

_FILTER_FIELDS = ("queue", "labels", "states", "due_from", "due_before", "search", "failing", "missed", "recurring")
FILTER_ARGUMENTS = {f"filter.{name}": name for name in _FILTER_FIELDS}


def filter_of(arguments: Mapping[str, object]) -> Json:
    """The filter among the arguments of an operation. What is not asked for is left out: older nodes would refuse it."""
    return {name: arguments[name] for name in _FILTER_FIELDS if arguments[name] is not False and arguments[name] != ""}


def _write(
    name: str, make_timer: Callable[P, NewTimer], doc: str,
) -> Callable[Concatenate[BaseClient, P], Operation[Scheduled]]:
    """Makes schedule, touch or apply. They have the signature of NewTimer, for type checkers and for help()."""
    def write(client: BaseClient, /, *args: P.args, **kwargs: P.kwargs) -> Operation[Scheduled]:
        timer = make_timer(*args, **kwargs)
        if name != "schedule" and timer.options.setdefault("if_exists", name) != name:
            raise invalid("if_exists", timer.options["if_exists"], f"not with {name}")
        builder = RequestBuilder(timer.options)
        return scheduled_of((yield Call("timers/schedule", builder.request(timer.id), builder.arguments)))

    write.__name__ = write.__qualname__ = name
    write.__doc__ = doc
    setattr(write, "__signature__", inspect.signature(NewTimer.__init__).replace(return_annotation="Scheduled"))
    return write


schedule = _write("schedule", NewTimer, "Schedules a timer. NewTimer explains the arguments.")
touch = _write("touch", NewTimer, "Makes a timer, or moves it to after from now: for idle time-outs and debounce.")
apply = _write("apply", NewTimer, "Declares a recurring timer: it changes what differs, or with plan=True nothing.")


def cancel_outcome(
    client: BaseClient, id: str, *, expected_revision: int | None = None, request_id: str = "",
) -> Operation[CancelOutcome]:
    """Cancels a timer, and says how far it had come: "cancelled", "firing" or "fired". Raises NotFoundError."""
    answer = yield Call("timers/cancel", {"id": id, "expected_revision": expected_revision, "request_id": request_id})
    outcome: CancelOutcome = enum_word("CancelOutcome", answer["outcome"])
    return outcome


def cancel(client: BaseClient, id: str, *, expected_revision: int | None = None, request_id: str = "") -> Operation[bool]:
    """Returns True if the timer will never be delivered, and False if it is unknown or was already delivered."""
    try:
        outcome = yield from cancel_outcome(client, id, expected_revision=expected_revision, request_id=request_id)
    except NotFoundError:
        return False
    return outcome == "cancelled"


def reschedule(
    client: BaseClient, id: str, *, after: Span | None = None, at: Instant | None = None, zone: str | None = None,
    expected_revision: int | None = None, request_id: str = "",
) -> Operation[models.RescheduleResponse]:
    """Moves a pending timer to another due time. Everything else stays."""
    if (after is None) == (at is None):
        raise invalid("after", after, "expected either after or at")
    request = {
        "id": id, "delay": after, "due": in_zone(at, zone) or at,
        "expected_revision": expected_revision, "request_id": request_id,
    }
    return decode(models.RescheduleResponse, (yield Call("timers/reschedule", request, {"delay": "after", "due": "at"})))


def pause(
    client: BaseClient, id: str, *, freeze: bool = False, expected_revision: int | None = None, request_id: str = "",
) -> Operation[models.PauseResponse]:
    """Keeps a timer from firing until resume. With freeze the time that is left stays, else the due time."""
    request = {"id": id, "freeze": freeze, "expected_revision": expected_revision, "request_id": request_id}
    return decode(models.PauseResponse, (yield Call("timers/pause", request)))


def resume(
    client: BaseClient, id: str, *, expected_revision: int | None = None, request_id: str = "",
) -> Operation[models.ResumeResponse]:
    """Lets a paused timer go on."""
    request = {"id": id, "expected_revision": expected_revision, "request_id": request_id}
    return decode(models.ResumeResponse, (yield Call("timers/resume", request)))


def fire(
    client: BaseClient, id: str, *, expected_revision: int | None = None, request_id: str = "",
) -> Operation[models.FireNowResponse]:
    """Makes a pending timer due at once. A recurring timer fires once more, and keeps its schedule."""
    request = {"id": id, "expected_revision": expected_revision, "request_id": request_id}
    return decode(models.FireNowResponse, (yield Call("timers/fireNow", request)))


def get(client: BaseClient, id: str) -> Operation[Timer | None]:
    """The timer, also one that has finished lately; None if it is not known."""
    try:
        answer = yield Call("timers/get", {"id": id})
    except NotFoundError:
        return None
    return timer_of(answer["timer"])


def explain(client: BaseClient, id: str) -> Operation[Explanation]:
    """The history of a timer: accepted, due, delivered, each failed attempt, and why it was late."""
    answer = yield Call("timers/explain", {"id": id})
    return Explanation(timer_of(answer["timer"]), [decode(models.Event, event) for event in answer.get("events", ())])


def runs(client: BaseClient, id: str) -> Operation[list[models.Run]]:
    """The runs of a timer, newest first: the one that is due or under way, and those that keep_runs has kept."""
    return decode(models.ListRunsResponse, (yield Call("timers/listRuns", {"id": id}))).runs


def list_timers(
    client: BaseClient, prefix: str = "", *, queue: str = "", labels: Mapping[str, str] | None = None,
    states: Sequence[str] = (), due_from: Instant | None = None, due_before: Instant | None = None,
    search: str = "", failing: bool = False, missed: bool = False, recurring: bool = False,
    sort: Literal["id", "due"] = "id",
) -> Pages[Timer]:
    """The timers that are not finished. search is a text that the ID contains. Pages are fetched as they are needed."""
    request = {"prefix": prefix, "filter": filter_of(locals()), "sort": None if sort == "id" else sort}
    return Pages(Call("timers/list", request, FILTER_ARGUMENTS), _timers_of)


def _timers_of(page: Json) -> list[Timer]:
    return [timer_of(timer) for timer in page.get("timers", ())]


def count(
    client: BaseClient, prefix: str = "", *, queue: str = "", labels: Mapping[str, str] | None = None,
    states: Sequence[str] = (), due_from: Instant | None = None, due_before: Instant | None = None,
    search: str = "", failing: bool = False, missed: bool = False, recurring: bool = False,
) -> Operation[int]:
    """Counts what list would list."""
    answer = yield Call("timers/count", {"prefix": prefix, "filter": filter_of(locals())}, FILTER_ARGUMENTS)
    return int(answer.get("count", 0))


def finished(
    client: BaseClient, prefix: str = "", *, search: str = "", queue: str = "", states: Sequence[str] = (),
    finished_from: Instant | None = None, finished_before: Instant | None = None,
) -> Pages[Timer]:
    """The finished timers that a namespace with a retention keeps, newest first. "-12h" is twelve hours ago."""
    request = {
        "prefix": prefix, "search": search, "queue": queue, "states": states,
        "finished_from": finished_from, "finished_before": finished_before,
    }
    return Pages(Call("timers/listFinished", request), _timers_of)


def preview(
    client: BaseClient, *, every: Span | None = None, cron: str | None = None, period: str | None = None,
    zone: str | None = None, dialect: Dialect | None = None, fixed_delay: bool | None = None,
    except_: Days | None = None, start: Instant | None = None, end: Instant | None = None,
    from_: Instant | None = None, count: int = 10,
) -> Operation[models.PreviewResponse]:
    """The next count due times of a rule. Nothing is scheduled."""
    builder = RequestBuilder({
        "every": every, "cron": cron, "period": period, "zone": zone, "dialect": dialect, "fixed_delay": fixed_delay,
        "except_": except_, "start": start, "end": end,
    })
    request = {"repeat": builder.parts["repeat"], "from": in_zone(from_, zone) or from_, "count": count}
    return decode(models.PreviewResponse, (yield Call("timers/preview", request, {**builder.arguments, "from": "from_"})))


def forecast(
    client: BaseClient, *, queue: str = "", from_: Instant | None = None, step: Span = "1m", steps: int = 60,
) -> Operation[models.ForecastResponse]:
    """Counts what falls due in the client's namespace, for each step of "1s", "1m" or "1h"."""
    request = {"namespace": client.namespace or "default", "queue": queue, "from": from_, "step": step, "steps": steps}
    return decode(models.ForecastResponse, (yield Call("cluster/forecast", request, {"from": "from_"})))


def extend(client: BaseClient, delivery: Delivery, lease: Span | None = None) -> Operation[bool]:
    """Gives a delivery more time, from now on. False says that it is no longer this worker's."""
    try:
        delivery._lease.wanted_until = time.monotonic() + seconds("lease", lease or 0)
    except InvalidArgumentError:
        pass  # a spelling that only the server reads, or refuses
    request = {"items": [{"token": delivery.token, "lease": lease}]}
    answer = yield Call("deliveries/extendLease", request, {"items.lease": "lease"})
    end = answer["results"][0].get("leaseEnd")
    if end:
        delivery._lease.end = parse_instant(end)
    return bool(end)


def call(client: BaseClient, path: str, /, **request: object) -> Operation[Json]:
    """Makes any call of /openapi.json, as call("cluster/status"), and returns its JSON.

    The client's namespace and a request ID are filled in wherever the request has none.
    """
    return (yield Call(path, request))
