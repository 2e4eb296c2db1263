"""Limits the calls that one event loop has in flight."""

from __future__ import annotations

import asyncio
from collections import deque

from .errors import UnavailableError

MAX_CONNECTIONS = 64
"""Calls beyond these wait for a connection: a node takes 256 calls at a time, from all clients."""


class Slots:
    """A first-come, first-served semaphore with a time-out. Before Python 3.12, asyncio.wait_for can lose a slot."""

    def __init__(self) -> None:
        self._free = MAX_CONNECTIONS
        self._waiting: deque[asyncio.Future[bool]] = deque()

    async def acquire(self, timeout: float) -> None:
        if self._free > 0:
            self._free -= 1
            return
        loop = asyncio.get_running_loop()
        granted: asyncio.Future[bool] = loop.create_future()
        self._waiting.append(granted)
        alarm = loop.call_later(timeout, _deny, granted)
        try:
            await granted
        except asyncio.CancelledError:
            if not granted.cancelled() and granted.result():
                self.release()
            raise
        finally:
            alarm.cancel()
        if not granted.result():
            raise UnavailableError(f"timed out waiting for one of {MAX_CONNECTIONS} connections", "UNREACHABLE")

    def release(self) -> None:
        while self._waiting:
            granted = self._waiting.popleft()
            if not granted.done():
                granted.set_result(True)
                return
        self._free += 1


def _deny(granted: asyncio.Future[bool]) -> None:
    if not granted.done():
        granted.set_result(False)
