"""The execution of a relayed batch of reads, which all share one read index.

`BatchServer` calls `begin`, and the replica's read queue calls `serve` once the read index is
applied. The compiled scanner answers fast-path reads, and `execution/reading.py` the others. The
answer may cover only the first commands, which bounds its size; the front sends the rest again.

A read of several turns would delay all clients of its front. So it is sent back as TOO_LONG, and
comes again in a queue of long reads. There it runs in slices, and its reply can leave in pieces.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Any, Final

from eraft import limits
from eraft._impl import relayed, reply_codec, resp
from eraft.errors import InvariantViolation
from eraft.node.admission import batch_checks
from eraft.node.admission.full_disks import urgency_and_role
from eraft.node.execution import reading
from eraft.node.execution.reading import Deferred
from eraft.node.legacy import probes
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import READS, Answer, Witness
from eraft.node.relay_leader.request import Request
from eraft.node.session.large_reply import LargeReply
from eraft.node.shards.shard_base import ShardBase
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import fence, handlers, scan
from eraft.shardkv.command_table.fast_commands import all_commands
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.fiber import Steps
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.watching import Watched

RELAY_PIECES_KEPT_S = 10.0  # a reply is dropped if its front asks for no piece for so long
_KINDS: Final = (Kind.READ, Kind.KEYSPACE)
_NO_WITNESS: Final = (-1, 0, 0)


class ReadBatch(Request):
    """A `Read` without a connection. A later command of the batch may see a newer state."""

    _DONE = Answer.DONE
    _protocol = 0
    """The RESP version of the first command's client, if the front takes the reply in pieces."""
    _pieces: LargeReply | None = None
    """The reply in pieces, once it is complete."""
    _sent_bytes = 0
    """The size of the pieces that are sent, which is the offset of the next one."""

    def begin(self, witness: Witness | None = None) -> None:
        """Ask for the read index, which the front's replica may confirm as a witness."""
        # `read_request.py` explains the next three fields, which the replica needs of any read.
        self.after_writes = False
        self.reads_large = False
        self.barrier = 0
        self.now_ms = 0
        self._is_sliced = False
        self._size_bytes = 0
        self._scanner = relayed.Scanner(
            all_commands(), self.tag, self.commands, limits.RELAY_INSPECTIONS
        )
        # A batch of long reads may begin with `_PIECES`, which allows a reply in pieces.
        if self.kind >= relay_frames.LONG_READS:
            for protocol, command in relay_frames.PIECES.items():
                if self.commands.startswith(command):
                    self._protocol = protocol
                    self._scanner.offset = len(command)
        self._first_offset = self._scanner.offset
        self._parts: list[bytes] = []
        """The encoded replies so far."""
        gid, replica_id, term = witness or _NO_WITNESS
        # During a move, the front may have looked at another group.
        if gid == self.shard.gid and self.shard.members.nodes.get(replica_id) == self.front:
            self.shard.read_witnessed(self, replica_id, term)
        else:
            self.shard.read(self)

    @property
    def client(self) -> ReadBatch:
        """The batch itself, as it has no connection at this node."""
        return self

    @property
    def gone(self) -> bool:
        """Whether the batch needs no further answer."""
        return self.closed

    @property
    def is_long(self) -> bool:
        return self._is_sliced or self.shard.has_extended_deadlines

    def serve(self, shard: ShardReplica) -> bool:
        """Execute the next commands; return False if the log's clock has to advance first."""
        if shard.is_fenced(self.bucket):
            self.answer(Answer.REFUSED, fence.LOADING)
            return True
        if not (shard.serving and shard.serves(self.bucket)):
            self.reroute()
            return True
        if reading.park_for_rows(shard, self):
            return True
        deferred = self._read()
        if deferred is None:
            self._finish()
        elif deferred is Deferred.LATER:
            shard.reads.deferred.add(self, again=True)
        elif deferred is Deferred.LONG or (shard.reserved and self.kind == READS):
            # A long script holds back the log's clock, so this moves to the queue of long reads.
            self._on_long()
        else:
            return False
        return True

    def _read(self) -> Deferred | None:
        """Execute commands until the answer can be sent. If one has to wait, return the reason."""
        shard = self.shard
        scanner = self._scanner
        budget = self.turn.read_budget
        while True:
            work_bytes = scanner.answer_reads(
                shard.rows,
                shard.clock_ms,
                self.now_ms,
                self._parts,
                self.turn.counts,
                limits.REPLY_PIECE_BYTES - self._size_bytes,
                shard.state_machine.ownership.epoch_of,
            )
            budget.left_bytes -= work_bytes
            self._size_bytes += work_bytes
            # The size includes work that gave no reply. But the answer needs at least one reply,
            # or the front would send the same batch for ever.
            is_enough = scanner.count and self._size_bytes >= limits.REPLY_PIECE_BYTES
            if scanner.offset == len(self.commands) or is_enough:
                return None
            start = scanner.offset
            before_bytes = shard.rows.work_bytes
            args = batch_checks.read_next(scanner, self.commands)
            reply = self._probe(args[-1]) if args[0] == relay_frames.PROBE else self._execute(args)
            reading.charge(shard, before_bytes)
            if type(reply) is Deferred:
                scanner.offset = start
                return reply
            self._add(reply)
            if budget.spent and scanner.offset < len(self.commands):
                return Deferred.LATER

    def _add(self, reply: Any) -> None:
        """Add a reply to the answer. If it does not fit, the front sends its command again.

        A reply that is too large even by itself becomes an error.
        """
        encoded = reply_codec.encode(reply)
        self._size_bytes += len(encoded)
        if self._size_bytes > limits.RELAY_REPLIES_BYTES:
            if self._parts:
                return
            encoded = reply_codec.encode(REPLY_TOO_LARGE)
        self._parts.append(encoded)
        self._scanner.count += 1

    def _execute(self, args: list[bytes]) -> Any:
        batch_checks.Checker(self.tag, _KINDS).check(args)
        if args[0] in scan.OF_BUCKET:
            return Deferred.LONG  # a scan has its own slices
        reply = reading.execute(self.shard, args, self.now_ms, self.tag)
        return reply.encode() if isinstance(reply, Watched) else reply

    def _probe(self, command: bytes) -> Any:
        """Answer a `_LOOK`: whether a blocking command would get something now."""
        return probes.probe(self.shard, probes.read_blocking(command, self.tag))

    def _finish(self) -> None:
        count = self._scanner.count
        parts = self._parts
        self._parts = []
        self.shard.loads.add(self.bucket, count, self.turn.now_s)
        self.answer(self._DONE, b"".join([b"*%d\r\n" % count, *parts]))

    def _on_long(self) -> None:
        """Called when the next command needs several turns."""
        if self._parts:
            self._finish()
        elif self.kind == READS:
            self.answer(Answer.TOO_LONG)
        else:
            self._is_sliced = True
            owner = self.context.large_replies
            slices = partial(reading.in_slices, self.shard, self, owner, self._protocol)
            self.shard.long_reads.add(slices)

    def on_reply(self, shard: ShardBase, reply: Any) -> None:
        if type(reply) is LargeReply:
            self._pieces = reply
            shard.loads.add(self.bucket, 1, self.turn.now_s)
            self.send_piece(0)
        else:
            self._add(reply)
            self._finish()

    def send_piece(self, offset: int) -> None:
        """Send the piece of its reply that begins at an offset, unless that was done before."""
        if self._pieces is not None and offset == self._sent_bytes and not self.closed:
            piece = self._pieces.take()
            self._sent_bytes += len(piece)
            self.deadline_s = self.turn.now_s + RELAY_PIECES_KEPT_S
            left_bytes = self._pieces.size_bytes
            self.closed = not left_bytes
            self._send(Answer.PIECE, relay_frames.encode_piece(offset, left_bytes, piece))

    def serves(self, commands: bytes) -> bool:
        # If the front asks again after the first piece, one was lost, and the read begins anew.
        return self._pieces is None and super().serves(commands)

    def tick(self) -> None:
        """A finished reply stays valid under a new leader, and is kept until its deadline."""
        if self._pieces is None:
            super().tick()
        elif self.turn.now_s >= self.deadline_s:
            self.close()

    def close(self) -> None:
        super().close()
        if self._pieces is not None:
            self._pieces.close()

    @property
    def is_wanted(self) -> bool:
        return not self.closed and self.is_led and self.shard.serves(self.bucket)

    def begin_long(self, shard: ShardBase, encoder: ReplyEncoder | None) -> Steps:
        args = batch_checks.read_next(self._scanner, self.commands)
        self._scanner.offset = self._first_offset  # it may have to begin anew
        state_machine = shard.state_machine
        counts = self.turn.counts
        if args[0] in scan.OF_BUCKET:
            chance = self.context.server.random.getrandbits(64)
            database = self.database
            return scan.execute_in_database(
                args, state_machine, database, chance, encoder, self.now_ms
            )
        return state_machine.read_in_slices(args, self.now_ms, counts, encoder, self.tag)

    def row_keys(self, shard: ShardBase) -> list[bytes]:
        return reading.row_keys(shard, relay_frames.split(self.commands))

    def wait_for_reads(self) -> None:
        """Called when the batch waits for the log's clock. The front sends no later read anyway."""
        self._is_sliced = False

    def reroute(self) -> None:
        """Let the front ask again."""
        self.answer(Answer.AGAIN)

    expire = reroute  # the front knows how long its clients wait


class RefusedBatch(ReadBatch):
    """A batch of writes while the disks are full. The reads that ride in it are answered."""

    # The front learns that this batch is answered, but not in the log.
    _DONE = Answer.UNLOGGED

    def refuse(self, refusal: resp.ReplyError) -> None:
        """Answer the writes with this error, and execute the reads.

        A later attempt is refused whole, which the front does not take as final: an earlier attempt
        may have been executed.
        """
        self._refusal = refusal
        if self.attempt_number == 1:
            self.begin()
        else:
            self.answer(Answer.REFUSED, refusal)

    def _execute(self, args: list[bytes]) -> Any:
        if args[0] in handlers.READS:
            return super()._execute(args)
        with suppress(InvariantViolation, RecursionError):  # nobody has checked this command
            _, role = urgency_and_role(args)
            self.shard.host.disk_space.refused[role] += 1
        return self._refusal
