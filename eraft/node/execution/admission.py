"""Admission of writes: the estimate that decides their path into the log, and their booking.

The parser and the relay's scanner admit the most frequent writes without an estimate. Those are
all cheap by `classify`. Each transport has its own queues.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from eraft import limits
from eraft.node.replica.proposals import Waiter
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import idempotency, replay
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL, spec_of
from eraft.shardkv.cost import count_values
from eraft.shardkv.transactions import EXEC, WITHOUT_ROWS, parts
from eraft.shardkv.watching import has_absent_key


class WritePath(Enum):
    """The path by which a write enters an entry."""

    CHEAP = auto()
    """Into the next entry, as it is."""
    EXPENSIVE = auto()
    """As it is, but rationed: it is much work for each replica."""
    WRITE_SET = auto()
    """The leader executes it first, and logs only its writes."""


class Estimate(NamedTuple):
    """The prediction for a write, from the sizes that its values have now."""

    path: WritePath
    cost_bytes: int = 0
    """The work for each replica; 0 if that is just the size of the command."""
    values: int = 0
    """How many values the reply can have."""
    copies: bool = False
    """Whether the write may copy an old value, and make it larger."""

    @property
    def reply_bytes(self) -> int:
        """The room that the reply needs. Small values may grow until the write is applied."""
        cost_bytes = self.cost_bytes if self.values or self.copies else 0
        return cost_bytes + self.values * limits.CACHED_ROW_BYTES


_CHEAP, _EXPENSIVE, _WRITE_SET = WritePath
_NO_COST: Final = Estimate(_CHEAP)
_SMALL_TRANSACTION: Final = Estimate(_CHEAP, copies=True)


def classify(shard: ShardReplica, args: list[bytes], is_small: bool = False) -> Estimate:
    """Return the estimate for an admitted command, `_EXEC` or `_ONCE`.

    A transaction `is_small` if the parser or the scanner has found all of its commands cheap.
    """
    name = args[0]
    if name == EXEC and has_absent_key(args[2]):  # only the leader knows if it has been deleted
        return Estimate(_WRITE_SET)
    if is_small:
        return _SMALL_TRANSACTION
    if name == replay.REPLAY:  # its reply is short, and an import sends one at a time
        return _NO_COST
    is_compound = name in INTERNAL
    if name in WITHOUT_ROWS or not (is_compound or name in ALL_COMMANDS):
        return _NO_COST
    cost_bytes, values = shard.expensive.estimate_cost(args), count_values(args)
    path = _EXPENSIVE if cost_bytes > limits.CHEAP_WRITE_BYTES else _CHEAP
    if is_compound and _may_meet_limit(args, path, values):
        path = _WRITE_SET
    return Estimate(path, cost_bytes, values, is_compound or ALL_COMMANDS[name].copies_value(args))


def add_to_batch(
    shard: ShardReplica, args: list[bytes], waiter: Waiter, estimate: Estimate
) -> None:
    """Put a write into the next entry, full or not, and book it."""
    shard.add(args, waiter, max(estimate.cost_bytes, estimate.reply_bytes))
    book(shard, args, estimate, limits.CHEAP_WRITE_BYTES)


def book(shard: ShardReplica, args: list[bytes], estimate: Estimate, slack_bytes: int) -> None:
    """Let later estimates know the values that a write makes, before the rows have them.

    The transport leaves room for values that grow by `slack_bytes`, so it needs no sizes of those.
    """
    if estimate.cost_bytes:
        shard.expensive.note_filled_keys(args)
    if estimate.cost_bytes > slack_bytes:
        shard.expensive.note_sizes(args)
    if estimate.copies:
        shard.batch.growth_bytes += sum(map(len, args))


def _may_meet_limit(request: list[bytes], path: WritePath, values: int) -> bool:
    """Return whether an `_EXEC` or `_ONCE` could meet a limit half-way, where no log can undo it.

    Cheap writes under way can still enlarge its values, so its cost alone does not tell.
    """
    commands = list(parts(request))
    if request[0] == idempotency.ONCE:  # cached replies have a limit that a whole entry shares
        if values or any(it[0] in (b"ECHO", b"PING") for it in commands):
            return True
        if len(commands) == 1:
            return False
    return (
        path is _EXPENSIVE
        or values > limits.TRANSACTION_VALUES
        or any(it[0] not in WITHOUT_ROWS and spec_of(it).work is not None for it in commands)
    )
