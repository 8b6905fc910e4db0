"""The commands that a script calls with `redis.call`.

The leader runs a script on a write set, and logs only its writes. `ScriptCalls` checks each command
of the script, executes it on the write set, and collects the writes for the log. The base class
executes the most common commands with compiled handlers. It passes any other command to
`call_declared`, which uses the Python function from the command table.

`ScriptQueue` makes one `ScriptCalls` for all scripts of an entry. Transactions that need a write
set use it too (`execution/transaction_calls.py`).

`tag` is the prefix of the database's keys in standalone mode, and empty in cluster mode. `bucket`
is -1 until a script that names no key has used one. `KEYLESS` has the few commands without keys,
such as PING, that need neither the node nor any rows.
"""

from collections.abc import Callable
from typing import Any, Final, Protocol

from eraft import databases, features, limits
from eraft._impl import fast_calls, hashing, resp
from eraft._impl import row_codec as codec
from eraft.errors import Overloaded
from eraft.fast_syntax import DELETIONS
from eraft.shardkv import flushes, pubsub, scan
from eraft.shardkv.command_table import redis_names, tags, validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS, CommandSpec, Kind
from eraft.shardkv.commands.many_keys import to_read
from eraft.shardkv.errors import (
    TWO_DATABASES,
    Aborted,
    CommandError,
    error,
    is_limit_error,
    parse_int,
    printable,
    without_code,
)
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.permissions import Denied
from eraft.shardkv.transactions import KEYLESS
from eraft.shardkv.types.budget import EXCEEDED
from eraft.shardkv.types.keyspace import TurnOver
from eraft.shardkv.watching import changed, watched_keys
from eraft.shardkv.write_set import WriteSet
from eraft.types import PROTOCOL

# A command without a compiled handler counts as this much work, besides the rows that it uses.
CALL_WORK_BYTES = 64 * limits.KIB
_UNKNOWN: Final = b"Unknown Redis command called from script: '%b'"
_ARITY: Final = error(b"Wrong number of args calling Redis command from script")
_REFUSED: Final = b"This Redis command is not allowed from script"
_READS_ONLY: Final = error(b"Write commands are not allowed from read-only scripts.")
_FOREIGN: Final = b"Script attempted to access a non local key in a cluster node"
_NO_COMMAND: Final = error(b"The user executing the script can't run this command or subcommand")
_NO_KEY: Final = error(
    b"The user executing the script can't access at least one of the keys mentioned in the command"
    b" arguments"
)
_NO_CHANNEL: Final = error(
    b"The user executing the script can't publish to the channel mentioned in the command"
)
_DENIALS: Final = {b"command": _NO_COMMAND, b"key": _NO_KEY, b"channel": _NO_CHANNEL}
_TOO_MUCH: Final = b"the script writes or copies too much (%d bytes)"
_TOO_MANY: Final = b"the script writes too often (%d times)"
_NO_BUCKET: Final = b"%b sees only the keys of one slot here: name a key of that slot first"
_FOUND: Final = b"its bucket is known"


class TooLong(Aborted):
    """Ends a script or transaction that is too much for a turn, but may succeed as a long one."""


class Caller(Protocol):
    """The user and the client of a script; see `eraft.node.execution.caller`."""

    def flush_sender(self) -> flushes.Sender: ...
    def authorize(self, spec: CommandSpec, args: list[bytes]) -> Denied | None: ...
    def call_server(self, args: list[bytes]) -> Any: ...
    def count_receivers(self, scope: pubsub.Scope, channel: bytes) -> int: ...


