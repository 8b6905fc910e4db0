"""Retention of backups: a directory of backups named by their time, of which the newest stay."""

from __future__ import annotations

import re
import shutil
import time
from pathlib import Path
from typing import Final

from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Damaged

_NAME: Final = re.compile(r"\d{8}T\d{6}\.\d{3}Z")


def name(began_ms: int) -> str:
    """Return the name of a backup; names sort by time."""
    return time.strftime(f"%Y%m%dT%H%M%S.{began_ms % 1000:03}Z", time.gmtime(began_ms // 1000))


def backups(directory: Path) -> list[Path]:
    """Return what has the name of a backup in a directory, the newest first."""
    return sorted((it for it in directory.iterdir() if _NAME.fullmatch(it.name)), reverse=True)


def prune(newest: Path, keep: int) -> list[Path]:
    """Delete the cluster's old backups beside `newest`, so that `keep` remain; return the deleted.

    `newest` is the backup of the whole cluster that was just made. It counts as one of `keep`,
    which is at least 1. A directory that is not a complete backup stays, because it may be one that
    is being made. Symbolic links, backups of a single database and those of other clusters stay
    too, and do not count.
    """
    cluster_id = backup_format.read(newest).cluster_id
    others = [it for it in backups(newest.parent) if it != newest]
    old = [it for it in others if _cluster_of(it) == cluster_id][keep - 1 :]
    for directory in old:
        # The manifest goes first, so that a half-deleted backup does not look complete.
        (directory / backup_format.MANIFEST).unlink()
        shutil.rmtree(directory)
    return old


def _cluster_of(directory: Path) -> str:
    """Return the cluster id of a backup, or "" for a directory that `prune` must leave alone."""
    try:
        manifest = backup_format.read(directory)
    except Damaged:
        return ""
    return "" if directory.is_symlink() or manifest.database is not None else manifest.cluster_id
