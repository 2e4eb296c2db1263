"""How a cluster is reached: its nodes, TLS and the token. The blocking and the asyncio transport share this."""

from __future__ import annotations

import base64
import email.utils
import functools
import ipaddress
import os
import ssl
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Union
from urllib.parse import unquote_to_bytes, urlsplit

from ._call import log
from .errors import CarillonError, GatewayError, UnavailableError, invalid

Path = Union[str, "os.PathLike[str]"]
TokenSource = Union[str, Callable[[], Union[str, Awaitable[str]]]]

_LONGEST_RETRY_AFTER = 60
"""Seconds. A proxy that announces an hour of maintenance must not keep a worker away if it ends sooner."""


class TLSFiles:
    """A directory with ca.crt, and perhaps tls.crt and tls.key. Each new connection sees the files as they are then."""

    def __init__(self, folder: Path) -> None:
        self._paths = [os.path.join(os.path.abspath(folder), name) for name in ("ca.crt", "tls.crt", "tls.key")]
        if not os.path.exists(self._paths[0]):
            raise invalid("tls", folder, "expected a directory with ca.crt")
        self._loaded = (self._versions(), self._load())

    def context(self) -> ssl.SSLContext:
        versions = self._versions()
        if versions != self._loaded[0]:
            try:
                self._loaded = (versions, self._load())
            except OSError:
                pass  # a renewal is half written: the old files serve until the next connection
        return self._loaded[1]

    def _versions(self) -> list[bytes]:
        """The contents themselves: a copy can keep a file's size and time."""
        contents = []
        for path in self._paths:
            try:
                with open(path, "rb") as file:
                    contents.append(file.read())
            except OSError:
                contents.append(b"")
        return contents

    def _load(self) -> ssl.SSLContext:
        authority, certificate, key = self._paths
        context = ssl.create_default_context(cafile=authority)
        if os.path.exists(certificate):
            context.load_cert_chain(certificate, key)
        return context


class Node:
    """The address of one node."""

    def __init__(self, url: str, tls: TLSFiles | ssl.SSLContext | None) -> None:
        parts = urlsplit(url if "://" in url else f"{'https' if tls else 'http'}://{url}")
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise invalid("url", url, "expected a node's HTTP address, such as http://127.0.0.1:7480")
        self.host = parts.hostname
        self.port = parts.port or (443 if parts.scheme == "https" else 80)
        self.authority = parts.netloc.rpartition("@")[2]
        self.prefix = parts.path.rstrip("/") + "/v1/"
        self.url = f"{parts.scheme}://{self.authority}{parts.path}"
        self._tls = (tls or ssl.create_default_context()) if parts.scheme == "https" else None
        self._basic: dict[str, str] = {}
        if parts.username or parts.password:
            credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            self._basic = {"Authorization": f"Basic {base64.b64encode(credentials).decode()}"}
        _warn_of_proxy(parts.scheme, self.host)

    def authorization(self, token: object) -> dict[str, str]:
        """A request has one such header. A token goes before the URL's user and password, which are for a proxy."""
        return _bearer(token) or self._basic

    def tls_context(self) -> ssl.SSLContext | None:
        return self._tls.context() if isinstance(self._tls, TLSFiles) else self._tls

    def no_answer(self, cause: BaseException, *, sent: bool) -> CarillonError:
        reason = "TLS" if isinstance(cause, ssl.SSLCertVerificationError) else "UNREACHABLE"
        error = UnavailableError(f"no answer from {self.url}: {str(cause) or type(cause).__name__}", reason)
        error.maybe_applied = sent
        return error

    def no_http(self) -> CarillonError:
        return GatewayError(f"{self.url} speaks no HTTP/1: a node does so on port 7480", "GATEWAY")


class Rotation:
    """The node that calls go to. It stays until it fails."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.nodes = nodes
        self.current = nodes[0]
        self._not_before = dict.fromkeys(nodes, 0.0)

    def failed(self, node: Node, error: CarillonError, retry_after: str = "") -> None:
        """A proxy's Retry-After holds for its own address, so a call waits only if all addresses have asked for that."""
        now = time.monotonic()
        delay = _delay_of(retry_after) if isinstance(error, GatewayError) else 0
        if delay > 0:
            self._not_before[node] = now + delay
            error.metadata["retry_after_ms"] = str(round(1000 * max(min(self._not_before.values()) - now, 0)))
        if node is self.current and (error.retriable or isinstance(error, UnavailableError)):
            after = self.nodes.index(node) + 1
            self.current = min([*self.nodes[after:], *self.nodes[:after]], key=lambda one: max(self._not_before[one], now))


def _delay_of(retry_after: str) -> float:
    """The seconds of a Retry-After header, which has a number or a date; 0 if it has neither."""
    try:
        if retry_after.isdigit():
            return min(int(retry_after), _LONGEST_RETRY_AFTER)
        date = email.utils.parsedate_tz(retry_after)
        return min(email.utils.mktime_tz(date) - time.time(), _LONGEST_RETRY_AFTER) if date else 0
    except (OverflowError, ValueError):
        return 0


@functools.cache
def _warn_of_proxy(scheme: str, host: str) -> None:
    """Programs that set these variables for other hosts rely on direct connections, so the SDK does not follow them."""
    variable = next((name for name in (f"{scheme}_proxy", f"{scheme.upper()}_PROXY") if os.environ.get(name)), None)
    exempt = (os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or "").lower().replace(",", " ").split()
    is_exempt = any(name == "*" or f".{host}".endswith(f".{name.lstrip('.')}") for name in exempt)
    if not variable or is_exempt or _is_loopback(host):
        return
    log.warning("carillon: $%s is ignored, and %s is reached directly; add it to $NO_PROXY to confirm that", variable, host)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def nodes_of(url: str | Sequence[str], tls: Path | ssl.SSLContext) -> list[Node]:
    tls = tls or os.environ.get("CARILLON_TLS", "")
    url = url or os.environ.get("CARILLON_URL") or "127.0.0.1:7480"
    urls = url.replace(",", " ").split() if isinstance(url, str) else url
    if not urls:
        raise invalid("url", url, "expected a node's HTTP address, such as http://127.0.0.1:7480")
    if isinstance(tls, ssl.SSLContext):
        return [Node(one, tls) for one in urls]
    files = TLSFiles(tls) if tls and not all(one.startswith("http://") for one in urls) else None
    return [Node(one, files) for one in urls]


def token_source(token: TokenSource, token_file: Path) -> TokenSource:
    if token and token_file:
        raise invalid("token_file", token_file, "expected either token or token_file")
    if token_file:
        return _TokenFile(token_file)
    return token or os.environ.get("CARILLON_TOKEN", "")


class _TokenFile:
    """A token in a file that may change. While the file is being replaced, the last token serves."""

    def __init__(self, path: Path) -> None:
        self._path = os.path.abspath(path)
        self._token = ""
        if not self():
            raise invalid("token_file", path, "expected a readable file with a token")

    def __call__(self) -> str:
        try:
            with open(self._path, encoding="utf-8-sig") as file:
                self._token = file.read(1 << 16).strip() or self._token
        except (OSError, ValueError):
            pass
        return self._token


def _bearer(token: object) -> dict[str, str]:
    """The header for a token. An error does not repeat the token, which is a secret."""
    if not isinstance(token, str) or not token.isascii() or not token.strip().isprintable():
        raise invalid("token", type(token), "expected a string of printable ASCII characters")
    return {"Authorization": f"Bearer {token.strip()}"} if token.strip() else {}
