"""The conformance driver of Python's Client, or with --async of AsyncClient. runner_test.go explains drivers."""

from __future__ import annotations

import asyncio
import inspect
import io
import json
import logging
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from datetime import datetime, timezone
from typing import Any

from carillon import (
    AsyncClient, CarillonError, Client, Delivery, NewTimer, NotFoundError, Refuse, RetryAfter, parse_notice,
)

ASYNC = "--async" in sys.argv
SLOW_SECONDS = 0.2


class Driver:
    """It lives from one connect to the next."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.client: Any = (AsyncClient if ASYNC else Client)(**options)
        self.stop: Any = threading.Event()
        self.released = threading.Event()
        self.worker: object = None
        self.working: asyncio.Task[None] | None = None
        self.handled: list[object] = []
        self.log = io.StringIO()
        logging.getLogger("carillon").handlers = [logging.StreamHandler(self.log)]

    async def close(self) -> None:
        self.released.set()
        self.stop.set()
        await self.call("close")

    async def call(self, method: str, *args: object, **options: object) -> Any:
        result = getattr(self.client, method)(*args, **options)
        if isinstance(result, AsyncIterator):
            return [item async for item in result]
        if isinstance(result, Iterator):
            return [*result]
        return await result if inspect.isawaitable(result) else result

    async def perform(self, op: str, args: dict[str, Any]) -> object:
        if op == "work":
            self.stop = asyncio.Event() if ASYNC else threading.Event()
            self.worker = "running"
            self.working = asyncio.create_task(self.work(args))
        elif op == "stop":
            self.stop.set()
        elif op == "release":
            self.released.set()
        elif op in ("worker", "handled", "log"):
            return {"worker": self.worker, "handled": self.handled, "log": self.log.getvalue()}[op]
        else:
            return await self.call_sdk(op, args)
        return None

    async def call_sdk(self, op: str, args: dict[str, Any]) -> object:
        if "timers" in args:
            args = {"timers": [NewTimer(**timer) for timer in args["timers"]]}
        if op == "run_job":
            job = await self.call("start_job", **args)
            return {"changed": (await self.call("wait_job", job.name)).changed}
        if op in ("redrive", "purge"):
            return (await self.call(op, all=True, **args)).count
        if op == "notices":
            notices = [parse_notice(timer.payload) for timer in await self.call("list", queue="ops")]
            return [
                {"kind": n.kind, "id": n.id, "failures": n.failures_in_a_row, "cause": n.error + n.reason} for n in notices
            ]
        result = await self.call("cancel_outcome" if op == "cancel" else op, **args)
        if op in ("schedule", "touch", "apply"):
            return {"due": millis(result.due), "revision": result.revision, "kept": result.kept, "effect": result.effect}
        if op == "get":
            if result is None:
                raise NotFoundError("get has returned None", "TIMER_NOT_FOUND")
            return {
                "state": result.state, "due": result.due and millis(result.due), "payload": result.text,
                "retrying": result.retrying, "failing": result.failing,
                "missed": result.missed.reason if result.missed else "",
            }
        if op == "explain":
            return [event.kind for event in result.events]
        if op == "runs":
            return [{"outcome": run.outcome, "attempts": run.attempts, "note": run.note} for run in result]
        if op == "error_groups":
            return [{"name": group.name, "count": group.count} for group in result]
        if op == "set_queue":
            return result.settings.rate
        if op in ("list", "finished"):
            return [timer.id for timer in result]
        if op == "list_workers":
            return [{"queue": w.queue, "name": w.name, "deliveries": w.deliveries} for w in result.workers]
        if op == "dead_letters":
            fields = ("id", "attempts", "reason", "last_error")
            return [{name: getattr(letter, name) for name in fields} for letter in result]
        if op in ("schedule_batch", "cancel_batch"):
            return [item_result(item) for item in result]
        return result if op in ("count", "cancel") else None

    async def work(self, options: dict[str, Any]) -> None:
        try:
            if ASYNC:
                await self.client.work("q", self.handle_async, stop=self.stop, **options)
            else:
                await asyncio.to_thread(self.client.work, "q", self.handle, stop=self.stop, **options)
            self.worker = "ended"
        except CarillonError as error:
            self.worker = failure(error)

    def handle(self, delivery: Delivery) -> str:
        action = self.begin(delivery)
        if action == "slow":
            time.sleep(SLOW_SECONDS)
        if action == "hold":
            self.released.wait()
        return result_of(delivery, action)

    async def handle_async(self, delivery: Delivery) -> str:
        action = self.begin(delivery)
        if action == "slow":
            await asyncio.sleep(SLOW_SECONDS)
        if action == "hold":
            await asyncio.to_thread(self.released.wait)
        return result_of(delivery, action)

    def begin(self, delivery: Delivery) -> str:
        """Records the delivery, and raises or returns what its payload asks for."""
        early = datetime.now(timezone.utc) < delivery.due
        self.handled.append({"id": delivery.id, "attempt": delivery.attempt, "key": delivery.dedup_key, "early": early})
        action = delivery.text.split()[:delivery.attempt][-1]
        errors = {"fail": OSError("failed"), "retry": RetryAfter(0), "refuse": Refuse("never")}
        if action in errors:
            raise errors[action]
        return action


def result_of(delivery: Delivery, action: str) -> str:
    return "ü" * 300 if action == "long" else f"ü{delivery.attempt}"


def millis(instant: datetime) -> int:
    return round(instant.timestamp() * 1000)


def item_result(item: object) -> str:
    if isinstance(item, CarillonError):
        return item.reason
    return item if isinstance(item, str) else "ok"


def failure(error: CarillonError) -> object:
    return {"error": error.reason, "message": str(error)}


async def main() -> None:
    driver = Driver({})
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        request, result = json.loads(line), None
        try:
            if request["op"] == "connect":
                await driver.close()
                driver = Driver(request["args"])
            else:
                result = await driver.perform(request["op"], request["args"])
        except CarillonError as error:
            result = failure(error)
        print(json.dumps(result), flush=True)
    await driver.close()


asyncio.run(main())
