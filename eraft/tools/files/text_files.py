"""The decoding of text files, and shell expansion in paths."""

from __future__ import annotations

import os
import re
from typing import Final

from eraft.errors import ConfigError

_SAVE: Final = "save the file with the encoding UTF-8"
_VARIABLE: Final = re.compile(r"\$(\w+|\{[^}]*\})", re.ASCII)
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+://")
_WINDOWS = re.compile(r"[A-Za-z]:[\\/]")


def decoded(data: bytes, file: str) -> str:
    """Return a file's text, which is UTF-8 with or without a byte order mark; else ConfigError."""
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        # The error's own text would show a byte of the file, which may be a password.
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ConfigError(f"{file}: line {line} is not UTF-8: {_SAVE}") from None
    if "\0" in text:
        raise ConfigError(f"{file}: the text has null characters, as UTF-16 has: {_SAVE}")
    return text


def path(text: str) -> str:
    """Return the path that a setting or flag means: ~ and $NAME count as in a shell.

    A node begins empty at a new path, so a text that probably means another path is refused.
    """
    found = os.path.expandvars(os.path.expanduser(text))
    if found != text and os.path.lexists(text):
        raise ConfigError(
            f"{text} means {found}, but {os.path.abspath(text)} exists too: if that has your data,"
            " move it to a path without ~ and $, and give that path. Otherwise remove it"
        )
    if not os.path.lexists(found):
        _check_new(text, found)
    return found


def _check_new(text: str, found: str) -> None:
    """Refuse a path that does not exist, and that a mistake has left unexpanded."""
    if _WINDOWS.match(text):
        raise ConfigError(f"{text}: this is a Windows path; in WSL, C:\\ is /mnt/c/")
    for variable in _VARIABLE.finditer(text):
        if variable[1].strip("{}") not in os.environ:
            raise ConfigError(f"{text}: the environment has no variable {variable[0]}")
    if found == "~" or found.startswith("~/"):
        raise ConfigError(f"{text}: this user has no home directory")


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
