"""The reads of a client at a replica of this node: their order and their encoding.

Each class here is a `Read` for the replica's read queue, which calls `serve` once the read index is
applied. If the client has no room for the reply then, the read is postponed. If the replica no
longer serves the bucket, the read is routed again.

- `FastPathReads` are consecutive simple reads that the parser has merged.
- `CommandRead` is one read of the slow path, from `cluster/key_commands.py`.
- `SettledRead` is the finished reply of a script that has logged nothing.

`serve` returns False only if a key's expiry time has passed, but not yet by the time of the group's
last entry, which is the *log's clock*. The replica then logs an entry, and serves the read again.
True means that the read is dealt with: it is answered, postponed or routed again.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from eraft import limits
from eraft._impl import apply, connection_input, fast_reads, resp
from eraft._shared import pending_replies
from eraft.fast_syntax import CALL_OFFSET, ReplyShape, range_of
from eraft.node.clients.client_states import READS, State
from eraft.node.execution import reading
from eraft.node.execution.reading import Deferred, KeyRead
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.replica.read_request import ReadClient
from eraft.node.session.large_reply import LargeReply
from eraft.node.session.reply_queue import ClientMemory, PendingReply, ReplyQueue
from eraft.node.session.session import Session
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv import fence
from eraft.shardkv.fiber import Steps
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.watching import Watched
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.rows import NAME_OFFSET

# If the reply of a `SettledRead` is larger than this, the client's later commands wait for it.
SETTLED_REPLY_BYTES = 1 * limits.KIB
# The number of rows that are looked up together. It exceeds the keys of any one fast-path command.
ROWS_PER_FETCH = 128


class ShardClient(ReadClient, Protocol):
    """The connection that a read came from."""

    closed: bool
    awaits: State
    reads: int
    session: Session
    replies: ReplyQueue
    memory: ClientMemory
    counts: pending_replies.Counts
    output_full: bool

    def begin_read(self) -> bool:
        """Count an unanswered read; return whether it has to wait for earlier writes."""

    def on_read_done(self) -> None:
        """Called when a read of this connection has been answered."""

    def read_later(self, shard: ShardBase, read: KeyRead, pending: PendingReply) -> None:
        """Postpone a read, which asks for a new read index when this connection resumes."""

    def wait_for_reads(self) -> None:
        """Parse nothing more until all reads are answered, so that no read is overtaken."""

    def reroute(self, pending: PendingReply, commands: list[list[bytes]]) -> None:
        """Route reads again that a replica was to serve, but could not."""

    def on_watched(self, watched: Watched) -> None:
        """Called when keys are watched for the next transaction."""

    def close_on_error(self, error: Exception) -> None:
        """End this connection because of an error."""


def _has_to_wait(client: ShardClient, pending: PendingReply) -> bool:
    """Return whether a read has to wait: for memory, or until earlier replies are sent."""
    memory = client.memory
    replies = client.replies
    if client.output_full or (memory.scarce and not memory.admits(replies, reply=True)):
        return True
    # Little output waits. But once a read was postponed (READS), the reads are served in order.
    if replies.size_bytes <= limits.REPLY_PIECE_BYTES:
        return client.awaits is READS and replies.head is not pending
    return bool(replies.output) or replies.head is not pending  # all wait for the head


class ReadBase:
    """The fields of every read of a client: its pending reply and its deadline."""

    __slots__ = ("after_writes", "barrier", "client", "deadline_s", "pending")

    def __init__(self, client: ShardClient, pending: PendingReply, after_writes: bool) -> None:
        self.client = client
        self.pending = pending
        self.after_writes = after_writes
        self.barrier = 0
        """A log index that has to be applied before the read is served. The replica sets it, and it
        has nothing to do with a subscriber's barrier."""
        self.deadline_s = pending.deadline_s

    @property
    def queue(self) -> ReplyQueue:
        """The pending replies of its connection."""
        return self.client.replies

    def answer(self, data: bytes) -> None:
        """Answer with the encoded reply."""
        self.pending.fill(data)
        self.client.on_read_done()

    def expire(self) -> None:
        """Answer that the read was not executed, as its deadline has passed."""
        self.answer(resp.encode_one(CLUSTER_DOWN, self.pending.protocol))

    def close_on_error(self, error: Exception) -> None:
        """End the client's connection because of an error in this read."""
        self.client.replies.close_on_error(error)


