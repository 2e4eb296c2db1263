"""Middleware: context managers around a handler. One serves plain and async handlers alike."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from typing import ContextManager

from ..errors import invalid
from ..records import Delivery

Middleware = Callable[[Delivery], ContextManager[object]]
"""It is entered before the handler, in the handler's thread and context, and sees the handler's exception."""


def checked(middleware: Sequence[Middleware]) -> Sequence[Middleware]:
    if not isinstance(middleware, Sequence) or not all(_can_be_entered(one) for one in middleware):
        expected = "expected a list of functions that take a Delivery and return a context manager, as with @contextmanager"
        raise invalid("middleware", middleware, expected)
    return tuple(middleware)


def _can_be_entered(middleware: Middleware) -> bool:
    if not callable(middleware) or inspect.isgeneratorfunction(middleware):
        return False
    function = inspect.unwrap(middleware)
    return not inspect.iscoroutinefunction(function) and not inspect.isasyncgenfunction(function)


def entered(middleware: Sequence[Middleware], delivery: Delivery) -> ContextManager[None]:
    """The first is the outermost. Without any, an exception passes untouched: contextlib fails on a frozen dataclass."""
    return _nested(middleware, delivery) if middleware else nullcontext()


@contextmanager
def _nested(middleware: Sequence[Middleware], delivery: Delivery) -> Iterator[None]:
    with ExitStack() as stack:
        for one in middleware:
            stack.enter_context(one(delivery))
        yield
