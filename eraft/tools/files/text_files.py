"""Byte order marks in text files, and shell expansion in paths."""

from __future__ import annotations

import codecs
import os
import re
from pathlib import Path
from typing import Final

from eraft.errors import ConfigError

_ENCODINGS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark is its beginning
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_VARIABLE: Final = re.compile(r"\$(\w+|\{[^}]*\})", re.ASCII)
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+://")
_WINDOWS = re.compile(r"[A-Za-z]:[\\/]")


def as_utf8(data: bytes) -> bytes:
    """Return text without its byte order mark, in UTF-8, if it has a mark of `_ENCODINGS`.

    Notepad and PowerShell write such files. Text that is invalid in that encoding stays unchanged.
    """
    for mark, encoding in _ENCODINGS:
        if data.startswith(mark):
            try:
                return data.removeprefix(mark).decode(encoding).encode()
            except UnicodeError:
                return data
    return data


def path(text: str) -> str:
    """Return the path that a setting or flag means: ~ and $NAME count as in a shell.

    Earlier versions took both literally. An existing path with the literal name is still used.
    """
    if os.path.lexists(text):
        return text
    if _WINDOWS.match(text):
        raise ConfigError(f"{text}: this is a Windows path; in WSL, C:\\ is /mnt/c/")
    for variable in _VARIABLE.finditer(text):
        if variable[1].strip("{}") not in os.environ:
            raise ConfigError(f"{text}: the environment has no variable {variable[0]}")
    found = os.path.expandvars(os.path.expanduser(text))
    if found == "~" or found.startswith("~/"):
        raise ConfigError(f"{text}: this user has no home directory")
    return found


def local(text: str) -> str:
    """Return the path that a flag means, and refuse a URL.

    eraft may create that path. For `s3://bucket/file`, it would make a directory named `s3:`.
    """
    if _URL.match(text):
        raise ConfigError(
            f"{text}: eraft takes only local files, not URLs. Give - instead, and pipe to or from"
            " a program such as `aws s3 cp` or `rclone`"
        )
    return path(text)


def path_beside(text: str, file: str) -> str:
    """Return the path that a setting in the settings file `file` means.

    A relative path counts from the working directory. If it names nothing from there, but does name
    something from the directory of `file`, it counts from that directory. An empty directory counts
    as nothing.
    """
    found = path(text)
    beside = os.path.join(os.path.dirname(os.path.abspath(file)), found)
    return beside if _has_something(beside) and not _has_something(found) else found


def _has_something(name: str) -> bool:
    """Whether there is a file, or a directory that is not empty."""
    entry = Path(name)
    try:
        return any(entry.iterdir()) if entry.is_dir() else entry.exists()
    except OSError:  # this user may not look into it
        return True
