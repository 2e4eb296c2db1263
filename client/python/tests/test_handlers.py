"""What surrounds a handler: its context, and the record of its failure."""

from __future__ import annotations

from contextvars import ContextVar

import pytest

from carillon import Client, Delivery, Handler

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
