"""One call without its I/O: what is sent, how long an attempt may take, and what may be repeated."""

from __future__ import annotations

import json
import logging
import random
import time
from collections.abc import Mapping
from dataclasses import dataclass, field

from ._codec import Json, encode, no_such
from ._contract import METHODS
from ._time import seconds
from .errors import (
    CarillonError, GatewayError, InvalidArgumentError, LimitReachedError, OutcomeUnknownError, QuotaExceededError,
    from_server, invalid,
)

log = logging.getLogger("carillon")

ATTEMPT_TIMEOUT = 6.0
"""Seconds after which a node that says nothing is left for the next."""
SHORTEST_WAIT = 0.1
"""Seconds that an attempt gets even at the call's deadline."""
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 2.0
_LONGEST_WAITS = {"deliveries/receive": 300.0, "clock/advance": 20.0}
_WARNING_INTERVAL, _WARNINGS_REMEMBERED = 60.0, 1000

_warned_at: dict[str, float] = {}


@dataclass(frozen=True)
class Call:
    path: str
    request: Mapping[str, object]
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The caller's name for each field of the contract that has another."""


def name_argument(error: CarillonError, arguments: Mapping[str, str]) -> CarillonError:
    """Rewrites an error about a field of the contract, so that it names the argument that the caller wrote."""
    if not isinstance(error, InvalidArgumentError):
        return error
    contract_name = error.metadata.get("field", "")
    stem, bracket, index = contract_name.partition("[")
    if stem in arguments:
        argument = arguments[stem] + bracket + index
        error.metadata["argument"] = argument
        limit = error.metadata.get("limit")
        if f"expected {limit}" in str(error):  # the server has this word only in its message
            limit = f"expected {limit}"
        error.args = (f"invalid {argument} {error.metadata.get('value')}: {limit}",)
    return error


class Attempts:
    """Decides about the attempts of one call. They all send the same bytes, and so the same request ID."""

    def __init__(self, call: Call, namespace: str, timeout: float, *, token_changes: bool) -> None:
        method = METHODS.get(call.path)
        if method is None:
            raise invalid("path", call.path, no_such("call", call.path, METHODS))
        try:
            request = encode(method.request, call.request, namespace)
        except InvalidArgumentError as error:
            raise name_argument(error, call.arguments) from None
        self.path = call.path
        self.body = json.dumps(request).encode()
        self._arguments = call.arguments
        self._idempotent = _is_idempotent(call.path, request)
        self._wait = _server_wait(call.path, request)
        self._end = time.monotonic() + self._wait + timeout
        # What cannot be repeated, or is slow by nature, gains nothing from an early cut.
        slow = method.slow or "sort" in request  # a list by due time counts all its timers
        self._patience = ATTEMPT_TIMEOUT if self._idempotent and not slow else timeout
        self._pause = _FIRST_PAUSE
        self._maybe_applied = False
        self._refusal: LimitReachedError | None = None
        self._may_renew_token = token_changes

    def time_left(self) -> float:
        """Seconds until the call's deadline, without those for which the server may hold the call."""
        return max(self._end - self._wait - time.monotonic(), SHORTEST_WAIT)

    def timeout(self) -> float:
        """How long an attempt may take that starts now."""
        return self._wait + max(min(self._patience, self.time_left()), SHORTEST_WAIT)

    def check(self, answer: Json) -> Json:
        """Takes an answer with the status 200. It raises if that calls for another attempt."""
        if any(item.get("outcome") == "SETTLE_OUTCOME_FAILED" for item in answer.get("settled", ())):
            raise OutcomeUnknownError("it is not known whether the ack or nack was applied", "OUTCOME_UNKNOWN")
        _show_warnings(answer)
        return answer

    def pause_after(self, error: CarillonError) -> float:
        """Seconds until the next attempt. It raises the call's error if there is to be none."""
        self._maybe_applied |= error.maybe_applied
        if error.reason == "TOKEN_EXPIRED" and self._may_renew_token:
            self._may_renew_token = False
            return 0
        if self._maybe_applied and (not self._idempotent or isinstance(error, QuotaExceededError)):
            message = f"{self.path} may or may not have happened, and is not repeated: {error}"
            raise OutcomeUnknownError(message, "OUTCOME_UNKNOWN", error.status, error.metadata) from error
        pause = max(jitter(self._pause), retry_after(error))
        if isinstance(error, LimitReachedError):
            self._refusal = error
        if not error.retriable or time.monotonic() + pause >= self._end:
            raise self.final(error)
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)
        return pause

    def final(self, error: CarillonError) -> CarillonError:
        """The error of the whole call, given that of its last attempt."""
        if error.reason == "UNREACHABLE" and self._refusal:  # a node that is down must not hide why the others refuse
            error = self._refusal
        error.maybe_applied = self._maybe_applied
        return name_argument(error, self._arguments)


def jitter(pause: float) -> float:
    return random.uniform(pause / 2, pause)


def retry_after(error: CarillonError) -> float:
    """The seconds that the server asks to wait."""
    return int(error.metadata.get("retry_after_ms", 0)) / 1000


def _is_idempotent(path: str, request: Json) -> bool:
    if path == "clock/advance":
        return "by" not in request
    if path == "deliveries/receive":
        return not request.get("ack")
    return METHODS[path].idempotent


def _server_wait(path: str, request: Json) -> float:
    """How long the server may hold the call because the request says so."""
    longest = _LONGEST_WAITS.get(path, 0)
    if not longest or "wait" not in request:
        return longest if path == "clock/advance" else 0
    try:
        return min(seconds("wait", request["wait"]), longest) or _server_wait(path, {})
    except InvalidArgumentError:
        return longest  # a spelling that only the server reads, or refuses


def read_answer(url: str, status: int, body: bytes) -> Json:
    """The JSON of a response, or its error."""
    try:
        answer = json.loads(body)
    except ValueError:
        answer = None
    if isinstance(answer, dict):
        if status == 200:
            return answer
        details = answer.get("details")
        for detail in details if isinstance(details, list) else ():
            if isinstance(detail, dict) and detail.get("domain", "carillon") == "carillon" and "reason" in detail:
                raise from_server(answer.get("message", ""), detail["reason"], status, detail.get("metadata"))
    text = " ".join(body[:300].decode(errors="replace").split())
    error = GatewayError(f"HTTP {status} from {url}: {text!r}", "GATEWAY", status)
    error.maybe_applied = status == 200 or status >= 500
    raise error


def _show_warnings(answer: Json) -> None:
    """Logs the warnings of an answer and of its items, each text at most once a minute."""
    texts = [*answer.get("warnings", ())]
    for result in answer.get("results", ()):
        texts += result.get("ok", {}).get("warnings", ())
    for text in texts:
        now = time.monotonic()
        if text not in _warned_at or now - _warned_at.get(text, 0) >= _WARNING_INTERVAL:
            if len(_warned_at) >= _WARNINGS_REMEMBERED:
                _warned_at.clear()
            _warned_at[text] = now
            log.warning("carillon: warning: %s", text)
