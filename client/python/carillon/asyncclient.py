"""The client for asyncio."""

from __future__ import annotations

import asyncio
import functools
import inspect
import ssl
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any

from ._api import batches, clock, timers
from ._api import calendars as calendar_api
from ._api import jobs as job_api
from ._api import queues as queue_api
from ._api.base import BaseClient, Operation, Pages, T
from ._asynchttp import AsyncTransport
from ._call import Call
from ._codec import Json
from ._connection import Path, TokenSource
from ._time import Span
from ._worker.handlers import Handler
from .errors import CarillonError
from .worker import DEFAULT_CONCURRENCY, DEFAULT_EXTEND_FOR, AsyncWorker, settings_of

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")


def _method(
    operation: Callable[Concatenate[BaseClient, P], Operation[T]],
) -> Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]:
    async def method(client: AsyncClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await client._run(operation(client, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


def _paged(
    operation: Callable[Concatenate[BaseClient, P], Pages[T]],
) -> Callable[Concatenate[AsyncClient, P], AsyncIterator[T]]:
    async def method(client: AsyncClient, /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        pages = operation(client, *args, **kwargs)
        call: Call | None = pages.first
        while call is not None:
            page = await client._send(call)
            for item in pages.read(page):
                yield item
            call = pages.call_after(page)

    functools.update_wrapper(method, operation)
    return method


class AsyncClient(BaseClient):
    """Client for asyncio, with the same arguments and methods. A token function may be async.

    It may be made before the event loop runs, as at the top of a module.
    """

    def __init__(
        self, url: str | Sequence[str] = "", *, token: TokenSource = "", token_file: Path = "",
        namespace: str = "", tls: Path | ssl.SSLContext = "", timeout: Span = 30,
    ) -> None:
        super().__init__(url, token, token_file, namespace, tls, timeout)
        self._transport = AsyncTransport(self._nodes)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the idle connections of the running loop. Workers have their own."""
        await self._transport.close()

    async def work(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        extend_for: Span = DEFAULT_EXTEND_FOR, drain_timeout: Span | None = None, stop: asyncio.Event | None = None,
    ) -> None:
        """As Client.work, but async handlers run on this loop, and signals are left to the application.

        It stops gracefully when stop is set or its task is cancelled. A second cancellation cancels the handlers.
        """
        settings = settings_of(self, queues, concurrency, extend_for, drain_timeout)
        async with AsyncWorker(settings, handler, lambda: stop is not None and stop.is_set()) as worker:
            await worker.wait()

    def worker(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        extend_for: Span = DEFAULT_EXTEND_FOR, drain_timeout: Span | None = None,
    ) -> AsyncWorker:
        """As work, but in the background: use it in an async with statement, or await start and stop."""
        return AsyncWorker(settings_of(self, queues, concurrency, extend_for, drain_timeout), handler)

    async def _run(self, operation: Operation[T]) -> T:
        try:
            step = next(operation)
            while True:
                answer: Json = {}
                try:
                    if isinstance(step, Call):
                        answer = await self._send(step)
                    else:
                        await asyncio.sleep(step)
                except CarillonError as error:
                    step = operation.throw(error)
                else:
                    step = operation.send(answer)
        except StopIteration as end:
            result: T = end.value
            return result

    async def _send(self, call: Call) -> Json:
        attempts = self._attempts(call)
        while True:
            token = self._token() if callable(self._token) else self._token
            if inspect.isawaitable(token):
                token = await token
            try:
                return attempts.check(await self._transport.post(attempts.path, attempts.body, token, attempts.timeout()))
            except CarillonError as error:
                pause = attempts.pause_after(error)
            await asyncio.sleep(pause)

    schedule = _method(timers.schedule)
    touch = _method(timers.touch)
    apply = _method(timers.apply)
    reschedule = _method(timers.reschedule)
    pause = _method(timers.pause)
    resume = _method(timers.resume)
    fire = _method(timers.fire)
    cancel = _method(timers.cancel)
    cancel_outcome = _method(timers.cancel_outcome)
    get = _method(timers.get)
    list = _paged(timers.list_timers)
    count = _method(timers.count)
    explain = _method(timers.explain)
    preview = _method(timers.preview)
    forecast = _method(timers.forecast)
    extend = _method(timers.extend)
    call = _method(timers.call)

    schedule_batch = _method(batches.schedule_batch)
    schedule_atomic = _method(batches.schedule_atomic)
    cancel_batch = _method(batches.cancel_batch)
    cancel_atomic = _method(batches.cancel_atomic)

    queues = _paged(queue_api.queues)
    set_queue = _method(queue_api.set_queue)
    pause_queue = _method(queue_api.pause_queue)
    resume_queue = _method(queue_api.resume_queue)
    dead_letters = _paged(queue_api.dead_letters)
    redrive = _method(queue_api.redrive)
    purge = _method(queue_api.purge)

    calendars = _method(calendar_api.calendars)
    set_calendar = _method(calendar_api.set_calendar)
    delete_calendar = _method(calendar_api.delete_calendar)

    jobs = _method(job_api.jobs)
    plan_job = _method(job_api.plan_job)
    start_job = _method(job_api.start_job)
    wait_job = _method(job_api.wait_job)
    stop_job = _method(job_api.stop_job)
    undo_job = _method(job_api.undo_job)

    now = _method(clock.now)
    advance_clock = _method(clock.advance_clock)
