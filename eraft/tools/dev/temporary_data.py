"""The temporary directory of a node, which CONFIG SET can make permanent while the node runs."""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
from contextlib import ExitStack, suppress
from tempfile import TemporaryDirectory
from typing import Final

from eraft.errors import ConfigError
from eraft.storage.directory import open_directory
from eraft.storage.log_files import sync_directory
from eraft.tools.dev.data_directory import SUBDIRECTORY
from eraft.tools.failures import restated

_AT_FDCWD = -100
_RENAME_EXCHANGE = 2
_RESTART: Final = "start the node with --appendonly yes; `eraft export` saves its present keys"


def make(stack: ExitStack, within: str | None) -> str:
    """Return a path in a private directory, where a load of Redis's data has room beside it.

    That directory is `within` another one if possible, and otherwise among the temporary files.
    """
    if within is not None:
        with suppress(OSError):
            return _below(stack, TemporaryDirectory(prefix=".eraft-dev-", dir=within))
    return _below(stack, TemporaryDirectory(prefix="eraft-dev-"))


def _below(stack: ExitStack, parent: TemporaryDirectory[str]) -> str:
    return os.path.abspath(os.path.join(stack.enter_context(parent), SUBDIRECTORY))


def copy(kept: str, path: str) -> None:
    """Copy the data of an earlier start. Its lock ensures that no node writes to it meanwhile."""
    advice = "this start saves nothing, so it needs a copy of the saved data, or another --dir"
    with restated(ConfigError, ConfigError, advice):
        directory = open_directory(kept, keeps_modes=True)
    with directory:
        try:
            shutil.copytree(kept, path)
        except OSError as error:
            raise ConfigError(f"{kept} cannot be copied to {path}: {error}") from error


def keep(path: str, directory: str) -> str:
    """Move the data to where `appendonly yes` finds it in Redis's `dir`; return that place.

    The node goes on using `path`. So a link to the new place is first made at that very place, and
    is then swapped atomically with the directory.
    """
    target = os.path.abspath(os.path.join(directory, SUBDIRECTORY))
    try:
        os.symlink(target, target)
    except FileExistsError:
        raise ConfigError(f"{target} has other data: move it away, and try again") from None
    except OSError as error:
        raise ConfigError(
            f"{target}: {error.strerror}: give another --dir, and {_RESTART}"
        ) from None
    if number := _exchange(path, target):
        os.unlink(target)
        why = "it is on another file system" if number == errno.EXDEV else os.strerror(number)
        raise ConfigError(f"the data cannot be moved to {target}: {why}: {_RESTART}")
    with suppress(OSError):  # Windows shares refuse this
        sync_directory(os.path.dirname(target))
    return target


def _exchange(one: str, other: str) -> int:
    """Swap two names atomically; return 0, or the number of the error."""
    rename = getattr(ctypes.CDLL(None, use_errno=True), "renameat2", None)
    if rename is None:
        return errno.ENOSYS
    failed = rename(_AT_FDCWD, os.fsencode(one), _AT_FDCWD, os.fsencode(other), _RENAME_EXCHANGE)
    return ctypes.get_errno() if failed else 0