class FastPathReads(connection_input.PendingRead):
    """Fast-path reads of one connection and group, which all have the same reply shape.

    `fast_reads.encode` answers them, or for `ReplyShape.CALL` their functions do. In rare cases
    they are routed again, on the slow path.
    """

    __slots__ = ()
    client: ShardClient

    def serve(self, shard: ShardBase) -> bool:
        state_machine = shard.state_machine
        # The group's buckets have changed since the parser admitted these reads.
        if state_machine.ownership.version != self.ownership:
            self._reroute_from(shard)
            return True
        if _has_to_wait(self.client, self):
            self.client.read_later(shard, self, self)
            return True
        times = shard.read_times
        # Reads are `slow` while they have to wait for the disk. Threads then prefetch the rows. If
        # that state begins during the loop below, the loop stops, and the remaining keys are
        # prefetched.
        was_slow = times.slow
        if reading.park_for_rows(shard, self):
            return True
        # If other reads wait, each read gets a smaller piece, so that the last one is served in
        # time.
        piece_bytes = limits.REPLY_PIECE_BYTES // (8 if shard.reads.deferred else 1)
        keys = self.keys
        rows = shard.rows
        # A command such as MGET has one reply for all keys, so it needs all of their rows at once.
        min_rows = 1 if self.count == len(keys) else len(keys)
        before_bytes = rows.work_bytes
        parts: list[bytes] = []
        size_bytes = served = 0
        data: bytes | None = b""
        while served < len(keys) and size_bytes <= piece_bytes and times.slow == was_slow:
            if self.shape == ReplyShape.CALL:
                count = 1
                data = self._call(shard, keys[served])
            else:
                found = _find(rows, keys[served : served + ROWS_PER_FETCH], self.shape)
                count = len(found)
                data = b"" if count < min_rows else self._encode(shard, found)
            if not data:
                break
            parts.append(data)
            served += count
            size_bytes = max(size_bytes + len(data), rows.work_bytes - before_bytes)
        # With b"", the reads need the slow path. With None, the log's clock has to advance first.
        if not served:
            if data is not None:
                self._reroute_from(shard)
            return data is not None
        if served < len(keys):
            # The statistics have counted the first keys, so these must not be read again.
            self._split(shard, served, prefetched=was_slow)
        shard.turn.read_budget.left_bytes -= size_bytes + served * limits.COMMAND_WORK_BYTES
        self.answer(b"".join(parts))
        return True

    def _encode(self, shard: ShardBase, rows: list[bytes | None]) -> bytes | None:
        clock_ms = shard.state_machine.clock_ms
        counts = shard.turn.counts
        return fast_reads.encode(
            rows, 0, len(rows), self.shape, clock_ms, self.now_ms, self.protocol, counts
        )

    def _call(self, shard: ShardBase, call: bytes) -> bytes | None:
        """Execute one read by its command's function, and return the encoded reply.

        As with `fast_reads.encode`, None means that the log's clock has to advance first, and b""
        that the read needs the slow path.
        """
        args = apply.read_command(call, CALL_OFFSET)[0]
        reply = reading.execute(shard, args, self.now_ms)
        if type(reply) is Deferred:
            if reply is Deferred.BEHIND_CLOCK:
                return None
            shard.turn.read_budget.left_bytes -= limits.READ_WORK_BYTES
            return b""
        data = resp.encode_one(reply, self.protocol)
        if type(reply) is resp.ReplyError:
            self.queue.on_error(args[0], data)
        return data

    def _reroute_from(self, shard: ShardBase) -> None:
        """Route the reads again.

        Of reads with `ReplyShape.CALL`, only the first one is routed again. It may be a long read,
        and the others wait behind it.
        """
        if self.shape == ReplyShape.CALL and len(self.keys) > 1:
            self._split(shard, 1, prefetched=False)
            del self.keys[1:]
        self.reroute()

    def _split(self, shard: ShardBase, served: int, prefetched: bool) -> None:
        """Answer only the first `served` keys; the others become the next pending reply."""
        self.count = served
        deadline_s = shard.turn.now_s + shard.turn.answer_s
        rest = FastPathReads(
            self.client, self.keys[served:], self.shape, self.ownership, deadline_s
        )
        rest.protocol = self.protocol  # the client may have changed its own since
        if prefetched:
            rest.now_ms = self.now_ms
        self.queue.add_behind(self, rest)
        self.client.reads += 1
        self.client.read_later(shard, rest, rest)

    def answer(self, data: bytes) -> None:
        """Answer with the encoded replies."""
        self.fill(data)
        self.client.on_read_done()

    def expire(self) -> None:
        """Answer that nothing was executed, as the deadline of the reads has passed."""
        # In standalone mode, the read goes into the relay, which knows how long its clients wait.
        if self.queue.writing == resp.DIRECT_READ:
            self.reroute()
            return
        self.names = [args[0] for args in self.commands()]
        self.fail(CLUSTER_DOWN)
        self.client.on_read_done()

    def close_on_error(self, error: Exception) -> None:
        """End the client's connection because of an error in these reads."""
        self.client.replies.close_on_error(error)

    def reroute(self) -> None:
        """Route every command again, by itself; all share this pending reply."""
        self.client.reroute(self, self.commands())

    def row_keys(self, shard: ShardBase) -> list[bytes]:
        is_call = self.shape == ReplyShape.CALL
        return reading.row_keys(shard, self.commands()) if is_call else self.keys

    def for_slowlog(self) -> tuple[list[bytes], Session]:
        return self.commands()[0], self.client.session

    def commands(self) -> list[list[bytes]]:
        """Rebuild commands that have the same replies as these reads."""
        if self.shape == ReplyShape.CALL:
            return [apply.read_command(call, CALL_OFFSET)[0] for call in self.keys]
        # The low byte is the shape itself. For GETRANGE, the higher bits hold the range.
        name = _COMMANDS[ReplyShape(self.shape & 0xFF)]
        keys = [row_key[NAME_OFFSET:] for row_key in self.keys]
        if self.count < len(keys):
            return [[name, *keys]]
        ends = [b"%d" % end for end in range_of(self.shape)] if name == b"GETRANGE" else []
        return [[name, key, *ends] for key in keys]


