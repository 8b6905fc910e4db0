"""A batch of reads, which share one read index."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import Any, Final

from eraft import limits
from eraft._impl import relayed, reply_codec, resp
from eraft._impl import row_codec as codec
from eraft.node.prefetches import Prefetch, cold_keys
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import Answer
from eraft.node.relay_leader import checks
from eraft.node.relay_leader.request import Request
from eraft.node.session.large_reply import LargeReply
from eraft.node.shards import wait_queue
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import scan
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError
from eraft.shardkv.handlers import READS
from eraft.shardkv.keys_read import keys_read
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.shard_state_machine import ClockBehind, EntryUnfinished, Steps, TurnOver
from eraft.shardkv.watching import Watched

_KINDS: Final = (Kind.READ, Kind.KEYSPACE)


class ReadBatch(Request):
    """A `Read` that is its own client. Its commands may see later and later states."""

    _DONE = Answer.DONE
    _protocol = 0
    """That of the first command's client, if the front takes the reply in pieces."""
    _pieces: LargeReply | None = None
    """That reply once it is complete."""
    _sent_bytes = 0

    def begin(self) -> None:
        """Ask for the read index."""
        self.after_writes = self.reads_large = self._is_sliced = False
        self.barrier = self._now_ms = self._size_bytes = 0
        self._scanner = relayed.Scanner(checks.all_commands(), self.tag, self.commands)
        if self.attempt[0] >= relay_frames.LONG_READS:
            for protocol, command in relay_frames.PIECES.items():
                if self.commands.startswith(command):
                    self._protocol, self._scanner.offset = protocol, len(command)
        self._first_offset = self._scanner.offset
        self._parts: list[bytes] = []
        """The encoded replies so far."""
        self.shard.read(self)

    @property
    def client(self) -> ReadBatch:
        """The read itself."""
        return self

    @property
    def gone(self) -> bool:
        """Whether its front wants no answer any longer."""
        return self.closed

    @property
    def is_long(self) -> bool:
        return self._is_sliced or self.shard.has_extended_deadlines

    def serve(self, shard: ShardReplica) -> bool:
        """Execute the next commands; return False if the log's clock has to advance first."""
        if not (shard.serving and shard.state_machine.ownership.served[self.bucket]):
            self.reroute()
            return True
        if not self._now_ms:
            self._now_ms = shard.now_ms
            if shard.read_times.slow and self._park_for_rows():
                return True
        try:
            is_done = self._read()
        except ClockBehind:
            if not (shard.reserved and self.attempt[0] == relay_frames.READS):
                return False
            self._on_long()  # the next entry is that of a long script
            return True
        except EntryUnfinished:
            is_done = False
        except TurnOver:
            self._on_long()
            return True
        if is_done:
            self._finish()
        else:
            shard.reads.backlog.add(self, again=True)
        return True

    def _read(self) -> bool:
        """Execute commands within the budget of the turn; return whether the list is complete."""
        shard, scanner, budget = self.shard, self._scanner, self.turn.read_budget
        while True:
            work_bytes = scanner.answer_reads(
                shard.rows,
                shard.clock_ms,
                self._now_ms,
                self._parts,
                self.turn.counts,
                limits.REPLY_PIECE_BYTES - self._size_bytes,
            )
            budget.left_bytes -= work_bytes
            self._size_bytes += work_bytes
            if scanner.offset == len(self.commands) or self._size_bytes >= limits.REPLY_PIECE_BYTES:
                return True
            self._read_next()
            if budget.spent and scanner.offset < len(self.commands):
                return False

    def _read_next(self) -> None:
        """Execute one command by its declared function."""
        scanner, rows = self._scanner, self.shard.rows
        start, before_bytes = scanner.offset, rows.work_bytes
        args = checks.read_next(scanner, self.commands)
        end, scanner.offset = scanner.offset, start
        try:
            reply = self._look(args[-1]) if args[0] == relay_frames.LOOK else self._execute(args)
        finally:
            work_bytes = rows.work_bytes - before_bytes + limits.REQUEST_WORK_BYTES
            self.turn.read_budget.left_bytes -= work_bytes
        scanner.offset = end
        self._add(reply)

    def _add(self, reply: Any) -> None:
        """Add a reply to the list, unless it fits only into the next one."""
        encoded = reply_codec.encode(reply)
        self._size_bytes += len(encoded)
        if self._size_bytes > limits.RELAY_REPLIES_BYTES:
            if self._parts:
                return
            encoded = reply_codec.encode(REPLY_TOO_LARGE)
        self._parts.append(encoded)
        self._scanner.count += 1

    def _execute(self, args: list[bytes]) -> Any:
        checks.Checker(self.tag, _KINDS).check(args)
        if args[0] in scan.OF_BUCKET:
            raise TurnOver("a scan has its own slices")
        shard, counts = self.shard, self.turn.counts
        reply = shard.state_machine.read(args, shard.clock_ms, self._now_ms, counts, self.tag)
        return reply.encode() if isinstance(reply, Watched) else reply

    def _look(self, command: bytes) -> Any:
        try:
            found = wait_queue.look_at(self.shard, checks.read_blocking(command, self.tag))
        except CommandError as refusal:
            return refusal.reply
        return found if isinstance(found, bool) else found.args

    def _finish(self) -> None:
        count, parts, self._parts = self._scanner.count, self._parts, []
        self.shard.loads.add(self.bucket, count, self.turn.now_s)
        self.answer(self._DONE, b"".join([b"*%d\r\n" % count, *parts]))

    def _on_long(self) -> None:
        """Called when the next command needs several turns."""
        if self._parts:
            self._finish()
        elif self.attempt[0] == relay_frames.READS:
            self.answer(Answer.TOO_LONG)
        else:
            self._is_sliced = True
            self.shard.long_reads.add(self._slices)

    def _slices(self) -> Steps:
        shard, large = self.shard, LargeReply(self.service.relayed_replies)
        try:
            while shard.rows.torn and self._is_served():
                yield
            begin, protocol = self._begin_long, self._protocol
            with closing(large.read(begin, protocol) if protocol else begin(None)) as steps:
                while self._is_served():
                    yield next(steps)
            self.reroute()
        except StopIteration as end:
            if end.value is large:
                self._pieces = large
                shard.loads.add(self.bucket, 1, self.turn.now_s)
                self.send_piece(0)
            else:
                self._add(end.value)
                self._finish()
        except ClockBehind:
            self._is_sliced = False
            self.deadline_s = self.turn.now_s + self.turn.answer_s
            shard.read_behind_clock(self)
        except Exception as error:
            self.close_on_error(error)
        finally:
            if self._pieces is None:
                large.close()

    def send_piece(self, offset: int) -> None:
        """Send the piece of its reply that begins at an offset, unless that was done before."""
        if self._pieces is not None and offset == self._sent_bytes and not self.closed:
            piece = self._pieces.take()
            self._sent_bytes += len(piece)
            self.deadline_s = self.turn.now_s + limits.RELAY_PIECES_KEPT_S
            left_bytes = self._pieces.size_bytes
            self.closed = not left_bytes
            self._send(Answer.PIECE, relay_frames.encode_piece(offset, left_bytes, piece))

    def serves(self, commands: bytes) -> bool:
        return self._pieces is None and super().serves(commands)  # else a piece may be lost

    def tick(self) -> None:
        """Once the reply is complete, the front has to ask, and other leaders do not matter."""
        if self._pieces is None:
            super().tick()
        elif self.turn.now_s >= self.deadline_s:
            self.close()

    def close(self) -> None:
        super().close()
        if self._pieces is not None:
            self._pieces.close()

    def _is_served(self) -> bool:
        served = self.shard.state_machine.ownership.served
        return not self.closed and self.is_led and bool(served[self.bucket])

    def _begin_long(self, encoder: ReplyEncoder | None) -> Steps:
        args = checks.read_next(self._scanner, self.commands)
        self._scanner.offset = self._first_offset  # it may have to begin anew
        state_machine, counts = self.shard.state_machine, self.turn.counts
        if args[0] in scan.OF_BUCKET:
            chance = self.service.random.getrandbits(64)
            return scan.execute_in_database(args, state_machine, self.attempt[1], chance, encoder)
        return state_machine.read_in_slices(args, self._now_ms, counts, encoder, self.tag)

    def _park_for_rows(self) -> bool:
        """Park the batch until its rows are prefetched; return False if they are in memory."""
        shard, scanner, keys = self.shard, self._scanner, []
        while scanner.offset < len(self.commands):
            keys += keys_read(checks.read_next(scanner, self.commands), answers=True)
        scanner.offset, rows, backlog = self._first_offset, shard.rows, shard.reads.backlog
        cold = cold_keys(rows, [codec.data_key(rows.data_prefix, key) for key in keys])
        if cold:
            backlog.park(self)
            is_wanted = partial(backlog.is_parked, self)
            shard.host.prefetching.for_read(Prefetch(rows, cold, is_wanted, self._on_prefetched))
        return bool(cold)

    def _on_prefetched(self) -> None:
        self.shard.reads.backlog.resume(self)
        self.turn.apply_later(self.shard)

    def wait_for_reads(self) -> None:
        """Do nothing: the front sends no later read before the answer."""

    def reroute(self) -> None:
        """Let the front ask again."""
        self.answer(Answer.AGAIN)

    def expire(self) -> None:
        """Do the same: the front knows how long its clients wait."""
        self.reroute()


class RefusedBatch(ReadBatch):
    """A batch of writes while the disks are full. The reads that ride in it are answered."""

    _DONE = Answer.UNLOGGED

    def refuse(self, refusal: resp.ReplyError) -> None:
        """Answer its writes with this error, unless an earlier attempt may have executed them."""
        self._refusal = refusal
        if self.attempt[4] == 1:
            self.begin()
        else:
            self.answer(Answer.REFUSED, refusal)

    def _execute(self, args: list[bytes]) -> Any:
        return super()._execute(args) if args[0] in READS else self._refusal
