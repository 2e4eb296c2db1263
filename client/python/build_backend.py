"""Builds the wheel (PEP 517 and 660) with the standard library alone. As a program, it writes one into a folder.

With setuptools as the backend, "pip install PATH" first downloads setuptools, and so fails wherever no package index is
reachable. A wheel of pure Python is a zip archive with three small files of metadata.
"""

from __future__ import annotations

import base64
import configparser
import hashlib
import json
import sys
import tarfile
import zipfile
from pathlib import Path

_ROOT = Path(__file__).resolve().parent


def _table(name: str) -> dict[str, str]:
    """A table of pyproject.toml. Python 3.9 has no TOML parser, so that file keeps to one JSON value on a line."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read(_ROOT / "pyproject.toml", encoding="utf-8")
    return {key: json.loads(value) for key, value in parser[name].items()}


_PROJECT = _table("project")
_NAME = f"{_PROJECT['name']}-{_PROJECT['version']}"
_METADATA = (
    f"Metadata-Version: 2.1\nName: {_PROJECT['name']}\nVersion: {_PROJECT['version']}\n"
    f"Summary: {_PROJECT['description']}\nRequires-Python: {_PROJECT['requires-python']}\n"
)


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return _write_wheel(wheel_directory, {name: (_ROOT / name).read_bytes() for name in _package_files()})


def build_editable(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return _write_wheel(wheel_directory, {"carillon.pth": f"{_ROOT}\n".encode()})


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    metadata = Path(sdist_directory, "PKG-INFO")
    metadata.write_text(_METADATA, encoding="utf-8")
    with tarfile.open(Path(sdist_directory, f"{_NAME}.tar.gz"), "w:gz") as archive:
        archive.add(metadata, f"{_NAME}/PKG-INFO")
        for name in ["pyproject.toml", "build_backend.py", *_package_files()]:
            archive.add(_ROOT / name, f"{_NAME}/{name}")
    metadata.unlink()
    return f"{_NAME}.tar.gz"


def _package_files() -> list[str]:
    return ["carillon/py.typed", *sorted(path.relative_to(_ROOT).as_posix() for path in _ROOT.glob("carillon/**/*.py"))]


def _write_wheel(directory: str, files: dict[str, bytes]) -> str:
    info = f"{_NAME}.dist-info"
    plugins = "".join(f"{name} = {module}\n" for name, module in _table("project.entry-points.pytest11").items())
    files[f"{info}/METADATA"] = _METADATA.encode()
    files[f"{info}/WHEEL"] = b"Wheel-Version: 1.0\nGenerator: carillon\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
    files[f"{info}/entry_points.txt"] = f"[pytest11]\n{plugins}".encode()
    record = ""
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(content)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    wheel = f"{_NAME}-py3-none-any.whl"
    with zipfile.ZipFile(Path(directory, wheel), "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)  # with a fixed date, so that equal sources give an equal wheel
            entry.external_attr = 0o100644 << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel


if __name__ == "__main__":
    print(build_wheel(sys.argv[1]))
