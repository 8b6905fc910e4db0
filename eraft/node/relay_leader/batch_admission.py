"""Admission of a batch of writes: how many of its commands the next entry takes, and in which way.

The front knows no sizes of values, so the leader estimates costs and replies, as it does for the
clients of a cluster.
"""

from __future__ import annotations

from typing import Final

from eraft import limits
from eraft._impl import relayed
from eraft.node.execution.admission import WritePath, book, classify
from eraft.node.relay import relay_frames
from eraft.node.relay_leader import checks
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import cost, flushes, transactions
from eraft.shardkv.command_table.specs import Kind, spec_of

_KINDS: Final = (Kind.READ, Kind.WRITE)
_AS: Final = relay_frames.AS
_AS_ARGS: Final = 4
_AS_START: Final = b"*%d\r\n$%d\r\n%b\r\n" % (_AS_ARGS, len(_AS), _AS)
_EXEC_ARGS: Final = 4
_UNCOUNTED: Final = -1


class Admission:
    """The first commands of a batch, at least one; ProtocolError if one of them is malformed."""

    def __init__(self, shard: ShardReplica, tag: bytes, commands: bytes) -> None:
        self.count = 0
        self.cost_bytes = 0
        self.needs_write_set = False
        self.commands = commands
        self._shard = shard
        self._tag = tag
        self._left_bytes = limits.RELAY_RESERVED_BYTES
        self._value_bytes = limits.CACHED_ROW_BYTES
        """How large a small value can be behind the commands so far."""
        self._read_end = 0
        """The offset behind the last command that the scanner has left to Python."""
        self._moves, self._counted_end = _UNCOUNTED, 0
        """The number of unapplied moves between lists, up to this offset."""
        self._is_expensive = False
        scanner = relayed.Scanner(checks.batch_commands(), tag, commands, limits.RELAY_INSPECTIONS)
        self._skip_cheap(scanner, self._left_bytes // self._value_bytes)
        end = scanner.offset if scanner.offset == len(commands) else self._admit(scanner, commands)
        self.count += scanner.count
        self.commands = commands[:end]

    def _skip_cheap(self, scanner: relayed.Scanner, max_values: int) -> None:
        values = scanner.skip_cheap(self._shard.batch, max_values, self._added_bytes)
        self._value_bytes += scanner.growth_bytes
        self._left_bytes -= values * self._value_bytes

    def _added_bytes(self, offset: int) -> int:
        """Return how much the unapplied writes before an offset may add to a collection.

        No row shows that yet. A push adds at most its own size, and a move one element. Within a
        transaction, all of its commands count.
        """
        shard, end = self._shard, max(offset, self._read_end)
        if self._moves == _UNCOUNTED:  # few batches need it
            unapplied = range(shard.applied + 1, shard.entries.last_index + 1)
            payloads = [*map(shard.entries.payload, unapplied), shard.batch.commands]
            self._moves = sum(map(_count_moves, payloads))
        self._moves += _count_moves(self.commands[self._counted_end : end])
        self._counted_end = end
        large_bytes = max(shard.expensive.sizes.values(), default=0) if self._moves else 0
        moved_bytes = self._moves * max(limits.CACHED_ROW_BYTES, large_bytes)
        return shard.proposals.pending_bytes + shard.batch.size_bytes + end + moved_bytes

    def _admit(self, scanner: relayed.Scanner, commands: bytes) -> int:
        """Go on from a command that is not cheap; return where the admitted ones end."""
        checker = checks.Checker(self._tag, _KINDS)
        while (end := scanner.offset) < len(commands):
            is_full = self._left_bytes <= 0 or checker.arguments >= limits.RELAY_CHECKED_ARGS
            if is_full:
                break
            args = checks.read_next(scanner, commands)
            self._read_end = scanner.offset
            if not self._add(args, checker, end):
                break
            self.count += 1
            if not commands.startswith(_AS_START, scanner.offset):  # scripts come in crowds
                self._skip_cheap(scanner, self._left_bytes // self._value_bytes)
        return end

    def _add(self, args: list[bytes], checker: checks.Checker, offset: int) -> bool:
        """Admit the command at an offset of the batch, or return False."""
        if args[0] == _AS and len(args) != _AS_ARGS:
            relay_frames.check_serial(args)
        if args[0] == _AS or args == [b"FLUSHDB"]:
            return self._use_write_set()  # it may be long, so it is checked then
        if args[0] == flushes.FLUSHDB and flushes.sender_of(args):
            # On no write set, the log keeps its sender, and its place among the other commands.
            self._is_expensive = not self.needs_write_set
            return self._is_expensive
        is_cheap = self._is_cheap_transaction(args)
        if is_cheap and not args[2]:
            return True
        checker.check(args)
        path, cost_bytes, values, copies = estimate = classify(self._shard, args, is_cheap)
        if path is WritePath.WRITE_SET:
            return self._use_write_set()
        if not cost_bytes:
            return True
        ranges = cost.count_ranges(args) if values else 0
        pushed_bytes = ranges * self._added_bytes(offset) if ranges else 0
        if pushed_bytes > self._left_bytes and (offset or args[0] == transactions.EXEC):
            return not offset and self._use_write_set()  # which shows the size of the reply
        is_expensive = path is WritePath.EXPENSIVE
        is_too_much = self.cost_bytes + cost_bytes > limits.EXPENSIVE_WRITE_BYTES
        if (is_too_much and offset) or (is_expensive and self.needs_write_set):
            return False
        self._is_expensive = self._is_expensive or is_expensive
        self.cost_bytes += cost_bytes
        self._left_bytes -= cost_bytes + pushed_bytes + values * self._value_bytes
        if spec_of(args).kind is Kind.WRITE:
            book(self._shard, args, estimate, limits.CACHED_ROW_BYTES)  # replies must fit a frame
            if copies and cost_bytes <= limits.CACHED_ROW_BYTES:
                self._value_bytes += sum(map(len, args))
        return True

    def _is_cheap_transaction(self, args: list[bytes]) -> bool:
        """Return whether it needs no estimate, and no check but that of its watched keys."""
        is_transaction = args[0] == transactions.EXEC and len(args) == _EXEC_ARGS
        if not (is_transaction and args[1].startswith(self._tag)):
            return False
        scanner = relayed.Scanner(checks.batch_commands(), self._tag, args[3])
        self._skip_cheap(scanner, limits.TRANSACTION_VALUES)
        return scanner.offset == len(args[3])

    def _use_write_set(self) -> bool:
        """Let the batch run on a write set, unless an expensive write would run twice for that."""
        self.needs_write_set = not self._is_expensive
        return self.needs_write_set


def _count_moves(commands: bytes) -> int:
    """Return at least the number of moves between lists, also blocking ones and nested ones."""
    return commands.count(b"LMOVE\r\n") + commands.count(b"RPOPLPUSH\r\n")
