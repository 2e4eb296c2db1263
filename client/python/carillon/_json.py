"""Payloads and notes as JSON, with the types of the standard library that JSON lacks."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import uuid

from .errors import invalid

WRITTEN_AS_TEXT = (datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID)


def value_text(value: object) -> str:
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    return value if isinstance(value, str) else str(value)


def payload_json(argument: str, payload: object) -> str:
    """Escapes would make a text up to three times as large. Only a lone surrogate gets one, because UTF-8 cannot hold it."""
    try:
        text = json.dumps(payload, ensure_ascii=False, allow_nan=False, default=_plain)
    except (TypeError, ValueError) as error:
        raise invalid(argument, payload, f"expected text, bytes or a JSON value ({error})") from None
    return text.encode(errors="backslashreplace").decode()


def _plain(value: object) -> object:
    if isinstance(value, WRITTEN_AS_TEXT):
        return value_text(value)
    if isinstance(value, enum.Enum):
        return value.value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(f"JSON cannot hold a value of type {type(value).__name__}")
