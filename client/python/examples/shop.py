"""A FastAPI service whose orders expire unless they are paid within 30 minutes: uvicorn shop:app."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException

from carillon import AsyncClient, Delivery

app = FastAPI()
orders: dict[int, str] = {}


async def expire(delivery: Delivery) -> None:
    order = delivery.json()["order"]
    if orders.get(order) == "open":  # so a second delivery does no harm
        orders[order] = "expired"


@asynccontextmanager
async def lifespan(_: object) -> AsyncIterator[None]:
    async with AsyncClient() as timers, timers.worker("orders", expire):
        app.state.timers = timers
        yield


app.router.lifespan_context = lifespan


@app.put("/orders/{order}")
async def place(order: int) -> str:
    orders[order] = "open"
    timers: AsyncClient = app.state.timers
    await timers.schedule(f"order-{order}/expire", after="30m", queue="orders", payload={"order": order}, if_exists="keep")
    return orders[order]


@app.post("/orders/{order}/payment")
async def pay(order: int) -> str:
    timers: AsyncClient = app.state.timers
    if not await timers.cancel(f"order-{order}/expire"):
        raise HTTPException(409, "the order has expired")
    orders[order] = "paid"
    return orders[order]


@app.get("/orders/{order}")
async def show(order: int) -> str:
    return orders.get(order, "unknown")
