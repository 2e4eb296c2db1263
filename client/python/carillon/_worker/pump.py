"""Takes deliveries while handlers are free, and ends in order."""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .._call import ATTEMPT_TIMEOUT, jitter, log, retry_after
from .._codec import Json
from .._connection import Node, TokenSource
from .._time import parse_instant
from ..errors import (
    CarillonError, GatewayError, InvalidArgumentError, NotSupportedError, PermissionDeniedError, UnauthenticatedError,
)
from ..records import Delivery, delivery_of
from .answers import Answers
from .handlers import Handler, Handlers
from .leases import Leases
from .session import Session

_POLL = 1.0
"""Seconds that one receive waits. A stop lets it end, because an aborted answer would lose the deliveries in it."""
_MAX_RECEIVE = 1000
_MAX_UNSETTLED = 2000
"""With so many answers on their way the worker takes nothing more."""
_GATHER = 0.002
"""Under a backlog the worker waits these seconds for more free slots: a full receive costs little more than a small one."""
_LOOK_AGAIN = 0.1
_AFTER_CANCEL = 1.0


@dataclass(frozen=True)
class Settings:
    nodes: Sequence[Node]
    token: TokenSource
    namespace: str
    timeout: float
    queues: Sequence[str]
    concurrency: int
    extend_for: float
    drain_timeout: float


class Pump:
    """All but stop and finished runs on the pump's own event loop."""

    def __init__(
        self, settings: Settings, handler: Handler, app_loop: Callable[[], asyncio.AbstractEventLoop],
        stop_wanted: Callable[[], bool], app_gone: Callable[[], bool],
    ) -> None:
        self._settings = settings
        self._stop_wanted = stop_wanted
        self._app_gone = app_gone
        self._handlers = Handlers(handler, app_loop, self.finished)
        self._session = Session(settings.nodes, settings.token, app_loop)
        self._leases = Leases(self._session, settings.extend_for)
        self._finished: deque[tuple[Delivery, Json | None, str]] = deque()
        self._collect_scheduled = False
        self._changed: asyncio.Future[None] | None = None
        self._running = 0
        self._connected_at: float | None = None
        self._drain_end: float | None = None

    def stop(self, drain_timeout: float = math.inf) -> None:
        """Takes no more deliveries, and gives handlers at most so long. It may be called again with less."""
        end = time.monotonic() + min(drain_timeout, self._settings.drain_timeout)
        self._drain_end = end if self._drain_end is None else min(end, self._drain_end)

    def finished(self, delivery: Delivery, nack: Json | None, note: str) -> None:
        self._finished.append((delivery, nack, note))
        if not self._collect_scheduled:
            self._collect_scheduled = True
            try:
                self._loop.call_soon_threadsafe(self._collect)
            except RuntimeError:
                log.warning("carillon: failed to ack or nack %r: its handler ended after the worker", delivery.id)

    async def run(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._answers = Answers(self._session, self._settings.timeout, self._settled)
        try:
            await self._take_until_stopped()
        finally:
            self.stop()
            await self._drain()
            self._handlers.close()
            await self._session.close()

    def _stopping(self) -> bool:
        if self._drain_end is None and self._stop_wanted():
            self.stop()
        if self._app_gone():
            self.stop(0)
        return self._drain_end is not None

    async def _take_until_stopped(self) -> None:
        concurrency, backlog = self._settings.concurrency, False
        while True:
            await self._until(lambda: self._stopping() or self._has_capacity())
            if backlog:
                await self._until(lambda: self._running == 0, _GATHER)
            if self._stopping():
                return
            deliveries, backlog = await self._receive(), False
            if deliveries:
                self._running += len(deliveries)
                backlog = len(deliveries) > 1 and 2 * self._running > concurrency
                self._handlers.start(deliveries, self._running)

    def _has_capacity(self) -> bool:
        return self._running < self._settings.concurrency and self._answers.unsettled < _MAX_UNSETTLED

    async def _receive(self) -> list[Delivery]:
        settings, failures = self._settings, 0
        while not self._stopping():
            free = min(settings.concurrency - self._running, _MAX_RECEIVE)
            request = {"namespace": settings.namespace, "queues": settings.queues, "max": free, "wait": f"{_POLL}s"}
            try:
                return self._accept(await self._session.post("deliveries/receive", request, _POLL + ATTEMPT_TIMEOUT))
            except CarillonError as error:
                if self._is_final(error, failures):
                    raise
                failures += 1
                self._session.log_retry("receiving", error)
                rounds = (failures - 1) // len(settings.nodes)  # each node is tried before the pause grows
                pause = max(jitter(min(0.05 * 2 ** min(rounds, 5), 1)), retry_after(error))
                await self._until(self._stopping, pause)
        return []

    def _accept(self, answer: Json) -> list[Delivery]:
        if not isinstance(answer.get("deliveries"), list):
            raise GatewayError(f"the response is not Carillon's: {str(answer)[:200]}", "GATEWAY", 200)
        self._connected_at = time.monotonic()
        deliveries = []
        for raw in answer["deliveries"]:
            delivery = delivery_of(raw)
            deliveries.append(delivery)
            if not delivery.at_most_once:
                # Both are by the leader's clock, so the difference is right whatever our own clock says.
                length = parse_instant(raw["leaseEnd"]) - parse_instant(raw["handedOut"])
                self._leases.hold(delivery, raw.get("shard", 0), length.total_seconds())
        return deliveries

    def _is_final(self, error: CarillonError, failures: int) -> bool:
        """A worker that is set up wrongly fails at its start. One that has worked ends only for what cannot heal."""
        if isinstance(error, (InvalidArgumentError, NotSupportedError)):
            return True
        denied = isinstance(error, (UnauthenticatedError, PermissionDeniedError))
        if self._connected_at is None:
            if denied:
                return failures > 0 or not self._session.token_changes
            speaks_no_http = isinstance(error, GatewayError) and not error.status
            return (error.reason == "TLS" or speaks_no_http) and failures + 1 >= len(self._settings.nodes)
        if not denied or self._session.token_changes or error.reason == "CERTIFICATE_MISSING":
            return False
        # A node that has just started may not know a token yet.
        return error.reason != "TOKEN_INVALID" or time.monotonic() - self._connected_at > self._settings.timeout

    def _collect(self) -> None:
        self._collect_scheduled = False
        while self._finished:
            delivery, nack, note = self._finished.popleft()
            self._running -= 1
            self._leases.handled(delivery)
            self._answers.add(delivery, nack, note)
        self._notify()

    def _settled(self, delivery: Delivery) -> None:
        self._leases.release(delivery)
        self._notify()

    async def _drain(self) -> None:
        await self._until(lambda: self._running == 0 or self._stopping() and time.monotonic() >= (self._drain_end or 0))
        if self._running:
            log.warning("carillon: %d handlers did not end in time; their timers are delivered again", self._running)
            self._handlers.cancel()
            await self._until(lambda: self._running == 0, _AFTER_CANCEL)
        await self._until(lambda: self._answers.unsettled == 0)
        self._leases.release_all()

    async def _until(self, condition: Callable[[], bool], timeout: float = math.inf) -> None:
        """Waits for a condition. Nobody announces a stop, so it also looks ten times a second."""
        end = time.monotonic() + timeout
        while not condition() and (left := end - time.monotonic()) > 0:
            self._changed = self._loop.create_future()
            alarm = self._loop.call_later(min(left, _LOOK_AGAIN), self._notify)
            await self._changed
            alarm.cancel()

    def _notify(self) -> None:
        if self._changed is not None and not self._changed.done():
            self._changed.set_result(None)