_COMMANDS = {
    ReplyShape.VALUE: b"GET",
    ReplyShape.EXISTS: b"EXISTS",
    ReplyShape.LENGTH: b"STRLEN",
    ReplyShape.TYPE: b"TYPE",
    ReplyShape.TTL: b"TTL",
    ReplyShape.PTTL: b"PTTL",
    ReplyShape.EXPIRETIME: b"EXPIRETIME",
    ReplyShape.PEXPIRETIME: b"PEXPIRETIME",
    ReplyShape.RANGE: b"GETRANGE",
    ReplyShape.VALUES: b"MGET",
    ReplyShape.COUNT: b"EXISTS",
}


def _find(rows: ReplicaRows, keys: list[bytes], shape: int) -> list[bytes | None]:
    """Return the rows of the first keys, as many as one fetch allows.

    Unless the reply has the value, only the header of a large row is read. STRLEN needs more than
    that header, so its result ends before such a row.
    """
    if shape & 0xFF in (ReplyShape.VALUE, ReplyShape.VALUES, ReplyShape.RANGE):
        return rows.get_many(keys)
    found: list[bytes | None] = []
    stop_bytes = rows.work_bytes + limits.ROWS_FETCHED_BYTES
    for key in keys:
        head = rows.head(key)
        if head is None:
            found.append(None)
        else:
            start, size_bytes = head
            if shape == ReplyShape.LENGTH and len(start) < size_bytes:
                break
            found.append(start)
        if rows.work_bytes > stop_bytes:
            break
    return found


