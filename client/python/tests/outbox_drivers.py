"""Takes each PostgreSQL driver through the outbox. "make outbox" runs it, and checks the timers (jepsen-lite/outbox)."""

from __future__ import annotations

import asyncio
import os
from importlib import import_module
from typing import Any

from carillon import AsyncOutbox, InvalidArgumentError, Outbox

# Not all of them have type annotations.
asyncpg, psycopg, psycopg2 = map(import_module, ("asyncpg", "psycopg", "psycopg2"))

URL = os.environ["DATABASE_URL"]
TIMER: dict[str, Any] = {"after": "1h", "queue": "q"}
KEPT: dict[str, Any] = {**TIMER, "payload": os.environ["PAYLOAD"], "max_attempts": 3}


def use(driver: str, connection: Any, outbox: Outbox) -> None:
    outbox.schedule(f"{driver}/kept", **TIMER)  # the next one replaces it
    outbox.schedule(f"{driver}/kept", **KEPT)
    outbox.touch(f"{driver}/touched", max_wait="2h", **TIMER)
    outbox.schedule(f"{driver}/cancelled", **TIMER)
    outbox.cancel(f"{driver}/cancelled")
    try:
        outbox.schedule(f"{driver}/own", request_id="r", **TIMER)
    except InvalidArgumentError as error:
        assert error.argument == "request_id"
    connection.commit()
    outbox.schedule(f"{driver}/lost", **TIMER)
    connection.rollback()


async def use_async(driver: str, connection: Any) -> None:
    outbox = AsyncOutbox(connection)
    await connection.execute("BEGIN")
    await outbox.schedule(f"{driver}/kept", **KEPT)
    await outbox.touch(f"{driver}/touched", max_wait="2h", **TIMER)
    await outbox.schedule(f"{driver}/cancelled", **TIMER)
    await outbox.cancel(f"{driver}/cancelled")
    await connection.execute("COMMIT; BEGIN")
    await outbox.schedule(f"{driver}/lost", **TIMER)
    await connection.execute("ROLLBACK")
    try:
        Outbox(connection).cancel("never")
    except TypeError as error:
        assert "AsyncOutbox" in str(error)
    else:
        raise AssertionError("Outbox took an asynchronous connection, on which it does nothing")
    await connection.close()


async def main() -> None:
    old, new = psycopg2.connect(URL), psycopg.connect(URL)
    use("psycopg2", old, Outbox(old))
    use("psycopg2-cursor", old, Outbox(old.cursor()))
    use("psycopg", new, Outbox(new))
    await use_async("psycopg-async", await psycopg.AsyncConnection.connect(URL, autocommit=True))
    await use_async("asyncpg", await asyncpg.connect(URL))


if __name__ == "__main__":
    asyncio.run(main())
