"""Workers: leases, kinds of handlers, signals and renewed certificates."""

from __future__ import annotations

import asyncio
import os
import queue
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path

import pytest

from carillon import AsyncClient, Client, Delivery, NewTimer, RetryAfter


def test_extension_can_be_turned_off(carillon_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    c, stop = carillon_client, threading.Event()
    c.schedule("x", after=0, queue="q", lease="100ms", max_attempts=1)

    def outlast_the_lease(_: Delivery) -> None:
        stop.set()
        while not [*c.dead_letters()]:
            time.sleep(0.02)

    c.work("q", outlast_the_lease, concurrency=1, extend_for=0, stop=stop)
    assert "the ack of 'x' (attempt 1) is refused" in caplog.text


def test_a_worker_takes_from_several_queues_and_a_handler_extends_its_lease(carillon_client: Client) -> None:
    c, extended = carillon_client, {}
    for name in "ab":
        c.schedule(name, after=0, queue=name, retry={"initial_backoff": "1ms"})
    with c.worker(["a", "b"], lambda d: extended.update({d.queue: c.extend(d, "1m")})):
        c.advance_clock(0)
    assert extended == {"a": True, "b": True}


def test_a_result_is_a_note_if_it_has_a_text_form(carillon_client: Client) -> None:
    c = carillon_client
    results = {"json": {"n": [1, "ü"]}, "zero": 0, "none": None, "object": object(), "surrogate": "a\ud800"}
    results |= {"dated": {"at": datetime(2030, 1, 31, 8), "sum": Decimal("1.50")}, "day": date(2030, 1, 31)}
    results |= {"keyed": {(1, 2): 3}}
    for name in results:
        c.schedule(name, after=0, queue="q", keep_runs=1)
    with c.worker("q", lambda d: results[d.id]):
        c.advance_clock(0)
    runs = [run for name in results for run in c.runs(name)]
    assert {run.outcome for run in runs} == {"succeeded"}
    assert [run.note for run in runs] == [
        '{"n":[1,"ü"]}', "0", "", "", "a?", '{"at":"2030-01-31T08:00:00","sum":"1.50"}', "2030-01-31", "{(1, 2): 3}",
    ]


def test_an_exception_without_a_message_is_named(carillon_client: Client) -> None:
    def time_out(_: Delivery) -> None:
        raise TimeoutError()

    c = carillon_client
    c.schedule("x", after=0, queue="q", max_attempts=1)
    with c.worker("q", time_out):
        c.advance_clock(0)
    assert [letter.last_error for letter in c.dead_letters()] == ["TimeoutError"]


def test_a_schedule_knows_its_last_success_and_failure(carillon_client: Client) -> None:
    c = carillon_client
    c.apply("x", every="1h", queue="q", max_attempts=1)
    with c.worker("q", lambda _: None):
        c.advance_clock("1h")
    with c.worker("q", lambda _: sys.exit("no disk")):
        c.advance_clock("2h")
    timer = c.get("x")
    assert timer and timer.last_success and timer.last_failure
    assert timer.last_success < timer.last_failure
    assert (timer.failures_in_a_row, timer.last_failure_error) == (2, "SystemExit: no disk")


def test_a_handler_that_exits_has_failed(carillon_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    c = carillon_client
    c.schedule("x", after=0, queue="q", max_attempts=1)
    with c.worker("q", lambda _: sys.exit(os.fsdecode(b"no file \xff"))):
        c.advance_clock(0)
    assert [letter.last_error for letter in c.dead_letters()] == ["SystemExit: no file ?"]
    assert "attempt 1 of 'x' has failed" in caplog.text


def test_the_drain_timeout_cancels_async_handlers(carillon_client: Client) -> None:
    cancelled = []

    async def main() -> None:
        stop = asyncio.Event()

        async def never_ends(delivery: Delivery) -> None:
            stop.set()
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.append(delivery.id)

        async with AsyncClient() as c:
            await c.schedule("x", after=0, queue="q")
            await c.work("q", never_ends, concurrency=1, drain_timeout=0, stop=stop)
        assert cancelled == ["x"]

    asyncio.run(main())
    assert carillon_client.explain("x").timer.state == "pending"


def test_a_stop_says_that_it_cuts_off_a_last_attempt(carillon_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    """The log promised another delivery, and the timer became a dead letter."""
    c, stop = carillon_client, threading.Event()

    async def never_ends(_: Delivery) -> None:
        stop.set()
        await asyncio.Event().wait()

    c.schedule("x", after=0, queue="q", max_attempts=1)
    c.work("q", never_ends, concurrency=1, drain_timeout=0, stop=stop)
    assert "'x' did not end in time; that fails its last attempt, and leaves a dead letter" in caplog.text
    assert [letter.id for letter in c.dead_letters()] == ["x"]


def test_async_handlers_run_on_the_applications_loop_and_may_block_it(carillon_client: Client) -> None:
    loops = []

    async def block(_: Delivery) -> None:
        loops.append(asyncio.get_running_loop())
        time.sleep(0.5)

    async def token() -> str:
        return ""

    async def main() -> None:
        async with AsyncClient(token=token) as c:
            await c.schedule_batch(NewTimer(str(i), after=0, queue="q", lease="1s", max_attempts=1) for i in range(4))
            async with c.worker("q", block):
                await c.advance_clock(0)
            assert loops == [asyncio.get_running_loop()] * 4

    asyncio.run(main())
    assert [*carillon_client.dead_letters()] == []


def test_all_that_is_awaitable_is_awaited_on_one_loop(carillon_client: Client) -> None:
    """Each async handler had its own loop, and other awaitables were acked without having run."""
    c, loops = carillon_client, []

    async def inner() -> None:
        loops.append(asyncio.get_running_loop())

    async def outer() -> object:
        return inner()

    def generator(_: Delivery) -> Iterator[None]:
        yield

    with pytest.raises(TypeError, match="generator"):
        c.work("q", generator)
    c.schedule_batch(NewTimer(id, after=0, queue="q", max_attempts=1) for id in ("a", "b", "generator"))
    with c.worker("q", lambda d: generator(d) if d.id == "generator" else outer()):
        c.advance_clock(0)
    assert loops == [loops[0]] * 2
    assert [letter.id for letter in c.dead_letters()] == ["generator"]


def test_attempts_share_a_deduplication_key_and_runs_do_not(carillon_client: Client) -> None:
    c, keys = carillon_client, []

    def fail_once(delivery: Delivery) -> None:
        keys.append(delivery.dedup_key)
        if delivery.attempt == 1:
            raise RetryAfter("soon")  # not a duration: the nack must arrive all the same

    c.schedule("x", every="1h", queue="q")
    with c.worker("q", fail_once):
        c.advance_clock("150m")
    assert len(keys) >= 4 and keys[0] == keys[1] != keys[2] == keys[3]


SIGNALS = """
import multiprocessing, os, signal, time, carillon
def handler(delivery):
    with multiprocessing.get_context("fork").Pool(2) as pool:
        pool.map_async(time.sleep, [60, 60])
    os.kill(os.getpid(), signal.SIGTERM)
"""


@pytest.mark.parametrize(("program", "output"), [
    (SIGNALS + "carillon.Client().work('q', handler); print('stopped')", "stopped"),
    ("""
import os, signal, threading, carillon
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: (print('mine'), stop.set()))
carillon.Client().work('q', lambda _: os.kill(os.getpid(), signal.SIGTERM), stop=stop)
""", "mine"),
], ids=["children of a handler", "a handler of the program"])
def test_signals_stay_the_programs(carillon_client: Client, program: str, output: str) -> None:
    """Children inherited the worker's signal handler and hung; the program's own handler never ran."""
    carillon_client.schedule("x", after=0, queue="q")
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=40, check=True)
    assert (ended.stdout.strip(), carillon_client.explain("x").timer.state) == (output, "fired")


def test_renewed_certificates_are_read(tmp_path: Path) -> None:
    """The files were read once, so a worker got nothing from a node that had restarted with a new authority."""
    binary, port = os.environ["CARILLON_BIN"], int(os.environ["CARILLON_TEST_PORT"]) + 90
    certs, arrived = tmp_path / "certs", queue.Queue[Delivery]()
    command = [binary, "server", "--id=n1", f"--dir={tmp_path}/n1", "--bootstrap-expect=1", "--shards=1", "--tls-clients"]
    command += [f"--{name}=127.0.0.1:{port + i}" for i, name in enumerate(("http", "client", "peer", "gossip"))]

    def renew_and_start() -> subprocess.Popen[bytes]:
        shutil.rmtree(certs, ignore_errors=True)
        subprocess.run([binary, "cert", certs, "--nodes=n1", "--clients=shop"], check=True, capture_output=True)
        return subprocess.Popen([*command, f"--tls={certs}/n1"], env={"PATH": os.defpath})

    server = renew_and_start()
    try:
        with Client(f"127.0.0.1:{port}", tls=certs / "shop") as c, c.worker("q", arrived.put):
            c.schedule("before", after=0, queue="q", at_most_once=True)
            assert arrived.get(timeout=30).id == "before"
            server.terminate()
            server.wait()
            server = renew_and_start()
            c.schedule("after", after=0, queue="q")
            assert arrived.get(timeout=30).id == "after"
    finally:
        server.kill()
        server.wait()
