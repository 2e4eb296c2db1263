"""The options of a timer, under the names of the command line, and their places in the contract."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping
from datetime import date
from typing import Any, Literal, Union

from .._codec import Json, field_name, no_such
from .._json import payload_json
from .._time import Instant, Span, in_zone, with_own_zone
from ..errors import invalid

Days = Union[str, date, Iterable[Union[str, date]]]
"""Dates, ranges as "2030-08-01..2030-08-15", and names of calendars."""
Dialect = Literal["cron", "spring", "quartz", "aws"]

# Where each option goes: the part of the request, and the field in it.
PLACES = {
    "after": ("timer", "delay"),
    "at": ("timer", "due"),
    "queue": ("timer", "queue"),
    "webhook": ("timer", "webhook"),
    "content_type": ("timer", "content_type"),
    "headers": ("timer", "headers"),
    "labels": ("timer", "labels"),
    "window": ("timer", "window"),
    "expires": ("timer", "expiry"),
    "priority": ("timer", "priority"),
    "key": ("timer", "key"),
    "keep_runs": ("timer", "keep_runs"),
    "succeed_within": ("timer", "succeed_within"),
    "notify": ("timer", "notify"),
    "every": ("repeat", "every"),
    "cron": ("repeat", "cron"),
    "dialect": ("repeat", "dialect"),
    "period": ("repeat", "period"),
    "fixed_delay": ("repeat", "fixed_delay"),
    "except_": ("repeat", "except"),
    "start": ("repeat", "start"),
    "end": ("repeat", "end"),
    "count": ("repeat", "max_count"),
    "misfire": ("repeat", "misfire"),
    "catch_up": ("repeat", "max_catch_up"),
    "max_late": ("repeat", "max_lateness"),
    "overlap": ("repeat", "overlap"),
    "lease": ("retry", "lease"),
    "backoff": ("retry", "initial_backoff"),
    "max_backoff": ("retry", "max_backoff"),
    "multiplier": ("retry", "multiplier"),
    "max_attempts": ("retry", "max_attempts"),
    "if_exists": ("request", "if_exists"),
    "expected_revision": ("request", "expected_revision"),
    "request_id": ("request", "request_id"),
    "max_wait": ("request", "max_wait"),
    "slack": ("request", "slack"),
    "plan": ("request", "plan"),
}

# Other names of the command line: keywords of Python, and names that this client had differently first.
_ALIASES = {"in": "after", "in_": "after", "except": "except_", "data": "payload"}
_MESSAGES = {"timer": "Timer", "request": "ScheduleRequest", "repeat": "Repeat", "retry": "RetryPolicy"}


class NewTimer:
    """A timer to be scheduled. Client.schedule, touch and apply take the same arguments; schedule_batch takes a list.

    When: after or at; for a recurring timer every, cron or period. Where to: queue or webhook. A payload is text, bytes,
    or anything else as JSON. zone is that of cron, period and except_, and of each time that names none.
    The other options are those of "carillon schedule". fields are those of the contract, as retry={"multiplier": 3}.
    """

    def __init__(
        self, id: str, *,
        after: Span | None = None,
        at: Instant | None = None,
        every: Span | None = None,
        cron: str | None = None,
        period: str | None = None,
        zone: str | None = None,
        queue: str | None = None,
        webhook: str | None = None,
        payload: object = None,
        content_type: str | None = None,
        labels: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        dialect: Dialect | None = None,
        fixed_delay: bool | None = None,
        except_: Days | None = None,
        start: Instant | None = None,
        end: Instant | None = None,
        count: int | None = None,
        misfire: Literal["one", "none", "all"] | None = None,
        catch_up: int | None = None,
        max_late: Span | None = None,
        overlap: Literal["skip", "one", "allow"] | None = None,
        lease: Span | None = None,
        backoff: Span | None = None,
        max_backoff: Span | None = None,
        multiplier: float | None = None,
        max_attempts: int | None = None,
        window: Span | None = None,
        expires: Instant | None = None,
        at_most_once: bool | None = None,
        priority: int | None = None,
        key: str | None = None,
        keep_runs: int | None = None,
        succeed_within: Span | None = None,
        notify: str | None = None,
        if_exists: Literal["fail", "replace", "keep", "touch", "apply"] | None = None,
        expected_revision: int | None = None,
        request_id: str | None = None,
        max_wait: Span | None = None,
        keep: Literal["first", "last"] | None = None,
        slack: Span | None = None,
        plan: bool | None = None,
        **fields: Any,
    ) -> None:
        given = {**locals(), **fields}
        self.id = id
        self.options: Json = {
            name: value for name, value in given.items() if value is not None and name not in ("self", "id", "fields")
        }

    def __repr__(self) -> str:
        return f"NewTimer({self.id!r}{''.join(f', {name}={value!r}' for name, value in self.options.items())})"


OPTIONS = [name for name in inspect.signature(NewTimer).parameters if name not in ("id", "fields")]


class RequestBuilder:
    """Puts options into a ScheduleRequest, and remembers which argument each field came from."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        self.parts: dict[str, Json] = {part: {} for part in _MESSAGES}
        self.arguments: dict[str, str] = {}
        self._zone = options.get("zone")
        for argument, value in options.items():
            if value is not None:
                self._add(argument, value)
        self._apply_zone()

    def request(self, id: str) -> Json:
        timer, repeat = self.parts["timer"], self.parts["repeat"]
        if repeat and not repeat.keys() & {"every", "cron", "period"}:
            name, value = next(iter(repeat.items()))
            raise invalid(self.arguments[name], value, "only with every, cron or period")
        if not repeat and not timer.keys() & {"delay", "due", "local"}:
            raise invalid("after", None, "a timer needs one of after, at, every, cron and period")
        self._at_most_one(timer, "delay", "due")
        self._at_most_one(timer, "delay", "local")
        self._at_most_one(timer, "queue", "webhook")
        self._at_most_one(repeat, "every", "cron", "period")
        if not timer.keys() & {"queue", "webhook"}:
            raise invalid("queue", None, "a timer needs a queue or a webhook")
        timer = {**timer, "id": id, "repeat": repeat or None, "retry": self.parts["retry"] or None}
        return {**self.parts["request"], "timer": timer}

    def _at_most_one(self, part: Json, *names: str) -> None:
        given = [name for name in names if name in part]
        if len(given) > 1:
            raise invalid(self.arguments[given[1]], part[given[1]], f"not together with {self.arguments[given[0]]}")

    def _add(self, argument: str, value: Any) -> None:
        option = _ALIASES.get(argument, argument)
        if option == "except_":
            value = ", ".join(days_of(argument, value))
        if option in PLACES:
            self._put(*PLACES[option], argument, value)
        elif option == "payload":
            self._add_payload(argument, value)
        elif option == "at_most_once":
            if not isinstance(value, bool):
                raise invalid(argument, value, "expected True or False")
            self._put("timer", "guarantee", argument, "at_most_once" if value else "at_least_once")
        elif option == "keep":
            if value not in ("first", "last"):
                raise invalid(argument, value, 'expected "first" or "last"')
            self._put("request", "keep_first", argument, value == "first")
        elif option in ("retry", "repeat"):
            self._add_part(option, value)
        elif option != "zone":
            self._add_contract_field(argument, value)

    def _add_payload(self, argument: str, payload: object) -> None:
        timer = self.parts["timer"]
        self.arguments["payload"] = argument
        if isinstance(payload, (bytes, bytearray, memoryview)):
            self._put("timer", "payload", argument, payload)
            timer.setdefault("content_type", "application/octet-stream")
        elif isinstance(payload, str):
            self._put("timer", "text", argument, payload)
        else:
            self._put("timer", "text", argument, payload_json(argument, payload))
            timer.setdefault("content_type", "application/json")

    def _add_part(self, part: str, fields: object) -> None:
        if not isinstance(fields, Mapping):
            raise invalid(part, fields, "expected a dict")
        for key, value in fields.items():
            if value is not None:  # the encoder refuses an unknown key
                self._put(part, field_name(_MESSAGES[part], key) or key, f"{part}.{key}", value)

    def _add_contract_field(self, argument: str, value: object) -> None:
        for part, message in _MESSAGES.items():
            name = field_name(message, argument)
            if name is not None and name != "timer":
                self._put(part, name, argument, value)
                return
        raise invalid(argument, value, no_such("option", argument, OPTIONS))

    def _put(self, part: str, name: str, argument: str, value: object) -> None:
        self.parts[part][name] = value
        self.arguments[f"retry.{name}" if part == "retry" else name] = argument

    def _apply_zone(self) -> None:
        """Reads each wall-clock time in the zone. A single due time stays a local time, so it follows new zone rules."""
        timer, repeat = self.parts["timer"], self.parts["repeat"]
        if repeat and self._zone is not None and "zone" not in repeat:
            self._put("repeat", "zone", "zone", self._zone)
        zone = repeat.get("zone", self._zone)
        local = in_zone(timer.get("due"), zone)
        if local and not repeat and "window" not in timer:
            del timer["due"]
            self._put("timer", "local", self.arguments["due"], local)
        for part, name in ((timer, "due"), (timer, "expiry"), (repeat, "start"), (repeat, "end")):
            if name in part:
                part[name] = in_zone(part[name], zone) or part[name]
        if "period" in repeat and "start" in repeat:  # a period follows the zone of its start
            repeat["start"] = with_own_zone(repeat["start"]) or repeat["start"]


def days_of(argument: str, days: object) -> list[str]:
    items = [days] if isinstance(days, (str, date)) or not isinstance(days, Iterable) else [*days]
    if not all(isinstance(day, (str, date)) for day in items):
        raise invalid(argument, days, 'expected dates, ranges such as "2030-08-01..2030-08-15", or names of calendars')
    return [day.isoformat()[:10] if isinstance(day, date) else str(day) for day in items]
