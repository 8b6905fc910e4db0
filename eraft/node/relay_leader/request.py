"""One attempt at a batch, from its arrival at the leader to its answer.

`Request` is the base of `ReadBatch` and `LoggedBatch`. It makes sure that the front gets one final
answer at most. Until then `BatchServer` calls `tick`, which sends signs of life, so that the front
can tell a busy leader from a dead one.
"""

from __future__ import annotations

from typing import Final

from eraft import databases, features, limits
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import Answer, AttemptId
from eraft.node.relay_leader.context import LeaderContext
from eraft.node.session.reply_queue import log_exception
from eraft.node.shards.shard_replica import ShardReplica

_TAGS = databases.TAGS
_BUCKET_OF = databases.BUCKET_OF
_DONE: Final = Answer.DONE
_FAILED: Final = b"ERR the leader has refused the command as malformed: see its log"


class Request:
    """A batch that a replica works on. It is sent back if that replica ceases to lead."""

    def __init__(
        self,
        context: LeaderContext,
        shard: ShardReplica,
        front: int,
        attempt: AttemptId,
        commands: bytes,
    ) -> None:
        self.context = context
        self.shard = shard
        self.turn = turn = self.shard.turn
        self.front = front
        self.attempt = attempt
        """The attempt with which the work has begun."""
        self.newest = attempt
        """The attempt that gets the answer: that one, or a later attempt at the same batch. If each
        attempt began anew, a long script would never end."""
        self.kind, self.database, self.start, self.batch_number, self.attempt_number = attempt
        self.commands = commands
        self.tag = _TAGS[self.database]
        self.bucket = _BUCKET_OF[self.database]
        self.closed = False
        """Whether the batch is answered, or its front no longer wants an answer."""
        self.deadline_s = turn.now_s + turn.answer_s
        self._term = self.shard.raft.term
        self._told_s = turn.now_s
        """When the batch came, or when the front last got a sign of life."""

    @property
    def is_led(self) -> bool:
        """Whether the replica has led the group ever since the batch came."""
        return self.shard.serves_in(self._term)

    @property
    def is_long(self) -> bool:
        """Whether a long command or an overload delays the batch."""
        return self.shard.has_extended_deadlines

    def serves(self, commands: bytes) -> bool:
        """Return whether this request can also answer a newer attempt that has these commands.

        It cannot if the front has emptied the batch, because that is meant to end the work.
        """
        return self.is_led and bool(commands or not self.commands)

    def close(self) -> None:
        """End the request without an answer."""
        self.closed = True

    def answer(self, answer: Answer, data: bytes = b"") -> None:
        """Send the final answer.

        Once a newer attempt has joined, any answer but DONE becomes AGAIN: an attempt between the
        two may have gone to another leader.
        """
        if not self.closed:
            self.closed = True
            if answer is not _DONE and self.newest is not self.attempt:
                answer = Answer.AGAIN
                data = b""
            self._send(answer, data)

    def tick(self) -> None:
        """Tell the front to keep waiting, or send the batch back if this node cannot answer it."""
        is_reachable = self.context.server.availability.is_connected
        if not self.is_led or (self.is_long and not is_reachable(self.front)):
            self.answer(Answer.AGAIN)
        elif self.turn.now_s - self._told_s >= limits.RELAY_BUSY_S:
            # Either answer keeps the front from repeating the batch. BUSY also keeps its clients
            # from timing out.
            is_busy = self.is_long or self.shard.progress_s > self._told_s
            self._told_s = self.turn.now_s
            self._send(Answer.BUSY if is_busy else Answer.WORKING, b"")

    def close_on_error(self, error: Exception) -> None:
        """Refuse the batch because of an error before anything of it was logged."""
        log_exception(error, f"a batch of node {self.front} is refused")
        self.answer(Answer.REFUSED, _FAILED)

    def _send(self, answer: Answer, data: bytes) -> None:
        shard = self.shard
        relays = self.context.relays
        # Only fronts of a protocol without barriers need the index of the group's last events.
        tells_events = shard.rows.protocol < features.BARRIERS and self.kind == relay_frames.WRITES
        events_index = shard.ring.last_index if tells_events else 0
        relays.answer(self.front, self.newest, answer, data, shard.gid, events_index)
