"""These tests start their own servers from $CARILLON_BIN: make clients."""

import pytest

from carillon.pytest_plugin import carillon_client, carillon_server

__all__ = ["carillon_client", "carillon_server"]


@pytest.fixture(autouse=True)
def short_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """A worker's stop waits for its last poll, which would cost each test a second."""
    monkeypatch.setattr("carillon._worker.pump._POLL", 0.1)
