"""Lets SIGINT and SIGTERM stop a blocking worker, without taking them from the program or from its children."""

from __future__ import annotations

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

_replaced: dict[signal.Signals, Any] = {}
"""The handlers that ours stand in for. Only the main thread changes this."""
_forking = threading.local()


@contextmanager
def stopped_by_signals(stop: threading.Event, *, program_stops: bool) -> Iterator[None]:
    """The first signal sets stop, and a second has its usual effect.

    A handler of the program's own keeps running. If the program can stop the worker itself, it is not even wrapped.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def caught(number: int, frame: FrameType | None) -> None:
        before = _replaced.pop(signal.Signals(number))
        signal.signal(number, before)
        stop.set()
        if not _is_default(before):
            before(number, frame)

    for number in (signal.SIGINT, signal.SIGTERM):
        before = signal.getsignal(number)
        if _is_default(before) or callable(before) and not program_stops:
            _replaced[number] = before
            signal.signal(number, caught)
    try:
        yield
    finally:
        _restore()


def _is_default(handler: object) -> bool:
    return handler in (signal.SIG_DFL, signal.default_int_handler)


def _restore() -> None:
    for number, before in [*_replaced.items()]:
        signal.signal(number, before)
    _replaced.clear()


# A child of a fork, as multiprocessing makes them, would inherit our handlers and survive Pool.terminate. It gets the
# program's handlers back. The signals are blocked meanwhile, because Python drops one that arrives during the fork.

def _before_fork() -> None:
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [*_replaced]) if _replaced else None


def _after_fork() -> None:
    mask = getattr(_forking, "mask", None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _after_fork_in_child() -> None:
    _restore()
    _after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)