class ScriptCalls(fast_calls.CallsBase):
    """Executes the commands of one script after another, and keeps the present script's writes.

    A command can fail in three ways:

    - An error that Redis would give too is the reply to the command.
    - A limit that only eraft has raises `Aborted`. No script can catch that, because none is
      written to expect it.
    - A command that only eraft refuses gets an error reply, because scripts do try commands that a
      server may lack, and go on without them. If the script ends with that error, `check_reply`
      aborts it after all.
    """

    caller: Caller
    """The user of the present request. Each request sets this."""

    def __init__(
        self, data: WriteSet | None, bucket: int, epoch_of: Callable[[int], int], now_ms: int = 0
    ) -> None:
        """Prepare for a script that may use the keys of one bucket.

        `epoch_of` returns the epoch of a bucket's last move, which WATCH compares.

        Without `data`, this is a dry run, which only finds the bucket of a script that names no
        key. Nothing is executed, and the first key aborts the script. `now_ms` is its time.
        """
        self.now_ms = now_ms if data is None else data.now_ms
        self.protocol = PROTOCOL
        """The version that the cluster uses: newer commands are unknown."""
        self.writes = resp.WriteBatch(b"", 0)
        self.fast = None if data is None else data.fast
        self._data = data
        self._epoch_of = epoch_of
        self.begin(bucket)

    def begin(self, bucket: int) -> None:
        """Forget the last request, and give the next one the work of a turn on the write set."""
        self.bucket = bucket
        self.key = self.tag = b""
        self.writes.clear()
        self.write_reply = self.fast_path_commands = None
        self.reads_only = False
        self.has_events = False
        """Whether `writes` has a message or a flush, which count even if no row has changed."""
        self.origin = 0
        """The client that has made the writes, if their transaction names one; otherwise 0."""
        self.left_s = limits.TRANSACTION_SCRIPTS_S
        """CPU time that all scripts of the request may still take."""
        self.work_limit_bytes = limits.TRANSACTION_WORK_BYTES
        """The limit of `work_bytes` before features.LONG_SCRIPTS."""
        self.work_bytes = 0
        """The work of the commands that were left to their declared functions."""
        self.refusals: list[bytes] = []
        """The texts of the errors that the present script would not have got from Redis."""
        if (data := self._data) is not None and self.fast is not None:
            data.limit_work(limits.TRANSACTION_WORK_BYTES)
            data.absences = {}
            self.fast.left_bytes = data.fast_bytes

    def call_declared(self, args: list[bytes]) -> Any:
        """Return the reply to a command that is left to its declared function."""
        try:
            return self._call(args)
        except Aborted:
            raise
        except CommandError as refusal:
            if refusal.reply is validation.CROSSSLOT:
                return self._refuse(_FOREIGN).reply
            return _unless_limit(refusal.reply)

    def check_reply(self, reply: Any) -> None:
        """Raise Aborted if a script has ended with a refusal that Redis would not have given."""
        refusals, self.refusals = self.refusals, []
        if type(reply) is resp.ReplyError:
            for text in refusals:
                if reply.find(text) >= 0:  # Lua adds where it was raised, and so may the script
                    raise Aborted(text)

    def _refuse(self, text: bytes) -> CommandError:
        """Return the error for a command that Redis would execute, and note it in `refusals`."""
        self.refusals.append(text)
        return CommandError(error(text))

    def allows(self, args: list[bytes]) -> bool | None:
        """Return whether the user may call a command, None if not even Redis has it."""
        try:
            spec = validation.lookup(args, self.protocol)
        except CommandError as refusal:
            if not refusal.command:
                return False if _is_of_redis(_name(args)) else None
            spec = ALL_COMMANDS[refusal.command]  # the number of its arguments is wrong
        return self.caller.authorize(spec, args) is None

    def changed(self, watched: bytes) -> bool:
        """Return whether one of the encoded keys has changed since it was watched."""
        if not watched:
            return False
        assert self._data is not None, "the keys are known, so there is no need to find the bucket"
        self._data.note_absences(watched_keys(watched))
        return changed(self._data, watched, self._epoch_of(self.bucket))

    def _call(self, args: list[bytes]) -> Any:
        spec = self._find(args)
        if spec.name in KEYLESS:
            return KEYLESS[spec.name](args, self.now_ms)
        if spec.name == b"SELECT" and self.tag:
            database = parse_int(args[1])
            if database in range(databases.DATABASES) and b"{db%b}" % args[1] != self.tag:
                raise self._refuse(without_code(TWO_DATABASES))
        if spec.kind is Kind.LOCAL:
            return self.caller.call_server(args)
        if self.tag:
            admitted = validation.admit(spec, args, self.tag)
            stored = tags.add(spec, admitted, self.tag)
            if spec.name == flushes.FLUSHDB and self.protocol >= features.FLUSH_SENDERS:
                stored.extend(self.caller.flush_sender())
            return self.execute(spec, stored)
        if spec.name == b"PUBLISH":
            return self.execute(spec, args)
        if spec.kind is Kind.KEYSPACE:
            if self.bucket < 0:
                raise self._refuse(_NO_BUCKET % spec.name)
            return self.execute(spec, validation.check_arguments(spec, args))
        validation.check_keys(spec, args)
        bucket = hashing.bucket_of(args[1] if spec.kind is Kind.PUBLISH else spec.key_of(args))
        if self.bucket < 0:
            self.bucket = bucket
        if bucket != self.bucket:
            raise self._refuse(_FOREIGN)
        args = validation.check_arguments(spec, args)
        return self.execute(spec, args)

    def _find(self, args: list[bytes]) -> CommandSpec:
        """Return the declaration of a command that this script may call."""
        try:
            spec = validation.lookup(args, self.protocol)
        except CommandError as refusal:
            # A refusal names a command only if that exists, so the number of arguments is wrong.
            if refusal.command:
                raise CommandError(_ARITY) from None
            name = _name(args)
            if name.upper() in ALL_COMMANDS:  # the cluster's protocol is too old for it
                raise self._refuse(without_code(refusal.reply)) from None
            if _is_of_redis(name):
                raise self._refuse(_UNKNOWN % name + b", which eraft does not have") from None
            raise CommandError(error(_UNKNOWN % name)) from None
        if "noscript" in spec.flags:
            raise CommandError(error(_REFUSED))
        is_logged = spec.kind is Kind.WRITE or spec.kind is Kind.PUBLISH
        is_keyed = is_logged or spec.kind is Kind.READ
        if not (is_keyed or spec.kind is Kind.LOCAL or scan.is_in_bucket(spec, self.tag)):
            raise self._refuse(b"%b: '%b'" % (_REFUSED, spec.name.lower()))
        if self.reads_only and (is_logged or "write" in spec.flags):
            raise CommandError(_READS_ONLY)
        denied = self.caller.authorize(spec, args)
        if denied is not None:
            raise CommandError(_DENIALS[denied.reason])
        return spec

    def execute(self, spec: CommandSpec, args: list[bytes]) -> Any:
        """Execute a command on keys that was admitted and is allowed; TooLong beyond a turn."""
        data = self._data
        if data is None and spec.kind is Kind.PUBLISH and self.bucket < 0:
            if not self.writes.count:  # a key may still follow, and decide on the bucket
                self._add_write(args)
            return self.caller.count_receivers(pubsub.Scope.CHANNEL, args[1])
        # A dry run ends at its first command on keys. The caller then looks at `bucket`.
        if data is None:
            raise Aborted(_FOUND if self.bucket >= 0 else _NO_BUCKET % spec.name)
        try:
            # Charge this command, and the work of the compiled handlers since the last such
            # command. They count their work down in `left_bytes`, which is filled up again here.
            data.work(CALL_WORK_BYTES + data.fast_bytes - data.fast.left_bytes)
            data.fast.left_bytes = data.fast_bytes
            if self.protocol < features.LONG_SCRIPTS and self.work_bytes > self.work_limit_bytes:
                raise Aborted(_TOO_MUCH % self.work_limit_bytes)
            if data.size_bytes > limits.WRITE_SET_BYTES:
                raise Aborted(_TOO_MUCH % limits.WRITE_SET_BYTES)
            before_bytes = data.work_bytes
            reply = self._execute(data, spec, args)
        except TurnOver:
            raise TooLong(_TOO_MUCH % limits.TRANSACTION_WORK_BYTES) from None
        self.work_bytes += data.work_bytes - before_bytes
        self._check_writes()
        # The changed rows exceed the commands that made them by the values that were copied.
        if data.size_bytes - self.writes.size_bytes > data.copy_limit_bytes:
            # Earlier scripts may have filled the write set. A long script gets one for itself.
            raise TooLong(EXCEEDED)
        return _unless_limit(reply)

    def _execute(self, data: WriteSet, spec: CommandSpec, args: list[bytes]) -> Any:
        if spec.kind is Kind.KEYSPACE:
            if "write" not in spec.flags:
                return scan.execute_in_bucket(data, self.bucket, args)
            data.clear(self.bucket)
            self.has_events = True
            self._add_write(args)
            return resp.OK
        if spec.kind is Kind.PUBLISH:
            return self._publish(spec, args)
        self.key = spec.key_of(args)
        if spec.kind is Kind.READ:
            return READS[spec.name](data, args)
        if spec.name in DELETIONS:
            args = [spec.name, *_existing(data, args[1:])]
            if len(args) == 1:
                return 0
        reply = WRITES[spec.name](data, args, codec.data_key(data.prefix, self.key))
        if not isinstance(reply, resp.ReplyError):
            self._add_write(args)
        return reply

    def _publish(self, spec: CommandSpec, args: list[bytes]) -> int:
        # A logged message needs a key, which ties it to the script's bucket.
        key = self.tag or pubsub.key_in(self.bucket)
        self.key = self.key or key
        return self.add_message(pubsub.logged(spec, args, key, self.caller.count_receivers))

    def add_message(self, logged: list[bytes]) -> int:
        """Add a `_PUBLISH` to the writes, so that it takes effect with them; return its reply."""
        self.has_events = True
        self._add_write(logged)
        self._check_writes()
        # The last argument is the number of receivers.
        return int(logged[-1])

    def _add_write(self, args: list[bytes]) -> None:
        try:
            self.writes.add(args)
        except Overloaded:
            raise Aborted(_TOO_MUCH % limits.TRANSACTION_BYTES) from None

    def _check_writes(self) -> None:
        """Raise Aborted if the writes so far, also those of compiled handlers, are too many."""
        if self.writes.size_bytes > limits.TRANSACTION_BYTES:
            raise Aborted(_TOO_MUCH % limits.TRANSACTION_BYTES)
        if self.protocol < features.LONG_SCRIPTS and self.writes.count > limits.ONE_TURN_COMMANDS:
            raise Aborted(_TOO_MANY % limits.ONE_TURN_COMMANDS)


def _existing(data: WriteSet, keys: list[bytes]) -> list[bytes]:
    """Return the keys of a deletion that exist.

    The others would only fill the entry. For example, five of the six keys that BullMQ deletes do
    not exist.
    """
    prefix = data.prefix
    return [key for key in to_read(data, keys) if data.head(codec.data_key(prefix, key))]


def _unless_limit(reply: Any) -> Any:
    """Return a reply; Aborted if it is the error of one of eraft's own limits."""
    if is_limit_error(reply):
        raise Aborted(reply)
    return reply


def _name(args: list[bytes]) -> bytes:
    """Return the name of an unknown command or subcommand, as errors show it."""
    container = COMMANDS.get(args[0].upper())
    words = args[:2] if container is not None and container.contains else args[:1]
    return printable(b"|".join(words).lower())


def _is_of_redis(name: bytes) -> bool:
    return name.decode("latin-1") in redis_names.COMMANDS
