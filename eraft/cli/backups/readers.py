"""The backup that a command line names: a directory, or standard input."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TypeAlias

from eraft.archive import objects
from eraft.cli.backups import archive, retention, stream
from eraft.cli.backups.command_reader import Damaged
from eraft.cli.backups.meter import Meter

Backup: TypeAlias = archive.Reader | stream.Reader


def open_backup(name: str) -> Backup:
    """Return the backup in a directory, or for - the stream; Damaged if there is none."""
    if name == "-":
        return stream.Reader(sys.stdin.buffer)
    if Path(name).is_file():
        raise Damaged(f"{name} is not a directory; to read a streamed backup, give: - < {name}")
    is_other = Path(name).is_dir() and not Path(name, archive.MANIFEST).exists()
    if is_other and Path(name, objects.LOG).is_dir():
        raise Damaged(f"{name} is no backup; `eraft archive extract` makes one from an archive")
    if is_other and (kept := retention.backups(Path(name))):
        raise Damaged(f"{name} holds several backups: name one; the newest is {kept[0]}")
    return archive.Reader(Path(name))


def meter(name: str, backup: Backup) -> Meter:
    """Return the meter of one pass over a backup."""
    return Meter(name, backup.manifest.size_bytes if isinstance(backup, archive.Reader) else 0)
