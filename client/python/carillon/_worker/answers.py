"""Sends acks and nacks in batches, and repeats them until the cluster has settled them."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass

from .._call import ATTEMPT_TIMEOUT, jitter, log
from .._codec import Json
from ..errors import CarillonError, InvalidArgumentError
from ..records import Delivery
from .session import Session

_MAX_BATCH = 500
"""So many nacks, each with a full error text, fit into a request."""
_MAX_CALLS = 8
_OVERTAKE_AFTER = 0.05
"""Answers gather while a call is on its way, but no longer than these seconds: its shard may have no leader."""


@dataclass
class _Answer:
    delivery: Delivery
    nack: Json | None
    note: str
    give_up_at: float
    failures: int = 0


class Answers:
    def __init__(self, session: Session, timeout: float, settled: Callable[[Delivery], None]) -> None:
        self.unsettled = 0
        self._session = session
        self._timeout = timeout
        self._settled = settled
        self._waiting: list[_Answer] = []
        self._sending = False
        self._calls = asyncio.Semaphore(_MAX_CALLS)

    def add(self, delivery: Delivery, nack: Json | None, note: str) -> None:
        self.unsettled += 1
        self._enqueue([_Answer(delivery, nack, note, time.monotonic() + self._timeout)])

    def _enqueue(self, answers: list[_Answer]) -> None:
        self._waiting += answers
        if not self._sending:
            self._sending = True
            self._session.spawn(self._send_waiting())

    async def _send_waiting(self) -> None:
        while self._waiting:
            batch, self._waiting = self._waiting[:_MAX_BATCH], self._waiting[_MAX_BATCH:]
            acks = [answer for answer in batch if answer.nack is None]
            nacks = [answer for answer in batch if answer.nack is not None]
            calls = []
            for answers in filter(None, (acks, nacks)):
                await self._calls.acquire()
                calls.append(self._session.spawn(self._send(answers)))
                calls[-1].add_done_callback(lambda _: self._calls.release())
            await asyncio.wait(calls, timeout=_OVERTAKE_AFTER)
        self._sending = False

    async def _send(self, answers: list[_Answer]) -> None:
        request: Json
        if answers[0].nack is None:
            path, request = "deliveries/ack", {"tokens": [answer.delivery.token for answer in answers]}
            if any(answer.note for answer in answers):  # older nodes refuse the field, and never want a note
                request["notes"] = [answer.note for answer in answers]
        else:
            path, request = "deliveries/nack", {"nacks": [answer.nack for answer in answers]}
        try:
            settled = (await self._session.post(path, request, ATTEMPT_TIMEOUT)).get("settled", ())
        except InvalidArgumentError as error:
            await self._find_invalid(answers, error)
            return
        except CarillonError as error:
            self._session.log_retry("sending acks", error)
            self._retry(answers, str(error))
            return
        failed = answers[len(settled):]
        for answer, result in zip(answers, settled):
            stale = result.get("outcome") == "SETTLE_OUTCOME_STALE"
            # The answer to an at-most-once delivery is stale unless a health is kept of its timer.
            if result.get("outcome") == "SETTLE_OUTCOME_DONE" or stale and answer.delivery.at_most_once:
                self._finish(answer)
            elif stale:
                self._refused(answer)
            else:
                failed.append(answer)
        self._retry(failed, "its shard has no leader")

    async def _find_invalid(self, answers: list[_Answer], error: CarillonError) -> None:
        """One bad delay of a RetryAfter fails a whole call. The other answers must not suffer from it."""
        if len(answers) > 1:
            await self._send(answers[:len(answers) // 2])
            await self._send(answers[len(answers) // 2:])
            return
        answer = answers[0]
        if answer.nack and answer.nack.pop("delay", None):
            log.error("carillon: the RetryAfter of %r is refused, so its back-off counts: %s", answer.delivery.id, error)
            await self._send(answers)
        else:
            self._give_up(answer, str(error))

    def _retry(self, answers: list[_Answer], why: str) -> None:
        now, again = time.monotonic(), []
        for answer in answers:
            answer.failures += 1
            if now < answer.give_up_at:
                again.append(answer)
            else:
                self._give_up(answer, why)
        if again:
            failures = min(answer.failures for answer in again)
            asyncio.get_running_loop().call_later(jitter(min(0.05 * failures, 1)), self._enqueue, again)

    def _refused(self, answer: _Answer) -> None:
        log.warning(
            "carillon: the %s of %r (attempt %d) is refused: %sits lease had ended or the timer had changed, "
            "so it may be delivered again or be a dead letter",
            "ack" if answer.nack is None else "nack", answer.delivery.id, answer.delivery.attempt,
            "either an earlier try has counted, or " if answer.failures else "",
        )
        self._finish(answer)

    def _give_up(self, answer: _Answer, why: str) -> None:
        log.warning(
            "carillon: failed to ack or nack %r; it is delivered again when its lease ends: %s", answer.delivery.id, why,
        )
        self._finish(answer)

    def _finish(self, answer: _Answer) -> None:
        self.unsettled -= 1
        self._settled(answer.delivery)
