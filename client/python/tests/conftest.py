"""These tests start their own servers from $CARILLON_BIN: make clients."""

from carillon.pytest_plugin import carillon_client, carillon_server

__all__ = ["carillon_client", "carillon_server"]
