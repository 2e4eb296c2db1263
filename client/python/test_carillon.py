"""Tests against a real cluster: make clients."""

import json
import os
import signal
import subprocess
import sys
import threading
import unittest
import uuid
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from carillon import CarillonError, Client, Delivery, Refuse, RetryAfter, Timer


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        self.c = Client(namespace=uuid.uuid4().hex)
        self.addCleanup(self.c.close)
        self.stop = threading.Event()

    def timer(self, id: str) -> Timer:
        timer = self.c.get(id)
        assert timer is not None
        return timer

    def test_schedule_get_cancel(self) -> None:
        due = datetime(2090, 1, 31, 8, tzinfo=timezone.utc)
        for id, payload, want in [("../ü ?", "grün", "grün".encode()), ("b", b"\xff\0", b"\xff\0"), ("j", [0], b"[0]")]:
            self.assertEqual(self.c.schedule(id, at=due, queue="q", payload=payload).due, due)
            self.assertEqual((self.timer(id).payload, self.timer(id).due), (want, due))
            self.assertTrue(self.c.cancel(id))
        self.assertEqual(self.c.schedule("z", at="2090-01-31 09:00", zone="Europe/Berlin", queue="q").due, due)
        self.assertEqual((self.c.get("none"), self.c.cancel("none")), (None, False))

    def test_touch_and_apply(self) -> None:
        touched = [self.c.touch("idle", after=after, max_wait="1h", queue="q").effect for after in ("1m", "2m", "2h")]
        applied = [self.c.apply("tick", every="1h", queue="q", plan=plan).effect for plan in (True, False, False)]
        self.assertEqual(touched + applied, ["made", "moved", "at_bound", "made", "made", "unchanged"])

    def test_list_goes_through_pages(self) -> None:
        ids = [f"t{i:03}" for i in range(130)]
        for id in ids:
            self.c.schedule(id, after=timedelta(hours=1), queue="q", labels={"end": id[-1]})
        self.assertEqual([t.id for t in self.c.list("t", due_before="2h")], ids)
        self.assertEqual([t.id for t in self.c.list(labels={"end": "0"}, states=["pending"])], ids[::10])

    def test_errors_that_do_not_heal(self) -> None:
        with self.assertRaisesRegex(CarillonError, "soon"):
            self.c.schedule("x", after="soon", queue="q")
        with Client(token="wrong") as c, self.assertRaises(CarillonError) as caught:
            c.work("q", print)
        self.assertEqual(caught.exception.reason, "TOKEN_INVALID")

    def test_a_write_whose_answer_is_lost_has_the_effect_of_one(self) -> None:
        cluster, revisions = self.c, []

        class LosesTheAnswer(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                revisions.append(int(cluster.call("timers/schedule", **request)["revision"]))

        with HTTPServer(("127.0.0.1", 0), LosesTheAnswer) as proxy:
            threading.Thread(target=proxy.handle_request).start()
            urls = f"http://127.0.0.1:{proxy.server_port},{os.environ['CARILLON_URL']}"
            with Client(urls, namespace=cluster.namespace) as c:
                self.assertEqual([c.schedule("once", after="1h", queue="q").revision], revisions)

    def test_a_stop_lets_handlers_finish_and_takes_no_more(self) -> None:
        for i in range(9):
            self.c.schedule(str(i), after=1e-5, queue="ab"[i % 2])
        together = threading.Barrier(6, self.stop.set, timeout=30)
        self.c.work(["a", "b"], lambda _: together.wait(), concurrency=6, stop=self.stop)
        self.assertEqual(sorted(self.timer(str(i)).state for i in range(9)), ["fired"] * 6 + ["pending"] * 3)

    def test_what_a_handler_raises(self) -> None:
        async def handler(d: Delivery) -> None:
            if d.attempt == 3:
                self.stop.set()
            raise [OSError(), RetryAfter(0), Refuse(self.c.extend(d, "1m"))][d.attempt - 1]

        self.c.schedule("x", after=0, queue="q", retry={"initial_backoff": "1ms"})
        with self.assertLogs("carillon"):
            self.c.work("q", handler, concurrency=1, stop=self.stop)
        letter = self.c.call("deliveries/listDeadLetters", namespace=self.c.namespace)["letters"][0]
        self.assertEqual((letter["attempts"], letter["lastError"]), (3, "Refuse: True"))

    def test_a_handler_that_exits_has_failed(self) -> None:
        def handler(_: Delivery) -> None:
            self.stop.set()
            sys.exit(os.fsdecode(b"no file \xff"))

        self.c.schedule("x", after=0, queue="q")
        with self.assertLogs("carillon"):
            self.c.work("q", handler, concurrency=1, stop=self.stop)
        self.assertEqual(self.timer("x").last_error, "SystemExit: no file ?")

    def test_the_example_rings_and_stops_at_a_signal(self) -> None:
        example = Path(__file__).with_name("example.py")
        env = {**os.environ, "CARILLON_NAMESPACE": self.c.namespace}
        with subprocess.Popen([sys.executable, "-u", example], stdout=subprocess.PIPE, env=env) as process:
            line = process.stdout and process.stdout.readline()
            process.send_signal(signal.SIGTERM)
        self.assertEqual((line, process.returncode), (b"order-42/expire is due: 42\n", 0))
        self.assertEqual(self.timer("order-42/expire").state, "fired")
