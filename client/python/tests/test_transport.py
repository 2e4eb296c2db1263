"""The way to a node: deadlines, and what stands between the client and the node."""

from __future__ import annotations

import asyncio
import os
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler

import pytest

from carillon import AsyncClient, Client, GatewayError, UnavailableError


@contextmanager
def frozen() -> Iterator[str]:
    """The address of a node that takes connections, and says nothing."""
    with socket.create_server(("127.0.0.1", 0), backlog=1000) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@contextmanager
def serving(respond: Callable[[BaseHTTPRequestHandler], object]) -> Iterator[str]:
    """The address of a server that lets respond write each whole response."""
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            with suppress(ConnectionError):
                respond(self)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def test_the_wait_for_a_connection_counts_for_the_timeout() -> None:
    """Each 64 calls got the whole time-out anew, after those before them had used theirs."""
    async def main(url: str) -> list[object]:
        async with AsyncClient(url, timeout=0.2) as c:
            return [*await asyncio.gather(*(c.count() for _ in range(500)), return_exceptions=True)]

    with frozen() as url:
        errors = asyncio.run(main(url))
    unsent = [error for error in errors if isinstance(error, UnavailableError) and not error.maybe_applied]
    assert {type(error) for error in errors} == {UnavailableError}
    assert any("timed out waiting for one of 64 connections" in str(error) for error in unsent)


def test_cancelled_calls_leave_their_connections_to_others(carillon_client: Client) -> None:
    async def main() -> list[int]:
        async with AsyncClient() as c:
            calls = [asyncio.ensure_future(c.count()) for _ in range(200)]
            await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
            for call in calls:
                call.cancel()
            return [*await asyncio.gather(*(c.count() for _ in range(100)))]

    assert asyncio.run(main()) == [0] * 100


def test_the_wait_for_a_token_counts_for_the_timeout(carillon_client: Client) -> None:
    async def main() -> None:
        async with AsyncClient(token=asyncio.Future, timeout=0) as c:
            await asyncio.wait_for(c.count(), 30)

    with pytest.raises(UnavailableError, match="token function"):
        asyncio.run(main())


def test_a_response_that_trickles_in_is_timed_out() -> None:
    """The blocking client's time-out began anew with each byte."""
    def trickle(request: BaseHTTPRequestHandler) -> None:
        request.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n{}")
        for _ in range(1000):
            time.sleep(0.02)
            request.wfile.write(b" ")

    with serving(trickle) as url, Client(url, timeout=0.2) as c, pytest.raises(UnavailableError, match="timed out"):
        c.count()


def count_blocking(url: str) -> int:
    with Client(url) as c:
        return c.count()


def count_async(url: str) -> int:
    async def main() -> int:
        async with AsyncClient(url) as c:
            return await c.count()

    return asyncio.run(main())


@pytest.mark.parametrize("count", [count_blocking, count_async])
@pytest.mark.parametrize("delay", ["60", "Fri, 31 Dec 2100 23:59:59 GMT"])
def test_retry_after_holds_for_its_sender(carillon_client: Client, count: Callable[[str], int], delay: str) -> None:
    response = f"HTTP/1.1 503 Busy\r\nRetry-After: {delay}\r\n\r\n".encode()
    with serving(lambda request: request.wfile.write(response)) as proxy:
        with pytest.raises(GatewayError) as caught:
            count(proxy)
        assert caught.value.metadata == {"retry_after_ms": "60000"}
        assert count(f"{proxy},{os.environ['CARILLON_URL']}") == 0


@pytest.mark.parametrize("count", [count_blocking, count_async])
def test_early_hints_are_skipped_and_a_password_is_sent(count: Callable[[str], int]) -> None:
    sent = []

    def respond(request: BaseHTTPRequestHandler) -> None:
        sent.append(request.headers["Authorization"])
        request.wfile.write(b'HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n\r\n{"count": "7"}')

    with serving(respond) as proxy:
        assert count(f"http://ada:p%40ss@{proxy}") == 7
    assert sent == ["Basic YWRhOnBAc3M="]


def test_a_proxy_variable_gets_a_warning(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:3128")
    monkeypatch.setenv("no_proxy", ".inside.invalid")
    Client("a.invalid,b.inside.invalid,127.0.0.2")  # it makes no call
    [message] = caplog.messages
    assert "$http_proxy is ignored, and a.invalid is reached directly" in message
