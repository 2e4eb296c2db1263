"""Turns the end of a handler into what the cluster is told: a note, or a nack."""

from __future__ import annotations

import json
import traceback

from .._call import log
from .._codec import Json
from .._errortext import cut, error_text
from .._json import WRITTEN_AS_TEXT, value_text
from .._time import span_text
from ..errors import InvalidArgumentError, Refuse, RetryAfter
from ..records import Delivery

_MAX_NOTE_BYTES = 200


def note_of(delivery: Delivery, result: object) -> str:
    """A handler's result as a note. It never raises: the handler has succeeded, whatever it has returned."""
    if result is None or not delivery.wants_note:
        return ""
    try:
        return cut(_result_text(result), _MAX_NOTE_BYTES)
    except Exception:
        return ""


def _result_text(result: object) -> str:
    """An instance of any other class gives no text: it is likely to be what the handler's last call happened to return."""
    if isinstance(result, (str, *WRITTEN_AS_TEXT)):
        return value_text(result)
    if not isinstance(result, (dict, list, tuple, int, float)):
        return ""
    try:
        return json.dumps(result, ensure_ascii=False, separators=(",", ":"), default=value_text)
    except (TypeError, ValueError):  # a key that JSON cannot have, or a cycle
        return repr(result)


def nack_of(delivery: Delivery, error: BaseException) -> Json:
    """Logs a failure, and makes its nack. Refuse and RetryAfter are a handler's decisions, so they get no frames."""
    if not isinstance(error, (Refuse, RetryAfter)):
        log.error("carillon: attempt %d of %r has failed", delivery.attempt, delivery.id, exc_info=error)
        stack = [*traceback.walk_tb(error.__traceback__)][::-1]
        return {"token": delivery.token, "error": error_text(_describe(error), stack)}
    nack = {"token": delivery.token, "error": error_text(_describe(error), [])}
    if isinstance(error, Refuse):
        return {**nack, "dead": True}
    try:
        nack["delay"] = span_text("delay", error.delay)
    except InvalidArgumentError as wrong:
        log.error("carillon: the RetryAfter of %r is refused, so its back-off counts: %s", delivery.id, wrong)
    return nack


def _describe(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    except Exception:
        return type(error).__name__
