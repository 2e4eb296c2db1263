"""Calls: what is sent, what is repeated, and what comes back."""

from __future__ import annotations

import asyncio
import inspect
import json
import os
import re
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from uuid import UUID

import pytest

import carillon
from carillon import AsyncClient, Client, Delivery, InvalidArgumentError, NewTimer, Refuse
from carillon._call import Attempts, Call
from carillon._contract import METHODS


@contextmanager
def scripted(*answers: tuple[int, object]) -> Iterator[tuple[str, list[Any]]]:
    """A server that gives these answers, the last again and again. It yields its URL and the requests."""
    requests: list[Any] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            status, body = answers[min(len(requests), len(answers)) - 1]
            self.send_response(status)
            self.end_headers()
            self.wfile.write((body if isinstance(body, str) else json.dumps(body)).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()


def test_call_acts_in_the_clients_namespace(carillon_client: Client) -> None:
    """It once paused the timer of that ID in the namespace default."""
    c = carillon_client
    with Client(namespace="default") as other:
        other.schedule("tea", after="1h", queue="q")
        c.call("timers/scheduleBatch", items=[{"timer": {"id": "tea", "delay": 60, "queue": "q"}}])
        c.call("timers/pause", id="tea")
        assert (c.count(states=["paused"]), other.count(states=["paused"])) == (1, 0)
        c.call("timers/cancel", id="tea", namespace="default")
        assert (c.count(), other.count()) == (1, 0)


def test_instants(carillon_client: Client) -> None:
    """A Unix time was read as a delay of decades, and a datetime with a zone was refused."""
    c, due = carillon_client, datetime(2050, 1, 31, 8, 0, 0, 500000, timezone.utc)
    assert c.schedule("a", at=due.timestamp(), queue="q").due == due
    assert c.schedule("b", at=datetime(2050, 1, 31, 9, 0, 0, 500000), zone="Europe/Berlin", queue="q").due == due
    with pytest.warns(carillon.NaiveDatetimeWarning) as caught:
        c.schedule("c", at=datetime(2050, 1, 31), queue="q")
    assert caught[0].filename == __file__


def test_a_duration_without_a_unit_gets_a_warning(carillon_client: Client) -> None:
    """The text "60000" was read as seconds without a word."""
    c = carillon_client
    with pytest.warns(carillon.UnitlessDurationWarning) as caught:
        assert c.schedule("a", after="60", queue="q").due == c.now() + timedelta(seconds=60)
        c.worker("q", print, extend_for="60")
    assert [warning.filename for warning in caught] == [__file__] * 2


def test_payloads_and_what_is_not_there(carillon_client: Client) -> None:
    c = carillon_client
    for payload, stored in [("grün", "grün".encode()), (b"\xff\0", b"\xff\0"), ([0], b"[0]")]:
        c.schedule("x", at="2090-01-31 09:00", zone="Europe/Berlin", queue="q", payload=payload)
        timer = c.get("x")
        assert timer and (timer.payload, timer.due) == (stored, datetime(2090, 1, 31, 8, tzinfo=timezone.utc))
        assert c.cancel("x")
    assert (c.get("none"), c.cancel("none")) == (None, False)


def test_a_json_payload_is_utf8(carillon_client: Client) -> None:
    """36 KB of Chinese text were refused as 72 KB of escapes."""
    c = carillon_client
    payload = {"text": "漢" * 21_000, "half": "\\\ud800 😀"}
    c.schedule("x", after="1h", queue="q", payload=payload)
    timer = c.get("x")
    assert timer and timer.json() == payload
    assert timer.text.endswith(r'漢", "half": "\\\ud800 😀"}')


def test_a_payload_takes_the_types_of_a_note_and_dataclasses(carillon_client: Client) -> None:
    class State(Enum):
        PAID = "paid"

    @dataclass
    class Order:
        id: UUID
        state: State
        lines: list[object]

    order = Order(UUID(int=1), State.PAID, [Decimal("1.50"), datetime(2030, 1, 31, 8), "grün"])
    want = f'{{"id": "{order.id}", "state": "paid", "lines": ["1.50", "2030-01-31T08:00:00", "grün"]}}'
    carillon_client.schedule("x", after="1h", queue="q", payload=order)
    timer = carillon_client.get("x")
    assert timer and timer.text == want

    cursor = Mock(spec=["execute"])
    carillon.Outbox(cursor).schedule("x", after="1h", queue="q", payload=order)
    _, (_, body, _) = cursor.execute.call_args.args
    assert json.loads(body)["text"] == want

    for lost, name in [({1}, "set"), (object(), "object"), (Order, "type"), (b"a", "bytes")]:
        with pytest.raises(InvalidArgumentError, match=f"invalid payload .* cannot hold a value of type {name}"):
            carillon_client.schedule("y", after="1h", queue="q", payload={"a": [lost]})


def test_a_list_is_filtered(carillon_client: Client) -> None:
    c = carillon_client
    c.schedule_batch(NewTimer(f"t{i}", after=timedelta(hours=i), queue="q", labels={"odd": str(i % 2)}) for i in range(4))
    assert [timer.id for timer in c.list("t", due_before="90m")] == ["t0", "t1"]
    assert [timer.id for timer in c.list(labels={"odd": "1"}, states=["pending"])] == ["t1", "t3"]


def test_a_write_whose_answer_is_lost_has_the_effect_of_one(carillon_client: Client) -> None:
    revisions = []

    class LosesTheAnswer(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            revisions.append(int(carillon_client.call("timers/schedule", **request)["revision"]))

    with ThreadingHTTPServer(("127.0.0.1", 0), LosesTheAnswer) as proxy:
        threading.Thread(target=proxy.handle_request).start()
        with Client(f"http://127.0.0.1:{proxy.server_port},{os.environ['CARILLON_URL']}") as c:
            assert [c.schedule("once", after="1h", queue="q").revision] == revisions


@pytest.mark.parametrize(("options", "argument"), [
    ({"after": "soon"}, "after"), ({"at": 3600}, "at"), ({"after": 1, "backoff": "9d"}, "backoff"),
    ({"after": 1, "expires": "never"}, "expires"), ({"after": 1, "bakoff": 1}, "bakoff"),
    ({"after": 1, "count": 3}, "count"), ({"every": "1h", "max_late": "x"}, "max_late"),
])
def test_errors_name_the_callers_argument(carillon_client: Client, options: dict[str, Any], argument: str) -> None:
    with pytest.raises(InvalidArgumentError, match=f"^invalid {argument} ") as caught:
        carillon_client.schedule("x", queue="q", **options)
    assert caught.value.argument == argument


def test_only_what_is_idempotent_is_repeated() -> None:
    """An advance by a day was repeated, and moved the clock too far. A long receive was cut after 6 s."""
    with scripted((502, "<html>"), (200, {})) as (url, requests), Client(url) as c:
        with pytest.raises(carillon.OutcomeUnknownError):
            c.call("clock/advance", by="1d")
        assert len(requests) == 1
    with scripted((502, "<html>"), (200, {})) as (url, requests), Client(url) as c:
        c.call("timers/pause", id="x")
        assert requests[0] == requests[1] and requests[0]["request_id"]
    assert Attempts(Call("deliveries/receive", {"wait": "2m"}), "", 30, token_changes=False).timeout() > 120


def test_an_empty_list_of_finished_timers_says_why(carillon_client: Client, caplog: pytest.LogCaptureFixture) -> None:
    assert list(carillon_client.finished(states=["succeeded", "failed"], finished_from="12h")) == []
    assert "this namespace has no retention" in caplog.text
    assert "the list starts in the future" in caplog.text


def test_a_quota_is_final_and_warnings_are_shown(caplog: pytest.LogCaptureFixture) -> None:
    quota = {"details": [{"reason": "LIMIT_REACHED", "metadata": {"quota": "max_timers"}}]}
    with scripted((429, quota), (200, {"due": "2050-01-01T00:00:00Z", "warnings": ["odd"]})) as (url, _), Client(url) as c:
        with pytest.raises(carillon.QuotaExceededError):
            c.schedule("x", after=1, queue="q")
        assert c.schedule("x", after=1, queue="q").warnings == ("odd",)
    assert "odd" in caplog.text


def test_an_overload_is_retried() -> None:
    """Only a refusal that names a quota is final."""
    overload = {"details": [{"reason": "LIMIT_REACHED", "metadata": {"quota": ""}}]}
    with scripted((429, overload), (200, {"count": "7"})) as (url, _), Client(url) as c:
        assert c.count() == 7


def test_a_refusal_is_reported_though_another_node_is_down() -> None:
    """The last attempt went to the node that was down, so a full disk was reported as UNREACHABLE."""
    full = {"details": [{"reason": "LIMIT_REACHED", "metadata": {"limit": "the disk is nearly full"}}]}
    with scripted((429, full)) as (url, _), socket.socket() as down:
        down.bind(("127.0.0.1", 0))  # it does not listen
        with Client([url, *[f"127.0.0.1:{down.getsockname()[1]}"] * 20], timeout=1) as c:
            with pytest.raises(carillon.LimitReachedError) as caught:
                c.schedule("x", after=1, queue="q")
    assert not caught.value.maybe_applied


def test_a_worker_outlives_a_gateways_answers(caplog: pytest.LogCaptureFixture) -> None:
    with scripted((500, "<html>"), (404, "<html>"), (408, ""), (200, "<html>"), (503, {})) as (url, requests):
        with Client([url] * 5).worker("q", print) as worker:
            while len(requests) < 6 and worker.running:
                time.sleep(0.01)
    assert "HTTP 500" in caplog.text


def test_batches(carillon_client: Client) -> None:
    c = carillon_client
    timers = [NewTimer(f"t{i}", after="soon" if i == 3 else "1h", queue="q") for i in [*range(1100), 0]]
    failed = {i: type(result) for i, result in enumerate(c.schedule_batch(timers)) if isinstance(result, Exception)}
    assert failed == {3: InvalidArgumentError, 1100: carillon.AlreadyExistsError}
    cancelled, missing = c.cancel_batch(["t0", "t3"])
    assert cancelled == "cancelled" and isinstance(missing, carillon.NotFoundError)
    c.schedule_atomic([NewTimer("{o}/a", after="1h", queue="q")])
    with pytest.raises(carillon.AlreadyExistsError):
        c.schedule_atomic([NewTimer(id, after="1h", queue="q") for id in ("{o}/b", "{o}/a")])
    assert (c.count("{o}"), c.cancel_atomic(["{o}/a"])) == (1, ["cancelled"])


def test_timers_queues_calendars_and_jobs(carillon_client: Client) -> None:
    c, now = carillon_client, carillon_client.now()
    assert c.set_calendar("off", [date(2050, 1, 2)]).days == c.calendars()[0].days == ["2050-01-02"]
    rule: dict[str, Any] = {"period": "1d", "start": "2050-01-01 09:00", "zone": "Europe/Berlin", "except_": "off"}
    assert [time.due.day for time in c.preview(count=2, **rule).times] == [1, 3]
    assert c.apply("daily", queue="q", backoff=2, expires="2051-01-01", **rule).effect == "made"
    c.schedule("x", after="1h", queue="q")
    assert c.reschedule("x", after="2h").due == now + timedelta(hours=2)
    c.pause("x", freeze=True)
    assert c.explain("x").timer.details.time_left == timedelta(hours=2)
    c.resume("x")
    assert c.plan_job("move", prefix="x", by="1h").count == 1
    job = c.wait_job(c.start_job("move", prefix="x", by="1h").name)
    assert c.wait_job(c.undo_job(job.name).name).undone == 1
    assert c.pause_queue("q", for_="1h").paused and not c.resume_queue("q").paused
    c.set_queue("q", concurrency=3)
    assert [(queue.name, queue.settings and queue.settings.concurrency) for queue in c.queues()] == [("q", 3)]
    assert (c.fire("x").due, c.cancel_outcome("x"), len(c.forecast().series)) == (now, "cancelled", 1)


def test_dead_letters_and_the_test_clock(carillon_client: Client) -> None:
    def refuse(delivery: Delivery) -> None:
        raise Refuse("no")

    async def main() -> None:
        async with AsyncClient() as c:
            await c.schedule("x", after="3d", queue="q")
            with pytest.raises(carillon.StillWaitingError):
                await c.advance_clock("4d", timeout=0.1)
            async with c.worker("q", refuse):
                await c.advance_clock(to=await c.now() + timedelta(days=1))
            keys = [letter.key async for letter in c.dead_letters()]
            assert [(await c.purge([])).count, (await c.redrive(keys)).count] == [0, 1]

    asyncio.run(main())


def test_each_call_of_the_contract_has_a_method() -> None:
    """A new call needs a method in both clients, unless it is for operators, who have Client.call."""
    source = "".join(path.read_text() for path in Path(inspect.getfile(carillon)).parent.rglob("_*/*.py"))
    used = {*re.findall(r'"(\w+/\w+)"', source), "timers/touch", "timers/apply"}  # these two are schedule with if_exists
    assert [path for path in METHODS if path not in used and not path.startswith(("admin/", "cluster/"))] == []
    assert {name for name in vars(Client) if name[0] != "_"} == {name for name in vars(AsyncClient) if name[0] != "_"}
