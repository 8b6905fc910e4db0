"""A simulated cluster with its archiver, for tests that write, and then read the archive."""

from __future__ import annotations

from typing import Any

from eraft import databases
from eraft.node.replica.skipped_commands import Position
from eraft.schema import U63
from eraft.shardkv.types import pieces, row_commands
from eraft.tools.archive.contents import Archive
from eraft.tools.archive.replaying import commands, extraction
from eraft.tools.archive.replaying.commands import Filter, Write
from eraft.tools.archive.replaying.extraction import Moment
from eraft.tools.archive.replaying.machine import Scratch
from tests.sim.archiving import Archiver
from tests.sim.commands import parse
from tests.sim.opening import opened
from tests.sim.portable_random import PortableRandom


class Site:
    """Three nodes in standalone mode, unless the options of `opened` say otherwise."""

    def __init__(self, groups: int = 2, mode: str = "standalone", **options: Any) -> None:
        self.world = opened(groups, mode=mode, **options)
        self.archiver = Archiver(self.world, PortableRandom(1))
        self.archiver.catch_up()

    def ask(self, *sent: str, node: int = 1) -> list[Any]:
        """Send a pipeline on a new connection, and return its replies."""
        client, replies = self.world.connect(node), []
        client.send("\r\n".join(sent))

        def has_all() -> bool:
            while (found := parse(client.received, 0)) is not None:
                replies.append(found[0])
                client.received = client.received[found[1] :]
            return len(replies) == len(sent)

        self.world.until(has_all)
        return replies

    def owner(self, database: int) -> int:
        return self.world.table.owner(databases.BUCKET_OF[database])

    def other_database(self, database: int = 0) -> int:
        """Return a database of another group."""
        return next(it for it in range(16) if self.owner(it) != self.owner(database))

    def move(self, database: int, gid: int) -> None:
        """Move a database, and wait until its old group has released it."""
        bucket = str(databases.BUCKET_OF[database])
        reply = self.world.meta(1, "MOVE", str(gid), bucket)
        assert reply.startswith(b"$"), reply
        self.world.until(lambda: self.owner(database) == gid and not self.world.table.moves)
        self.world.tick(20)

    def mark(self) -> int:
        """Return a moment between the writes so far and the next ones."""
        self.world.tick(2)
        moment = self.archiver.catch_up()
        self.world.tick(2)
        return moment

    def archive(self) -> Archive:
        self.archiver.catch_up()
        return Archive(self.archiver.store)

    def scratch(self, **options: Any) -> Scratch:
        self.archiver.catch_up()
        return self.archiver.scratch(**options)

    def writes(self, *names: bytes, **wanted: Any) -> list[Write]:
        return [*commands.writes(self.archive(), Filter(0, U63, names=frozenset(names), **wanted))]

    def at(self, time_ms: int) -> dict[str, str]:
        scratch = self.scratch()
        return keys_of(scratch, extraction.at(scratch, time_ms))

    def before(self, position: Position) -> dict[str, str]:
        scratch = self.scratch()
        return keys_of(scratch, extraction.before(scratch, position))

    def latest(self, **options: Any) -> dict[str, str]:
        scratch = self.scratch(**options)
        return keys_of(scratch, extraction.latest(scratch))


def keys_of(scratch: Scratch, moment: Moment) -> dict[str, str]:
    """Return the value or the elements of each key in the backup, without the tag of database 0."""
    found: dict[str, str] = {}
    for replay, buckets in extraction.shares(scratch, moment):
        for data in [*replay.copy(buckets, replay.offset_ms)][:-1]:
            for args in row_commands.split(data):
                words = pieces.Piece.read(args).words if args[0] == pieces.FILL else args[2:3]
                key = args[1].removeprefix(databases.TAGS[0]).decode()
                assert key not in found
                found[key] = b" ".join(words).decode()
    return found