class CommandRead(ReadBase):
    """A read of the keys of one bucket, on the slow path."""

    __slots__ = ("args", "bucket", "is_long", "now_ms")

    def __init__(
        self,
        client: ShardClient,
        pending: PendingReply,
        args: list[bytes],
        bucket: int,
        after_writes: bool,
    ) -> None:
        super().__init__(client, pending, after_writes)
        self.args = args
        self.bucket = bucket
        self.now_ms = 0
        self.is_long = False
        """Whether the read has proved to be too much work for one turn."""

    def serve(self, shard: ShardBase) -> bool:
        if shard.is_fenced(self.bucket):
            self.on_reply(shard, fence.LOADING)
            return True
        if not shard.serves(self.bucket):
            self.reroute()
            return True
        whole = self.pending.whole
        if _has_to_wait(self.client, whole):
            self.client.read_later(shard, self, whole)
            return True
        if self.is_long:
            self._serve_long(shard)
            return True
        if reading.park_for_rows(shard, self):
            return True
        before_bytes = shard.rows.work_bytes
        reply = reading.execute(shard, self.args, self.now_ms)
        reading.charge(shard, before_bytes)
        if type(reply) is not Deferred:
            self.on_reply(shard, reply)
        # An entry is applied only in part, so the read is repeated in the next turn.
        elif reply is Deferred.LATER:
            shard.reads.deferred.add(self, again=True)
        elif reply is Deferred.LONG:
            self._serve_long(shard)
        else:
            return False
        return True

    def _serve_long(self, shard: ShardBase) -> None:
        """Read over several turns.

        The read may see any later state, so the connection's next reads wait for it.
        """
        self.is_long = True
        replies = self.client.replies
        self.client.wait_for_reads()
        shard.long_reads.add(
            partial(reading.in_slices, shard, self, replies, self.pending.protocol)
        )

    @property
    def is_wanted(self) -> bool:
        return not self.client.gone

    def row_keys(self, shard: ShardBase) -> list[bytes]:
        return reading.row_keys(shard, [self.args])

    def for_slowlog(self) -> tuple[list[bytes], Session]:
        return self.args, self.client.session

    def begin_long(self, shard: ShardBase, encoder: ReplyEncoder | None) -> Steps:
        counts = shard.turn.counts
        return shard.state_machine.read_in_slices(self.args, self.now_ms, counts, encoder)

    def on_reply(self, shard: ShardBase, reply: Any) -> None:
        if type(reply) is LargeReply:
            reply.send(shard.turn, self._send_piece, self.answer)
            return
        # WATCH reads the versions of its keys. The connection keeps them, and the client gets OK.
        if type(reply) is Watched:
            self.client.on_watched(reply)
            reply = resp.OK
        self.answer(resp.encode_one(reply, self.pending.protocol))

    def _send_piece(self, piece: bytes) -> None:
        self.client.replies.send_before(self.pending, piece)

    def reroute(self) -> None:
        """Route the command again."""
        self.client.reroute(self.pending, [self.args])


class SettledRead(ReadBase):
    """A reply that was made from applied state, and is right if this node still leads the group.

    Nothing can change the reply any longer, so later commands need not wait for it. They do wait
    behind a large reply, because a pipeline of such replies would take too much memory.
    """

    __slots__ = ("_data", "_is_large", "_redirect")

    def __init__(
        self, client: ShardClient, pending: PendingReply, data: bytes, redirect: Callable[[], None]
    ) -> None:
        """`redirect` is called if the node no longer leads. It has to fill the pending reply."""
        super().__init__(client, pending, after_writes=False)
        self._redirect = redirect
        self._data = data
        self._is_large = len(self._data) > SETTLED_REPLY_BYTES
        if self._is_large:
            client.begin_read()

    def answer(self, data: bytes) -> None:
        if self._is_large:
            super().answer(data)
        else:
            self.pending.fill(data)

    def serve(self, _: ShardBase) -> bool:
        """Answer, because the read index has confirmed that this node leads the group."""
        self.answer(self._data)
        return True

    def reroute(self) -> None:
        """Send the client to the next leader: nothing was executed."""
        self._redirect()
        if self._is_large:
            self.client.on_read_done()
