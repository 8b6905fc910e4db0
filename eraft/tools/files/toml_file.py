"""TOML settings files."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any, Final

from eraft.errors import ConfigError
from eraft.tools.failures import restated
from eraft.tools.files import text_files

EXPECTED: Final = {bool: "true or false", str: "a string", int: "a whole number", float: "a number"}
LISTS: Final = ("machines", "skip_commands")
"""The settings that may be an array instead of a string with commas."""


def read(path: str) -> dict[str, Any]:
    """Return the parsed file; a ConfigError names the file, and the line of a mistake."""
    with restated(OSError, ConfigError, path):
        data = Path(path).read_bytes()
    with restated(tomllib.TOMLDecodeError, ConfigError, f"{path}: this is not TOML"):
        return tomllib.loads(text_files.decoded(data, path))
