"""Puts a shop's load on a fresh cluster and takes pictures of the web UI into a folder: make screenshots.

    screenshots.py FOLDER [VIEW ...]

Without views it takes the pictures of the manual. A view is taken at both sizes, as in "timer?id=sync/crm".
"""

import itertools
import logging
import random
import sys
import threading
import time
from collections.abc import Iterable
from typing import Any

from carillon import Client, Delivery, Refuse
from test_page import Browser

SIZES = {"desk": (1280, 848, "light"), "phone": (390, 848, "dark")}
MANUAL = [("overview", "phone"), *((view, "desk") for view in ["overview", "schedules", "timer?id=sync/crm", "dead"])]
TRACE = "".join(f'\n  File "/srv/shop/{name}.py", line {17 * len(name)}, in {name}' for name in ["run", "sync", "upload"])
REFUSALS = [
    *["550 mailbox unavailable: customer-{}@example.com"] * 5,
    *["order {} not found"] * 3,
    "TemplateError: invoice.html refers to customer.vat_id, which the customer of order {} does not have" + TRACE * 3,
]

crm_runs = itertools.count()


def schedule(c: Client, timers: Iterable[dict[str, Any]]) -> None:
    c.call("timers/scheduleBatch", items=[{"timer": timer} for timer in timers])


def handle(d: Delivery) -> str:
    if d.queue == "invoices":
        raise Refuse(random.choice(REFUSALS).format(d.id.split("/")[1]))
    if d.id == "sync/crm" and next(crm_runs) >= 9:
        raise ConnectionError("POST https://crm.example/v2/contacts: 503 Service Unavailable" + TRACE)
    if d.id == "sync/stock" and random.random() < 0.15:
        raise Refuse("deadlock detected while updating the table stock")
    if d.queue == "jobs":
        time.sleep(random.uniform(0.1, 0.6))
    return f"{random.randrange(900)} rows"


def load(c: Client) -> None:
    c.call("admin/createNamespace", name="default", settings={"retention": "7d"})
    for queue, peak in [("orders", 900), ("mail", 1900), ("reminders", 2900)] * 4:
        schedule(c, ({
            "id": f"{queue}/{random.randrange(10**7)}", "queue": queue, "delay": 320 + abs(random.gauss(peak, 500)),
            "labels": {"customer": str(i % 90)},
        } for i in range(1000)))
    for _ in range(3):
        delays = (random.triangular(0, 330) for _ in range(1000))
        schedule(c, ({"id": f"poll/{random.randrange(10**9)}", "queue": "orders", "delay": delay} for delay in delays))
    schedule(c, ({
        "id": f"invoice/{i}", "queue": "invoices", "delay": random.uniform(0, 60), "text": f'{{"order":{i},"items":[1,2]}}',
    } for i in range(1000, 1240)))
    watched = {"queue": "jobs", "keepRuns": 30, "notify": "ops"}
    schedule(c, [
        {**watched, "id": "sync/crm", "repeat": {"every": "20s"}, "retry": {"maxAttempts": 3}, "text": '{"full":false}'},
        {**watched, "id": "sync/stock", "repeat": {"every": "10s"}},
        {**watched, "id": "cache/warm", "repeat": {"cron": "*/15 * * * * *"}},
        {**watched, "id": "export/ledger", "repeat": {"every": "1h"}, "delay": 0, "queue": "exports", "succeedWithin": 10},
        {**watched, "id": "report/nightly", "repeat": {"cron": "0 2 * * *", "zone": "Europe/Berlin"}},
        {"id": "billing/close", "repeat": {"cron": "0 18 L * *", "zone": "America/New_York"}, "queue": "jobs"},
    ])


def main(folder: str, *views: str) -> None:
    logging.disable(logging.ERROR)  # the handlers fail on purpose
    c, stop = Client(), threading.Event()
    load(c)
    queues = ["orders", "mail", "reminders", "invoices", "jobs", "ops"]
    threading.Thread(target=lambda: c.work(queues, handle, stop=stop)).start()
    try:
        time.sleep(310)  # the runs fill, and the loading leaves the graphs
        b = Browser()
        with b.driver:
            for view, size in [*itertools.product(views, SIZES)] or MANUAL:
                b.look(*SIZES[size])
                b.open(view)
                b.driver.save_screenshot(f"{folder}/{view.split('?')[0]}-{size}.png")
    finally:
        stop.set()


if __name__ == "__main__":
    main(*sys.argv[1:])
