"""Runs handlers: async ones on one event loop, others in threads."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import functools
import inspect
import os
import queue
import sys
import threading
from collections.abc import Callable, Sequence
from typing import Optional

from .._codec import Json
from ..records import Delivery
from .execution import Execution
from .middleware import Middleware, entered
from .outcomes import nack_of, note_of

Handler = Callable[[Delivery], object]
"""Deals with one delivery. A return acks it; an exception has it tried again. What it returns is awaited, if it can be.

If the timer keeps its runs, a result that is a text or plain data becomes the run's note.
"""
Report = Callable[[Execution, Optional[Json], str], None]
"""Takes the end of a handler: its nack if it has failed, and otherwise its note."""

_GENERATOR = "a handler must not be a generator: its body would never run"


class Handlers:
    """Starts the handler for each delivery at once, and reports its end from whichever thread that happens in."""

    def __init__(
        self, handler: Handler, middleware: Sequence[Middleware], app_loop: Callable[[], asyncio.AbstractEventLoop],
        report: Report,
    ) -> None:
        function = _function_of(handler)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"invalid handler {handler!r}: {_GENERATOR}")
        self._handler = handler
        self._middleware = middleware
        self._is_async = inspect.iscoroutinefunction(function)
        self._app_loop = app_loop
        self._report = report
        self._inbox: queue.SimpleQueue[Execution | None] = queue.SimpleQueue()
        self._threads = 0  # touched by the pump alone

    def start(self, executions: Sequence[Execution], running: int) -> None:
        """running counts these executions and all others whose handlers have not ended."""
        if self._is_async:
            # One call for all, since each wake-up is a system call. Each task gets a copy of the empty context.
            self._app_loop().call_soon_threadsafe(self._start_tasks, executions, context=contextvars.Context())
            return
        while self._threads < running:
            self._threads += 1
            threading.Thread(target=self._serve, name=f"carillon-handler-{self._threads}", daemon=True).start()
        for execution in executions:
            self._inbox.put(execution)

    def close(self) -> None:
        for _ in range(self._threads):
            self._inbox.put(None)

    def _serve(self) -> None:
        while (execution := self._inbox.get()) is not None:
            contextvars.Context().run(self._run_in_thread, execution)

    def _run_in_thread(self, execution: Execution) -> None:
        delivery = execution.delivery
        execution.begin()
        result = None  # it stays so if a middleware swallows an exception
        try:
            with entered(self._middleware, delivery):
                result = self._handler(delivery)
                if self._middleware and _is_pending(result):  # middleware must end in the thread that has entered it
                    result = self._wait_for(execution, result)
                elif _is_pending(result):
                    self._app_loop().call_soon_threadsafe(self._start_task, execution, lambda: result)
                    return
        except BaseException as error:  # also SystemExit, which would end the thread without a word
            self._report(execution, nack_of(delivery, error), "")
        else:
            self._report(execution, None, note_of(delivery, result))

    def _wait_for(self, execution: Execution, pending: object) -> object:
        """Awaits a plain handler's result on the event loop, and blocks until that is done."""
        async def outcome() -> tuple[object, BaseException | None]:
            execution.task = asyncio.current_task()
            execution.begin()
            try:
                if execution.delivery._lease.cancelled:  # before there was a task to cancel
                    raise asyncio.CancelledError
                return await _resolved(pending), None
            except BaseException as error:  # a SystemExit would end the event loop
                return None, error

        result, error = asyncio.run_coroutine_threadsafe(outcome(), self._app_loop()).result()
        if error is not None:
            raise error
        return result

    def _start_tasks(self, executions: Sequence[Execution]) -> None:
        for execution in executions:
            self._start_task(execution, functools.partial(self._handler, execution.delivery))

    def _start_task(self, execution: Execution, begin: Callable[[], object]) -> None:
        execution.task = asyncio.get_running_loop().create_task(self._run_on_loop(execution, begin))
        execution.task.add_done_callback(functools.partial(self._task_done, execution))
        if execution.delivery._lease.cancelled:  # before there was a task to cancel
            execution.task.cancel()

    def _task_done(self, execution: Execution, task: asyncio.Task[None]) -> None:
        if task.cancelled():  # perhaps before its first step, so this cannot be done inside the task
            error = asyncio.CancelledError("the handler was cancelled")
            self._report(execution, None if execution.timed_out else nack_of(execution.delivery, error), "")

    async def _run_on_loop(self, execution: Execution, begin: Callable[[], object]) -> None:
        delivery = execution.delivery
        execution.begin()
        result = None
        try:
            with entered(self._middleware, delivery):
                result = await _resolved(begin())
        except (asyncio.CancelledError, GeneratorExit):
            raise
        except BaseException as error:
            self._report(execution, nack_of(delivery, error), "")
            if isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread():
                raise  # Ctrl-C is meant for the application
        else:
            self._report(execution, None, note_of(delivery, result))


async def _resolved(result: object) -> object:
    while _is_pending(result):
        if isinstance(result, concurrent.futures.Future):
            result = asyncio.wrap_future(result)
        result = await result  # type: ignore[misc]  # _is_pending has checked it
    return result


def _function_of(handler: object) -> object:
    """The function that runs when a handler is called."""
    if not callable(handler):
        raise TypeError(f"invalid handler {handler!r}: expected a function that takes a Delivery")
    while isinstance(handler, functools.partial):
        handler = handler.func
    return handler if inspect.isroutine(handler) else getattr(handler, "__call__")


def _is_pending(result: object) -> bool:
    """Whether a handler's result stands for work that is still to be awaited. It raises for work that cannot be run."""
    if result is None:
        return False
    if inspect.isawaitable(result) or isinstance(result, concurrent.futures.Future):
        return True
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(_GENERATOR)
    return False


class SharedLoop:
    """The one event loop for the async handlers of all blocking workers, so they can share locks and connections."""

    def __init__(self) -> None:
        self._reset()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    def prepare(self) -> None:
        """In Python 3.9 a lock belongs to the default loop of the thread that made it. Async handlers need that loop."""
        if sys.version_info < (3, 10) and self._loop is None and threading.current_thread() is threading.main_thread():
            try:
                self._loop = asyncio.get_event_loop()
            except RuntimeError:
                pass  # there is none, so no lock belongs to it

    def __call__(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None or self._thread is None and (self._loop.is_closed() or self._loop.is_running()):
                self._loop = asyncio.new_event_loop()
            if self._thread is None:
                self._thread = threading.Thread(target=self._loop.run_forever, name="carillon-async", daemon=True)
                self._thread.start()
            return self._loop


shared_loop = SharedLoop()
