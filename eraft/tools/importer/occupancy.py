"""The treatment of the keys that the cluster has before an import.

An import without a flag refuses a database that has keys. An import that was interrupted has left
keys too, and must still be able to go on. So before its first key in a database, an import sets a
*marker* key there, whose value is the *fingerprint* of its source. It deletes the markers when it
has finished. A later import with the same fingerprint takes such a database as with --merge.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import islice
from typing import Final

from eraft.databases import STANDALONE, TAGS
from eraft.shardkv import replay
from eraft.shardkv.types import row_commands
from eraft.tools.backup import group_copies
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.command_sender import CommandSender
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.importer.soundness.flaws import warn

MARKER: Final = b"__eraft_importing__"
STAGING: Final = b"__eraft_staging__"
"""A part of the name under which a collection is built: see `new_keys.py`."""
_MARKER_S: Final = 86400
"""A marker expires, because the cluster may be in use long after an abandoned import."""
_DELETED_AT_ONCE: Final = 4096


class Existing(StrEnum):
    """A flag that lets an import into a database that has keys."""

    MERGE = "--merge"
    REPLACE = "--replace"


class Occupancy:
    """The cluster's databases, each under its tag. In cluster mode, the only tag is empty.

    `tags` has the tag for each of the source's databases that is imported.
    """

    def __init__(
        self,
        nodes: Nodes,
        sender: CommandSender,
        mode: str,
        tags: Mapping[int, bytes],
        existing: Existing | None,
    ) -> None:
        self._nodes = nodes
        self._sender = sender
        self._is_standalone = mode == STANDALONE
        self._tags = tags
        self._existing = existing
        self._fingerprint = ""
        self._unmarked: set[bytes] = set()
        """The tags of the databases that need a marker before their first key."""
        self._own_markers: list[bytes] = []
        """The markers that this run has set."""

    def make_room(self, fingerprint: str, filled: Callable[[], Collection[int]]) -> None:
        """Refuse the databases that have keys and would get some, or empty them for --replace.

        `filled` returns the source's databases that have keys. It may have to read the whole
        source, so it is called only if the cluster has keys. The fingerprint is "" if the source
        cannot be recognized again.
        """
        self._fingerprint = fingerprint and f"{fingerprint} {[*self._tags]}"
        replayed = self._values(replay.CHECKPOINT) if self._is_standalone else {}
        if replayed and self._existing is not Existing.REPLACE:
            raise CommandFailed(
                f"{self._subject([self._tags[it] for it in replayed])} the key"
                f" {replay.CHECKPOINT.decode()} of a running or abandoned import, so nothing was"
                f" imported. Stop that import, and delete that key or add {Existing.REPLACE}"
            )
        markers = self._values(MARKER)
        is_foreign = any(it != self._fingerprint for it in markers.values())
        if is_foreign and self._existing is not Existing.REPLACE:
            warn(
                "the cluster has keys of another import that has not finished. If that one was"
                f" killed, delete the incomplete keys whose names contain {STAGING.decode()}"
            )
        if self._existing is Existing.MERGE:
            return
        self._unmarked = {*self._tags.values()} if fingerprint else set()
        occupied = {at: tag for at, tag in self._tags.items() if self._has_keys(tag)}
        resumed = [at for at in occupied if markers.get(at) == self._fingerprint]
        self._unmarked -= {occupied[at] for at in resumed}
        others = occupied.keys() - resumed
        tags = [occupied[at] for at in sorted(others and others.intersection(filled()))]
        if tags and self._existing is None:
            raise CommandFailed(
                f"{self._subject(tags)} keys, so nothing was imported. Add {Existing.MERGE} to keep"
                f" them and add the source's other keys, or {Existing.REPLACE} to delete them first"
            )
        if resumed:
            warn("continuing an interrupted import of this source: the keys that are there stay")
        for tag in tags:
            self._empty(tag)
        # A database with the checkpoint of a replay would go on refusing its clients.
        self._sender.for_each("DEL", [self._tags[it] + replay.CHECKPOINT for it in replayed])

    def mark(self, keys: Iterable[bytes]) -> None:
        """Set the markers that are missing in the databases of these stored keys."""
        if not self._unmarked:
            return
        tags = {it[: it.index(b"}") + 1] if self._is_standalone else b"" for it in keys}
        markers = [tag + MARKER for tag in tags & self._unmarked]
        self._sender.for_each("SET", markers, self._fingerprint, "EX", str(_MARKER_S))
        self._own_markers += markers
        self._unmarked -= tags

    def withdraw(self) -> None:
        """Delete the markers of a run that has failed before its first complete key."""
        self._sender.for_each("DEL", self._own_markers)

    def unmark(self, filled: Iterable[int]) -> None:
        """Delete the markers, once these databases of the source have arrived."""
        self._sender.for_each("DEL", [self._tags[it] + MARKER for it in filled])

    def _subject(self, tags: list[bytes]) -> str:
        if not self._is_standalone:
            return "the cluster has"
        numbers = ", ".join(str(TAGS.index(it)) for it in tags)
        if len(tags) == 1:
            return f"database {numbers} of the cluster has"
        return f"the databases {numbers} of the cluster have"

    def _values(self, key: bytes) -> dict[int, str]:
        """Return the value of a key in each database that has it."""
        values = self._sender.for_each("GET", [it + key for it in self._tags.values()])
        found = {at: values[tag + key] for at, tag in self._tags.items()}
        return {at: it.decode(errors="replace") for at, it in found.items() if it}

    def _has_keys(self, tag: bytes) -> bool:
        return any(it.key != tag + MARKER for it in self._deletions(tag))

    def _empty(self, tag: bytes) -> None:
        with group_copies.moves_held(self._nodes, self._number(tag)):
            deletions = self._deletions(tag)
            while batch := [*islice(deletions, _DELETED_AT_ONCE)]:
                self._sender.send(batch)

    def _deletions(self, tag: bytes) -> Iterator[Command]:
        for data in group_copies.deletions(self._nodes, self._number(tag)):
            yield from (Command(it[1], row_commands.encode(it)) for it in row_commands.split(data))

    def _number(self, tag: bytes) -> int | None:
        return TAGS.index(tag) if self._is_standalone else None
