"""The choice of the directory that keeps the data of `eraft dev`."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from eraft.errors import ConfigError
from eraft.storage.directory import is_formatted
from eraft.storage.log_files import names_in

SUBDIRECTORY: Final = "eraft-data"


def choose(directory: str, *, may_fill: bool, other_files: Iterable[str]) -> str:
    """Return the node's data directory: `directory` itself, or its SUBDIRECTORY.

    `directory` is taken if it already has a node's data. With `may_fill`, it is also taken if it is
    empty, and none of the `other_files` will be in it.
    """
    try:
        names = names_in(directory) if os.path.lexists(directory) else set()
    except OSError as error:
        raise _unusable(directory, error.strerror or "") from error
    # A directory that has lost its identity.json must not be mistaken for one without data.
    if is_formatted(directory) or {"log", "state"} <= names:
        return directory
    whole = Path(directory).resolve()
    # Other files, such as a log file or a socket, must not lie among the node's own.
    is_shared = any(Path(it).resolve().is_relative_to(whole) for it in other_files if it)
    is_own = may_fill and not names and not is_shared
    return directory if is_own else os.path.join(directory, SUBDIRECTORY)


def check_writable(path: str) -> None:
    """Raise ConfigError unless this user can write to a directory, or can make it."""
    whole = Path(path).absolute()
    existing = next(it for it in (whole, *whole.parents) if os.path.exists(it))
    if not os.access(existing, os.W_OK | os.X_OK):
        raise _unusable(str(existing), "cannot be written")


def _unusable(path: str, why: str) -> ConfigError:
    way_out = "give another --dir"
    if os.path.isdir(path) and (owner := os.stat(path)).st_uid != os.getuid():
        chown = shlex.join(["chown", "-R", str(os.getuid()), path])
        way_out = (
            f"it belongs to uid {owner.st_uid}, but eraft runs as uid {os.getuid()}. Run as its"
            f' owner (in Compose, `user: "{owner.st_uid}:{owner.st_gid}"`), or change its owner'
            f" with `{chown}`"
        )
    elif os.path.isdir(path):
        way_out += ", or in a container mount a volume there"
    return ConfigError(f"{path}: {why}: {way_out}")
