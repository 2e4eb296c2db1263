"""The asyncio transport: one attempt of a call, on a kept connection.

The standard library has no HTTP client for asyncio. This one knows what a node or a proxy may answer to a POST.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from ._call import ATTEMPT_TIMEOUT, SHORTEST_WAIT, read_answer
from ._codec import Json
from ._connection import Node, Rotation
from ._slots import Slots
from .errors import CarillonError

_STATUS_LINE = re.compile(rb"HTTP/1\.([01]) (\d{3})")


class _NotHTTP(Exception):
    pass


class _Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._keep_alive = True
        self.timed_out = False

    def usable(self) -> bool:
        return self._keep_alive and not self._reader.at_eof() and not self._writer.is_closing()

    def close(self) -> None:
        self._writer.transport.abort()

    def time_out(self) -> None:
        self.timed_out = True
        self.close()

    async def exchange(self, request: bytes) -> tuple[int, str, bytes]:
        """Returns the status, the header Retry-After and the body."""
        self._writer.write(request)
        status, headers = await self._read_head()
        while status < 200:  # 100 Continue and its like
            status, headers = await self._read_head()
        return status, headers.get(b"retry-after", b"").decode("latin-1"), await self._read_body(status, headers)

    async def _read_body(self, status: int, headers: dict[bytes, bytes]) -> bytes:
        if status in (204, 304):
            return b""
        if b"chunked" in headers.get(b"transfer-encoding", b""):
            return await self._read_chunks()
        if b"content-length" in headers:
            return await self._reader.readexactly(int(headers[b"content-length"]))
        self._keep_alive = False
        body = await self._reader.read()
        if self.timed_out:
            raise EOFError
        return body

    async def _read_head(self) -> tuple[int, dict[bytes, bytes]]:
        try:
            head = await self._reader.readuntil(b"\r\n\r\n")
        except asyncio.IncompleteReadError as error:
            if not b"HTTP/".startswith(error.partial[:5]):
                raise _NotHTTP from None
            raise ConnectionResetError("the connection was closed") from None
        line = _STATUS_LINE.match(head)
        if line is None:
            raise _NotHTTP
        headers = {}
        for header in head.lower().split(b"\r\n")[1:-2]:
            name, _, value = header.partition(b":")
            headers[name] = value.strip()
        self._keep_alive = line[1] == b"1" and b"close" not in headers.get(b"connection", b"")
        return int(line[2]), headers

    async def _read_chunks(self) -> bytes:
        chunks = []
        while size := int((await self._reader.readuntil(b"\r\n")).partition(b";")[0], 16):
            chunks.append((await self._reader.readexactly(size + 2))[:-2])
        while await self._reader.readuntil(b"\r\n") != b"\r\n":
            pass  # trailers
        return b"".join(chunks)


class _Pool:
    """The connections of one event loop."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.idle: dict[Node, list[_Connection]] = {node: [] for node in nodes}
        self.slots = Slots()

    def take_idle(self, node: Node) -> _Connection | None:
        while self.idle[node]:
            connection = self.idle[node].pop()
            if connection.usable():
                return connection
            connection.close()
        return None

    def close_idle(self, node: Node) -> None:
        while self.idle[node]:
            self.idle[node].pop().close()


class AsyncTransport:
    """It may be made before a loop runs, and used by several loops, as in tests: each has its own connections."""

    def __init__(self, nodes: Sequence[Node], headers: dict[str, str] | None = None) -> None:
        self._rotation = Rotation(nodes)
        self._headers = headers or {}
        self._pools: dict[asyncio.AbstractEventLoop, _Pool] = {}

    async def close(self) -> None:
        pool = self._pool()
        for node in pool.idle:
            pool.close_idle(node)
        await asyncio.sleep(0)  # the loop closes the sockets in its next turn

    @asynccontextmanager
    async def slot(self, path: str, timeout: float) -> AsyncIterator[None]:
        """Waits until a connection is free. The post inside chooses its node and its time-out only then."""
        if path == "deliveries/receive":  # it may wait for minutes, and must not keep other calls waiting
            yield
            return
        slots = self._pool().slots
        await slots.acquire(timeout)
        try:
            yield
        finally:
            slots.release()

    def _pool(self) -> _Pool:
        loop = asyncio.get_running_loop()
        pool = self._pools.get(loop)
        if pool is None:
            for other in [*self._pools]:
                if other.is_closed():
                    self._pools.pop(other, None)
            pool = self._pools[loop] = _Pool(self._rotation.nodes)
        return pool

    async def post(self, path: str, body: bytes, token: object, timeout: float) -> Json:
        node = self._rotation.current
        headers = "".join(f"{name}: {value}\r\n" for name, value in {**self._headers, **node.authorization(token)}.items())
        head = (
            f"POST {node.prefix}{path} HTTP/1.1\r\nHost: {node.authority}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n{headers}\r\n"
        )
        retry_after = ""
        try:
            status, retry_after, text = await _exchange(self._pool(), node, head.encode() + body, timeout)
            return read_answer(node.url, status, text)
        except CarillonError as error:
            self._rotation.failed(node, error, retry_after)
            raise


async def _exchange(pool: _Pool, node: Node, request: bytes, timeout: float) -> tuple[int, str, bytes]:
    loop = asyncio.get_running_loop()
    end = loop.time() + timeout
    connection = pool.take_idle(node) or await _connect(node, timeout)
    deadline = loop.call_later(max(end - loop.time(), SHORTEST_WAIT), connection.time_out)
    try:
        response = await connection.exchange(request)
    except _NotHTTP:
        connection.close()
        raise node.no_http() from None
    except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
        connection.close()
        pool.close_idle(node)  # the others are as old
        raise node.no_answer(TimeoutError("timed out") if connection.timed_out else error, sent=True) from None
    except BaseException:
        connection.close()
        raise
    finally:
        deadline.cancel()
    if connection.usable():
        pool.idle[node].append(connection)
    else:
        connection.close()
    return response


async def _connect(node: Node, timeout: float) -> _Connection:
    opening = asyncio.open_connection(node.host, node.port, ssl=node.tls_context())
    try:
        return _Connection(*await asyncio.wait_for(opening, min(timeout, ATTEMPT_TIMEOUT)))
    except (OSError, asyncio.TimeoutError) as error:
        raise node.no_answer(error, sent=False) from None
