"""Admission of a relayed batch of writes: how much of it the next entry takes, and by which path.

`BatchServer` makes an `Admission` for each such batch. The compiled scanner passes over the cheap
commands. Each other command is validated, and goes to `classify`. An `_AS` wraps a script or
transaction with the name of its user, and always needs a write set.

The front does not know the sizes of values. So the leader estimates costs and replies, as it does
for clients in cluster mode. These estimates only pace the batch. The hard limit is with the
replicas, which stop executing a batch when its actual replies get too large. Before
features.WEIGHED_REPLIES they do not, so there a batch that returns values runs on a write set.

A transaction arrives as `_EXEC key watched commands`. A database may have a *size*, which is a
limit on its data. A *fence* shuts clients out of a database while a backup is restored into it.
"""

from __future__ import annotations

from typing import Final

from eraft import features, limits
from eraft._impl import relayed, resp
from eraft.node.admission import batch_checks
from eraft.node.admission.write_path import WritePath, book, classify
from eraft.node.relay import relay_frames
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import fence, flushes, pubsub, transactions
from eraft.shardkv.command_table.bounded import BOUNDED
from eraft.shardkv.command_table.specs import Kind, spec_of
from eraft.shardkv.entry_executor import returns_values
from eraft.shardkv.handlers import WRITES

_KINDS: Final = (Kind.READ, Kind.WRITE)
_AS = relay_frames.AS
_EXEC = transactions.EXEC
_FLUSHDB = flushes.FLUSHDB
_AS_ARGS: Final = 4
_AS_START: Final = b"*%d\r\n$%d\r\n%b\r\n" % (_AS_ARGS, len(_AS), _AS)
_EXEC_ARGS: Final = 4
# The room that is reserved in the reply for each small value.
_VALUE_BYTES: Final = limits.CACHED_ROW_BYTES


