"""One attempt at a batch, from its arrival at the leader to its answer."""

from __future__ import annotations

from typing import Final

from eraft import databases, features, limits
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import Answer, AttemptId
from eraft.node.relay_leader.context import LeaderContext
from eraft.node.session.reply_queue import log_exception
from eraft.node.shards.shard_replica import ShardReplica

_TAGS, _BUCKET_OF = databases.TAGS, databases.BUCKET_OF
_DONE: Final = Answer.DONE
_FAILED: Final = b"ERR the leader has refused the command as malformed: see its log"


class Request:
    """A batch that a replica works on, while that stays the leader of one term."""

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
        self.attempt = self.newest = attempt
        """A newer attempt at the same batch does not begin: a long script would never end."""
        self.kind, self.database, self.start, self.batch_number, self.attempt_number = attempt
        self.commands = commands
        self.tag = _TAGS[self.database]
        self.bucket = _BUCKET_OF[self.database]
        self.closed = False
        """Whether it is answered, or its front wants no answer any longer."""
        self.deadline_s = turn.now_s + turn.answer_s
        self._term = self.shard.raft.term
        self._told_s = turn.now_s

    @property
    def is_led(self) -> bool:
        """Whether its replica has led the group ever since it came."""
        return self.shard.serves_in(self._term)

    @property
    def is_long(self) -> bool:
        """Whether a long command delays it."""
        return self.shard.has_extended_deadlines

    def serves(self, commands: bytes) -> bool:
        """Return whether it stands for a newer attempt with these commands, which may be none."""
        return self.is_led and bool(commands or not self.commands)

    def close(self) -> None:
        """End it without an answer."""
        self.closed = True

    def answer(self, answer: Answer, data: bytes = b"") -> None:
        """Send the last answer. Another leader may have got an attempt before the newest one."""
        if not self.closed:
            self.closed = True
            if answer is not _DONE and self.newest is not self.attempt:
                answer, data = Answer.AGAIN, b""
            self._send(answer, data)

    def tick(self) -> None:
        """Tell the front whether to wait."""
        is_reachable = self.context.server.availability.is_connected
        if not self.is_led or (self.is_long and not is_reachable(self.front)):
            self.answer(Answer.AGAIN)
        elif self.turn.now_s - self._told_s >= limits.RELAY_BUSY_S:
            is_busy = self.is_long or self.shard.progress_s > self._told_s
            self._told_s = self.turn.now_s
            self._send(Answer.BUSY if is_busy else Answer.WORKING, b"")

    def close_on_error(self, error: Exception) -> None:
        """Refuse the batch because of an error before anything of it was logged."""
        log_exception(error, f"a batch of node {self.front} is refused")
        self.answer(Answer.REFUSED, _FAILED)

    def _send(self, answer: Answer, data: bytes) -> None:
        shard, relays = self.shard, self.context.relays
        # Only fronts without barriers read the index.
        tells_events = shard.rows.protocol < features.BARRIERS and self.kind == relay_frames.WRITES
        events_index = shard.ring.last_index if tells_events else 0
        relays.answer(self.front, self.newest, answer, data, shard.gid, events_index)
