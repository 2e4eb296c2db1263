"""The options of a worker, checked."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from .._api.base import BaseClient
from .._connection import Node, Path, TokenSource
from .._time import Span, seconds
from ..errors import invalid
from .healthfile import HealthFile
from .middleware import Middleware, checked

DEFAULT_CONCURRENCY = 16
_DEFAULT_EXTEND_FOR = 3600.0


@dataclass(frozen=True)
class Settings:
    """Durations are in seconds, and infinite where there is no limit."""

    nodes: Sequence[Node]
    token: TokenSource
    namespace: str
    timeout: float
    queues: Sequence[str]
    concurrency: int
    time_limit: float
    extend_for: float
    drain_timeout: float
    health_file: HealthFile | None
    middleware: Sequence[Middleware]


def settings_of(
    client: BaseClient, queues: str | Sequence[str], *, concurrency: int, time_limit: Span | None,
    extend_for: Span | None, drain_timeout: Span | None, health_file: Path, middleware: Sequence[Middleware],
) -> Settings:
    if isinstance(concurrency, bool) or not isinstance(concurrency, int) or concurrency < 1:
        raise invalid("concurrency", concurrency, "expected a whole number of 1 or more")
    names = [queues] if isinstance(queues, str) else [*queues]
    if not names or not all(isinstance(name, str) for name in names):
        raise invalid("queues", queues, "expected the name of a queue, or a list of names")
    limit = math.inf if time_limit is None else seconds("time_limit", time_limit)
    if limit == 0:
        raise invalid("time_limit", time_limit, "expected a duration of more than 0, or None for no limit")
    if extend_for is None:  # the lease must not end before the time limit does
        extend_for = _DEFAULT_EXTEND_FOR + (0 if limit == math.inf else limit)
    return Settings(
        nodes=client._nodes,
        token=client._token,
        namespace=client.namespace,
        timeout=client.timeout,
        queues=names,
        concurrency=concurrency,
        time_limit=limit,
        extend_for=seconds("extend_for", extend_for),
        drain_timeout=math.inf if drain_timeout is None else seconds("drain_timeout", drain_timeout),
        middleware=checked(middleware),
        health_file=HealthFile(health_file) if health_file else None,
    )
