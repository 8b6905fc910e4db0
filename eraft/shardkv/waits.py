"""The conditions that blocking commands wait for, derived from their arguments.

`BLOCKING_COMMANDS` turns a command such as BLPOP or XREAD into a `BlockingRequest`, which has one
condition for each key. Tickets and the node's blocked commands ask `holds` when a key has changed.
A condition only tells when a command is worth executing. The command itself decides what its client
gets.

`clock_ms` is the log's clock, the highest timestamp of the applied entries.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple, Protocol

from eraft._impl import row_codec as codec
from eraft._impl import tree
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table.arguments import counted_keys
from eraft.shardkv.commands import blocking_pops, lists, sorted_sets
from eraft.shardkv.commands.stream_groups import no_group
from eraft.shardkv.commands.stream_ids import to_id
from eraft.shardkv.commands.stream_reads import AT_END, IN_READ, StreamRead, with_last_ids
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.stream_groups import last_id_of
from eraft.shardkv.types.streams import has_entry_behind
from eraft.shardkv.types.value_types import LIST, SORTED_SET, STREAM, WRONG_TYPE, ValueType, type_of
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

MOVES: Final = (b"BLMOVE", b"BRPOPLPUSH")
"""The blocking commands that also add an element."""


class GroupGone(CommandError):
    """The error of a reader whose key lacks its consumer group."""

    def __init__(self, row_key: bytes, group: bytes, tag: bytes = b"") -> None:
        super().__init__(no_group(row_key[layout.NAME_OFFSET + len(tag) :], group, IN_READ))
        self.group = group


class Condition(Hashable, Protocol):
    """What a command waits for at a key. Commands with equal conditions compete for elements."""

    @property
    def can_end(self) -> bool:
        """Whether an error of `holds` also ends the commands that were already waiting.

        That is so only for XREADGROUP, whose consumer group may be deleted.
        """

    def holds(self, rows: ReplicaRows, clock_ms: int, row_key: bytes) -> bool:
        """Return whether a command would get something; CommandError if it would fail."""


@dataclass(frozen=True, slots=True, eq=False)
class Elements:
    """The condition of pops: the key exists. A list or sorted set that exists is never empty.

    Each type has one instance, so these conditions are compared by identity.
    """

    type: ValueType
    can_end = False

    def holds(self, rows: ReplicaRows, clock_ms: int, row_key: bytes) -> bool:
        return _row_of(rows, clock_ms, row_key, self.type) is not None


_IN_LIST: Final = Elements(LIST)
_IN_SORTED_SET: Final = Elements(SORTED_SET)


class Entries(NamedTuple):
    """The condition of XREAD, and with a group that of XREADGROUP."""

    id_text: bytes
    group: bytes | None

    @property
    def can_end(self) -> bool:
        return self.group is not None

    def holds(self, rows: ReplicaRows, clock_ms: int, row_key: bytes) -> bool:
        items = _stream_of(rows, clock_ms, row_key)
        if self.group is None:
            # `$` and `+` mean nothing until `resolve_ids` has replaced them by actual ids.
            return self.id_text not in AT_END and has_entry_behind(items, to_id(self.id_text))
        if (last_id := last_id_of(items, self.group)) is None:
            raise GroupGone(row_key, self.group)
        return has_entry_behind(items, last_id)


def _row_of(rows: ReplicaRows, clock_ms: int, row_key: bytes, kind: ValueType) -> bytes | None:
    """Return the row of a live collection, or None. `View.open_root` takes five times as long."""
    if (head := rows.head(row_key)) is None:
        return None
    row, _ = head
    flags, _, expiry_ms = codec.decode_header(row)
    if 0 < expiry_ms <= clock_ms:
        return None
    if type_of(flags) is not kind:
        raise CommandError(WRONG_TYPE)
    return row


def _stream_of(rows: ReplicaRows, clock_ms: int, row_key: bytes) -> tree.Tree:
    row = _row_of(rows, clock_ms, row_key, STREAM)
    root = b"" if row is None else row[codec.value_at(row[0]) :]
    return tree.Tree(tree.Pages(rows, row_key, rows.add_work), root)


@dataclass(frozen=True, slots=True)
class BlockingRequest:
    """A blocking command, and what it waits for."""

    args: list[bytes]
    """A pop has its timeout replaced by 0, so that all workers of a queue make equal commands."""
    timeout_ms: int
    """0 means that the command waits forever."""
    conditions: list[tuple[bytes, Condition]]
    """Each key with its condition. The command is worth executing if any of them holds."""
    resolve_ids: Callable[[View], BlockingRequest] | None = None
    """Set if the command has an id such as `$`, whose meaning depends on when it begins. The
    function returns the request with actual ids, or raises CommandError."""
    renewal_ms: int = 0
    """If not 0, the command has to begin anew after this time.

    That is for XREADGROUP with CLAIM, which can get an entry merely because time passes. No
    condition may depend on time, as replicas check them at different moments. So such a command is
    executed once each time before it waits.
    """
    has_consumer: bool = False
    """Whether it is an XREADGROUP, whose group records the consumer even if it has to wait."""

    def row_conditions(self, prefix: bytes) -> tuple[tuple[bytes, Condition], ...]:
        """Return the conditions with the keys of their DATA rows, each pair once."""
        return tuple({(codec.data_key(prefix, key), it): None for key, it in self.conditions})


def holds(rows: ReplicaRows, clock_ms: int, row_key: bytes, condition: Condition) -> bool:
    """Return whether a command is worth executing; CommandError if it would fail."""
    try:
        return condition.holds(rows, clock_ms, row_key)
    except tree.DamagedTree:
        # The key has lost pages in a recovery.
        return True  # the command says what is wrong
    except internal_errors.BUGS as bug:
        internal_errors.report(b"a blocking command", bug)
        return True


def _pop(condition: Condition, keys: slice, args: list[bytes]) -> BlockingRequest:
    """Parse a pop whose timeout is its last argument. `keys` selects the keys that it waits for."""
    conditions = [(key, condition) for key in args[keys]]
    return BlockingRequest([*args[:-1], b"0"], blocking_pops.to_timeout_ms(args[-1]), conditions)


def _pop_many(
    condition: Condition, ends: tuple[bytes, bytes], args: list[bytes]
) -> BlockingRequest:
    """Parse BLMPOP or BZMPOP, whose timeout is the first argument."""
    _, timeout_ms = blocking_pops.read_pop(args, ends)
    conditions = [(key, condition) for key in counted_keys(args, 2)]
    return BlockingRequest([args[0], b"0", *args[2:]], timeout_ms, conditions)


def _read(args: list[bytes]) -> BlockingRequest | None:
    """Parse XREAD or XREADGROUP; return None if it does not block."""
    read = StreamRead.parse(args)
    if read.block_ms is None or (read.group is not None and set(read.ids) != {b">"}):
        return None  # pending entries are returned at once, even if there are none
    conditions: list[tuple[bytes, Condition]] = [
        (key, Entries(text, read.group)) for key, text in zip(read.keys, read.ids, strict=True)
    ]
    resolve_ids = partial(_resolve_ids, args) if any(it in AT_END for it in read.ids) else None
    # With CLAIM, begin anew after half of the idle time, but after 0.1 s to 1 s.
    renewal_ms = 0 if read.min_idle_ms is None else min(max(read.min_idle_ms // 2, 100), 1000)
    has_consumer = read.group is not None
    return BlockingRequest(args, read.block_ms, conditions, resolve_ids, renewal_ms, has_consumer)


def _resolve_ids(args: list[bytes], view: View) -> BlockingRequest:
    request = _read(with_last_ids(view, args))
    assert request is not None, "only ids have changed"
    return request


BLOCKING_COMMANDS: Final[dict[bytes, Callable[[list[bytes]], BlockingRequest | None]]] = {
    **dict.fromkeys((b"BLPOP", b"BRPOP"), partial(_pop, _IN_LIST, slice(1, -1))),
    **dict.fromkeys(MOVES, partial(_pop, _IN_LIST, slice(1, 2))),
    **dict.fromkeys((b"BZPOPMIN", b"BZPOPMAX"), partial(_pop, _IN_SORTED_SET, slice(1, -1))),
    b"BLMPOP": partial(_pop_many, _IN_LIST, lists.ENDS),
    b"BZMPOP": partial(_pop_many, _IN_SORTED_SET, sorted_sets.ENDS),
    b"XREAD": _read,
    b"XREADGROUP": _read,
}
"""The parser of each blocking command. It takes the admitted arguments, and may raise CommandError.
It returns None if the command does not block with these arguments."""
