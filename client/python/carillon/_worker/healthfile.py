"""The health of a worker for a probe outside its process: a file whose modification time stays fresh."""

from __future__ import annotations

import math
import os
import pathlib
import time

from .._call import log
from .._connection import Path
from ..errors import invalid

_INTERVAL = 1.0


class HealthFile:
    def __init__(self, path: Path) -> None:
        self._touched_at = -math.inf
        self._failing = False
        try:
            self._path = pathlib.Path(os.path.abspath(path))
            self._path.open("a").close()
        except (OSError, TypeError, ValueError) as error:
            raise invalid("health_file", path, f"expected the path of a file that can be written ({error})") from None

    def touch(self) -> None:
        """Does so at most once a second. A failure must not end the worker: the probe will notice it."""
        if time.monotonic() - self._touched_at < _INTERVAL:
            return
        self._touched_at = time.monotonic()
        try:
            self._path.touch()
        except OSError as error:
            if not self._failing:
                log.warning("carillon: failed to touch the health file: %s", error)
            self._failing = True
        else:
            self._failing = False
