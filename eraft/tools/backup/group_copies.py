"""Consistent copies of each group's keys, read from the group's leader.

The admin command COPY makes the leader take a snapshot, and then returns its keys as commands.
Backups and exports write these commands, and partial restores use it to list the keys that they
replace. The snapshots of two groups are not of the same moment, so the callers keep buckets from
moving with `moves_held`.
"""

from __future__ import annotations

import hashlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from eraft.databases import BUCKET_OF
from eraft.errors import EraftError
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.tools.backup import markers
from eraft.tools.backup.format import Part, private
from eraft.tools.cluster_client import admin, records, status_report
from eraft.tools.cluster_client.elections import through_elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.cluster_client.status_report import why_silent
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import progress_line
from eraft.tools.terminal.progress_bar import ProgressBar
from eraft.types import METASERVER_GID

HOLD_S: Final = 60
"""The lease on the hold of moves. If this program dies, moves resume when the lease expires."""
LEADER_S: Final = 60.0
"""The wait for a leader. With slow disks, each round of an election takes several syncs."""
_RETRIES: Final = 5
"""How many attempts the copy of one group gets."""
_RETRY_S: Final = 1.0
"""The delay before the second attempt at a copy; tripled for each further one."""
_AT_ONCE: Final = 8
"""How many groups are copied at the same time."""

Write = Callable[[bytes], object]


class _Interrupted(CommandFailed):
    """A copy has broken off after it began, and a new one may succeed."""


def ask_metaserver(nodes: Nodes, *words: str | bytes | int) -> Any:
    """Send an idempotent META command; wait for the metaserver's leader."""
    try:
        return through_elections(partial(nodes.ask, "META", *words), timeout_s=LEADER_S)
    except admin.Unanswered as error:
        raise admin.Unanswered(f"{error}{why_silent(nodes)}") from error


def current_table(nodes: Nodes) -> ConfigTable:
    return records.read_table(ask_metaserver(nodes, "QUERY"))


@contextmanager
def moves_held(nodes: Nodes, database: int | None = None) -> Iterator[None]:
    """Keep new moves from starting during the block, and first wait for the open ones to end.

    With `database`, wait only for a move of that database.
    """
    done = threading.Event()

    def is_moving() -> bool:
        moves = current_table(nodes).moves
        return any(database is None or it.start <= BUCKET_OF[database] <= it.end for it in moves)

    def prolong() -> None:
        while not done.wait(HOLD_S / 6):
            with suppress(EraftError):  # the next renewal is still in time
                nodes.ask("META", "HOLD", HOLD_S)

    ask_metaserver(nodes, "HOLD", HOLD_S)
    thread = threading.Thread(target=prolong, daemon=True)
    thread.start()
    patience_s = 0.0  # a failure or Ctrl-C waits for no election
    try:
        if is_moving():
            print("waiting for a move between groups: `eraft status` shows it", file=sys.stderr)
            while is_moving():
                time.sleep(0.2)
        yield
        patience_s = LEADER_S
    finally:
        done.set()
        thread.join()
        _release_moves(nodes, patience_s)


def _release_moves(nodes: Nodes, timeout_s: float) -> None:
    """End the hold. A failure is only a warning, as the lease expires anyway."""
    try:
        through_elections(partial(nodes.ask, "META", "HOLD", 0), timeout_s=timeout_s)
    except EraftError as error:
        progress_line.clear()
        print(
            f"warning: bucket moves may stay paused for up to {HOLD_S} s: {error}",
            file=sys.stderr,
        )


def copy_accounts(nodes: Nodes) -> Accounts:
    """Return the users and function libraries, which the metaserver stores."""
    return records.read_accounts(ask_metaserver(nodes, "USERS"))


def leaders(nodes: Nodes) -> dict[int, str]:
    """Return the admin address of the leader of each group to be copied, once all have one."""
    return through_elections(partial(_find_leaders, nodes), timeout_s=LEADER_S)


