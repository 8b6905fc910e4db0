"""The conditions that blocking commands wait for, from their arguments.

A condition only tells when a command is worth executing. The command itself decides what its client
gets.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

from eraft._impl import resp
from eraft.shardkv.command_table.arguments import counted_keys
from eraft.shardkv.commands import blocking_pops, lists, sorted_sets
from eraft.shardkv.commands.stream_reads import StreamRead, with_last_ids
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.lists import List
from eraft.shardkv.types.sorted_sets import SortedSet
from eraft.shardkv.types.value_types import STREAM

_NO_STREAM: Final = resp.ReplyError(b"UNBLOCKED the stream key no longer exists")
_NO_GROUP: Final = resp.ReplyError(
    b"NOGROUP the consumer group this client was blocked on no longer exists"
)


class Unblocked(CommandError):
    """An error that also ends the waits that have begun before its cause."""


class Condition(Hashable, Protocol):
    """The condition of commands at a key. Those with equal ones compete for the same elements."""

    def available(self, view: View, row_key: bytes) -> int:
        """Return how many elements are there for waiters; CommandError if they would fail."""


@dataclass(frozen=True, slots=True)
class Elements:
    """The condition of pops."""

    kind: type[Collection]

    def available(self, view: View, row_key: bytes) -> int:
        return len(self.kind.open(view, row_key))


@dataclass(frozen=True, slots=True)
class Entries:
    """The condition of XREAD, and with a group that of XREADGROUP."""

    id_text: bytes
    group: bytes | None

    def available(self, view: View, row_key: bytes) -> int:
        read = StreamRead([view.name_of(row_key)], [self.id_text], group=self.group)
        try:
            return read.count_ready(view, 0)
        except CommandError:
            if self.group is None:
                raise
            is_stream = view.head(row_key) is not None and view.type_of(row_key) is STREAM
            raise Unblocked(_NO_GROUP if is_stream else _NO_STREAM) from None


@dataclass(frozen=True, slots=True)
class BlockingRequest:
    """A blocking command, and what it waits for."""

    args: list[bytes]
    timeout_ms: int
    """0 for none."""
    conditions: list[tuple[bytes, Condition]]
    """With their keys; one of them is enough."""
    demand: int = 1
    """The most that the command takes from a key."""
    resolve_ids: Callable[[View], BlockingRequest] | None = None
    """Set if the command depends on the keys as they are when it begins: returns the command that
    means the same from then on, or raises CommandError."""


def _pop(kind: type[Collection], args: list[bytes]) -> BlockingRequest:
    return BlockingRequest(args, blocking_pops.to_timeout_ms(args[-1]), _elements(kind, args[1:-1]))


def _move(args: list[bytes]) -> BlockingRequest:
    return BlockingRequest(args, blocking_pops.to_timeout_ms(args[-1]), _elements(List, args[1:2]))


def _pop_many(
    kind: type[Collection], ends: tuple[bytes, bytes], args: list[bytes]
) -> BlockingRequest:
    pop, timeout_ms = blocking_pops.read_pop(args, ends)
    return BlockingRequest(args, timeout_ms, _elements(kind, counted_keys(args, 2)), pop.max_count)


def _elements(kind: type[Collection], keys: list[bytes]) -> list[tuple[bytes, Condition]]:
    condition = Elements(kind)
    return [(key, condition) for key in keys]


def _read(args: list[bytes]) -> BlockingRequest | None:
    read = StreamRead.parse(args)
    if read.block_ms is None or (read.group is not None and set(read.ids) != {b">"}):
        return None  # pending entries are returned at once, even if there are none
    conditions: list[tuple[bytes, Condition]] = [
        (key, Entries(text, read.group)) for key, text in zip(read.keys, read.ids, strict=True)
    ]
    if read.group is not None:
        return BlockingRequest(args, read.block_ms, conditions, read.max_count)
    resolve_ids = partial(_resolve_ids, args) if b"$" in read.ids else None
    return BlockingRequest(args, read.block_ms, conditions, 0, resolve_ids)


def _resolve_ids(args: list[bytes], view: View) -> BlockingRequest:
    request = _read(with_last_ids(view, args))
    assert request is not None, "only ids have changed"
    return request


BLOCKING_COMMANDS: Final[dict[bytes, Callable[[list[bytes]], BlockingRequest | None]]] = {
    b"BLPOP": partial(_pop, List),
    b"BRPOP": partial(_pop, List),
    b"BLMOVE": _move,
    b"BRPOPLPUSH": _move,
    b"BLMPOP": partial(_pop_many, List, lists.ENDS),
    b"BZPOPMIN": partial(_pop, SortedSet),
    b"BZPOPMAX": partial(_pop, SortedSet),
    b"BZMPOP": partial(_pop_many, SortedSet, sorted_sets.ENDS),
    b"XREAD": _read,
    b"XREADGROUP": _read,
}
"""By name: reads an admitted command, or raises CommandError. None means that it does not block."""
