"""Reads that are routed again, because their replica could not serve them.

That happens when the replica loses its leadership or its leader, or when the bucket moves away.
`command_handlers.py` then calls `reroute`, and `WaitingClients` retries the reads.

Several fast-path reads can share one pending reply, but may now go to different groups. So each
read gets a `_Part`, and `_Replies` joins the parts in their order.
"""

from __future__ import annotations

from itertools import chain

from eraft import limits
from eraft._impl import resp
from eraft.node.clients.connection import Connection
from eraft.node.clients.shard_reads import CommandRead, ShardClient
from eraft.node.clients.write_batches import WriteBatches
from eraft.node.routing.router import Hold, Router, Serve
from eraft.node.session.reply_queue import PendingReply
from eraft.node.turn import Turn
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import spec_of


def reroute(connection: Connection, pending: PendingReply, commands: list[list[bytes]]) -> None:
    """Route reads again. The later commands of their connection wait."""
    connection.wait_for_reads()
    reads = ReroutedReads(connection, pending, commands, connection.turn)
    waiting = connection.service.waiting
    # A `_Part` has been rerouted before. Routing may keep choosing the same replica until the new
    # leader is known, so such a read is retried only once per tick.
    (waiting.unroutable if isinstance(pending, _Part) else waiting.rerouted).append(reads)


class ReroutedReads:
    """Reads with one pending reply, routed again until each is served, redirected or refused."""

    def __init__(
        self, client: ShardClient, pending: PendingReply, commands: list[list[bytes]], turn: Turn
    ) -> None:
        self.client = client
        self._readonly = client.session.readonly
        self._pending = pending
        self._commands = commands
        self._deadline_s = min(turn.now_s + turn.hold_s, pending.deadline_s)

    def retry(self, router: Router, batches: WriteBatches, turn: Turn) -> bool:
        """Route the reads again; return False while one of their buckets has no known server."""
        # The client's patience postpones the deadline.
        late = turn.now_s >= self.client.session.postponed(self._deadline_s)
        decisions = []
        turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES
        for args in self._commands:
            bucket = validation.bucket_of_command(spec_of(args), args)
            decision = router.route(
                bucket,
                turn.now_s,
                write=False,
                readonly=self._readonly,
                encrypted=self.client.session.encrypted,
            )
            if isinstance(decision, Hold) and not late:
                return False
            decisions.append((bucket, decision))
        turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES * len(decisions)
        for args, part, (bucket, decision) in zip(
            self._commands, self._parts(), decisions, strict=True
        ):
            if isinstance(decision, Serve):
                # The last argument is `after_writes`: the read has to see all writes admitted so
                # far.
                batches.shard(decision.gid).read(_PartRead(self.client, part, args, bucket, True))
            else:
                part.fail(decision.reply)
        return True

    def _parts(self) -> list[_Part]:
        """Return a pending reply for each command."""
        if isinstance(self._pending, _Part):
            return [self._pending]
        replies = _Replies(self.client, self._pending.whole, len(self._commands))
        return [_Part(replies, number, args[0]) for number, args in enumerate(self._commands)]


class _PartRead(CommandRead):
    """The read of one command; `on_read_done` is called only after the last one's reply."""

    pending: _Part

    def answer(self, data: bytes) -> None:
        self.pending.fill(data)

    def _send_piece(self, piece: bytes) -> None:
        self.pending.add_piece(piece)


class _Replies:
    """The collector that joins the replies of several commands in their pending reply."""

    def __init__(self, client: ShardClient, pending: PendingReply, count: int) -> None:
        self.pending = pending
        self._client = client
        self._parts: list[list[bytes]] = [[] for _ in range(count)]
        self._missing = count

    def add_piece(self, number: int, piece: bytes) -> None:
        if number:
            self._parts[number].append(piece)
        else:  # the first command's reply can leave at once
            self._client.replies.send_before(self.pending, piece)

    def fill(self, number: int, data: bytes) -> None:
        self._parts[number].append(data)
        self._missing -= 1
        if not self._missing:
            self.pending.fill(b"".join(chain.from_iterable(self._parts)))
            self._client.on_read_done()


class _Part(PendingReply):
    """One command's part of a pending reply that several commands share."""

    def __init__(self, replies: _Replies, number: int, name: bytes) -> None:
        pending = replies.pending
        # A shared reply that has a name counts its errors by itself, so its parts must not.
        name = b"" if pending.name else name
        super().__init__(pending.queue, 1, pending.protocol, pending.deadline_s, name=name)
        self._replies = replies
        self._number = number

    @property
    def whole(self) -> PendingReply:
        """The pending reply that is shared."""
        return self._replies.pending

    def add_piece(self, piece: bytes) -> None:
        """Take the next piece of a large reply, which `fill` ends."""
        self._replies.add_piece(self._number, piece)

    def fail(self, error: resp.ReplyError) -> None:
        self.fill(resp.encode_one(error, self.protocol))

    def fill(self, data: bytes) -> None:
        if self.data is None:
            if self.name and data.startswith(b"-"):
                self.queue.on_error(self.name, data)
            self.data = data
            self._replies.fill(self._number, data)
