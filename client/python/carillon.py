"""A client of Carillon, the timer service, over HTTP. One file, for Python 3.9 and later.

    c = Client()
    c.schedule("order-42/expire", after="30m", queue="orders", payload={"order": 42})
    c.work("orders", lambda d: print(d.id, d.json()))
"""

from __future__ import annotations

import asyncio
import base64
import http.client
import inspect
import json
import logging
import os
import random
import signal
import ssl
import threading
import time
import uuid
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, Literal, Union
from urllib.parse import urlsplit

__all__ = ["CarillonError", "Client", "Delivery", "Refuse", "RetryAfter", "Scheduled", "Timer"]

Span = Union[str, float, timedelta]
"""A duration: "1h30m", seconds, or a timedelta."""
Instant = Union[str, datetime]
"""An instant: "2030-01-31 08:00 Europe/Berlin", "2h" from now, or a datetime; without a zone that is local time."""
_Json = dict[str, Any]

_log = logging.getLogger("carillon")
_POLL = 2.0  # seconds that a worker waits at a time: a stop lets the call end, so that nothing is lost on the way
_ATTEMPT = 6.0  # seconds after which a node that says nothing is left for the next


class CarillonError(Exception):
    """A call that was refused, or got no answer. Its reason is stable, as "TIMER_ALREADY_EXISTS"."""

    def __init__(self, message: str, reason: str = "", status: int = 0, metadata: _Json | None = None) -> None:
        super().__init__(message)
        self.reason, self.status, self.metadata = reason, status, metadata or {}

    @property
    def retriable(self) -> bool:
        return self.reason in ("UNREACHABLE", "OUTCOME_UNKNOWN") or self.status in (429, 502, 503, 504)


class Refuse(Exception):
    """Raised by a handler, it sends the timer to the dead letters at once."""


class RetryAfter(Exception):
    """Raised by a handler, it has the next attempt start after this delay instead of the timer's back-off."""

    def __init__(self, delay: Span, message: str = "") -> None:
        super().__init__(message)
        self.delay = delay


@dataclass(frozen=True)
class Scheduled:
    due: datetime
    revision: int
    kept: bool
    """With if_exists="keep": the timer was there already."""
    effect: str
    """Of touch: made, moved, at_bound or fired_before. Of apply: made, changed or unchanged."""


@dataclass(frozen=True)
class _Content:
    id: str
    queue: str
    payload: bytes
    content_type: str
    headers: dict[str, str]
    labels: dict[str, str]

    @property
    def text(self) -> str:
        return self.payload.decode()

    def json(self) -> Any:
        return json.loads(self.payload)


@dataclass(frozen=True)
class Timer(_Content):
    """A timer as the cluster keeps it; raw has all fields of the contract."""

    state: Literal["pending", "firing", "paused", "fired", "cancelled", "dead", "expired"]
    due: datetime | None
    revision: int
    failed_attempts: int
    last_error: str
    raw: _Json = field(repr=False)


@dataclass(frozen=True)
class Delivery(_Content):
    """One attempt to hand a timer to a consumer. For one timer (epoch, revision, attempt) only grows."""

    due: datetime
    epoch: int
    revision: int
    attempt: int
    last: bool
    token: str = field(repr=False)


