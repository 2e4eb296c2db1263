"""The blocking transport: one attempt of a call, on a kept connection."""

from __future__ import annotations

import http.client
import io
import os
import select
import socket
import time
from collections import deque
from collections.abc import Sequence
from typing import Any

from ._call import ATTEMPT_TIMEOUT, SHORTEST_WAIT, read_answer
from ._codec import Json
from ._connection import Node, Rotation
from .errors import CarillonError


class _DeadlineReader(io.RawIOBase):
    """A socket's time-out counts for each read, so a response that trickles in would never reach it."""

    def __init__(self, sock: socket.socket, stream: io.RawIOBase) -> None:
        self._socket = sock
        self._stream = stream
        self._end = time.monotonic() + (sock.gettimeout() or 0)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int | None:
        self._socket.settimeout(max(self._end - time.monotonic(), 1e-6))  # what has arrived is still read
        return self._stream.readinto(buffer)

    def close(self) -> None:
        self._stream.close()
        super().close()


class _Response(http.client.HTTPResponse):
    """It must arrive as a whole within its socket's time-out."""

    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        super().__init__(sock, *args, **kwargs)
        self.fp = io.BufferedReader(_DeadlineReader(sock, self.fp.detach()))

    def begin(self) -> None:
        """Skips interim responses such as 103 Early Hints. http.client skips only 100 Continue."""
        super().begin()
        while self.status < 200:
            self.headers = None  # type: ignore[assignment]  # begin does nothing while it is set
            super().begin()


class Transport:
    """Threads may share it, and it survives a fork."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._rotation = Rotation(nodes)
        self._idle: dict[Node, deque[tuple[int, http.client.HTTPConnection]]] = {node: deque() for node in nodes}

    def close(self) -> None:
        for node in self._idle:
            self._close_idle(node)

    def post(self, path: str, body: bytes, token: object, timeout: float) -> Json:
        node = self._rotation.current
        headers = {"Content-Type": "application/json", **node.authorization(token)}
        retry_after = ""
        try:
            status, retry_after, text = self._exchange(node, path, body, headers, timeout)
            return read_answer(node.url, status, text)
        except CarillonError as error:
            self._rotation.failed(node, error, retry_after)
            raise

    def _exchange(
        self, node: Node, path: str, body: bytes, headers: dict[str, str], timeout: float,
    ) -> tuple[int, str, bytes]:
        """Returns the status, the header Retry-After and the body."""
        end = time.monotonic() + timeout
        connection = self._take_idle(node) or _connect(node, timeout)
        try:
            connection.sock.settimeout(max(end - time.monotonic(), SHORTEST_WAIT))
            connection.request("POST", node.prefix + path, body, headers)
            with connection.getresponse() as response:
                text = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            self._close_idle(node)  # the others are as old
            if type(error) is http.client.BadStatusLine:
                raise node.no_http() from None
            raise node.no_answer(error, sent=True) from None
        except BaseException:
            connection.close()
            raise
        if connection.sock is not None:
            self._idle[node].append((os.getpid(), connection))
        return response.status, response.getheader("Retry-After", "").strip(), text

    def _take_idle(self, node: Node) -> http.client.HTTPConnection | None:
        while True:
            try:
                process, connection = self._idle[node].pop()
            except IndexError:
                return None
            if process == os.getpid() and not _has_ended(connection):  # after a fork the socket is the parent's
                return connection
            connection.close()

    def _close_idle(self, node: Node) -> None:
        while connection := self._take_idle(node):
            connection.close()


def _connect(node: Node, timeout: float) -> http.client.HTTPConnection:
    context, timeout = node.tls_context(), min(timeout, ATTEMPT_TIMEOUT)
    connection = (
        http.client.HTTPSConnection(node.host, node.port, timeout=timeout, context=context) if context
        else http.client.HTTPConnection(node.host, node.port, timeout=timeout)
    )
    connection.response_class = _Response
    try:
        connection.connect()
    except OSError as error:
        connection.close()
        raise node.no_answer(error, sent=False) from None
    return connection


def _has_ended(connection: http.client.HTTPConnection) -> bool:
    """An idle connection is readable only if the other side has closed it. A write on it would have an unknown outcome."""
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([connection.sock], [], [], 0)[0])
    poll = select.poll()
    poll.register(connection.sock, select.POLLIN)
    return bool(poll.poll(0))
