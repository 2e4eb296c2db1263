"""The client for asyncio."""

from __future__ import annotations

import asyncio
import inspect
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from typing import Any

from ._api.base import Operation, Pages, Steps, T
from ._api.methods import Methods, install
from ._asynchttp import AsyncTransport
from ._call import Attempts, Call
from ._codec import Json
from ._connection import Path, TokenSource
from ._time import Span
from ._worker.handlers import Handler
from ._worker.middleware import Middleware
from ._worker.settings import DEFAULT_CONCURRENCY, settings_of
from .errors import CarillonError, UnavailableError
from .worker import AsyncWorker


class AsyncClient(Methods):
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
        time_limit: Span | None = None, extend_for: Span | None = None, drain_timeout: Span | None = None,
        health_file: Path = "", middleware: Sequence[Middleware] = (), stop: asyncio.Event | None = None,
    ) -> None:
        """As Client.work, but async handlers run on this loop, and signals are left to the application.

        It stops gracefully when stop is set or its task is cancelled. A second cancellation cancels the handlers.
        """
        settings = settings_of(
            self, queues, concurrency=concurrency, time_limit=time_limit, extend_for=extend_for,
            drain_timeout=drain_timeout, health_file=health_file, middleware=middleware,
        )
        async with AsyncWorker(settings, handler, lambda: stop is not None and stop.is_set()) as worker:
            await worker.wait()

    def worker(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        time_limit: Span | None = None, extend_for: Span | None = None, drain_timeout: Span | None = None,
        health_file: Path = "", middleware: Sequence[Middleware] = (),
    ) -> AsyncWorker:
        """As work, but in the background: use it in an async with statement, or await start and stop."""
        settings = settings_of(
            self, queues, concurrency=concurrency, time_limit=time_limit, extend_for=extend_for,
            drain_timeout=drain_timeout, health_file=health_file, middleware=middleware,
        )
        return AsyncWorker(settings, handler)

    async def _run(self, operation: Operation[T]) -> T:
        steps = Steps(operation)
        for step in steps:
            try:
                if isinstance(step, Call):
                    steps.outcome = await self._send(step)
                else:
                    await asyncio.sleep(step)
            except CarillonError as error:
                steps.outcome = error
        return steps.result

    async def _send(self, call: Call) -> Json:
        attempts = self._attempts(call)
        while True:
            token = self._token() if callable(self._token) else self._token
            if inspect.isawaitable(token):
                token = await _await_token(token, attempts)
            try:
                async with self._transport.slot(attempts.path, attempts.time_left()):
                    answer = await self._transport.post(attempts.path, attempts.body, token, attempts.timeout())
                return attempts.check(answer)
            except CarillonError as error:
                pause = attempts.pause_after(error)
            await asyncio.sleep(pause)


async def _await_token(token: Awaitable[str], attempts: Attempts) -> str:
    """A token function that is late is not cancelled: other calls may be waiting for the same result."""
    fetching = asyncio.ensure_future(token)
    await asyncio.wait([fetching], timeout=attempts.time_left())
    if not fetching.done():
        raise attempts.final(UnavailableError("timed out waiting for the token function", "UNREACHABLE"))
    return fetching.result()


def _method(operation: Callable[..., Operation[T]]) -> Callable[..., Coroutine[Any, Any, T]]:
    async def method(client: AsyncClient, /, *args: object, **kwargs: object) -> T:
        return await client._run(operation(client, *args, **kwargs))

    return method


def _listing(operation: Callable[..., Pages[T]]) -> Callable[..., AsyncIterator[T]]:
    async def listing(client: AsyncClient, /, *args: object, **kwargs: object) -> AsyncIterator[T]:
        pages = operation(client, *args, **kwargs)
        while pages.next_call is not None:
            for item in pages.take(await client._send(pages.next_call)):
                yield item

    return listing


install(AsyncClient, method=_method, listing=_listing)
