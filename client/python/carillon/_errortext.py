"""The text that the cluster keeps of a failure: the error, and below it the last frames.

    KeyError: 'email'
      at address_of (shop/mail.py:12)
      at send_receipt (shop/jobs.py:40)

The cluster groups errors by their first line, and cuts a text at its end: to 1 KiB, and to less in a timer's history.
So the innermost frame comes first.
"""

from __future__ import annotations

import itertools
import os
import re
import sys
import sysconfig
from collections.abc import Sequence
from types import FrameType

Stack = Sequence[tuple[FrameType, int]]
"""Frames with their line numbers, the innermost first."""

_MAX_BYTES = 1024
_MAX_FRAME_BYTES = 120
_INNERMOST_FRAMES = 3
_APPLICATION_FRAMES = 3
_FRAME_PREFIX = "\n  at "
_TRAILING_FRAMES = re.compile(f"({_FRAME_PREFIX}.*)+\\Z")
_WORKER_DIRECTORY = os.path.join(os.path.dirname(__file__), "_worker", "")
_STANDARD_LIBRARY = os.path.join(sysconfig.get_path("stdlib"), "")


def error_text(message: str, stack: Stack) -> str:
    frames = "".join(_FRAME_PREFIX + cut(frame, _MAX_FRAME_BYTES) for frame in _last_frames(stack))
    return cut(message, _MAX_BYTES - len(frames.encode())) + frames


def message_of(text: str) -> str:
    """An error's text without its frames."""
    return _TRAILING_FRAMES.sub("", text)


def frames_of(text: str) -> list[str]:
    return text[len(message_of(text)):].split(_FRAME_PREFIX)[1:]


def cut(text: str, max_bytes: int) -> str:
    return text[:max_bytes].encode(errors="replace")[:max_bytes].decode(errors="ignore")


def _last_frames(stack: Stack) -> list[str]:
    """An error often comes from deep inside a library. So the application's last frames follow the innermost ones."""
    stack = [*itertools.takewhile(lambda entry: not entry[0].f_code.co_filename.startswith(_WORKER_DIRECTORY), stack)]
    application = [(frame, line) for frame, line in stack[_INNERMOST_FRAMES:] if not _is_library(frame)]
    chosen = stack[:_INNERMOST_FRAMES] + application[:_APPLICATION_FRAMES]
    return [f"{frame.f_code.co_name} ({_short_path(frame.f_code.co_filename)}:{line})" for frame, line in chosen]


def _is_library(frame: FrameType) -> bool:
    path = frame.f_code.co_filename
    return path.startswith((_STANDARD_LIBRARY, "<frozen")) or "site-packages" in path or "dist-packages" in path


def _short_path(path: str) -> str:
    """The path from the nearest directory that modules are imported from."""
    roots = [os.path.join(root, "") for root in sys.path if isinstance(root, str)]
    return min((path.removeprefix(root) for root in roots), key=len, default=path)
