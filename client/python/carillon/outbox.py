"""Timers inside a PostgreSQL transaction. docs/guides/outbox.md in the repository is the guide."""

from __future__ import annotations

import inspect
import json
import os
from collections.abc import Mapping
from typing import Any

from ._api.newtimer import RequestBuilder
from ._call import name_argument
from ._codec import encode
from .errors import InvalidArgumentError, invalid


class _Statements:
    """Writes the SQL of the operations."""

    def __init__(self, transaction: Any, namespace: str = "") -> None:
        self._transaction = transaction
        self._namespace = namespace or os.environ.get("CARILLON_NAMESPACE", "")
        self._is_asyncpg = hasattr(transaction, "fetchval")

    def _statement(self, function: str, *arguments: str) -> tuple[str, tuple[str, ...]]:
        arguments += (self._namespace,)
        places = [f"${n + 1}::text" if self._is_asyncpg else "%s::text" for n in range(len(arguments))]
        return f"SELECT carillon.{function}({', '.join(places)})", arguments


class Outbox(_Statements):
    """Schedules and cancels timers in a transaction. An operation takes effect if and only if the transaction commits.

    transaction is a connection or a cursor of psycopg or psycopg2, or Django's connection. namespace defaults to
    $CARILLON_NAMESPACE, and then to the default of the database. No Client is needed: "carillon outbox" relays the
    operations.
    """

    def schedule(self, id: str, **options: Any) -> None:
        """Takes the arguments of NewTimer except request_id. By default it replaces a pending timer with the ID."""
        self._execute("schedule", id, _body(id, options))

    def touch(self, id: str, **options: Any) -> None:
        """Makes a timer, or moves it to after from now."""
        self._execute("touch", id, _body(id, options))

    def cancel(self, id: str) -> None:
        """Cancels a timer, if it is still pending when the operation arrives."""
        self._execute("cancel", id)

    def _execute(self, function: str, *arguments: str) -> None:
        if inspect.iscoroutinefunction(getattr(self._transaction, "execute", None)):
            raise TypeError("an asynchronous connection needs AsyncOutbox")  # the statement would never run
        if not hasattr(self._transaction, "cursor"):
            self._transaction.execute(*self._statement(function, *arguments))
            return
        cursor = self._transaction.cursor()
        try:
            cursor.execute(*self._statement(function, *arguments))
        finally:
            cursor.close()


class AsyncOutbox(_Statements):
    """Outbox for a connection of asyncpg, or an asynchronous connection or cursor of psycopg."""

    async def schedule(self, id: str, **options: Any) -> None:
        """See Outbox.schedule."""
        await self._execute("schedule", id, _body(id, options))

    async def touch(self, id: str, **options: Any) -> None:
        """See Outbox.touch."""
        await self._execute("touch", id, _body(id, options))

    async def cancel(self, id: str) -> None:
        """See Outbox.cancel."""
        await self._execute("cancel", id)

    async def _execute(self, function: str, *arguments: str) -> None:
        sql, values = self._statement(function, *arguments)
        if self._is_asyncpg:
            await self._transaction.execute(sql, *values)
        else:
            await self._transaction.execute(sql, values)


def _body(id: str, options: Mapping[str, Any]) -> str:
    """The body of HTTP's PUT, which has the fields of the timer beside those of the request."""
    builder = RequestBuilder(options)
    request = builder.request(id)
    if request.get("request_id"):
        raise invalid("request_id", request["request_id"], "the outbox gives each operation its own")
    try:
        encoded = encode("ScheduleRequest", request, "")
    except InvalidArgumentError as error:
        raise name_argument(error, builder.arguments) from None
    del encoded["request_id"]
    timer = encoded.pop("timer")
    del timer["id"]
    return json.dumps({**timer, **encoded})
