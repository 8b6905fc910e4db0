"""The path by which a write enters the log, and the estimate that paces it.

`classify` chooses a `WritePath`. Whether a request is safe without a write set depends on its
arguments alone. Estimates come from rows that unapplied writes may still change, so they must not
affect any result. They decide how many writes share an entry, and they send an expensive
transaction through a write set.

`clients/cluster/key_commands.py` and `batch_admission.py` call `classify`. The parser and the
relay's scanner skip it for the most frequent writes, all of which it would find cheap.

Names that begin with `_` are eraft's internal commands. A transaction is logged as `_EXEC key
watched commands`, or as `_EXEC_VALUE` if its first command returns one value that may be large. An
`_ONCE` wraps a request that has an idempotency token. `INTERNAL` has all such wrappers.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, NamedTuple

from eraft import limits
from eraft.node.admission.cost import count_values
from eraft.node.replica.proposals import Waiter
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import idempotency, replay, transactions
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL
from eraft.shardkv.transactions import EXEC, EXEC_VALUE, WITHOUT_ROWS, parts, split
from eraft.shardkv.watching import has_absent_key


class WritePath(Enum):
    """The path by which a write enters an entry."""

    CHEAP = auto()
    """The write goes into the next entry, as it is."""
    EXPENSIVE = auto()
    """The write is logged as it is, but rationed, because it is much work for each replica."""
    WRITE_SET = auto()
    """The leader executes the request first, and logs only the writes that it has made."""


class Estimate(NamedTuple):
    """The prediction for a write, from the sizes that its values have now."""

    path: WritePath
    cost_bytes: int = 0
    """The work for each replica; 0 if that is just the size of the command."""
    values: int = 0
    """How many values the reply can have."""

    @property
    def reply_bytes(self) -> int:
        """The room that the reply needs.

        `cost_bytes` includes the present size of the values that the reply returns. Each value gets
        some more room, because a small one may grow until the write is applied.
        """
        return self.cost_bytes + self.values * limits.CACHED_ROW_BYTES if self.values else 0


_CHEAP, _EXPENSIVE, _WRITE_SET = WritePath
_NO_COST: Final = Estimate(_CHEAP)


def classify(shard: ShardReplica, args: list[bytes], is_small: bool = False) -> Estimate:
    """Return the estimate for an admitted command, transaction or `_ONCE`.

    A transaction `is_small` if the parser or the scanner has found its commands cheap and bounded.
    """
    name = args[0]
    if name in transactions.LOGGED and has_absent_key(args[2]):
        # The transaction watches a key that did not exist. Only the leader knows whether that key
        # has been created and deleted since.
        return Estimate(_WRITE_SET)
    # An import sends one REPLAY at a time, and its reply is short.
    if is_small or name == replay.REPLAY:
        return _NO_COST
    is_compound = name in INTERNAL
    # Only the commands of clients have estimates, alone or in a wrapper, and only if they use rows.
    if name in WITHOUT_ROWS or not (is_compound or name in ALL_COMMANDS):
        return _NO_COST
    if is_compound and _may_meet_limit(args):
        return Estimate(_WRITE_SET)
    cost_bytes = shard.expensive.estimate_cost(args)
    values = count_values(args)
    path = _EXPENSIVE if cost_bytes > limits.CHEAP_WRITE_BYTES else _CHEAP
    if path is _EXPENSIVE and is_compound and not _is_lone_command(args):
        path = _WRITE_SET  # a write set limits the memory for the transaction's copies
    return Estimate(path, cost_bytes, values)


def add_to_batch(
    shard: ShardReplica, args: list[bytes], waiter: Waiter, estimate: Estimate
) -> None:
    """Put a write into the next entry, full or not, and book it."""
    shard.add(args, waiter, max(estimate.cost_bytes, estimate.reply_bytes))
    book(shard, args, estimate)


def book(shard: ShardReplica, args: list[bytes], estimate: Estimate) -> None:
    """Record the large values that a write will leave, for the estimates of later writes.

    The rows show these values only once the write is applied.
    """
    # Even a cheap write can move a large value to another key, as RENAME does. That key is then
    # *filled*. The cost is 0 only if `classify` has made no estimate.
    if estimate.cost_bytes:
        shard.expensive.note_filled_keys(args)
    # A write can also create or enlarge values. Their sizes are noted only on the other two paths,
    # so later estimates may miss what a cheap write adds, which is little.
    if estimate.path is not _CHEAP:
        shard.expensive.note_sizes(args)


def _is_lone_command(request: list[bytes]) -> bool:
    """Return whether a request is an `_ONCE` around one command, and not around a transaction.

    A single command that meets a limit has no effect, so it needs no write set. An `_ONCE` never
    contains an `_EXEC_VALUE`.
    """
    return request[0] == idempotency.ONCE and next(split(request[-1]))[0] != EXEC


def _may_meet_limit(request: list[bytes]) -> bool:
    """Return whether a transaction or `_ONCE` could meet a limit after some of its writes."""
    if request[0] == idempotency.ONCE and (  # cached replies have a limit of their own
        count_values(request) or any(it[0] in (b"ECHO", b"PING") for it in parts(request))
    ):
        return True
    if request[0] == EXEC_VALUE:
        return not transactions.is_value_transaction(request[3])
    is_safe = all(map(transactions.meets_no_limit, parts(request)))
    return not (is_safe or _is_lone_command(request))
