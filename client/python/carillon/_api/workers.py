"""The list of connected workers."""

from __future__ import annotations

from .. import models
from .._call import Call
from .._codec import decode
from .base import BaseClient, Operation


def list_workers(client: BaseClient, *, queue: str = "") -> Operation[models.ListWorkersResponse]:
    """The workers that are connected to the cluster, by queue and name."""
    return decode(models.ListWorkersResponse, (yield Call("queues/listWorkers", {"queue": queue})))
