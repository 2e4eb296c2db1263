"""The blocking client."""

from __future__ import annotations

import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from ._api.base import Operation, Pages, Steps, T
from ._api.methods import Methods, install
from ._call import Call
from ._codec import Json
from ._connection import Path
from ._http import Transport
from ._time import Span
from ._worker.handlers import Handler
from ._worker.middleware import Middleware
from ._worker.settings import DEFAULT_CONCURRENCY, settings_of
from ._worker.signals import stopped_by_signals
from .errors import CarillonError
from .worker import Worker


class Client(Methods):
    """Talks to one or several nodes. Threads may share it.

    url (several separated by commas), token, namespace and tls (a directory with ca.crt, and perhaps tls.crt and tls.key)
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
        time_limit: Span | None = None, extend_for: Span | None = None, drain_timeout: Span | None = None,
        health_file: Path = "", middleware: Sequence[Middleware] = (), stop: threading.Event | None = None,
    ) -> None:
        """Calls the handler for each delivery, concurrency at a time. A return acks it; an exception has it tried again.

        A handler that runs for longer than time_limit has failed: it is told to stop, and cancelled if it is async. Its
        lease is extended for at most extend_for, by default an hour more than time_limit; 0 turns that off.
        health_file is touched each second while no handler is stuck. middleware is entered around each handler.

        The worker goes on through outages until stop is set or, in the main thread, SIGINT or SIGTERM comes. Then it
        takes no more, and returns when the handlers have ended (at the latest after drain_timeout) and their acks are sent.
        """
        event = stop or threading.Event()
        settings = settings_of(
            self, queues, concurrency=concurrency, time_limit=time_limit, extend_for=extend_for,
            drain_timeout=drain_timeout, health_file=health_file, middleware=middleware,
        )
        worker = Worker(settings, handler, event.is_set)
        with stopped_by_signals(event, program_stops=stop is not None), worker:
            worker.wait()

    def worker(
        self, queues: str | Sequence[str], handler: Handler, *, concurrency: int = DEFAULT_CONCURRENCY,
        time_limit: Span | None = None, extend_for: Span | None = None, drain_timeout: Span | None = None,
        health_file: Path = "", middleware: Sequence[Middleware] = (),
    ) -> Worker:
        """As work, but in the background and without signals: use it in a with statement, or call start and stop."""
        settings = settings_of(
            self, queues, concurrency=concurrency, time_limit=time_limit, extend_for=extend_for,
            drain_timeout=drain_timeout, health_file=health_file, middleware=middleware,
        )
        return Worker(settings, handler)

    def _run(self, operation: Operation[T]) -> T:
        steps = Steps(operation)
        for step in steps:
            try:
                if isinstance(step, Call):
                    steps.outcome = self._send(step)
                else:
                    time.sleep(step)
            except CarillonError as error:
                steps.outcome = error
        return steps.result

    def _send(self, call: Call) -> Json:
        attempts = self._attempts(call)
        while True:
            token = self._token() if callable(self._token) else self._token
            try:
                return attempts.check(self._transport.post(attempts.path, attempts.body, token, attempts.timeout()))
            except CarillonError as error:
                pause = attempts.pause_after(error)
            time.sleep(pause)


def _method(operation: Callable[..., Operation[T]]) -> Callable[..., T]:
    def method(client: Client, /, *args: object, **kwargs: object) -> T:
        return client._run(operation(client, *args, **kwargs))

    return method


def _listing(operation: Callable[..., Pages[T]]) -> Callable[..., Iterator[T]]:
    def listing(client: Client, /, *args: object, **kwargs: object) -> Iterator[T]:
        pages = operation(client, *args, **kwargs)
        while pages.next_call is not None:
            yield from pages.take(client._send(pages.next_call))

    return listing


install(Client, method=_method, listing=_listing)