class Client:
    """Talks to one or several nodes; threads may share it.

    url (several parted by commas), token, namespace and tls (a folder with ca.crt, and perhaps tls.crt and tls.key)
    default to $CARILLON_URL, $CARILLON_TOKEN and so on. A call is tried again, node by node and under one request ID,
    for timeout seconds.
    """

    def __init__(
        self, url: str | Sequence[str] = "", *, token: str | Callable[[], str] = "", namespace: str = "",
        tls: str | os.PathLike[str] | ssl.SSLContext = "", timeout: float = 30,
    ) -> None:
        tls = tls or os.environ.get("CARILLON_TLS", "")
        url = url or os.environ.get("CARILLON_URL") or "127.0.0.1:7480"
        urls = url.replace(",", " ").split() if isinstance(url, str) else url
        self._nodes = [_Node(u, tls) for u in urls]
        self._at = 0
        self._token = token or os.environ.get("CARILLON_TOKEN", "")
        self.namespace = namespace or os.environ.get("CARILLON_NAMESPACE", "")
        self.timeout = timeout

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    def schedule(
        self, id: str, *, after: Span | None = None, at: Instant | None = None,
        every: Span | None = None, cron: str | None = None, zone: str | None = None,
        queue: str | None = None, webhook: str | None = None, payload: object = None,
        labels: Mapping[str, str] | None = None, headers: Mapping[str, str] | None = None,
        lease: Span | None = None, max_attempts: int | None = None,
        if_exists: Literal["fail", "replace", "keep", "touch", "apply"] = "fail", request_id: str = "", **fields: Any,
    ) -> Scheduled:
        """Schedules a timer. A payload is text, bytes, or sent as JSON. fields are others of the contract's Timer."""
        options = {name: fields.pop(name, None) for name in ("expected_revision", "max_wait", "keep_first", "slack", "plan")}
        content_type = fields.pop("content_type", None)
        if isinstance(payload, (bytes, bytearray)):
            fields.update(payload=base64.b64encode(payload).decode())
            content_type = content_type or "application/octet-stream"
        elif payload is None or isinstance(payload, str):
            fields.setdefault("text", payload)
        else:
            fields.update(text=json.dumps(payload, allow_nan=False))
            content_type = content_type or "application/json"
        if isinstance(at, str) and zone and not (every or cron or "repeat" in fields):
            at, zone, fields["local"] = None, None, f"{at} {zone}"
        if every is not None or cron is not None or zone is not None:
            fields["repeat"] = {"every": every, "cron": cron, "zone": zone, **fields.get("repeat", {})}
        fields["retry"] = {"lease": lease, "max_attempts": max_attempts, **fields.get("retry", {})}
        timer = {
            "namespace": self.namespace, "id": id, "delay": after, "due": at, "queue": queue, "webhook": webhook,
            "content_type": content_type, "labels": labels, "headers": headers, **fields,
        }
        request_id = request_id or uuid.uuid4().hex
        got = self.call("timers/schedule", timer=timer, if_exists=if_exists, request_id=request_id, **options)
        effect = got.get("effect", "").removeprefix("EFFECT_").lower()
        return Scheduled(_instant(got["due"]), int(got.get("revision", 0)), got.get("kept", False), effect)

    def touch(self, id: str, *, after: Span, max_wait: Span | None = None, **timer: Any) -> Scheduled:
        """Makes a timer, or moves it to after from now: for idle time-outs and debounce. timer is as in schedule."""
        return self.schedule(id, after=after, max_wait=max_wait, if_exists="touch", **timer)

    def apply(self, id: str, *, plan: bool = False, **timer: Any) -> Scheduled:
        """Declares a repeat: it changes what differs, with plan nothing. timer is as in schedule."""
        return self.schedule(id, plan=plan, if_exists="apply", **timer)

    def cancel(self, id: str) -> bool:
        """True says that the timer will never be delivered; False that it is not known, or was handed out."""
        got = self._about("timers/cancel", id=id, request_id=uuid.uuid4().hex)
        return got is not None and got["outcome"] == "CANCEL_OUTCOME_CANCELLED"

    def get(self, id: str) -> Timer | None:
        """The timer, also one that has finished lately; None if it is not known."""
        got = self._about("timers/get", id=id)
        return None if got is None else _timer(got["timer"])

    def list(
        self, prefix: str = "", *, queue: str = "", labels: Mapping[str, str] | None = None,
        states: Sequence[str] = (), due_from: Instant | None = None, due_before: Instant | None = None,
    ) -> Iterator[Timer]:
        """The timers that are not finished, by ID; pages are fetched as they are needed."""
        chosen = {"queue": queue, "labels": labels, "states": states, "due_from": due_from, "due_before": due_before}
        cursor: str | None = ""
        while cursor is not None:
            page = self.call("timers/list", namespace=self.namespace, prefix=prefix, filter=chosen, cursor=cursor)
            yield from map(_timer, page.get("timers", []))
            cursor = page.get("nextCursor")

    def extend(self, delivery: Delivery, lease: Span | None = None) -> bool:
        """Gives a delivery more time, from now on. False says that it is no longer this worker's."""
        got = self.call("deliveries/extendLease", items=[{"token": delivery.token, "lease": lease}])
        return "leaseEnd" in got["results"][0]

    def work(
        self, queues: str | Sequence[str], handler: Callable[[Delivery], object], *,
        concurrency: int = 16, stop: threading.Event | None = None,
    ) -> None:
        """Calls the handler for each delivery, in threads. A return acks it; an exception has it tried again.

        It goes on through outages until stop is set or, in the main thread, SIGINT or SIGTERM comes. Then it takes
        no more, and returns when the handlers have ended and their answers are sent.
        """
        if concurrency < 1:
            raise ValueError(f"concurrency {concurrency} is not valid: at least 1")
        names = [queues] if isinstance(queues, str) else [*queues]
        stop, free = stop or threading.Event(), threading.Semaphore(concurrency)
        with _stopped_by_signals(stop), ThreadPoolExecutor(concurrency, "carillon") as pool:
            while free.acquire() and not stop.is_set():
                room = 1
                while room < 1000 and free.acquire(blocking=False):
                    room += 1
                came = self._receive(names, room, stop)
                for delivery in came:
                    pool.submit(self._handle, handler, delivery).add_done_callback(lambda _: free.release())
                if len(came) < room:
                    free.release(room - len(came))

    def call(self, path: str, /, **request: Any) -> _Json:
        """Makes any call of /openapi.json, as call("timers/pause", id="tea"). Give a write a request_id."""
        end, pause = time.monotonic() + self.timeout, 0.05
        while True:
            try:
                return self._attempt(path, request, min(_ATTEMPT, max(end - time.monotonic(), 0.1)))
            except CarillonError as error:
                wait = max(random.uniform(pause / 2, pause), int(error.metadata.get("retry_after_ms", 0)) / 1000)
                if not error.retriable or time.monotonic() + wait >= end:
                    raise
            time.sleep(wait)
            pause = min(2 * pause, 2)

    def _attempt(self, path: str, request: _Json, timeout: float) -> _Json:
        at, token = self._at, self._token() if callable(self._token) else self._token
        try:
            answer = self._nodes[at].post(path, json.dumps(_spell(request)).encode(), token.strip(), timeout)
            if any(s["outcome"] == "SETTLE_OUTCOME_FAILED" for s in answer.get("settled", [])):
                raise CarillonError("it is not known whether the answer counts", "OUTCOME_UNKNOWN")
            return answer
        except CarillonError as error:
            if error.retriable:
                self._at = (at + 1) % len(self._nodes)
            raise

    def _about(self, path: str, **request: Any) -> _Json | None:
        try:
            return self.call(path, namespace=self.namespace, **request)
        except CarillonError as error:
            if error.reason != "TIMER_NOT_FOUND":
                raise
            return None

    def _receive(self, queues: Sequence[str], most: int, stop: threading.Event) -> Sequence[Delivery]:
        request = {"namespace": self.namespace, "queues": queues, "max": most, "wait": _POLL}
        failures = 0
        while not stop.is_set():
            try:
                return [*map(_delivery, self._attempt("deliveries/receive", request, _POLL + _ATTEMPT)["deliveries"])]
            except CarillonError as error:
                if not error.retriable and (failures or error.reason != "TOKEN_EXPIRED"):  # there may be a fresh one
                    raise
                failures += 1
                if failures == len(self._nodes) + 1:
                    _log.warning("carillon: %s; tries again", error)
            stop.wait(min(0.05 * failures, 1))
        return []

    def _handle(self, handler: Callable[[Delivery], object], delivery: Delivery) -> None:
        answer: _Json
        try:
            result = handler(delivery)
            if inspect.iscoroutine(result):
                asyncio.run(result)
            path, answer = "deliveries/ack", {"tokens": [delivery.token]}
        except BaseException as error:  # the pool would swallow SystemExit and CancelledError
            if not isinstance(error, (Refuse, RetryAfter)):
                _log.exception("carillon: attempt %d of %r has failed", delivery.attempt, delivery.id)
            why = f"{type(error).__name__}: {error}"[:1024].encode(errors="replace").decode()
            path, answer = "deliveries/nack", {"nacks": [{
                "token": delivery.token, "error": why,
                "dead": isinstance(error, Refuse), "delay": error.delay if isinstance(error, RetryAfter) else None,
            }]}
        try:
            self.call(path, **answer)
        except CarillonError as error:
            _log.warning("carillon: %r is not answered, and comes again when its lease ends: %s", delivery.id, error)


