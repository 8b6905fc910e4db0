"""The execution of a read of keys, once its read index is applied.

A read must not stall the event loop. So `park_for_rows` lets threads fetch its rows from a slow
disk, `execute` gives up if the read is too much for one turn, and `in_slices` then runs it over
several. Both transports call these steps: `clients/shard_reads.py` and
`relay_leader/read_batch.py`.

The *log's clock* is the time of the group's last applied entry.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from enum import Enum, auto
from functools import partial
from typing import Any, Protocol, cast

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.node.prefetches import cold_keys
from eraft.node.replica.read_request import Read
from eraft.node.session.large_reply import LargeReply
from eraft.node.session.reply_queue import ReplyQueue
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.command_table.specs import INTERNAL
from eraft.shardkv.fiber import Steps
from eraft.shardkv.keys_read import keys_read
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.shard_state_machine import ClockBehind, EntryUnfinished, TurnOver


class Deferred(Enum):
    """The reason why a read has no reply yet."""

    BEHIND_CLOCK = auto()
    """A key has expired, but not yet by the log's clock: an entry has to come first."""
    LATER = auto()
    """An entry is applied only in part: the read is repeated in the next turn."""
    LONG = auto()
    """The read is too much work for a turn, and needs `in_slices`."""


class KeyRead(Read, Protocol):
    """One or more read commands of a transport."""

    now_ms: int
    """The group's time at the first attempt, and 0 before that."""

    def row_keys(self, shard: ShardBase) -> list[bytes]:
        """Return the keys of the rows that the commands need."""


class LongRead(Read, Protocol):
    """A read command of several turns."""

    bucket: int

    @property
    def is_wanted(self) -> bool:
        """Whether the next slice is still of use."""

    def begin_long(self, shard: ShardBase, encoder: ReplyEncoder | None) -> Steps:
        """Return the slices of the command."""

    def on_reply(self, shard: ShardBase, reply: Any) -> None:
        """Called with the reply. The transport has to send or close a `LargeReply`."""


def park_for_rows(shard: ShardBase, read: KeyRead) -> bool:
    """Begin an attempt at a read; return True if it is parked until its rows are prefetched.

    Only the first attempt prefetches, so that no read starves. The rows of the client's later reads
    are fetched too. Those reads count as attempted only once the prefetch is done, because the
    prefetch is dropped if this read expires.
    """
    if read.now_ms:
        return False
    read.now_ms = shard.now_ms
    # Prefetch only while reads have to wait for the disk, and only rows that may not be in memory.
    if not (shard.read_times.slow and (keys := cold_keys(shard.rows, read.row_keys(shard)))):
        return False
    deferred = shard.reads.deferred
    # These are the client's later reads of keys that have had no attempt yet.
    sharing = [cast(KeyRead, it) for it in deferred.park(read) if getattr(it, "now_ms", None) == 0]
    keys += [key for later in sharing for key in later.row_keys(shard)]

    def resume() -> None:
        for later in sharing:
            later.now_ms = read.now_ms
        deferred.resume(read.client)
        shard.turn.apply_later(shard)

    return shard.prefetch(keys, partial(deferred.is_parked, read), resume)


def row_keys(shard: ShardBase, commands: Iterable[list[bytes]], tag: bytes = b"") -> list[bytes]:
    """Return the keys of the rows that admitted commands will read.

    Large transactions are left out: to go through them would take more than a turn.
    """
    small = (
        it for it in commands if it[0] not in INTERNAL or len(it[-1]) <= limits.CHEAP_WRITE_BYTES
    )
    prefix = shard.rows.data_prefix
    return [codec.data_key(prefix, key) for args in small for key in keys_read(args, True, tag)]


def execute(shard: ShardBase, args: list[bytes], now_ms: int, tag: bytes = b"") -> Any:
    """Return the reply to a read command, or a `Deferred`."""
    state_machine = shard.state_machine
    try:
        return state_machine.read(args, state_machine.clock_ms, now_ms, shard.turn.counts, tag)
    except ClockBehind:
        return Deferred.BEHIND_CLOCK
    except EntryUnfinished:
        return Deferred.LATER
    except TurnOver:
        return Deferred.LONG


def charge(shard: ShardBase, before_bytes: int) -> None:
    """Charge a command to the turn's read budget. `before_bytes` is `rows.work_bytes` before it."""
    work_bytes = shard.rows.work_bytes - before_bytes + limits.REQUEST_WORK_BYTES
    shard.turn.read_budget.left_bytes -= work_bytes


def in_slices(shard: ShardBase, read: LongRead, owner: ReplyQueue, protocol: int) -> Steps:
    """Execute a long read, one slice at each step.

    The read index is applied, so the read may see any state from now on. If `protocol` is a RESP
    version, the reply is encoded as it grows, and counts as the memory of `owner`. If `protocol` is
    0, the reply stays a Python value.
    """
    large = LargeReply(owner)
    begin = partial(read.begin_long, shard)
    reply = None
    try:
        while shard.rows.torn and not shard.retired and read.is_wanted:
            yield
        if read.is_wanted and not shard.retired and shard.serves(read.bucket):
            with closing(large.read(begin, protocol) if protocol else begin(None)) as steps:
                while read.is_wanted:
                    yield next(steps)
        # A finished read ends with StopIteration. Here, the replica has not finished it.
        if not read.client.gone:
            read.reroute()
    except StopIteration as end:
        reply = end.value
        read.on_reply(shard, reply)
    except ClockBehind:
        read.deadline_s = shard.turn.now_s + shard.turn.answer_s
        shard.read_behind_clock(read)
    except Exception as error:
        read.close_on_error(error)
    finally:
        if reply is not large:
            large.close()
