"""Validation of relayed commands: nothing that is malformed or of another database is executed.

A front has admitted these commands, but a malformed one in the log could stop every replica. So the
leader checks each command that the compiled scanner does not take. `Admission`, `ReadBatch` and
`WriteSetBatch` make a `Checker` for that.

Names that begin with `_` are eraft's internal commands. For example, `_EXEC` wraps a transaction,
and `_ONCE` a request with an idempotency token. Every key has to begin with the tag of the batch's
database.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from eraft import limits
from eraft._impl import relayed, reply_codec, resp
from eraft.errors import InvariantViolation, ProtocolError
from eraft.fast_syntax import FastSyntax
from eraft.node.relay.relay_frames import decode_command, read_command
from eraft.shardkv import flushes, idempotency, pubsub, scan, transactions, watching
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.bounded import ONE_VALUE
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import inspectors
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import CommandError, parse_int
from eraft.shardkv.transactions import KEYLESS

_SCRIPT = Kind.SCRIPT
# The scanner asks a batch which values are large, and stops at a command on such a value. This
# batch has none, so the scanner passes over all well-formed fast-path commands.
_SMALL_VALUES = resp.WriteBatch(b"", 0)
_SMALL_VALUES.large_rows = set()


@cache
def batch_commands() -> resp.CommandTable:
    """Return the scanner's table for batches of writes: fast-path commands and pub/sub messages."""
    # A logged message has a key, the channel, the message and the number of its receivers.
    messages = (FastSyntax(name, b"kvvi", bounded=True) for name in pubsub.LOGGED)
    commands = (*fast_path_commands(), *messages)
    return resp.CommandTable(commands, inspectors=inspectors(), one_value=ONE_VALUE)


def read_next(scanner: relayed.Scanner, commands: bytes) -> list[bytes]:
    """Return the command at which a scanner has stopped, and pass over it."""
    args, scanner.offset = read_command(commands, scanner.offset)
    return args


class Checker:
    """Validates the commands of one batch, which may only be of the given `kinds`.

    `on_work` is called with the work that each command has taken.
    """

    def __init__(
        self, tag: bytes, kinds: tuple[Kind, ...], on_work: Callable[[int], object] = int
    ) -> None:
        """The default of `on_work`, `int`, is a callback that does nothing."""
        self.arguments = 0
        """How many arguments were checked in Python, which is a measure of the work."""
        self._tag = tag
        self._kinds = kinds
        self._on_work = on_work

    def check(self, args: list[bytes]) -> None:
        """Raise ProtocolError unless a front can have admitted this command or transaction."""
        try:
            is_valid = self._is_request(args)
        except (CommandError, InvariantViolation, ValueError) as error:
            raise ProtocolError(f"relay: {args[0][:20]!r}: {error}") from None
        if not is_valid:
            raise ProtocolError(f"relay: this {args[0][:20]!r} is not for {self._tag.decode()}")

    def _is_request(self, args: list[bytes]) -> bool:
        """Return whether a command, a transaction, or an `_ONCE` around either of them is valid."""
        writes = Kind.WRITE in self._kinds
        if args[0] == idempotency.ONCE and writes:
            # `given` is a reply to cache. Only the leader adds one, after it has run the request.
            _, key, token, digest, given, command = args
            idempotency.check_length(token)
            if given or not (digest.isdigit() and self._are_tagged([key])):
                return False
            args = decode_command(command)
        elif args[0] == transactions.EXEC_VALUE and writes:
            # This form of `_EXEC` is valid only by itself, and never inside of an `_ONCE`.
            return self._is_transaction(args)
        if args[0] == (transactions.EXEC if writes else transactions.READ):
            return self._is_transaction(args)
        # WATCH is valid only in a batch of reads, and there only outside of a transaction.
        return self._is_command(args) and not (writes and args[0] == b"WATCH")

    def _is_transaction(self, args: list[bytes]) -> bool:
        _, key, watched, commands = args
        scanner = relayed.Scanner(batch_commands(), self._tag, commands)
        while True:
            if Kind.WRITE in self._kinds:
                scanner.skip_cheap(_SMALL_VALUES, len(commands))
            if scanner.offset == len(commands):
                return self._are_tagged([key, *watching.watched_keys(watched)])
            part = read_next(scanner, commands)
            if part[0] == b"WATCH" or not self._is_command(part):
                return False

    def _is_command(self, args: list[bytes]) -> bool:
        """Return whether a single command is valid. A wrong syntax may also raise an error."""
        self.arguments += len(args)
        self._on_work(limits.PART_WORK_BYTES)
        if args[0] in pubsub.LOGGED and Kind.WRITE in self._kinds:
            return pubsub.receivers_of(args) is not None and self._are_tagged(args[1:2])
        if args[0] == transactions.ERROR:
            return len(args) == 2
        if args[0] == transactions.ORIGIN:
            return len(args) == 2 and args[1].isdigit() and parse_int(args[1]) is not None
        if args[0] == transactions.REPLY and len(args) == 2:
            reply_codec.decode(args[1])
            return True
        # The name of a subcommand arrives as `XGROUP|CREATE`, but the lookup begins with `XGROUP`.
        spec = validation.lookup([args[0].partition(b"|")[0], *args[1:]])
        # A few server commands, such as PING, may be in a transaction whatever the `kinds` are.
        if spec.name != args[0] or spec.kind not in self._kinds:
            return args[0] in KEYLESS
        # The commands of a script are checked one by one when it calls them.
        if spec.kind is _SCRIPT:
            return True
        # The front appends the client's identity to a flush, which the command's syntax lacks.
        validation.admit(spec, args[:1] if flushes.sender_of(args) else args)
        if spec.kind is Kind.KEYSPACE:
            # A batch of reads must not have FLUSHDB, which `is_in_bucket` allows only with a tag.
            return scan.is_in_bucket(spec, self._tag if Kind.WRITE in self._kinds else b"")
        return self._are_tagged(validation.keys_of(spec, args))

    def _are_tagged(self, keys: list[bytes]) -> bool:
        return all(key.startswith(self._tag) for key in keys)