class _Node:
    """One address, with the connections to it that are open and idle."""

    def __init__(self, url: str, tls: str | os.PathLike[str] | ssl.SSLContext) -> None:
        self.url = urlsplit(url if "://" in url else f"{'https' if tls else 'http'}://{url}")
        if self.url.scheme not in ("http", "https") or not self.url.hostname:
            raise ValueError(f"url {url!r} is not valid: that of a node's HTTP port, as http://127.0.0.1:7480")
        self.tls = _context(tls) if self.url.scheme == "https" else None
        self.idle: deque[tuple[int, http.client.HTTPConnection]] = deque()

    def close(self) -> None:
        while self.idle:
            self.connection().close()

    def connection(self) -> http.client.HTTPConnection:
        try:
            process, conn = self.idle.pop()
        except IndexError:
            host = self.url.netloc
            return http.client.HTTPSConnection(host, context=self.tls) if self.tls else http.client.HTTPConnection(host)
        if process != os.getpid():  # after a fork the socket is the parent's; the next request opens another
            conn.close()
        return conn

    def post(self, path: str, body: bytes, token: str, timeout: float) -> _Json:
        headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {})}
        conn = self.connection()
        try:
            conn.timeout = timeout
            if conn.sock:
                conn.sock.settimeout(timeout)
            conn.request("POST", f"{self.url.path.rstrip('/')}/v1/{path}", body, headers)
            response = conn.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            conn.close()
            self.close()  # the others are as old
            if type(error) is http.client.BadStatusLine:
                raise CarillonError(f"{self.url.geturl()} speaks no HTTP/1: a node does so on port 7480") from None
            reason = "TLS" if isinstance(error, ssl.SSLCertVerificationError) else "UNREACHABLE"
            raise CarillonError(f"no answer from {self.url.geturl()}: {error}", reason) from None
        self.idle.append((os.getpid(), conn))
        return _answer(response.status, text)


