"""The calls of one worker. It has connections of its own, on the pump's event loop."""

from __future__ import annotations

import asyncio
import inspect
import json
import os
import socket
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from concurrent.futures import Future
from typing import Any
from urllib.parse import quote

from .._asynchttp import AsyncTransport
from .._call import log
from .._codec import Json
from .._connection import Node, TokenSource
from ..errors import CarillonError, UnavailableError

_TOKEN_WAIT = 0.1
"""Seconds to wait for a token source before the last token is used. The application's loop may be blocked."""
_LOG_INTERVAL = 10.0


class Session:
    def __init__(
        self, nodes: Sequence[Node], token: TokenSource, app_loop: Callable[[], asyncio.AbstractEventLoop],
    ) -> None:
        self.token_changes = callable(token)
        self._transport = AsyncTransport(nodes, {"Carillon-Worker": _worker_name()})
        self._source = token
        self._app_loop = app_loop
        self._last_token: str | None = None
        self._fetching: asyncio.Future[str] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._logged_at: dict[str, float] = {}

    async def post(self, path: str, request: Json, timeout: float) -> Json:
        token = await self._token()
        async with self._transport.slot(path, timeout):
            return await self._transport.post(path, json.dumps(request).encode(), token, timeout)

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._transport.close()

    def log_retry(self, what: str, error: CarillonError) -> None:
        """Logs a failure that is retried: the first at once, then one in 10 seconds."""
        now = time.monotonic()
        if what not in self._logged_at or now - self._logged_at[what] >= _LOG_INTERVAL:
            self._logged_at[what] = now
            log.warning("carillon: %s failed, retrying: %s", what, error)

    async def _token(self) -> str:
        if isinstance(self._source, str):
            return self._source
        try:
            token = self._source() if self._fetching is None else None
            if token is None or inspect.isawaitable(token):
                return await self._await_token(token)
            return token  # type: ignore[return-value]  # mypy cannot tell that it is not awaitable
        except Exception as error:
            raise UnavailableError(f"the token function has failed: {error!r}", "UNREACHABLE") from error

    async def _await_token(self, token: Awaitable[str] | None) -> str:
        """An async token source runs on the application's loop, one call at a time."""
        if self._fetching is None:
            if token is None:
                raise TypeError("it returned None")
            running: Future[str] = asyncio.run_coroutine_threadsafe(_awaited(token), self._app_loop())
            self._fetching = asyncio.wrap_future(running)
            self._fetching.add_done_callback(self._fetched)
        fetching = self._fetching
        await asyncio.wait([fetching], timeout=_LOG_INTERVAL if self._last_token is None else _TOKEN_WAIT)
        if fetching.done() and not fetching.cancelled():
            return fetching.result()
        if self._last_token is None:
            raise TimeoutError("it has not returned")
        return self._last_token

    def _fetched(self, fetching: asyncio.Future[str]) -> None:
        self._fetching = None
        if not fetching.cancelled() and fetching.exception() is None:
            self._last_token = fetching.result()


def _worker_name() -> str:
    """The name under which the cluster lists this process. A header must be ASCII."""
    return f"{quote(os.fsencode(socket.gethostname()))[:200]}/{os.getpid()}"


async def _awaited(token: Awaitable[str]) -> str:
    return await token
