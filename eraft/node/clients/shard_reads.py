"""The reads of a cluster client at a replica of this node: their order and their encoding."""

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

SETTLED_REPLY_BYTES = 1 * limits.KIB  # of a read-only script; later commands wait for more
ROWS_PER_FETCH = 128  # more than the keys of a fast-path read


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
        """Count a read that is not answered yet."""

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
    memory, replies = client.memory, client.replies
    if client.output_full or (memory.scarce and not memory.admits(replies, reply=True)):
        return True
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
        if state_machine.ownership.version != self.ownership:
            self._reroute_from(shard)
            return True
        if _has_to_wait(self.client, self):
            self.client.read_later(shard, self, self)
            return True
        times = shard.read_times
        was_slow = times.slow
        if reading.park_for_rows(shard, self):
            return True
        # If others wait, each gets less at a time: the last one has to have its turn in time.
        piece_bytes = limits.REPLY_PIECE_BYTES // (8 if shard.reads.deferred else 1)
        keys, rows = self.keys, shard.rows
        min_rows = 1 if self.count == len(keys) else len(keys)  # with one reply for all of them
        before_bytes = rows.work_bytes
        parts: list[bytes] = []
        size_bytes = served = 0
        data: bytes | None = b""
        while served < len(keys) and size_bytes <= piece_bytes and times.slow == was_slow:
            if self.shape == ReplyShape.CALL:
                count, data = 1, self._call(shard, keys[served])
            else:
                found = _find(rows, keys[served : served + ROWS_PER_FETCH], self.shape)
                count = len(found)
                data = b"" if count < min_rows else self._encode(shard, found)
            if not data:
                break
            parts.append(data)
            served += count
            size_bytes = max(size_bytes + len(data), rows.work_bytes - before_bytes)
        if not served:
            if data is not None:
                self._reroute_from(shard)
            return data is not None
        if served < len(keys):
            # The first keys are counted, so they are not read again.
            self._split(shard, served, prefetched=was_slow)
        shard.turn.read_budget.left_bytes -= size_bytes + served * limits.COMMAND_WORK_BYTES
        self.answer(b"".join(parts))
        return True

    def _encode(self, shard: ShardBase, rows: list[bytes | None]) -> bytes | None:
        clock_ms, counts = shard.state_machine.clock_ms, shard.turn.counts
        return fast_reads.encode(
            rows, 0, len(rows), self.shape, clock_ms, self.now_ms, self.protocol, counts
        )

    def _call(self, shard: ShardBase, call: bytes) -> bytes | None:
        """Return the reply of a command's function; without one, as `fast_reads.encode`."""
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
        """Route the reads again. Of calls only the first: it may be long, and the others wait."""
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
        if self.queue.writing == resp.DIRECT_READ:  # the relay knows how long its clients wait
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
        """Return commands that have these replies."""
        if self.shape == ReplyShape.CALL:
            return [apply.read_command(call, CALL_OFFSET)[0] for call in self.keys]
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
    """Return the first rows, and of large ones only the header where the reply needs no more.

    Of a large row that has to show its size there is nothing.
    """
    if shape & 0xFF in (ReplyShape.VALUE, ReplyShape.VALUES, ReplyShape.RANGE):
        return rows.get_many(keys)
    found: list[bytes | None] = []
    stop_bytes = rows.work_bytes + limits.ROWS_FETCHED_BYTES
    for key in keys:
        head = rows.head(key)
        if shape == ReplyShape.LENGTH and head is not None and len(head[0]) < head[1]:
            break
        found.append(None if head is None else head[0])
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
        """Whether it has proved too much work for a turn."""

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
        elif reply is Deferred.LATER:
            shard.reads.deferred.add(self, again=True)
        elif reply is Deferred.LONG:
            self._serve_long(shard)
        else:
            return False
        return True

    def _serve_long(self, shard: ShardBase) -> None:
        """Read over several turns, from any later state: the connection's next reads wait."""
        self.is_long, replies = True, self.client.replies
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

    As nothing can change it any longer, later commands need not wait. But they do if the
    reply is large: those of a pipeline would take too much memory.
    """

    __slots__ = ("_data", "_is_large", "_redirect")

    def __init__(
        self, client: ShardClient, pending: PendingReply, data: bytes, redirect: Callable[[], None]
    ) -> None:
        """`redirect` has the pending reply filled if the node no longer leads."""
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
        """Answer, as the node does lead it."""
        self.answer(self._data)
        return True

    def reroute(self) -> None:
        """Send the client to the next leader: nothing was executed."""
        self._redirect()
        if self._is_large:
            self.client.on_read_done()