def _answer(status: int, text: bytes) -> _Json:
    try:
        answer: _Json = json.loads(text)
    except ValueError:
        raise CarillonError(f"HTTP {status}: {text[:200].decode(errors='replace').strip()}", status=status) from None
    if status == 200:
        return answer
    info = answer.get("details", [{}])[0]
    raise CarillonError(answer.get("message", f"HTTP {status}"), info.get("reason", ""), status, info.get("metadata"))


def _context(tls: str | os.PathLike[str] | ssl.SSLContext) -> ssl.SSLContext:
    if isinstance(tls, ssl.SSLContext):
        return tls
    if not tls:
        return ssl.create_default_context()
    authority, certificate, key = (os.path.join(tls, name) for name in ("ca.crt", "tls.crt", "tls.key"))
    if not os.path.exists(authority):
        raise ValueError(f"tls {tls!r} is not valid: a folder with ca.crt")
    context = ssl.create_default_context(cafile=authority)
    if os.path.exists(certificate):
        context.load_cert_chain(certificate, key)
    return context


@contextmanager
def _stopped_by_signals(stop: threading.Event) -> Iterator[None]:
    """The first signal sets stop; a second ends the process."""
    def caught(number: int, _: object) -> None:
        signal.signal(number, signal.SIG_DFL)
        stop.set()

    main = threading.current_thread() is threading.main_thread()
    before = {number: signal.signal(number, caught) for number in (signal.SIGINT, signal.SIGTERM) if main}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _spell(value: Any) -> Any:
    """A request as JSON takes it."""
    if isinstance(value, Mapping):
        return {key: _spell(v) for key, v in value.items() if v is not None}
    if isinstance(value, (list, tuple)):
        return [*map(_spell, value)]
    if isinstance(value, timedelta):
        return f"{value.total_seconds():.6f}s"
    if isinstance(value, datetime):
        return value.astimezone().isoformat()
    return f"{value:.6f}" if isinstance(value, float) else value


def _instant(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _content(raw: _Json) -> tuple[str, str, bytes, str, dict[str, str], dict[str, str]]:
    return (
        raw["id"], raw.get("queue", ""), base64.b64decode(raw.get("payload", "")), raw.get("contentType", ""),
        raw.get("headers", {}), raw.get("labels", {}),
    )


def _timer(raw: _Json) -> Timer:
    due = raw.get("nextDue") or raw["timer"].get("due")
    return Timer(
        *_content(raw["timer"]), raw["state"].removeprefix("STATE_").lower(), due and _instant(due),
        int(raw.get("revision", 0)), raw.get("attempt", 0), raw.get("lastError", ""), raw,
    )


def _delivery(raw: _Json) -> Delivery:
    return Delivery(
        *_content(raw), _instant(raw["due"]), int(raw["epoch"]), int(raw["revision"]), raw["attempt"],
        raw.get("last", False), raw["token"],
    )
