"""One delivery in a worker, from its arrival to the end of its handler."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from types import FrameType

from .._errortext import Stack
from ..records import Delivery


class Execution:
    """The pump and the handler's thread share it. Each field has one writer. Times are by time.monotonic."""

    def __init__(self, delivery: Delivery) -> None:
        self.delivery = delivery

        # Written by the pump.
        self.since = time.monotonic()
        """When it arrived or, if it had to wait, when it got its slot. extend_for counts from here."""
        self.timed_out = False
        """Its nack is sent, so the handler's own outcome no longer counts."""
        self.stuck_at: float | None = None

        # Written where the handler runs.
        self.started_at: float | None = None
        """The time limit counts from here: another handler may block the event loop before this one gets its turn."""
        self.task: asyncio.Task[None] | None = None
        self._thread = 0

    def begin(self) -> None:
        """Called in each thread that the handler runs in."""
        self._thread = threading.get_ident()
        if self.started_at is None:
            self.started_at = time.monotonic()

    def cancel(self) -> None:
        """Tells the handler to stop, and cancels it if it is async. A thread cannot be interrupted."""
        self.delivery._lease.cancelled = True
        if self.task is not None and not self.task.get_loop().is_closed():
            self.task.get_loop().call_soon_threadsafe(self.task.cancel)

    def stack(self) -> Stack:
        """Where the handler is now."""
        coroutine = self.task.get_coro() if self.task else None
        if coroutine is not None and not getattr(coroutine, "cr_running", False):
            return [(frame, frame.f_lineno) for frame in _awaiting(coroutine)][::-1]
        innermost = sys._current_frames().get(self._thread)
        return [*traceback.walk_stack(innermost)] if innermost else []


def _awaiting(coroutine: object) -> Iterator[FrameType]:
    """The frames of a suspended coroutine, the outermost first. Task.get_stack has only that one."""
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = getattr(coroutine, "cr_await", None)
