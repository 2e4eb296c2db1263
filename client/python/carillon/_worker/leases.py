"""Extends the leases of deliveries from their arrival until they are settled."""

from __future__ import annotations

import asyncio
import math
import time
from collections import defaultdict
from dataclasses import dataclass

from .._call import ATTEMPT_TIMEOUT, log
from .._codec import Json
from .._time import parse_instant
from ..errors import CarillonError
from ..records import Delivery
from .execution import Execution
from .session import Session

_LONGEST_LEASE = 24 * 3600.0


@dataclass
class _Held:
    """All times are by time.monotonic."""

    execution: Execution
    shard: int
    length: float
    """The timer's lease, in seconds."""
    clock_offset: float
    """Added to a Unix time of the leader, it gives our time for it, or a slightly later one."""
    next_extension: float
    handled: bool = False
    running_out: bool = False

    @property
    def delivery(self) -> Delivery:
        return self.execution.delivery

    def end(self) -> float:
        lease = self.delivery._lease
        return max(lease.end.timestamp() + self.clock_offset if lease.end else 0, lease.wanted_until)


class Leases:
    """A lease is extended each time a third of it has passed, which leaves time to try other nodes."""

    def __init__(self, session: Session, extend_for: float) -> None:
        self._session = session
        self._extend_for = extend_for
        self._held: dict[str, _Held] = {}
        self._alarm: asyncio.TimerHandle | None = None
        self._alarm_at = math.inf

    def hold(self, execution: Execution, raw: Json) -> None:
        # Both are by the leader's clock, so the difference is right whatever our own clock says.
        start, end = parse_instant(raw["handedOut"]), parse_instant(raw["leaseEnd"])
        length, now = (end - start).total_seconds(), time.monotonic()
        execution.delivery._lease.end = end
        self._held[execution.delivery.token] = _Held(
            execution=execution,
            shard=raw.get("shard", 0),
            length=length,
            clock_offset=now - start.timestamp(),
            next_extension=now + length / 3,
        )
        self._wake_at(now + length / 3)

    def handled(self, delivery: Delivery) -> None:
        """The handler has ended. The lease is still needed until the answer is committed."""
        if delivery.token in self._held:
            self._held[delivery.token].handled = True

    def release(self, delivery: Delivery) -> None:
        self._held.pop(delivery.token, None)

    def release_all(self) -> None:
        self._held.clear()

    def _wake_at(self, at: float) -> None:
        if at < self._alarm_at:
            if self._alarm:
                self._alarm.cancel()
            self._alarm_at = at
            self._alarm = asyncio.get_running_loop().call_later(at - time.monotonic(), self._extend_due)

    def _extend_due(self) -> None:
        self._alarm_at, now = math.inf, time.monotonic()
        # One call for each shard: a call fails as a whole, and a shard without a leader must not cost the other leases.
        by_shard = defaultdict(list)
        for held in [*self._held.values()]:
            if held.next_extension - held.length / 12 > now:  # those that are nearly due come along
                continue
            if now - held.execution.since >= self._extend_for:
                self._let_run_out(held, now)
            else:
                held.next_extension = math.inf
                by_shard[held.shard].append(held)
        for batch in by_shard.values():
            for start in range(0, len(batch), 1000):
                self._session.spawn(self._extend(batch[start:start + 1000]))
        self._wake_at(min((held.next_extension for held in self._held.values()), default=math.inf))

    def _let_run_out(self, held: _Held, now: float) -> None:
        """After extend_for the lease is only watched, so that the handler learns of its end."""
        if not held.running_out and not held.handled and self._extend_for > 0:
            log.warning(
                "carillon: the handler of %r has run for longer than extend_for (%g s); its lease is no longer extended",
                held.delivery.id, self._extend_for,
            )
        held.running_out = True
        if now >= held.end():
            self._lose(held)
        else:
            held.next_extension = min(held.end(), now + held.length / 3)

    async def _extend(self, batch: list[_Held]) -> None:
        asked, shortest = time.monotonic(), min(held.length for held in batch)
        items = []
        for held in batch:
            length = min(max(held.length, held.delivery._lease.wanted_until - asked), _LONGEST_LEASE)
            items.append({"token": held.delivery.token, "lease": f"{length:.3f}s"})
        timeout = min(max(shortest / 4, 0.5), ATTEMPT_TIMEOUT)
        try:
            results = (await self._session.post("deliveries/extendLease", {"items": items}, timeout)).get("results", ())
        except CarillonError as error:
            self._session.log_retry("extending leases", error)
            results = ()
        for held, result in zip(batch, results):
            if "leaseEnd" in result:
                held.delivery._lease.end = parse_instant(result["leaseEnd"])
                held.next_extension = asked + held.length / 3
            else:
                self._lose(held)
        for held in batch[len(results):]:
            held.next_extension = time.monotonic() + min(held.length / 20, 0.5)
        self._wake_at(min(held.next_extension for held in batch))

    def _lose(self, held: _Held) -> None:
        if held.delivery.token in self._held and not held.handled:
            held.delivery._lease.lost = True
            log.warning(
                "carillon: the lease of %r (attempt %d) is lost while its handler runs: it has ended, the timer has "
                "changed, or the leader has died", held.delivery.id, held.delivery.attempt,
            )
        self.release(held.delivery)
