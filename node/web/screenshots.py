"""Puts a shop's load on a fresh cluster and takes pictures of the page into a folder: make screenshots."""

import random
import sys
import threading
import time
from collections.abc import Iterable
from typing import Any

from carillon import Client, Delivery, Refuse
from test_page import Browser

c, stop = Client(), threading.Event()


def schedule(timers: Iterable[dict[str, Any]]) -> None:
    c.call("timers/scheduleBatch", items=[{"timer": timer} for timer in timers])


def handle(d: Delivery) -> None:
    if d.queue == "invoices":
        raise Refuse("550 mailbox unavailable")


for queue, peak in [("orders", 600), ("mail", 1700), ("reminders", 2700)] * 4:
    schedule({
        "id": f"{queue}/{random.randrange(10**7)}", "queue": queue, "delay": 70 + abs(random.gauss(peak, 500)),
        "labels": {"customer": str(i % 90)},
    } for i in range(1000))
schedule({"id": f"poll/{i}", "queue": "orders", "delay": random.triangular(0, 75)} for i in range(1000))
schedule({"id": f"invoice/{i}", "queue": "invoices", "delay": 2, "text": f'{{"order": {i}}}'} for i in range(41, 44))
threading.Thread(target=lambda: c.work(["orders", "mail", "reminders", "invoices"], handle, stop=stop)).start()
b = Browser()
try:
    time.sleep(62)  # the charts fill
    for view in sys.argv[2:] or ["overview"]:
        if view != "overview":
            b.open(view)
        for name, width, colours in ("desk", 1280, "light"), ("phone", 390, "dark"):
            b.look(width, 824, colours)
            b.driver.save_screenshot(f"{sys.argv[1]}/{view.split('?')[0]}-{name}.png")
finally:
    stop.set()
    b.driver.quit()
