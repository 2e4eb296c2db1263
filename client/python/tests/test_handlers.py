"""What surrounds a handler: its context, middleware, and the record of its failure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

import pytest

from carillon import Client, Delivery, Handler, InvalidArgumentError, Refuse

tenant: ContextVar[str] = ContextVar("tenant", default="nobody")


def enter_tenant(delivery: Delivery) -> str:
    found = tenant.get()
    tenant.set(delivery.id)
    return found


async def enter_tenant_async(delivery: Delivery) -> str:
    return enter_tenant(delivery)


@pytest.mark.parametrize("handler", [enter_tenant, enter_tenant_async])
def test_each_delivery_has_a_fresh_context(carillon_client: Client, handler: Handler) -> None:
    """The next handler in the same thread saw the tenant of the one before."""
    c = carillon_client
    for id in "ab":
        c.schedule(id, after=0, queue="q", keep_runs=1)
    with c.worker("q", handler, concurrency=1):
        c.advance_clock(0)
    assert [run.note for id in "ab" for run in c.runs(id)] == ["nobody", "nobody"]


def address_of(user: dict[str, str]) -> str:
    return user["email"]


def send_receipt(delivery: Delivery) -> str:
    return address_of({}) if delivery.id == "nested" else delivery.labels["email"]


def functions_in(frames: list[str]) -> list[str]:
    return [frame.partition(" ")[0] for frame in frames]


def test_an_error_has_its_last_frames_and_groups_by_its_first_line(carillon_client: Client) -> None:
    c = carillon_client
    for id in ("nested", "direct"):
        c.schedule(id, after=0, queue="q", max_attempts=1)
    with c.worker("q", send_receipt):
        c.advance_clock(0)
    [letter] = c.dead_letters(search="nested")
    frames = r"\n  at address_of \(test_handlers.py:\d+\)\n  at send_receipt \(test_handlers.py:\d+\)"
    assert re.fullmatch("KeyError: 'email'" + frames, letter.details.last_error)
    assert letter.last_error == "KeyError: 'email'"
    assert functions_in(letter.last_error_frames) == ["address_of", "send_receipt"]
    assert [(group.name, group.count) for group in c.error_groups()] == [("KeyError: 'email'", 2)]


def test_frames_outlast_a_long_message_and_a_deep_library(carillon_client: Client) -> None:
    def fail(delivery: Delivery) -> None:
        if delivery.id == "deep":
            json.dumps([[[[[[object()]]]]]], indent=1)
        raise (Refuse if delivery.id == "refused" else ValueError)("ü" * 2000)

    c = carillon_client
    for id in ("deep", "long", "refused"):
        c.schedule(id, after=0, queue="q", max_attempts=1)
    with c.worker("q", fail):
        c.advance_clock(0)
    assert {letter.id: functions_in(letter.last_error_frames) for letter in c.dead_letters()} == {
        "deep": ["default", "_iterencode", "_iterencode_list", "fail"],
        "long": ["fail"],
        "refused": [],
    }


def read_tenant(delivery: Delivery) -> str:
    return address_of({}) if delivery.id == "bad" else tenant.get()


async def read_tenant_async(delivery: Delivery) -> str:
    return read_tenant(delivery)


@pytest.mark.parametrize("handler", [read_tenant, read_tenant_async, lambda delivery: read_tenant_async(delivery)])
def test_middleware_surrounds_each_kind_of_handler(carillon_client: Client, handler: Handler) -> None:
    @contextmanager
    def outer(delivery: Delivery) -> Iterator[None]:
        token = tenant.set(f"of {delivery.id}")
        try:
            yield
        finally:
            tenant.reset(token)

    @contextmanager
    def inner(_: Delivery) -> Iterator[None]:
        try:
            yield
        except KeyError as error:
            raise Refuse(f"{tenant.get()}: {error}") from error

    c = carillon_client
    for id in ("good", "bad"):
        c.schedule(id, after=0, queue="q", keep_runs=1)
    with c.worker("q", handler, middleware=[outer, inner]):
        c.advance_clock(0)
    assert [run.note for id in ("good", "bad") for run in c.runs(id)] == ["of good", "Refuse: of bad: 'email'"]


@pytest.mark.parametrize("middleware", [print, [None], [read_tenant_async], [lambda _: (yield)]])
def test_wrong_middleware_is_refused(middleware: Any) -> None:
    with pytest.raises(InvalidArgumentError, match="^invalid middleware .* expected a list of functions"):
        Client().worker("q", print, middleware=middleware)


def test_an_exception_may_be_a_frozen_dataclass(carillon_client: Client) -> None:
    """contextlib assigns to an exception's traceback, so this one became a FrozenInstanceError."""
    @dataclass(frozen=True)
    class Unpaid(Refuse):
        order: int

    def refuse(_: Delivery) -> None:
        raise Unpaid(42)

    c = carillon_client
    c.schedule("x", after=0, queue="q", max_attempts=1)
    with c.worker("q", refuse):
        c.advance_clock(0)
    assert [(letter.reason, letter.last_error) for letter in c.dead_letters()] == [("refused", "Unpaid: 42")]
