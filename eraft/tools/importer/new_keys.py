"""The sender of an import's keys, which never changes a key that the cluster has.

Clients may write to the cluster at any time, so no check in advance could ensure that. A string is
sent with SET NX. Any other key is built under a *staging name* in the same bucket, and gets its own
name from RENAMENX. So no client sees a part of a collection either, even if the import is killed.

If the cluster has a key already, the two values are compared. An equal value counts as imported,
so that a command or a whole import can be repeated. A key with another value is a *conflict*.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

from eraft._impl import hashing
from eraft.shardkv.types import pieces, row_commands
from eraft.shardkv.types.value_types import TreeType
from eraft.tools.backup import markers
from eraft.tools.backup.command_reader import Command
from eraft.tools.backup.command_sender import CommandSender, KeyRefused
from eraft.tools.cluster_client import admin
from eraft.tools.importer.destination import with_key
from eraft.tools.importer.digests import Digest
from eraft.tools.importer.occupancy import MARKER, STAGING
from eraft.tools.importer.redis_collections import SOURCES

_MISSING: Final = b"none"
"""The answer to TYPE for a key that does not exist."""


class NewKeys:
    """The `Sender` of an import that replays no writes."""

    def __init__(self, sender: CommandSender) -> None:
        self.max_value_bytes = sender.max_value_bytes
        self.load_library = sender.load_library
        self.on_conflict: Callable[[bytes], None] = lambda _key: None
        self.before_keys: Callable[[Iterable[bytes]], None] = lambda _keys: None
        """Called with keys before the cluster gets any part of them."""
        self.source = ""
        """The fingerprint of the source, or else a random text. Staging names depend on it, so that
        a repeated import overwrites the parts that a killed one has left, and no other one does."""
        self.staged: dict[bytes, bytes] = {}
        """By key: the staging name under which the cluster may have it now."""
        self.has_added = False
        """Whether the cluster may have got a key under its own name."""
        self._sender = sender

    def send(self, commands: Sequence[Command]) -> None:
        """Add whole keys."""
        self.before_keys(it.key for it in commands)
        self.has_added |= bool(commands)
        self._add_strings([it for it in commands if _is_set(it)])
        others = [it for it in commands if not _is_set(it)]
        with self._named():
            self._sender.send([*map(self._stage, others)])
        self._publish({it.key for it in others})

    def send_piece(self, piece: Command) -> int:
        """Add a part of a collection; return how many elements have arrived."""
        self.before_keys([piece.key])
        with self._named():
            count = self._sender.send_piece(self._stage(piece))
        if piece.ends_key:
            self.has_added = True
            self._publish({piece.key})
        return count

    def discard_staged(self, keys: Collection[bytes]) -> None:
        """Delete the staged copies of keys."""
        self._sender.for_each("DEL", [self.staged[it] for it in keys])
        self._forget(keys)

    def _forget(self, keys: Collection[bytes]) -> None:
        self.staged = {key: it for key, it in self.staged.items() if key not in keys}

    def _add_strings(self, commands: list[Command]) -> None:
        replies = self._sender.replies_to([*map(_with_nx, self._sender.shifted(commands))])
        existing = {it.key: it for it in commands if replies[it.key] is None}
        for key, value in self._ask_all((it, ("GET", it)) for it in existing).items():
            is_equal = value == next(row_commands.split(existing[key].data))[2]
            # The source may have the marker of an import of its own.
            if not (is_equal or key.endswith(MARKER)):
                self.on_conflict(key)

    def _stage(self, command: Command) -> Command:
        """Return a command with the staging name in place of its key."""
        key = command.key
        tag, brace, _ = markers.by_bucket()[hashing.bucket_of(key)].partition(b"}")
        digest = hashlib.sha256(self.source.encode() + key).hexdigest()[:32]
        self.staged[key] = tag + brace + STAGING + digest.encode()
        return with_key(command, self.staged[key])

    @contextmanager
    def _named(self) -> Iterator[None]:
        """Let the refusal of a staged key show that key's own name."""
        try:
            yield
        except KeyRefused as error:
            (key,) = (key for key, it in self.staged.items() if it == error.key)
            raise KeyRefused(key, self._sender.name_of(key), error.why) from None

    def _publish(self, keys: set[bytes]) -> None:
        """Give complete staged keys their own names, unless the cluster has these."""
        renamed = self._ask_all((it, ("RENAMENX", self.staged[it], it)) for it in keys)
        left = {it: self.staged[it] for it in keys if renamed[it] != 1}
        # A staged key is missing if it has expired, or if an unanswered attempt has renamed it.
        found = self._sender.for_each("TYPE", left.values())
        types = {key: pieces.TYPES[found[it]] for key, it in left.items() if found[it] != _MISSING}
        self._forget(keys - types.keys())
        for key in types:
            if isinstance(renamed[key], admin.Refused):
                raise KeyRefused(key, self._sender.name_of(key), str(renamed[key]))
        self._compare(types)
        self.discard_staged(types)

    def _compare(self, types: dict[bytes, TreeType]) -> None:
        """Report those of the staged keys for which the cluster has another value."""
        names = [(it, kind) for key, kind in types.items() for it in (key, self.staged[key])]
        firsts = self._ask_all((name, SOURCES[kind].first(name)) for name, kind in names)
        for key, kind in types.items():
            own, new = (self._digest(it, kind, firsts[it]) for it in (key, self.staged[key]))
            if own is None or own != new:
                self.on_conflict(key)

    def _digest(self, key: bytes, value_type: TreeType, first: Any) -> int | None:
        """Return the digest of a key of the cluster, None if it cannot be read as this type."""

        def ask(*command: Any) -> Any:
            return self._sender.request(admin.encode(*command), key)

        if isinstance(first, admin.Refused):
            return None
        digest = Digest(value_type)
        try:
            for element in SOURCES[value_type].elements(ask, key, first):
                digest.add(element)
        except admin.Refused:
            return None
        return digest.value

    def _ask_all(self, commands: Iterable[tuple[bytes, tuple[Any, ...]]]) -> dict[bytes, Any]:
        """Send one command for each key; return the replies by key, which may be `Refused`."""
        encoded = [Command(key, admin.encode(*words)) for key, words in commands]
        return self._sender.replies_to(encoded, keeps_errors=True)


def _is_set(command: Command) -> bool:
    return command.data.split(b"\r\n", 3)[2].upper() == b"SET"


def _with_nx(command: Command) -> Command:
    words, _, rest = command.data[1:].partition(b"\r\n")
    return command._replace(data=b"*%d\r\n%b%b" % (int(words) + 1, rest, admin.bulk(b"NX")))
