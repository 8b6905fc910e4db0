"""The cut-over: the decision that a live import is complete, and the application can move.

`LiveImport` polls `CutOver.attempt` once the user has asked for the cut-over. An attempt succeeds
if the source has had no write for a while, no client that may write is connected, and the replay
has reached the source's offset. The keys that could not be replayed must have been fetched, and the
numbers of keys must agree.

A key that could not be replayed is *spoiled*: it is deleted in the cluster, and `fetching.py` reads
it from the source as a whole.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from eraft.databases import TAGS
from eraft.quoting import counted, escaped, shown
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import source
from eraft.tools.importer.follow import clients, fetching, upstream
from eraft.tools.importer.follow.replica_link import ReplicaLink
from eraft.tools.importer.redis_collections import as_dict
from eraft.tools.importer.replay.replayer import Key, Replayer
from eraft.tools.importer.soundness import servers
from eraft.tools.importer.source import Info, Server

QUIET_S = 1.0
"""The application counts as stopped after this time without a client's write."""
START_AGAIN: Final = (
    "empty the imported databases, with FLUSHDB in each or with FLUSHALL if the cluster has no"
    " other keys, and run --follow again"
)
_DIFFERENT_S: Final = 3.0
"""How long the numbers of keys may differ. A source removes an expired key a little later."""
_CLIENTS_AGAIN_S: Final = 0.5
"""The pause between two calls of CLIENT LIST, which is slow on a source with many clients."""


class CutOver:
    """Watches the writes. `reach` replays up to an offset, and returns whether it has got there."""

    def __init__(
        self, server: Server, link: ReplicaLink, replayer: Replayer, reach: Callable[[Info], bool]
    ) -> None:
        self.clients: list[str] = []
        """The result of `clients.describe` at the last attempt."""
        self._clients_s = 0.0
        self._server = server
        self._link = link
        self._replayer = replayer
        self._reach = reach
        self._writes = replayer.writes
        self._written_s = time.monotonic()
        self._different_s: float | None = None
        """When the numbers of keys were first found to differ since the last write, or None."""

    def is_quiet(self) -> bool:
        """Return whether no client's write has been replayed for QUIET_S. Poll it."""
        if self._replayer.writes != self._writes:
            self._writes = self._replayer.writes
            self._written_s = time.monotonic()
            self._different_s = None
        return time.monotonic() - self._written_s >= QUIET_S

    def attempt(self, *, ignores_clients: bool) -> str:
        """Return why the cut-over has to wait, "" if the cluster now has what the source has."""
        if not self.is_quiet():
            return self._still_written()
        is_recent = time.monotonic() - self._clients_s < _CLIENTS_AGAIN_S
        if self.clients and is_recent and not ignores_clients:
            return self.clients[0]
        try:
            return self._attempt(ignores_clients=ignores_clients)
        except (admin.Unreachable, admin.Refused) as error:
            return f"the source does not answer: {error}"

    def _attempt(self, *, ignores_clients: bool) -> str:
        replayer = self._replayer
        with self._server.connect() as connection:
            # The clients come first: the offset then covers the writes of those that have left.
            found = clients.describe(self._server, connection, replayer.only, self._link.clients)
            lags = False
            try:
                if ignores_clients or not found:
                    lags = not upstream.catches_up(self._server, connection)
            except upstream.UnknownMaster as error:
                found = found or [str(error)]
            positions = dict(_positions(connection, replayer.claimed))
            info = Info.read(connection.call("INFO"))  # the offset and the counts of one moment
        self.clients = found
        self._clients_s = time.monotonic()
        if why := servers.why_stale(info):
            return f"the source {why}"
        if found and not ignores_clients:
            return found[0]
        if lags:
            return "the source is a replica that lags behind its master"
        if not self._reach(info):
            return "the last writes are still being copied"
        if not self.is_quiet():
            return self._still_written()
        # `claimed` has the streams that had an XCLAIM. Redis 7.0 does not replicate how far their
        # consumer groups have read, so that is set from the source's answers.
        for key in replayer.claimed & positions.keys():
            database, _ = key
            for args in positions[key]:
                replayer.correct(database, args)
        replayer.checkpoints.flush()
        # A fetched key counts only if the next attempt finds no further write to it.
        if count := fetching.fetch(self._server, replayer):
            return f"checking {counted(count, 'key')} fetched from the source"
        return self._compare(info.sizes)

    def _still_written(self) -> str:
        if not self._replayer.last_write:
            return "checking that writes to the source have stopped"
        name, *rest = self._replayer.last_write
        last = " ".join((escaped(name.upper()[:40]), *map(shown, rest[:1])))
        return f"stop the application, whose last write was {last}"

    def _compare(self, sizes: dict[int, int]) -> str:
        """Return how the numbers of keys differ, "" if they agree; CommandFailed if that lasts."""
        replayer = self._replayer
        # A database that has lost its checkpoint has taken the writes of clients since.
        replayer.checkpoints.confirm()
        for database, tag in replayer.tags.items():
            here = replayer.checkpoints.count(TAGS.index(tag))
            there = sizes.get(database, 0)
            # Keys that could not be fetched either may be missing here.
            missing = sum(
                number == database and not is_copied
                for (number, _), is_copied in replayer.fetched.items()
            )
            if not there - missing <= here <= there:
                keys = counted(there, "key")
                why = f"database {database} has {keys} in the source, but {here} here"
                self._different_s = self._different_s or time.monotonic()
                if time.monotonic() - self._different_s < _DIFFERENT_S:
                    return why
                raise CommandFailed(f"{why}, so the cut-over is cancelled: {START_AGAIN}")
        return ""


def _positions(
    connection: admin.Connection, streams: set[Key]
) -> Iterator[tuple[Key, list[list[bytes]]]]:
    """Yield each stream with the commands that set how far its consumer groups have read."""
    for database in {number for number, _ in streams}:
        source.select(connection, database)
        keys = [key for number, key in streams if number == database]
        replies = source.ask_all(connection, [("XINFO", "GROUPS", it) for it in keys])
        for key, groups in zip(keys, replies, strict=True):
            if isinstance(groups, list):
                yield (database, key), [_set_position(key, as_dict(it)) for it in groups]


def _set_position(key: bytes, group: dict[bytes, Any]) -> list[bytes]:
    count = b"-1" if group[b"entries-read"] is None else b"%d" % group[b"entries-read"]
    name = group[b"name"]
    last_id = group[b"last-delivered-id"]
    return [b"XGROUP", b"SETID", key, name, last_id, b"ENTRIESREAD", count]
