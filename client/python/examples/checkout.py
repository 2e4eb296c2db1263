"""An order and the timer that expires it are written in one transaction, so no crash can leave one without the other.

It needs psycopg 3, a cluster, and a database with the outbox and its relay (docs/guides/outbox.md):

    DATABASE_URL=postgres://localhost/shop python3 checkout.py
"""

from __future__ import annotations

import os
import threading
from typing import Any

import psycopg

from carillon import Client, Delivery, Outbox

DATABASE_URL = os.environ["DATABASE_URL"]


def place_order(db: psycopg.Connection[Any], order: int, time_to_pay: str) -> None:
    with db.transaction():
        db.execute("INSERT INTO orders VALUES (%s, 'open')", (order,))
        Outbox(db).schedule(f"order-{order}/expire", after=time_to_pay, queue="orders", payload={"order": order})


def pay(db: psycopg.Connection[Any], order: int) -> None:
    with db.transaction():
        db.execute("UPDATE orders SET state = 'paid' WHERE id = %s AND state = 'open'", (order,))
        Outbox(db).cancel(f"order-{order}/expire")


def expire(delivery: Delivery) -> None:
    """A cancel may still be on its way, and a timer can come twice. So the order's state decides, not the timer."""
    with psycopg.connect(DATABASE_URL) as db:
        db.execute("UPDATE orders SET state = 'expired' WHERE id = %s AND state = 'open'", (delivery.json()["order"],))


def main() -> None:
    expired = threading.Event()

    def handle(delivery: Delivery) -> None:
        expire(delivery)
        expired.set()

    with psycopg.connect(DATABASE_URL, autocommit=True) as db, Client() as client:
        db.execute("CREATE TABLE IF NOT EXISTS orders (id bigint PRIMARY KEY, state text NOT NULL)")
        place_order(db, 1, "30m")
        pay(db, 1)
        with db.transaction(force_rollback=True):  # as if a later step of the checkout had failed
            place_order(db, 2, "0s")
        place_order(db, 3, "1s")

        with client.worker("orders", handle):
            expired.wait()
        for order, state in db.execute("SELECT id, state FROM orders ORDER BY id"):
            print(f"order {order} is {state}")


if __name__ == "__main__":
    main()
