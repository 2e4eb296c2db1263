"""Workers that run in the background. Client.worker and AsyncClient.worker make them."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future

from ._call import log
from ._worker.handlers import Handler, shared_loop
from ._worker.pump import Pump
from ._worker.settings import Settings


class _PumpThread:
    def __init__(self, pump: Pump) -> None:
        self.pump = pump
        self._process: int | None = None
        self.ended: Future[None] = Future()
        self.ended.set_running_or_notify_cancel()  # so a cancelled waiter does not cancel it

    def start(self, app_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
        if self._process is not None:
            raise RuntimeError("a worker starts once: make a new one")
        self._process = os.getpid()
        threading.Thread(target=self._run, args=[app_loop], name="carillon-worker", daemon=True).start()

    def _run(self, app_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
        try:
            if _threads_are_greenlets():  # they share one real thread, in which only one event loop can run
                asyncio.run_coroutine_threadsafe(self.pump.run(), app_loop()).result()
            else:
                asyncio.run(self.pump.run())
        except BaseException as error:
            log.error("carillon: the worker has ended: %s", error)
            self.ended.set_exception(error)
        else:
            self.ended.set_result(None)

    @property
    def started(self) -> bool:
        """False in the child of a fork, which does not get the thread."""
        return self._process == os.getpid()

    @property
    def running(self) -> bool:
        return self.started and not self.ended.done()


def _threads_are_greenlets() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


class _Status:
    """What both kinds of worker say about themselves. Any thread may read it."""

    _thread: _PumpThread

    @property
    def running(self) -> bool:
        """False before the start, after a stop, after an error that cannot heal, and in the child of a fork."""
        return self._thread.running

    @property
    def stuck(self) -> list[str]:
        """The IDs of the timers whose handlers go on after their time limit, or after extend_for and their lease."""
        return [*self._thread.pump.supervisor.stuck] if self.running else []

    @property
    def healthy(self) -> bool:
        """For a liveness probe: the worker is running, and no handler is stuck."""
        return self.running and not self.stuck


class Worker(_Status):
    """Handles deliveries in background threads, from start to stop, or inside a with statement."""

    def __init__(self, settings: Settings, handler: Handler, stop_wanted: Callable[[], bool] = lambda: False) -> None:
        self._thread = _PumpThread(Pump(settings, handler, shared_loop, stop_wanted, app_gone=lambda: False))

    def __enter__(self) -> Worker:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> Worker:
        shared_loop.prepare()
        self._thread.start(shared_loop)
        return self

    def wait(self) -> None:
        """Waits for the worker's end, and raises the error that ended it."""
        if self._thread.started:
            ended = threading.Event()
            self._thread.ended.add_done_callback(lambda _: ended.set())
            while not ended.wait(0.2):  # Python runs signal handlers only when the main thread wakes
                pass
            self._thread.ended.result()

    def stop(self) -> None:
        """Takes no more deliveries, and returns when the handlers have ended and their acks are sent."""
        self._thread.pump.stop()
        self.wait()


class AsyncWorker(_Status):
    """Handles deliveries on the event loop that starts it, from start to stop, or inside an async with statement."""

    def __init__(self, settings: Settings, handler: Handler, stop_wanted: Callable[[], bool] = lambda: False) -> None:
        self._thread = _PumpThread(Pump(settings, handler, lambda: self._loop, stop_wanted, lambda: self._loop.is_closed()))

    async def __aenter__(self) -> AsyncWorker:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def start(self) -> AsyncWorker:
        self._loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self._thread.start(lambda: self._loop)
        return self

    async def wait(self) -> None:
        """Waits for the worker's end, and raises the error that ended it."""
        if self._thread.started:
            await asyncio.wrap_future(self._thread.ended)

    async def stop(self) -> None:
        """Takes no more deliveries, and returns when the handlers have ended and their acks are sent.

        If this is cancelled, as by asyncio.wait_for, the handlers are cancelled too.
        """
        self._thread.pump.stop()
        try:
            await self.wait()
        except asyncio.CancelledError:
            self._thread.pump.stop(0)
            raise
