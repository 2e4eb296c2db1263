"""Keeps handlers that hang from taking the worker down with them.

A handler cannot be killed, so it holds its slot until it ends. Three rules bound the damage:

  1. At the time limit the attempt is nacked, and the handler is told to stop.
  2. A delivery waits, without a slot, while an earlier attempt or an overdue handler of its timer still runs.
  3. A handler that is overdue and does not end is reported as stuck.

A handler is overdue when it has timed out, or has outlasted extend_for and its lease.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence

from .._call import log
from .._codec import Json
from .._errortext import Stack, error_text
from ..records import Delivery
from .execution import Execution
from .settings import Settings

GRACE = 1.0
"""Seconds that a handler has to end, once it is told to."""


class Supervisor:
    """It runs on the pump's event loop. Only stuck is read from other threads."""

    def __init__(
        self, settings: Settings, start: Callable[[Sequence[Execution], int], None],
        answer: Callable[[Delivery, Json | None, str], None],
    ) -> None:
        self.running = 0
        """The slots that are taken."""
        self.stuck: tuple[str, ...] = ()
        self._settings = settings
        self._start = start
        self._answer = answer
        self._running: dict[str, list[Execution]] = {}  # by the timer's ID
        self._waiting: list[Execution] = []

    def admit(self, executions: Iterable[Execution]) -> None:
        ready = []
        for execution in executions:
            if self._must_wait(execution):
                delivery = execution.delivery
                log.warning("carillon: attempt %d of %r waits for an earlier handler to end", delivery.attempt, delivery.id)
                self._waiting.append(execution)
            else:
                self._take_slot(execution)
                ready.append(execution)
        if ready:
            self._start(ready, self.running)

    def ended(self, execution: Execution, nack: Json | None, note: str) -> None:
        id = execution.delivery.id
        self.running -= 1
        self._running[id].remove(execution)
        if not self._running[id]:
            del self._running[id]
        if not execution.timed_out:
            self._answer(execution.delivery, nack, note)
        if self._waiting:
            self._start_successor(id)

    def check(self) -> None:
        """Applies the rules that go by the clock."""
        now, limit = time.monotonic(), self._settings.time_limit
        for execution in [*self._waiting]:
            if execution.delivery.lease_lost:
                self._waiting.remove(execution)
            elif now - execution.since >= limit:
                self._waiting.remove(execution)
                self._fail(execution.delivery, "time limit exceeded: an earlier handler of this timer is still running")
        stuck = []
        for execution in self._all_running():
            if not execution.timed_out and execution.started_at is not None and now - execution.started_at >= limit:
                self._time_out(execution)
            if self._is_stuck(execution, now):
                stuck.append(execution.delivery.id)
        for id in {*stuck} - {*self.stuck}:
            log.error("carillon: the handler of %r is stuck; it holds a slot until it ends or the process restarts", id)
        self.stuck = tuple(stuck)

    def unanswered(self) -> list[Delivery]:
        """The deliveries that a stop has to wait for."""
        return [execution.delivery for execution in self._all_running() + self._waiting if not execution.timed_out]

    def cancel_all(self) -> None:
        while self._waiting:
            self._fail(self._waiting.pop().delivery, "the worker stops: an earlier handler of this timer is still running")
        for execution in self._all_running():
            if not execution.timed_out:  # a second cancellation would interrupt its clean-up
                execution.cancel()

    def _all_running(self) -> list[Execution]:
        return [execution for executions in self._running.values() for execution in executions]

    def _take_slot(self, execution: Execution) -> None:
        self.running += 1
        self._running.setdefault(execution.delivery.id, []).append(execution)

    def _must_wait(self, execution: Execution) -> bool:
        """Different runs of a timer may overlap, as when a handler replaces its own timer."""
        return any(
            _is_retry(execution.delivery, earlier.delivery) or self._is_overdue(earlier)
            for earlier in self._running.get(execution.delivery.id, ())
        )

    def _start_successor(self, id: str) -> None:
        for execution in self._waiting:
            if execution.delivery.id == id and not execution.delivery.lease_lost and not self._must_wait(execution):
                self._waiting.remove(execution)
                execution.since = time.monotonic()
                self.admit([execution])
                return

    def _is_overdue(self, execution: Execution) -> bool:
        """A lease that is lost in a failover says nothing about the handler."""
        outlasted = execution.delivery.lease_lost and time.monotonic() - execution.since >= self._settings.extend_for
        return execution.timed_out or outlasted

    def _is_stuck(self, execution: Execution, now: float) -> bool:
        if execution.stuck_at is None and self._is_overdue(execution):
            execution.stuck_at = now + GRACE
        return execution.stuck_at is not None and now >= execution.stuck_at

    def _time_out(self, execution: Execution) -> None:
        execution.timed_out = True
        message = f"time limit exceeded: the handler has run for more than {self._settings.time_limit:g} s"
        self._fail(execution.delivery, message, execution.stack())
        execution.cancel()

    def _fail(self, delivery: Delivery, message: str, stack: Stack = ()) -> None:
        text = error_text(message, stack)
        log.error("carillon: attempt %d of %r has failed: %s", delivery.attempt, delivery.id, text)
        self._answer(delivery, {"token": delivery.token, "error": text}, "")


def _is_retry(delivery: Delivery, earlier: Delivery) -> bool:
    return delivery.dedup_key == earlier.dedup_key and delivery.revision == earlier.revision
