"""Starts a server with a test clock, for the tests of a program."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import tempfile
import threading
import uuid
from collections.abc import Sequence
from datetime import datetime, timezone

from ._time import Instant, instant_text
from .asyncclient import AsyncClient
from .client import Client

_START_TIMEOUT = 60.0
_PORT_TRIES = 20
_HTTP_PORT_OFFSET = 80


class DevServer:
    """Runs "carillon dev --clock" from start to stop, or inside a with statement.

    Each namespace has its own clock, which stands at clock (by default the moment of the start) until advance_clock
    moves it. So tests can share a server, each with a client of its own. binary defaults to $CARILLON_BIN, else to
    carillon on the PATH. port defaults to $CARILLON_TEST_PORT, else to a random one; if it is taken, the next are tried.
    args are more options of "carillon dev".
    """

    def __init__(
        self, *, clock: Instant | None = None, binary: str | os.PathLike[str] = "", port: int = 0, args: Sequence[str] = (),
    ) -> None:
        self.url = ""
        self._clock = clock
        self._binary = os.fspath(binary) or os.environ.get("CARILLON_BIN") or "carillon"
        self._port = port or int(os.environ.get("CARILLON_TEST_PORT") or random.SystemRandom().randrange(20000, 30000))
        self._args = args
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> DevServer:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> DevServer:
        binary = shutil.which(self._binary)
        if binary is None:
            raise FileNotFoundError(f"there is no program {self._binary!r}: put carillon on the PATH, or set $CARILLON_BIN")
        clock = instant_text("clock", self._clock or datetime.now(timezone.utc).replace(microsecond=0))
        for port in range(self._port, self._port + 3 * _PORT_TRIES, 3):
            complaint = self._launch([binary, "dev", "--clock", clock, "--port", str(port), "--shards", "1", *self._args])
            if complaint is None:
                self.url = f"http://127.0.0.1:{port + _HTTP_PORT_OFFSET}"
                return self
            if "is taken" not in complaint and "address already in use" not in complaint:
                break
        raise RuntimeError(f"carillon dev did not start: {complaint}")

    def stop(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.terminate()
            try:
                process.communicate(timeout=_START_TIMEOUT)
            except subprocess.TimeoutExpired:
                process.kill()
                process.communicate()

    def client(self, namespace: str = "") -> Client:
        """A client in this namespace, by default in a new one."""
        return Client(self.url, namespace=namespace or new_namespace())

    def async_client(self, namespace: str = "") -> AsyncClient:
        return AsyncClient(self.url, namespace=namespace or new_namespace())

    def _launch(self, command: list[str]) -> str | None:
        """Returns None when the server is ready, or else what it has written before its end."""
        # The variables of a client, or of another server, are not meant for this one.
        env = {name: value for name, value in os.environ.items() if not name.startswith("CARILLON_")}
        with tempfile.TemporaryFile() as errors:
            self._process = process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, env=env)
            watchdog = threading.Timer(_START_TIMEOUT, process.kill)
            watchdog.start()
            ready = False
            try:
                ready = any(line.startswith(b"Carillon runs") for line in process.stdout or ())
            finally:
                watchdog.cancel()
                if not ready:
                    self.stop()
            if ready:
                return None
            errors.seek(0)
            return errors.read().decode(errors="replace").strip() or f"it ended with {process.returncode}"


def new_namespace() -> str:
    return f"test-{uuid.uuid4().hex[:12]}"
