"""Fixtures for pytest, which finds them by itself when the package is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .client import Client
from .testing import DevServer


@pytest.fixture(scope="session")
def carillon_server() -> Iterator[DevServer]:
    """One server with a test clock for all tests. Define a fixture of this name to give it other options."""
    with DevServer() as server:
        yield server


@pytest.fixture
def carillon_client(carillon_server: DevServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client with a namespace and a clock of its own. Each Client() or AsyncClient() that the test makes shares them."""
    with carillon_server.client() as client:
        monkeypatch.setenv("CARILLON_URL", carillon_server.url)
        monkeypatch.setenv("CARILLON_NAMESPACE", client.namespace)
        monkeypatch.delenv("CARILLON_TOKEN", raising=False)
        monkeypatch.delenv("CARILLON_TLS", raising=False)
        yield client
