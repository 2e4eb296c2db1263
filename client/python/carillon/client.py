"""The blocking client."""

from __future__ import annotations

import functools
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from ._api import batches, clock, timers
from ._api import calendars as calendar_api
from ._api import jobs as job_api
from ._api import queues as queue_api
from ._api.base import BaseClient, Operation, Pages, T
from ._call import Call
from ._codec import Json
from ._connection import Path
from ._http import Transport
from ._time import Span
from ._worker.handlers import Handler
from ._worker.signals import stopped_by_signals
from .errors import CarillonError
from .worker import DEFAULT_CONCURRENCY, DEFAULT_EXTEND_FOR, Worker, settings_of

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")


def _method(operation: Callable[Concatenate[BaseClient, P], Operation[T]]) -> Callable[Concatenate[Client, P], T]:
    def method(client: Client, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return client._run(operation(client, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


def _paged(operation: Callable[Concatenate[BaseClient, P], Pages[T]]) -> Callable[Concatenate[Client, P], Iterator[T]]:
    def method(client: Client, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        pages = operation(client, *args, **kwargs)
        call: Call | None = pages.first
        while call is not None:
            page = client._send(call)
            yield from pages.read(page)
            call = pages.call_after(page)

    functools.update_wrapper(method, operation)
    return method


class Client(BaseClient):
    """Talks to one or several nodes. Threads may share it.

    url (several separated by commas), token, namespace and tls (a folder with ca.crt, and perhaps tls.crt and tls.key)
    default to $CARILLON_URL, $CARILLON_TOKEN and so on. A token that changes comes from a function or from token_file.
    A call is retried, node by node and under one request ID, for timeout seconds.
    """

    def __init__(
        self, url: str | Sequence[str] = "", *, token: str | Callable[[], str] = "", token_file: Path = "",
        namespace: str = "", tls: Path | ssl.SSLContext = "", timeout: Span = 30,
    ) -> None:
        super().__init__(url, token, token_file, namespace, tls, timeout)
        self._transport = Transport(self._nodes)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. Workers have their own."""
        self._transport.close()

    def work(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        extend_for: Span = DEFAULT_EXTEND_FOR, drain_timeout: Span | None = None, stop: threading.Event | None = None,
    ) -> None:
        """Calls the handler for each delivery, concurrency at a time. A return acks it; an exception has it tried again.

        The lease is extended while a handler runs, for at most extend_for; 0 turns that off. The worker goes on through
        outages until stop is set or, in the main thread, SIGINT or SIGTERM comes. Then it takes no more, and returns
        when the handlers have ended (at the latest after drain_timeout) and their answers are sent.
        """
        event = stop or threading.Event()
        worker = Worker(settings_of(self, queues, concurrency, extend_for, drain_timeout), handler, event.is_set)
        with stopped_by_signals(event, program_stops=stop is not None), worker:
            worker.wait()

    def worker(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        extend_for: Span = DEFAULT_EXTEND_FOR, drain_timeout: Span | None = None,
    ) -> Worker:
        """As work, but in the background and without signals: use it in a with statement, or call start and stop."""
        return Worker(settings_of(self, queues, concurrency, extend_for, drain_timeout), handler)

    def _run(self, operation: Operation[T]) -> T:
        try:
            step = next(operation)
            while True:
                answer: Json = {}
                try:
                    if isinstance(step, Call):
                        answer = self._send(step)
                    else:
                        time.sleep(step)
                except CarillonError as error:
                    step = operation.throw(error)
                else:
                    step = operation.send(answer)
        except StopIteration as end:
            result: T = end.value
            return result

    def _send(self, call: Call) -> Json:
        attempts = self._attempts(call)
        while True:
            token = self._token() if callable(self._token) else self._token
            try:
                return attempts.check(self._transport.post(attempts.path, attempts.body, token, attempts.timeout()))
            except CarillonError as error:
                pause = attempts.pause_after(error)
            time.sleep(pause)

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
