"""Handlers that hang: the time limit, one slot for each timer, and the health signal."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from carillon import AsyncClient, Client, Delivery, InvalidArgumentError


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end, "the condition did not come true"
        time.sleep(0.02)


class Hanging:
    """A handler that hangs in the timer "hang" until it is released."""

    def __init__(self) -> None:
        self.release = threading.Event()
        self.deliveries: list[Delivery] = []

    def __call__(self, delivery: Delivery) -> None:
        if delivery.id == "hang":
            self.deliveries.append(delivery)
            self.release.wait()


@pytest.fixture
def hanging() -> Iterator[Hanging]:
    handler = Hanging()
    yield handler
    handler.release.set()


def test_a_thread_that_hangs_fails_holds_one_slot_and_is_reported(carillon_client: Client, hanging: Hanging) -> None:
    """It was never told, and each retry took another slot, until the worker handled nothing and still looked fine."""
    c = carillon_client
    c.schedule("hang", every="1h", queue="q", max_attempts=2, backoff="1ms", keep_runs=5)
    with c.worker("q", hanging, concurrency=2, time_limit="200ms") as worker:
        assert worker.healthy
        c.advance_clock("150m")
        c.schedule("other", after=0, queue="q")
        c.advance_clock(0)
        assert c.explain("other").timer.state == "fired"
        assert [delivery.should_stop for delivery in hanging.deliveries] == [True]
        errors = {letter.last_error for letter in c.dead_letters()}
        assert errors == {"time limit exceeded: an earlier handler of this timer is still running"}
        until(lambda: not worker.healthy)
        assert (worker.running, worker.stuck) == (True, ["hang"])
        hanging.release.set()
        until(lambda: worker.healthy)


def test_the_error_says_where_a_thread_hangs_and_a_stop_leaves_it(carillon_client: Client, hanging: Hanging) -> None:
    c = carillon_client
    c.schedule("hang", after=0, queue="q", max_attempts=1)
    with c.worker("q", hanging, concurrency=1, time_limit="200ms"):
        c.advance_clock(0)
    [letter] = c.dead_letters()
    assert letter.last_error == "time limit exceeded: the handler has run for more than 0.2 s"
    assert letter.last_error_frames[-1].startswith("__call__ (test_supervision.py:")


def test_a_return_after_the_time_limit_is_no_success(carillon_client: Client) -> None:
    c = carillon_client
    c.schedule("x", after=0, queue="q", max_attempts=1)
    with c.worker("q", lambda delivery: until(lambda: delivery.should_stop), time_limit="50ms"):
        c.advance_clock(0)
    assert [letter.id for letter in c.dead_letters()] == ["x"]


def test_an_async_handler_is_cancelled_at_the_time_limit(carillon_client: Client) -> None:
    async def main() -> None:
        cancelled = asyncio.Event()

        async def hang(_: Delivery) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.set()

        async with AsyncClient() as c, c.worker("q", hang, time_limit="200ms"):
            await c.schedule("x", after=0, queue="q", max_attempts=1)
            await asyncio.wait_for(cancelled.wait(), 30)

    asyncio.run(main())
    [letter] = carillon_client.dead_letters()
    assert [frame.partition(" ")[0] for frame in letter.last_error_frames] == ["wait", "hang"]


def test_the_time_limit_counts_from_the_start_of_a_handler(carillon_client: Client) -> None:
    """The first handler blocks the event loop beyond the limit. The second has arrived with it, and is not to blame."""
    c, started = carillon_client, []

    async def first_blocks(delivery: Delivery) -> None:
        started.append(delivery.id)
        if len(started) == 1:
            until(lambda: [*c.dead_letters()])

    for id in "ab":
        c.schedule(id, after=0, queue="q", max_attempts=1)
    with c.worker("q", first_blocks, time_limit="500ms"):
        c.advance_clock(0)
    assert [c.explain(id).timer.state for id in started] == ["dead", "fired"]


def test_a_handler_that_outlasts_its_lease_is_told_and_its_retry_waits(
    carillon_client: Client, hanging: Hanging, caplog: pytest.LogCaptureFixture,
) -> None:
    c = carillon_client
    c.schedule("hang", after=0, queue="q", lease="500ms", backoff="1ms")
    with c.worker("q", hanging, extend_for="1ms", drain_timeout=0) as worker:
        until(lambda: worker.stuck)
        c.fire("hang")  # the test clock stands still, so the backoff would never end
        until(lambda: "attempt 2 of 'hang' waits" in caplog.text)
        assert [(delivery.lease_lost, delivery.should_stop) for delivery in hanging.deliveries] == [(True, True)]
        hanging.release.set()
        c.advance_clock("1m")
    assert c.explain("hang").timer.state == "fired"


def test_a_lease_that_the_handler_extends_itself_is_not_lost(carillon_client: Client) -> None:
    c, lost = carillon_client, []

    def extend(delivery: Delivery) -> None:
        c.extend(delivery, "1m")
        time.sleep(1.2)
        lost.append(delivery.lease_lost)

    c.schedule("x", after=0, queue="q", lease="1s")
    with c.worker("q", extend, concurrency=1, extend_for=0):
        c.advance_clock(0)
    assert lost == [False]


def test_a_handler_may_overlap_with_the_timer_that_replaces_its_own(carillon_client: Client) -> None:
    c, second = carillon_client, threading.Event()

    def replace(delivery: Delivery) -> None:
        if delivery.text == "second":
            second.set()
        else:
            c.schedule("x", after=0, queue="q", payload="second", if_exists="replace")
            second.wait(40)

    c.schedule("x", after=0, queue="q")
    with c.worker("q", replace, concurrency=2):
        assert second.wait(30)


@pytest.mark.parametrize("limit", [0, -1, "soon", True])
def test_a_wrong_time_limit_is_refused(limit: Any) -> None:
    with pytest.raises(InvalidArgumentError, match=f"^invalid time_limit {limit!r}: expected a duration"):
        Client().worker("q", print, time_limit=limit)


def test_the_health_file_ages_while_a_handler_is_stuck(carillon_client: Client, hanging: Hanging, tmp_path: Path) -> None:
    c, file = carillon_client, tmp_path / "healthy"
    with pytest.raises(InvalidArgumentError, match="^invalid health_file .* expected the path of a file"):
        c.worker("q", print, health_file=tmp_path / "missing/healthy")
    c.schedule("hang", after=0, queue="q", max_attempts=1)
    with c.worker("q", hanging, time_limit="1ms", health_file=file) as worker:
        until(lambda: worker.stuck)
        os.utime(file, (0, 0))
        time.sleep(1.2)
        assert file.stat().st_mtime == 0
        hanging.release.set()
        until(lambda: file.stat().st_mtime > 0)
