"""Takes deliveries while handlers are free, and ends in order."""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable

from .._call import ATTEMPT_TIMEOUT, jitter, log, retry_after
from .._codec import Json
from ..errors import (
    CarillonError, GatewayError, InvalidArgumentError, NotSupportedError, PermissionDeniedError, UnauthenticatedError,
)
from ..records import Delivery, delivery_of
from .answers import Answers
from .execution import Execution
from .handlers import Handler, Handlers
from .leases import Leases
from .session import Session
from .settings import Settings
from .supervisor import GRACE, Supervisor

_POLL = 1.0
"""Seconds that one receive waits. A stop lets it end, because an aborted answer would lose the deliveries in it."""
_MAX_RECEIVE = 1000
_MAX_UNSETTLED = 2000
"""With so many answers on their way the worker takes nothing more."""
_GATHER = 0.002
"""Under a backlog the worker waits these seconds for more free slots: a full receive costs little more than a small one."""
_LOOK_AGAIN = 0.1


class Pump:
    """All but stop and finished runs on the pump's own event loop."""

    def __init__(
        self, settings: Settings, handler: Handler, app_loop: Callable[[], asyncio.AbstractEventLoop],
        stop_wanted: Callable[[], bool], app_gone: Callable[[], bool],
    ) -> None:
        self._settings = settings
        self._stop_wanted = stop_wanted
        self._app_gone = app_gone
        self._handlers = Handlers(handler, settings.middleware, app_loop, self.finished)
        self._session = Session(settings.nodes, settings.token, app_loop)
        self._leases = Leases(self._session, settings.extend_for)
        self.supervisor = Supervisor(settings, self._handlers.start, self._answer)
        self._finished: deque[tuple[Execution, Json | None, str]] = deque()
        self._collect_scheduled = False
        self._changed: asyncio.Future[None] | None = None
        self._connected_at: float | None = None
        self._drain_end: float | None = None

    def stop(self, drain_timeout: float = math.inf) -> None:
        """Takes no more deliveries, and gives handlers at most so long. It may be called again with less."""
        end = time.monotonic() + min(drain_timeout, self._settings.drain_timeout)
        self._drain_end = end if self._drain_end is None else min(end, self._drain_end)

    def finished(self, execution: Execution, nack: Json | None, note: str) -> None:
        self._finished.append((execution, nack, note))
        if not self._collect_scheduled:
            self._collect_scheduled = True
            try:
                self._loop.call_soon_threadsafe(self._collect)
            except RuntimeError:
                log.warning("carillon: the handler of %r ended after the worker; its outcome is lost", execution.delivery.id)

    async def run(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._answers = Answers(self._session, self._settings.timeout, self._settled)
        self._session.spawn(self._supervise())
        try:
            await self._take_until_stopped()
        finally:
            self.stop()
            await self._drain()
            self._handlers.close()
            await self._session.close()

    async def _supervise(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_AGAIN)
            self._collect()  # a handler that has ended must not time out
            self.supervisor.check()
            if self._settings.health_file and not self.supervisor.stuck:
                self._settings.health_file.touch()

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
                await self._until(lambda: self.supervisor.running == 0, _GATHER)
            if self._stopping():
                return
            executions = await self._receive()
            self.supervisor.admit(executions)
            backlog = len(executions) > 1 and 2 * self.supervisor.running > concurrency

    def _has_capacity(self) -> bool:
        return self.supervisor.running < self._settings.concurrency and self._answers.unsettled < _MAX_UNSETTLED

    async def _receive(self) -> list[Execution]:
        settings, failures = self._settings, 0
        while not self._stopping():
            free = min(settings.concurrency - self.supervisor.running, _MAX_RECEIVE)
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

    def _accept(self, answer: Json) -> list[Execution]:
        if not isinstance(answer.get("deliveries"), list):
            raise GatewayError(f"the response is not Carillon's: {str(answer)[:200]}", "GATEWAY", 200)
        self._connected_at = time.monotonic()
        executions = []
        for raw in answer["deliveries"]:
            execution = Execution(delivery_of(raw))
            executions.append(execution)
            if not execution.delivery.at_most_once:
                self._leases.hold(execution, raw)
        return executions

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
            self.supervisor.ended(*self._finished.popleft())
        self._notify()

    def _answer(self, delivery: Delivery, nack: Json | None, note: str) -> None:
        self._leases.handled(delivery)
        self._answers.add(delivery, nack, note)

    def _settled(self, delivery: Delivery) -> None:
        self._leases.release(delivery)
        self._notify()

    async def _drain(self) -> None:
        supervisor = self.supervisor
        await self._until(lambda: not supervisor.unanswered() or self._drain_is_over())
        for delivery in supervisor.unanswered():
            log.warning("carillon: the handler of %r did not end in time; %s", delivery.id, _cost_of_failure(delivery))
        supervisor.cancel_all()
        await self._until(lambda: supervisor.running == 0, GRACE)
        await self._until(lambda: self._answers.unsettled == 0)
        self._leases.release_all()

    def _drain_is_over(self) -> bool:
        return self._stopping() and time.monotonic() >= (self._drain_end or 0)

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


def _cost_of_failure(delivery: Delivery) -> str:
    """The HTTP API cannot release a delivery, so a handler that a stop cuts off has failed."""
    if delivery.at_most_once:
        return "its timer is at most once, and is not delivered again"
    if delivery.last:
        return "that fails its last attempt, and leaves a dead letter"
    return "that fails its attempt, and its timer is delivered again"
