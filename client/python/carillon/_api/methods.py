"""The methods that Client and AsyncClient share, listed once.

An operation does no I/O, so each client only has to wrap it: as a blocking function, or as a coroutine function. Type
checkers see descriptors instead, whose result depends on the kind of client.
"""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import TYPE_CHECKING, Any, Generic, overload

from . import batches, clock, timers
from . import calendars as calendar_api
from . import jobs as job_api
from . import queues as queue_api
from . import workers as worker_api
from .base import BaseClient, Operation, Pages, T

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    from ..asyncclient import AsyncClient
    from ..client import Client

    P = ParamSpec("P")

    class Method(Generic[P, T]):
        def __init__(self, operation: Callable[Concatenate[BaseClient, P], Operation[T]]) -> None: ...
        @overload
        def __get__(self, client: Client, owner: object) -> Callable[P, T]: ...
        @overload
        def __get__(self, client: AsyncClient, owner: object) -> Callable[P, Coroutine[Any, Any, T]]: ...
        @overload
        def __get__(self, client: None, owner: object) -> Callable[..., Any]: ...
        def __get__(self, client: object, owner: object) -> Any: ...

    class Listing(Generic[P, T]):
        def __init__(self, operation: Callable[Concatenate[BaseClient, P], Pages[T]]) -> None: ...
        @overload
        def __get__(self, client: Client, owner: object) -> Callable[P, Iterator[T]]: ...
        @overload
        def __get__(self, client: AsyncClient, owner: object) -> Callable[P, AsyncIterator[T]]: ...
        @overload
        def __get__(self, client: None, owner: object) -> Callable[..., Any]: ...
        def __get__(self, client: object, owner: object) -> Any: ...

else:  # Python 3.9 has no ParamSpec

    class Method:
        """An operation with one result."""

        def __init__(self, operation: Callable[..., Any]) -> None:
            self.operation = operation

    class Listing(Method):
        """An operation whose results come in pages."""


Wrapper = Callable[[Callable[..., Any]], Callable[..., Any]]


def install(client_class: type, *, method: Wrapper, listing: Wrapper) -> None:
    """Gives a client class a real function for each operation, so help(), inspect and mock.create_autospec work."""
    for name, declared in vars(Methods).items():
        if isinstance(declared, (Method, Listing)):
            operation = getattr(declared, "operation")
            wrap = listing if isinstance(declared, Listing) else method
            setattr(client_class, name, functools.update_wrapper(wrap(operation), operation))


class Methods(BaseClient):
    schedule = Method(timers.schedule)
    touch = Method(timers.touch)
    apply = Method(timers.apply)
    reschedule = Method(timers.reschedule)
    pause = Method(timers.pause)
    resume = Method(timers.resume)
    fire = Method(timers.fire)
    cancel = Method(timers.cancel)
    cancel_outcome = Method(timers.cancel_outcome)
    get = Method(timers.get)
    list = Listing(timers.list_timers)
    count = Method(timers.count)
    finished = Listing(timers.finished)
    explain = Method(timers.explain)
    runs = Method(timers.runs)
    preview = Method(timers.preview)
    forecast = Method(timers.forecast)
    extend = Method(timers.extend)
    call = Method(timers.call)

    schedule_batch = Method(batches.schedule_batch)
    schedule_atomic = Method(batches.schedule_atomic)
    cancel_batch = Method(batches.cancel_batch)
    cancel_atomic = Method(batches.cancel_atomic)

    queues = Listing(queue_api.queues)
    set_queue = Method(queue_api.set_queue)
    pause_queue = Method(queue_api.pause_queue)
    resume_queue = Method(queue_api.resume_queue)
    list_workers = Method(worker_api.list_workers)
    dead_letters = Listing(queue_api.dead_letters)
    error_groups = Method(queue_api.error_groups)
    redrive = Method(queue_api.redrive)
    purge = Method(queue_api.purge)

    calendars = Method(calendar_api.calendars)
    set_calendar = Method(calendar_api.set_calendar)
    delete_calendar = Method(calendar_api.delete_calendar)

    jobs = Method(job_api.jobs)
    plan_job = Method(job_api.plan_job)
    start_job = Method(job_api.start_job)
    wait_job = Method(job_api.wait_job)
    stop_job = Method(job_api.stop_job)
    undo_job = Method(job_api.undo_job)

    now = Method(clock.now)
    advance_clock = Method(clock.advance_clock)
