"""Reads the notices that Carillon sends to a timer's notify target."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from ._errortext import message_of
from ._time import parse_instant
from .errors import invalid


@dataclass(frozen=True)
class Notice:
    """A change in how a timer's runs are going. namespace, id and queue are those of that timer."""

    kind: Literal["failing", "dead", "missed", "recovered"]
    """Each of the first three comes once, until a success brings the last."""
    text: str
    """A sentence for people."""
    namespace: str
    id: str
    queue: str
    at: datetime
    due: datetime | None
    """due and attempts are those of the run that caused the change."""
    attempts: int
    failures_in_a_row: int
    """In "recovered", this, last_success and error are those from before the success."""
    last_success: datetime | None
    error: str
    """The beginning of the last error, if failures_in_a_row is not 0."""
    reason: str
    """Why a run was missed."""
    replaces: str
    """The ID of an earlier notice of this kind that nobody had acked, and that was cancelled for this one."""


def parse_notice(payload: bytes | str) -> Notice:
    """Reads the payload of a Delivery or a Webhook. It raises InvalidArgumentError if that is not a notice."""
    try:
        raw = json.loads(payload)
        return Notice(
            kind=raw["kind"],
            text=raw.get("text", ""),
            namespace=raw.get("namespace", ""),
            id=raw["id"],
            queue=raw.get("queue", ""),
            at=parse_instant(raw["at"]),
            due=parse_instant(raw["due"]) if "due" in raw else None,
            attempts=raw.get("attempts", 0),
            failures_in_a_row=raw.get("failures_in_a_row", 0),
            last_success=parse_instant(raw["last_success"]) if "last_success" in raw else None,
            error=message_of(raw.get("error", "")),
            reason=raw.get("reason", ""),
            replaces=raw.get("replaces", ""),
        )
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise invalid("payload", payload, "expected the JSON of a notice, with kind, id and at") from error
