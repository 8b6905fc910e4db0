"""The decision that the cluster has all of a source to which nobody writes any longer."""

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

QUIET_S = 1.0  # without a client's write, after which the application counts as stopped
_DIFFERENT_S: Final = 3.0
"""For so long the counts may differ: a source removes a key with a past time a little later."""
_CLIENTS_AGAIN_S: Final = 0.5
"""Between two looks at the clients, as CLIENT LIST is slow on a source that has many."""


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
        self._writes, self._written_s = replayer.writes, time.monotonic()
        self._different_s: float | None = None

    def is_quiet(self) -> bool:
        """Return whether no client's write has been replayed for QUIET_S. Poll it."""
        if self._replayer.writes != self._writes:
            self._writes, self._written_s = self._replayer.writes, time.monotonic()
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
        self.clients, self._clients_s = found, time.monotonic()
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
        for key in replayer.claimed & positions.keys():
            for args in positions[key]:
                replayer.correct(key[0], args)
        replayer.checkpoints.flush()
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
        replayer = self._replayer
        for database, tag in replayer.tags.items():
            here, there = replayer.checkpoints.count(TAGS.index(tag)), sizes.get(database, 0)
            missing = sum(it[0] == database and not has for it, has in replayer.fetched.items())
            if not there - missing <= here <= there:
                keys = counted(there, "key")
                why = f"database {database} has {keys} in the source, but {here} here"
                self._different_s = self._different_s or time.monotonic()
                if time.monotonic() - self._different_s < _DIFFERENT_S:
                    return why
                raise CommandFailed(
                    f"{why}, so the cut-over is cancelled. If a client has written to the cluster,"
                    " stop it, empty the cluster (FLUSHALL), and run --follow again"
                )
        return ""


def _positions(
    connection: admin.Connection, streams: set[Key]
) -> Iterator[tuple[Key, list[list[bytes]]]]:
    """Yield each stream with the commands that tell how much its groups have read."""
    for database in {it[0] for it in streams}:
        source.select(connection, database)
        keys = [key for number, key in streams if number == database]
        replies = source.ask_all(connection, [("XINFO", "GROUPS", it) for it in keys])
        for key, groups in zip(keys, replies, strict=True):
            if isinstance(groups, list):
                yield (database, key), [_set_position(key, as_dict(it)) for it in groups]


def _set_position(key: bytes, group: dict[bytes, Any]) -> list[bytes]:
    count = b"-1" if group[b"entries-read"] is None else b"%d" % group[b"entries-read"]
    name, last_id = group[b"name"], group[b"last-delivered-id"]
    return [b"XGROUP", b"SETID", key, name, last_id, b"ENTRIESREAD", count]