class Admission:
    """The admitted part of a batch: its first commands, at least one.

    The constructor raises ProtocolError if one of them is malformed.
    """

    def __init__(
        self, shard: ShardReplica, tag: bytes, commands: bytes, credit_bytes: int = 0
    ) -> None:
        """For a database with a size, `credit_bytes` limits the cost of the admitted commands."""
        self.cost_bytes = 0
        """The estimated cost of the admitted commands. Those that the scanner takes count as 0."""
        self._max_cost_bytes = credit_bytes or limits.EXPENSIVE_WRITE_BYTES
        self.needs_write_set = False
        """Whether the leader has to run the admitted commands on a write set first."""
        self.commands = commands
        self._shard = shard
        self._tag = tag
        self._left_bytes = limits.RELAY_RESERVED_BYTES
        """The room that is left for the costs and replies of further commands."""
        self._reply_bytes = 0
        """The estimated size of the large values that the commands so far return."""
        self._is_weighed = self._shard.rows.protocol >= features.WEIGHED_REPLIES
        """Whether the replicas stop a batch by themselves once its replies get too large."""
        self._is_expensive = False
        self._read: list[list[bytes]] = []
        """The admitted commands that were decoded here, as the scanner did not pass over them."""
        self._table = batch_checks.batch_commands()
        self._scanner = relayed.Scanner(self._table, tag, commands, limits.RELAY_INSPECTIONS)
        self._skip_cheap()
        if self._scanner.offset < len(commands):
            self.commands = commands[: self._admit(commands)]
        self.count = self._scanner.count + len(self._read)

    def split(self) -> list[list[bytes]]:
        """Return the admitted commands one by one."""
        return [*relay_frames.split(self.commands)] if self._scanner.count else self._read

    def replace_refused(self, bucket: int, is_fenced: bool) -> None:
        """Replace each admitted command that the leader refuses with its error."""
        shard = self._shard
        commands = self._read = self.split()
        for index, args in enumerate(commands):
            # A published message changes no key, so the fence lets it pass.
            is_loading = is_fenced and args[0] not in pubsub.LOGGED
            if refusal := fence.LOADING if is_loading else shard.refusal_of_relayed(bucket, args):
                commands[index] = [transactions.ERROR, bytes(refusal)]
        self.commands = resp.encode(commands, 0, len(commands), 2)

    def _skip_cheap(self) -> None:
        """Admit the next commands for as long as the scanner finds them cheap."""
        # A command may return values only if the replicas or a write set limit the replies.
        takes_values = self._is_weighed or self.needs_write_set
        max_values = self._left_bytes // _VALUE_BYTES if takes_values else 0
        values = self._scanner.skip_requests(self._shard.batch, max_values)
        self._left_bytes -= values * _VALUE_BYTES

    def _admit(self, commands: bytes) -> int:
        """Go on from a command that is not cheap; return where the admitted ones end."""
        scanner = self._scanner
        checker = batch_checks.Checker(self._tag, _KINDS)
        while (end := scanner.offset) < len(commands):
            is_full = self._left_bytes <= 0 or checker.arguments >= limits.RELAY_CHECKED_ARGS
            if is_full:
                break
            args, scanner.offset = relay_frames.read_command(commands, end)
            if not self._add(args, checker, end):
                break
            self._read.append(args)
            if not commands.startswith(_AS_START, scanner.offset):  # no `_AS` is cheap
                self._skip_cheap()
        return end

    def _add(self, args: list[bytes], checker: batch_checks.Checker, offset: int) -> bool:
        """Admit the command at an offset of the batch; False if it has to wait for another."""
        # An `_AS` has one more argument if its script may take a ticket: the ticket's number.
        if args[0] == _AS and len(args) != _AS_ARGS:
            relay_frames.check_serial(args)
        if args[0] == _AS or (len(args) == 1 and args[0] == _FLUSHDB):
            # Validation may take long, so it is left to the run on the write set.
            return self._use_write_set()
        if args[0] == _FLUSHDB and flushes.sender_of(args):
            # A write set would lose the flush's sender, so the flush counts as expensive. It must
            # also be the first command of its batch. Otherwise the replicas might stop before it,
            # and an archive would be cut at a flush that is logged but never executed.
            self._is_expensive = not offset
            return self._is_expensive
        if args[0] == _EXEC and len(args) == _EXEC_ARGS and args[1].startswith(self._tag):
            args = [_EXEC, args[1], args[2], self._without_bounded(args[3])]
            # Nothing is watched, and all commands were cheap and bounded, so nothing is left to
            # check.
            if not (args[2] or args[3]):
                return True
            if not args[2] and self._is_cheap_but_unbounded(args[3]):
                return self._use_write_set()
        checker.check(args)
        is_small = args[0] == _EXEC and not args[3]
        path, cost_bytes, values = estimate = classify(self._shard, args, is_small)
        is_unsafe = not self._is_weighed and (returns_values(args) if args[0] in WRITES else values)
        if path is WritePath.WRITE_SET or is_unsafe:
            return self._use_write_set()
        is_expensive = path is WritePath.EXPENSIVE
        # The command at offset 0 is admitted whatever it costs, because a batch has to advance.
        is_too_much = self.cost_bytes + cost_bytes > self._max_cost_bytes
        # The replies so far are large, so the replicas will probably stop before this command. A
        # large write would then be logged in vain.
        is_in_vain = not values and self._reply_bytes >= limits.BATCH_REPLY_BYTES
        if (is_too_much and offset) or is_in_vain or (is_expensive and self.needs_write_set):
            return False
        self._is_expensive = self._is_expensive or is_expensive
        self.cost_bytes += cost_bytes
        self._reply_bytes += cost_bytes if values else 0
        self._left_bytes -= cost_bytes + values * _VALUE_BYTES
        if cost_bytes and spec_of(args).kind is Kind.WRITE:
            book(self._shard, args, estimate)
        return True

    def _without_bounded(self, commands: bytes) -> bytes:
        """Leave out a transaction's cheap and bounded commands: they need no check or estimate."""
        scanner = relayed.Scanner(self._table, self._tag, commands)
        others: list[bytes] = []
        while True:
            scanner.skip_cheap(self._shard.batch, len(commands), only_bounded=True)
            if (start := scanner.offset) == len(commands):
                return b"".join(others)
            scanner.offset = relay_frames.read_command(commands, start)[1]
            others.append(commands[start : scanner.offset])

    def _is_cheap_but_unbounded(self, commands: bytes) -> bool:
        """Return whether a transaction's commands are known to need a write set, and no check.

        This is a fast path of `classify`. If `BOUNDED` lacks the name of the first command, the
        transaction is not bounded. If the scanner finds all commands cheap, it has validated them.
        """
        scanner = relayed.Scanner(self._table, self._tag, commands)
        scanner.skip_cheap(self._shard.batch, len(commands))
        name = relay_frames.read_command(commands, 0)[0][0]
        return scanner.offset == len(commands) and name not in BOUNDED

    def _use_write_set(self) -> bool:
        """Let the batch run on a write set; return False if it already has an expensive write.

        On a write set, the leader would have to execute that write twice.
        """
        self.needs_write_set = not self._is_expensive
        return self.needs_write_set
