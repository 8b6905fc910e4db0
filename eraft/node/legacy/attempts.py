"""The requests of polling: single executions of a blocking command, and looks at its keys."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from eraft._impl import resp
from eraft.node.admission.write_path import WritePath, add_to_batch, classify
from eraft.node.clients.shard_reads import CommandRead
from eraft.node.legacy.probes import probe
from eraft.node.relay.relay_queue import NeedsOutcome, RelayQueue
from eraft.node.replica.proposals import CLUSTER_DOWN, NOT_APPLIED
from eraft.node.replica.read_request import LoneRead
from eraft.node.session.reply_queue import PendingReply, ReplyQueue
from eraft.node.shards.shard_base import ShardBase
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Turn
from eraft.shardkv.shard_state_machine import NotOwned
from eraft.shardkv.waits import BlockingRequest

POP_OUTCOME_S = 7.5  # that a pop waits longer for its outcome once its leader is deposed


class Attempting(Protocol):
    """The origin of an attempt."""

    def on_reply(self, data: bytes | None) -> None:
        """Called with the encoded reply, or None if the command has got nothing."""

    def on_moved(self) -> None:
        """Called if the command certainly had no effect."""


class Attempt:
    """The waiter for one execution."""

    count = 1

    def __init__(self, origin: Attempting, pending: PendingReply, turn: Turn) -> None:
        self.deadline_s = turn.now_s + turn.answer_s
        self.queue = pending.queue
        self.closed = False
        """Whether it has an outcome, or was withdrawn."""
        self._protocol = pending.protocol
        self._origin = origin

    def withdraw(self) -> bool:
        """Take the command back if that is still possible; return whether it certainly was."""
        raise NotImplementedError

    def resolve(self, replies: list[Any], start: int) -> None:
        if self.closed:
            return
        self.closed, reply = True, replies[start]
        try:
            if reply is NOT_APPLIED or type(reply) is NotOwned:
                self._origin.on_moved()
            elif reply is None or reply is resp.NO_ARRAY:
                self._origin.on_reply(None)
            else:
                self._origin.on_reply(resp.encode_one(reply, self._protocol))
        except Exception as error:
            self.queue.on_exception(error)

    def fail(self, error: resp.ReplyError) -> None:
        self.resolve([error], 0)


class PopAttempt(Attempt):
    """One execution of a blocking write, in a group that this node leads."""

    _taken = _is_prolonged = False
    """Whether it is in a write batch or in the log, and whether its leader is deposed."""

    def submit(self, shard: ShardReplica, args: list[bytes]) -> None:
        """Add the write to the write batch of its group, or to the expensive writes."""
        if refusal := shard.refusal_of(args):
            self.fail(refusal)
        elif (estimate := classify(shard, args)).path is WritePath.EXPENSIVE or shard.batch.full:
            shard.expensive.add(args, self, self)
        else:
            add_to_batch(shard, args, self, estimate)
            self._taken = True

    def on_write_taken(self) -> None:
        self._taken = True

    def withdraw(self) -> bool:
        self.closed = self.closed or not self._taken
        return not self._taken

    def prolong(self) -> None:
        """Wait longer for the outcome: with "outcome unknown" an element may be lost."""
        if self._taken and not self._is_prolonged:
            self._is_prolonged, self.deadline_s = True, self.deadline_s + POP_OUTCOME_S


class RelayedAttempt(Attempt, NeedsOutcome):
    """One execution of a blocking command, in a batch."""

    relay: RelayQueue

    def withdraw(self) -> bool:
        self.relay.withdraw(self)
        return False


class ReadAttempt(CommandRead):
    """One execution of a blocking read. Its reply leaves whole, as messages overtake it."""

    __slots__ = ("origin", "pieces")
    origin: Attempting
    pieces: list[bytes]

    def _send_piece(self, piece: bytes) -> None:
        self.pieces.append(piece)

    def answer(self, data: bytes) -> None:
        data = b"".join((*self.pieces, data))
        is_null = data == resp.encode_one(resp.NO_ARRAY, self.pending.protocol)
        self.origin.on_reply(None if is_null else data)

    def reroute(self) -> None:
        self.origin.on_moved()

    def withdraw(self) -> bool:
        """Return False: a read is not worth taking back."""
        return False


class Look(LoneRead):
    """A linearizable `probe`, at a replica here or as the waiter for a relayed `_LOOK`."""

    __slots__ = ("_bucket", "_on_seen", "_request", "queue")
    count = 1

    def __init__(
        self, turn: Turn, bucket: int, request: BlockingRequest, on_seen: Callable[[Any], None]
    ) -> None:
        super().__init__(turn)
        self.queue: ReplyQueue
        """The pending replies of a connection that waits for the result."""
        self._bucket = bucket
        self._request = request
        self._on_seen = on_seen

    def serve(self, shard: ShardBase) -> bool:
        self._on_seen(probe(shard, self._request) if shard.serves(self._bucket) else NOT_APPLIED)
        return True

    def reroute(self) -> None:
        self._on_seen(NOT_APPLIED)

    def expire(self) -> None:
        self._on_seen(CLUSTER_DOWN)

    def close_on_error(self, error: Exception) -> None:
        self.queue.on_exception(error)

    def resolve(self, replies: list[Any], start: int) -> None:
        self._on_seen(replies[start])

    def fail(self, error: resp.ReplyError) -> None:
        self._on_seen(error)
