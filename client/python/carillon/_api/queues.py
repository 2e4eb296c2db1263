"""Operations on queues and their dead letters."""

from __future__ import annotations

from collections.abc import Iterable

from .. import models
from .._call import Call
from .._codec import Json, decode
from .._time import Span
from ..errors import invalid
from ..records import DeadLetter, DeadLetterResult, dead_letter_of
from .base import BaseClient, Operation, Pages

_MAX_KEYS = 1000


def queues(client: BaseClient) -> Pages[models.Queue]:
    """The queues that have timers, workers or settings, by name."""
    return Pages(Call("queues/list", {}), lambda page: [decode(models.Queue, queue) for queue in page.get("queues", ())])


def set_queue(
    client: BaseClient, queue: str, *, concurrency: int | None = None, per_key_concurrency: int | None = None,
    per_key_rate: str | None = None, rate: str | None = None,
) -> Operation[models.Queue]:
    """Changes the limits that are given; 0 or "0" takes one away. A rate is written as "5/s" or "1/10m"."""
    settings = {
        "concurrency": concurrency, "per_key_concurrency": per_key_concurrency, "per_key_rate": per_key_rate, "rate": rate,
    }
    arguments = {f"settings.{name}": name for name in settings}
    return decode(models.Queue, (yield Call("queues/set", {"queue": queue, "settings": settings}, arguments)))


def pause_queue(client: BaseClient, queue: str, *, for_: Span | None = None) -> Operation[models.Queue]:
    """Has nothing delivered from a queue, for a time or until resume_queue. New timers are accepted."""
    return decode(models.Queue, (yield Call("queues/pause", {"queue": queue, "for": for_}, {"for": "for_"})))


def resume_queue(client: BaseClient, queue: str) -> Operation[models.Queue]:
    """Ends the pause of a queue."""
    return decode(models.Queue, (yield Call("queues/resume", {"queue": queue})))


def dead_letters(
    client: BaseClient, *, queue: str = "", search: str = "", error_group: str = "", newest_first: bool = False,
) -> Pages[DeadLetter]:
    """The timers whose last attempt failed, or that a handler refused. search looks in the ID and the last error."""
    request = {**_selection(queue, search, error_group), "newest_first": newest_first or None}
    call = Call("deliveries/listDeadLetters", request)
    return Pages(call, lambda page: [dead_letter_of(letter) for letter in page.get("letters", ())])


def error_groups(client: BaseClient, *, queue: str = "", search: str = "") -> Operation[list[models.ErrorGroup]]:
    """Counts dead letters by their errors: the 100 largest groups. A group's name selects it as error_group."""
    request = {**_selection(queue, search, ""), "newest_first": True, "group_errors": True, "limit": 1}
    return decode(models.ListDeadLettersResponse, (yield Call("deliveries/listDeadLetters", request))).groups


def redrive(
    client: BaseClient, keys: Iterable[str] | None = None, *, all: bool = False, queue: str = "", search: str = "",
    error_group: str = "",
) -> Operation[DeadLetterResult]:
    """Makes dead letters timers again, due at once: those with these keys, or all that match the other arguments."""
    return _change_letters("deliveries/redrive", "redriven", keys, all, _selection(queue, search, error_group))


def purge(
    client: BaseClient, keys: Iterable[str] | None = None, *, all: bool = False, queue: str = "", search: str = "",
    error_group: str = "",
) -> Operation[DeadLetterResult]:
    """Throws dead letters away: those with these keys, or all that match the other arguments."""
    return _change_letters("deliveries/purge", "purged", keys, all, _selection(queue, search, error_group))


def _selection(queue: str, search: str, error_group: str) -> Json:
    """What is not asked for is left out: older nodes would refuse it."""
    chosen = {"queue": queue, "search": search, "error_group": error_group}
    return {name: value for name, value in chosen.items() if value != ""}


def _change_letters(
    path: str, counter: str, keys: Iterable[str] | None, all: bool, selection: Json,
) -> Operation[DeadLetterResult]:
    # To the server no keys mean all. An empty list must not come to mean that.
    if (keys is None) != (all is True):
        raise invalid("keys", keys, "expected either keys or all=True")
    waiting = [keys] if isinstance(keys, str) else list(keys or ())
    count, failed, more = 0, {}, all
    while waiting or more:
        answer = yield Call(path, {"keys": waiting[:_MAX_KEYS], **selection})
        del waiting[:_MAX_KEYS]
        changed = int(answer.get(counter, 0))
        count += changed
        failed.update({letter["key"]: decode(models.LetterError, letter) for letter in answer.get("failed", ())})
        more = all and changed > 0 and answer.get("more", False)
    return DeadLetterResult(count, [*failed.values()])
