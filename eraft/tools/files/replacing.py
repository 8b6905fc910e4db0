"""Atomic, durable replacement of files. After an error the old file is unchanged."""

from __future__ import annotations

import contextlib
import errno
import os
import secrets
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from eraft.storage.log_files import sync_directory


@contextlib.contextmanager
def replaced(path: Path, mode: int = 0o666) -> Iterator[BinaryIO]:
    """Yield a file that durably replaces `path` if the block ends without an error.

    A new file gets `mode`, less the umask. An existing file keeps its mode and owner. A pipe, a
    device, or a file that no rename can replace is written in place, which is neither atomic nor
    synced.
    """
    target = Path(os.path.realpath(path))
    if path.exists() and (not path.is_file() or _only_in_place(target)):  # such as a pipe
        with path.open("wb") as file:
            yield file
        return
    before = target.stat() if target.exists() else None
    temporary = target.with_name(f".eraft-{secrets.token_hex(8)}")
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    descriptor = os.open(temporary, flags, mode if before is None else 0o600)
    try:
        with open(descriptor, "wb") as file:
            if before is not None:
                _take_over(before, descriptor)
            yield file
            file.flush()
            os.fsync(descriptor)
        temporary.replace(target)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    _sync_rename(str(target.parent))


def _sync_rename(directory: str) -> None:
    """Make a rename durable, if the file system can: Windows shares refuse that."""
    try:
        sync_directory(directory)
    except OSError as error:
        if error.errno in (errno.EIO, errno.ENOSPC, errno.EDQUOT):
            raise


def replace_file(path: Path, data: bytes, mode: int = 0o666) -> None:
    """Durably replace the contents of a file; see `replaced`."""
    with replaced(path, mode) as file:
        file.write(data)


def _only_in_place(target: Path) -> bool:
    """Whether the file cannot be replaced by a rename.

    The file is a mount point, as in a container, or its directory is not writable.
    """
    return target.is_mount() or not os.access(target.parent, os.W_OK)


def _take_over(before: os.stat_result, descriptor: int) -> None:
    """Give the new file the owner and the mode of the old one, if the file system has them."""
    with contextlib.suppress(OSError):
        os.fchown(descriptor, before.st_uid, before.st_gid)
    with contextlib.suppress(OSError):
        os.fchmod(descriptor, stat.S_IMODE(before.st_mode))
