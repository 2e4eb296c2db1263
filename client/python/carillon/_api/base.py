"""What operations are made of."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, replace
from typing import Generic, TypeVar, Union

from .._call import Attempts, Call
from .._codec import Json
from .._connection import Path, TokenSource, nodes_of, token_source
from .._time import Span, seconds

T = TypeVar("T")
Operation = Generator[Union[Call, float], Json, T]


class BaseClient:
    """The settings of a client."""

    def __init__(
        self, url: str | Sequence[str], token: TokenSource, token_file: Path, namespace: str,
        tls: Path | ssl.SSLContext, timeout: Span,
    ) -> None:
        self._nodes = nodes_of(url, tls)
        self._token = token_source(token, token_file)
        self.namespace = namespace or os.environ.get("CARILLON_NAMESPACE", "")
        self.timeout = seconds("timeout", timeout)

    def _attempts(self, call: Call) -> Attempts:
        return Attempts(call, self.namespace, self.timeout, token_changes=callable(self._token))


@dataclass(frozen=True)
class Pages(Generic[T]):
    """A list that comes in pages."""

    first: Call
    read: Callable[[Json], list[T]]

    def call_after(self, page: Json) -> Call | None:
        cursor = page.get("nextCursor")
        return replace(self.first, request={**self.first.request, "cursor": cursor}) if cursor else None
