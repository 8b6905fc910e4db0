"""The shared parts of the operations that read an archive: flags, progress and scratch store.

The scratch store is a temporary RocksDB database, into which an operation replays archived entries.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Final

from eraft.cli.arguments import add_path, add_value
from eraft.databases import STANDALONE
from eraft.errors import ConfigError, StorageError
from eraft.node.replica import skipped_commands
from eraft.node.replica.skipped_commands import Position
from eraft.storage.replica_rows import RocksStore
from eraft.tools import times
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.replaying.machine import Scratch
from eraft.tools.archive.stores import open_store
from eraft.tools.failures import CommandFailed, interruptible, restated
from eraft.tools.files import text_files
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar

_STALL_S: Final = 0.05
"""The pause of a replay while its scratch store takes no writes."""


def add_url(parser: argparse.ArgumentParser) -> None:
    summary = "the archive: a directory, or s3://bucket/prefix"
    add_value(
        parser, "url", "URL", lambda text: text if "://" in text else text_files.path(text), summary
    )


def add_replay_flags(parser: argparse.ArgumentParser) -> None:
    summary = (
        "the directory for temporary data while the archived log is replayed (default: the"
        " temporary directory)"
    )
    add_path(parser, "--scratch", "DIR", summary)
    summary = (
        "skip this command in the replay, if the nodes have skipped it by `skip_commands` and"
        " the archiver did not learn of that; can be repeated"
    )
    add_value(parser, "--skip", "POSITION", position, summary, action="append", default=[])


def position(text: str) -> Position:
    found = skipped_commands.parse(text, "position")
    if len(found) != 1:
        raise ConfigError(f"position: {text!r} is not GROUP:INDEX:NUMBER, such as 1:5012:3")
    return found[0]


def moment(text: str) -> int:
    return times.read_moment(text, times.now_ms())


@contextmanager
def opened(url: str, name: str, database: int | None = None) -> Iterator[Archive]:
    """Yield an archive, and show how far each pass over its objects has come."""
    archive = Archive(open_store(url))
    bar = ProgressBar(name)
    if database is not None and archive.newest.mode != STANDALONE:
        raise ConfigError("the archive is from cluster mode, which has no databases")

    def on_read(size_bytes: int, share: float) -> None:
        bar.share = lambda: share
        bar.add(size_bytes)

    archive.on_read = on_read
    try:
        with interruptible():
            yield archive
    finally:
        progress_line.clear()


@contextmanager
def scratch_for(
    archive: Archive, args: argparse.Namespace, *, checks_digests: bool = True
) -> Iterator[Scratch]:
    """Yield a store that is deleted afterwards."""
    where = f"the scratch directory {args.scratch or tempfile.gettempdir()}"
    with ExitStack() as stack:
        with restated(OSError, ConfigError, where):
            path = stack.enter_context(tempfile.TemporaryDirectory("", "eraft-", args.scratch))
        advice = f"{where} may be full; give another with --scratch"
        with restated(StorageError, CommandFailed, advice), closing(RocksStore(path)) as store:
            wait = partial(_await_room, store)
            yield Scratch(archive, store, args.skip, checks_digests=checks_digests, on_stall=wait)


def _await_room(store: RocksStore) -> None:
    """Wait for a store that stalls. If its disk is full, only a flush raises the error."""
    store.flush()
    time.sleep(_STALL_S)