def _find_leaders(nodes: Nodes, only: int | None = None) -> dict[int, str]:
    report = status_report.gather(nodes.addresses)
    where = {node["node_id"]: node.get("asked", "") for node in report["nodes"]}
    found = {}
    for group in report["groups"]:
        if group["gid"] != METASERVER_GID and not group["empty"] and only in (None, group["gid"]):
            if away := group["hidden_leader"]:
                raise CommandFailed(f"node {away} cannot be reached from here: see `eraft status`")
            if group["leader"] is None:
                raise CommandFailed(f"group {group['gid']} has no leader: its keys cannot be read")
            found[group["gid"]] = where[group["leader"]]
    return found


def _begin_copy(
    nodes: Nodes, gid: int, check: Callable[[], None], *options: str | int
) -> tuple[admin.Connection, dict[str, Any]]:
    """Send COPY to the leader of a group; return the connection, and the header of the copy.

    The node need not lead from then on. `check` raises if the caller has given up.
    """
    check()
    connection = admin.Connection(_find_leaders(nodes, gid)[gid], answer_s=status_report.COUNT_S)
    try:
        return connection, connection.json("COPY", gid, *options)
    except BaseException:
        connection.close()
        raise


def _read_copy(connection: admin.Connection) -> admin.Reply:
    """Return the next commands of a copy, and at its end the number of keys."""
    try:
        return connection.call("COPY")
    except EraftError as error:
        if isinstance(error, admin.Unreachable) or str(error).startswith(("LOADING", "TRYAGAIN")):
            raise _Interrupted(str(error)) from error
        raise


def copy_group(nodes: Nodes, gid: int, write: Write, bar: ProgressBar) -> Part:
    """Write the commands of a group; return what a manifest says of them."""
    digest = hashlib.sha256()
    size_bytes = 0
    connection, head = through_elections(
        partial(_begin_copy, nodes, gid, bar.check), timeout_s=LEADER_S
    )
    with connection:
        while isinstance(data := _read_copy(connection), bytes):
            # A marker key would show that the cluster is half restored.
            markers.refuse_in(data)
            write(data)
            digest.update(data)
            size_bytes += len(data)
            bar.add(len(data))
    assert isinstance(data, int), "a copy ends with the number of its keys"
    ranges = tuple((first, last) for first, last in head["buckets"])
    return Part(gid, head["index"], ranges, data, size_bytes, digest.hexdigest())


def deletions(nodes: Nodes, database: int | None) -> Iterator[bytes]:
    """Yield DELs for all keys of the cluster or of a database, while no bucket moves."""
    if database is None:
        gids = sorted({*current_table(nodes).owners()})
        options = list[int]()
    else:
        gids = [current_table(nodes).owner(BUCKET_OF[database])]
        options = [database]
    for gid in gids:
        begin = partial(_begin_copy, nodes, gid, lambda: None, "DELETIONS", *options)
        with through_elections(begin, timeout_s=LEADER_S)[0] as connection:
            while isinstance(data := _read_copy(connection), bytes):
                yield data


def copy_all(nodes: Nodes, directory: Path, bar: ProgressBar) -> tuple[Part, ...]:
    """Write the part of each group into the directory."""
    gids = list(leaders(nodes))
    with ThreadPoolExecutor(_AT_ONCE) as pool:
        futures = [pool.submit(_copy_part, nodes, directory, gid, bar) for gid in gids]
        try:
            return tuple(future.result() for future in futures)
        except BaseException:
            pool.shutdown(wait=False, cancel_futures=True)
            bar.stopped = True
            raise


def _copy_part(nodes: Nodes, directory: Path, gid: int, bar: ProgressBar) -> Part:
    """Write the part of a group; restart if the copy breaks off."""
    path = directory / f"group-{gid}.resp"
    for attempt in range(_RETRIES):
        try:
            with open(path, "wb", opener=private) as file:
                part = copy_group(nodes, gid, file.write, bar)
                file.flush()
                os.fsync(file.fileno())
                return part
        except OSError as error:
            raise CommandFailed(f"{path}: {error.strerror}; the backup is not complete") from error
        except _Interrupted as error:
            if attempt == _RETRIES - 1 or bar.stopped:
                raise
            bar.say(f"restarting the copy of group {gid}: {error}")
            bar.wait(_RETRY_S * 3**attempt)  # for a compaction, if the disk is full
    raise AssertionError("the last attempt returns or raises")
