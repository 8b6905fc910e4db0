"""TOML settings files, with errors that name the line and suggest a correction."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from eraft.errors import ConfigError
from eraft.tools.files import text_files

EXPECTED: Final = {bool: "true or false", str: "a string", int: "a whole number", float: "a number"}
LISTS: Final = ("machines", "skip_commands")
"""The settings that may be an array instead of a string with commas."""
_QUOTES: Final = "\"'`“”„‘’«»"
_SETTING: Final = re.compile(rf"\s*[{_QUOTES}]?([\w-]+)[{_QUOTES}]?\s*[:=]\s*(.*?)\s*[,;]?\s*$")
_ARRAY: Final = re.compile(r"\[(.*?)\]\s*(?:#.*)?")
_LINE: Final = re.compile(r"at line (\d+)")


def read(path: str, kinds: Mapping[str, type]) -> dict[str, Any]:
    """Return the parsed file; `kinds` has the type of each known setting."""
    try:
        text = text_files.as_utf8(Path(path).read_bytes()).decode()
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise ConfigError(f"{path}: this is not TOML: it is not in UTF-8: {error}") from error
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        position = _LINE.search(str(error))
        lines = text.splitlines() if position else text.rstrip().splitlines()
        line = lines[int(position[1]) - 1 if position else -1] if lines else ""
        raise ConfigError(f"{path}: this is not TOML: {error}{_better(line, kinds)}") from error


def _better(line: str, kinds: Mapping[str, type]) -> str:
    """Return a correction for an invalid line, "" if the intent is unclear."""
    found = _SETTING.match(line)
    kind = kinds.get(found[1].replace("-", "_")) if found else None
    if found is None or kind is None:
        return ""
    name = found[1].replace("-", "_")
    value = found[2].strip(_QUOTES)
    if kind is not str:
        return f"; {name} has to be {EXPECTED[kind]}, without quotes and units"
    if name in LISTS and (array := _ARRAY.fullmatch(value)):
        items = (it.strip().strip(_QUOTES) for it in array[1].split(","))
        return f"; write {name} = [{', '.join(_quoted(it) for it in items if it)}]"
    return f"; write {name} = {_quoted(value)}"


def _quoted(value: str) -> str:
    quote = "'" if "\\" in value else '"'
    return f"{quote}{value}{quote}"
