"""What the client hands to a program: timers, deliveries and the results of writes. models has the other answers."""

from __future__ import annotations

import base64
import json
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from . import models
from ._codec import Json, decode, enum_word
from ._errortext import frames_of, message_of
from ._time import parse_instant

CancelOutcome = Literal["cancelled", "firing", "fired"]
"""cancelled: no delivery starts afterwards. firing: one had started, and no further one starts. fired: it was acked."""
State = Literal["pending", "firing", "paused", "fired", "cancelled", "dead", "expired"]


@dataclass(frozen=True)
class Scheduled:
    due: datetime
    revision: int
    kept: bool
    """With if_exists="keep": the timer was there already."""
    effect: str
    """Of touch: made, moved, at_bound or fired_before. Of apply: made, changed or unchanged."""
    warnings: tuple[str, ...] = ()
    """What was accepted, but is probably not what was meant."""
    raw: Json = field(default_factory=dict, repr=False, compare=False)

    @property
    def details(self) -> models.ScheduleResponse:
        """All fields of the answer, such as the changes of an apply."""
        return decode(models.ScheduleResponse, self.raw)


class Payload:
    """Reads the payload of a record."""

    payload: bytes

    @property
    def text(self) -> str:
        return self.payload.decode()

    def json(self) -> Any:
        return json.loads(self.payload)


@dataclass(frozen=True)
class _Content(Payload):
    id: str
    queue: str
    payload: bytes
    content_type: str
    headers: dict[str, str]
    labels: dict[str, str]


@dataclass(frozen=True)
class Timer(_Content):
    """A timer as the cluster keeps it."""

    state: State
    due: datetime | None
    revision: int
    failed_attempts: int
    last_error: str
    raw: Json = field(repr=False)

    @property
    def last_error_frames(self) -> list[str]:
        """Where last_error was raised, the innermost frame first."""
        return frames_of(self.raw.get("lastError", ""))

    @property
    def retrying(self) -> bool:
        """An attempt has failed, and the next is awaited or under way."""
        return bool(self.raw.get("retrying"))

    @property
    def failing(self) -> bool:
        """The timer is retrying, or no run has succeeded since one failed."""
        return bool(self.raw.get("failing"))

    @property
    def missed(self) -> models.Missed | None:
        """Set from when succeed_within has passed until the next success."""
        return self.details.missed

    @property
    def failures_in_a_row(self) -> int:
        """The failed attempts since the last success, over all runs."""
        return self.details.failures_in_a_row

    @property
    def last_success(self) -> datetime | None:
        """When a run was last acked; kept of a recurring timer, and with keep_runs, succeed_within or notify."""
        return self.details.last_success

    @property
    def last_failure(self) -> datetime | None:
        """When an attempt last failed."""
        return self.details.last_failure

    @property
    def last_failure_error(self) -> str:
        """The error of last_failure. Unlike last_error, it outlasts its run."""
        return message_of(self.details.last_failure_error)

    @property
    def details(self) -> models.TimerStatus:
        """All fields of the contract, such as details.timer.repeat and details.recent_outcomes."""
        return decode(models.TimerStatus, self.raw)


@dataclass(frozen=True)
class Explanation:
    timer: Timer
    events: list[models.Event]


@dataclass(frozen=True)
class DeadLetter(_Content):
    key: str
    """Names the dead letter for redrive and purge."""
    reason: Literal["attempts", "refused"]
    last_error: str
    attempts: int
    died: datetime
    raw: Json = field(repr=False)

    @property
    def last_error_frames(self) -> list[str]:
        """Where last_error was raised, the innermost frame first."""
        return frames_of(self.raw.get("lastError", ""))

    @property
    def details(self) -> models.DeadLetter:
        return decode(models.DeadLetter, self.raw)


@dataclass(frozen=True)
class DeadLetterResult:
    """What a redrive or a purge has done."""

    count: int
    failed: list[models.LetterError]
    """The dead letters that stay, each with the reason."""


@dataclass
class Lease:
    """What a handler and its worker both know about the lease of a delivery."""

    lost: bool = False
    cancelled: bool = False
    """The time limit or the drain time-out is over."""
    end: datetime | None = None
    """By the leader's clock, as of the last extension."""
    wanted_until: float = 0
    """The end that Client.extend has asked for, by time.monotonic. The worker's own extensions never shorten it."""


@dataclass(frozen=True)
class Delivery(_Content):
    """One attempt to hand a timer to a consumer. For one timer (epoch, revision, attempt) only grows."""

    due: datetime
    epoch: int
    revision: int
    attempt: int
    last: bool
    """True if a failure of this attempt sends the timer to the dead letters."""
    token: str = field(repr=False)
    namespace: str = "default"
    dedup_key: str = ""
    """The same for all attempts of one run of a timer, and different for every other run."""
    at_most_once: bool = False
    _lease: Lease = field(default_factory=Lease, repr=False, compare=False)
    wants_note: bool = False
    """True if the timer keeps its runs. What the handler returns then becomes the run's note."""

    @property
    def lease_lost(self) -> bool:
        """True once the worker knows that the timer is, or will be, delivered again."""
        return self._lease.lost

    @property
    def should_stop(self) -> bool:
        """True once the time limit or the drain time-out is over, or the lease is lost. A long handler should raise then."""
        return self._lease.cancelled or self._lease.lost


def scheduled_of(raw: Json) -> Scheduled:
    return Scheduled(
        due=parse_instant(raw["due"]),
        revision=int(raw.get("revision", 0)),
        kept=raw.get("kept", False),
        effect=enum_word("Effect", raw.get("effect")),
        warnings=tuple(raw.get("warnings", ())),
        raw=raw,
    )


def _content_of(raw: Json) -> tuple[str, str, bytes, str, dict[str, str], dict[str, str]]:
    return (
        raw["id"], raw.get("queue", ""), base64.b64decode(raw.get("payload", "")), raw.get("contentType", ""),
        raw.get("headers", {}), raw.get("labels", {}),
    )


def timer_of(raw: Json) -> Timer:
    due = raw.get("nextDue") or raw["timer"].get("due")
    return Timer(
        *_content_of(raw["timer"]),
        state=enum_word("State", raw["state"]),
        due=parse_instant(due) if due else None,
        revision=int(raw.get("revision", 0)),
        failed_attempts=raw.get("attempt", 0),
        last_error=message_of(raw.get("lastError", "")),
        raw=raw,
    )


def dead_letter_of(raw: Json) -> DeadLetter:
    return DeadLetter(
        *_content_of(raw["timer"]),
        key=raw["key"],
        reason=enum_word("DeadReason", raw.get("reason")),
        last_error=message_of(raw.get("lastError", "")),
        attempts=raw.get("attempts", 0),
        died=parse_instant(raw["died"]),
        raw=raw,
    )


def delivery_of(raw: Json) -> Delivery:
    due, namespace = parse_instant(raw["due"]), raw.get("namespace", "default")
    run = raw.get("runId") or round(due.timestamp() * 1000)  # a node of an older version sends no run ID
    return Delivery(
        *_content_of(raw),
        due=due,
        epoch=int(raw["epoch"]),
        revision=int(raw["revision"]),
        attempt=raw["attempt"],
        last=raw.get("last", False),
        token=raw["token"],
        namespace=namespace,
        dedup_key=f"{namespace}/{raw['id']}#{run}",
        at_most_once="leaseEnd" not in raw,
        wants_note=raw.get("wantsNote", False),
    )
