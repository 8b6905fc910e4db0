"""The backup that a command line names: a directory, or standard input."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TypeAlias

from eraft.tools.archive import objects
from eraft.tools.backup import format as backup_format
from eraft.tools.backup import retention, stream
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.terminal.progress_bar import ProgressBar

Backup: TypeAlias = backup_format.Reader | stream.Reader


def open_backup(name: str) -> Backup:
    """Return the backup in a directory, or for - the stream; Damaged if there is none."""
    if name == "-":
        return stream.Reader(sys.stdin.buffer)
    if Path(name).is_file():
        raise Damaged(f"{name} is not a directory; to read a streamed backup, give: - < {name}")
    # A directory without a manifest may be an archive, or the parent of several backups.
    is_other = Path(name).is_dir() and not Path(name, backup_format.MANIFEST).exists()
    if is_other and Path(name, objects.LOG).is_dir():
        raise Damaged(f"{name} is no backup; `eraft archive extract` makes one from an archive")
    if is_other and (kept := retention.backups(Path(name))):
        raise Damaged(f"{name} holds several backups: name one; the newest is {kept[0]}")
    return backup_format.Reader(Path(name))


def progress_bar(name: str, backup: Backup) -> ProgressBar:
    """Return the progress bar of one pass over a backup."""
    return ProgressBar(
        name, backup.manifest.size_bytes if isinstance(backup, backup_format.Reader) else 0
    )
