"""The commands that a script calls."""

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import fast_calls, resp
from eraft._impl import row_codec as codec
from eraft.shardkv.command_table import redis_names, validation
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import Aborted, CommandError, error, is_limit_error, printable
from eraft.shardkv.handlers import READS, WRITES
from eraft.shardkv.permissions import Denied
from eraft.shardkv.transactions import KEYLESS
from eraft.shardkv.watching import changed
from eraft.shardkv.write_set import WriteSet
from eraft.types import PROTOCOL

Judge: TypeAlias = "Callable[[CommandSpec, list[bytes]], Denied | None]"
"""Returns why the user who runs the script may not call a command, None if that is allowed."""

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
_TOO_MUCH: Final = b"the script writes or copies too much (%d bytes)"
_TOO_MANY: Final = b"the script writes too often (%d times)"


class ScriptCalls(fast_calls.CallsBase):
    """Executes the commands of one script, and keeps its writes for the log.

    An error that Redis would give too is the reply to its command. A limit that only eraft has
    raises `Aborted`, which no script can catch: none is written to expect it. But scripts do try
    commands that a server may lack or refuse, and go on without them. So such a refusal is a reply,
    and `check_reply` looks at how the script has ended.
    """

    def __init__(
        self,
        data: WriteSet | None,
        bucket: int,
        epoch_of: Callable[[int], int],
        judge: Judge,
        now_ms: int = 0,
    ) -> None:
        """Prepare a script that may use the keys of one bucket; the last move of each had an epoch.

        Without `data` nothing is executed: that only finds the bucket of a script that names none.
        `now_ms` is the time then.
        """
        self.now_ms = now_ms if data is None else data.now_ms
        self.bucket = bucket
        self.key = b""
        self.writes = []
        self.left_s = limits.TRANSACTION_SCRIPTS_S
        """CPU time that all scripts with these calls may still take."""
        self.work_limit_bytes = limits.TRANSACTION_WORK_BYTES
        self.work_bytes = 0
        """The work of the commands that were left to their declared functions."""
        self._data = data
        self._authorize = judge
        self.protocol = PROTOCOL
        """The version that the cluster uses: newer commands are unknown."""
        self.reads_only = False
        self.fast_path_commands = None
        self.refusals: list[bytes] = []
        """The texts of the errors that the present script would not have got from Redis."""
        self._epoch_of = epoch_of
        self._size_bytes = 0
        self.fast = None if data is None else data.fast
        if self.fast is not None:
            self.fast.left_bytes = limits.CHEAP_WRITE_BYTES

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
        """Called when a script has ended; Aborted if its error is a refusal that only eraft has."""
        refusals, self.refusals = self.refusals, []
        if type(reply) is resp.ReplyError:
            for text in refusals:
                if reply.find(text) >= 0:  # Lua adds where it was raised, and so may the script
                    raise Aborted(text)

    def _refuse(self, text: bytes) -> CommandError:
        """Return the error for a command that Redis would execute."""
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
        return self._authorize(spec, args) is None

    def changed(self, watched: bytes) -> bool:
        """Return whether one of the encoded keys has changed since it was watched."""
        if not watched:
            return False
        assert self._data is not None, "the keys are known, so there is no need to find the bucket"
        return changed(self._data, watched, self._epoch_of(self.bucket))

    def _call(self, args: list[bytes]) -> Any:
        spec = self._find(args)
        if spec.name in KEYLESS:
            return KEYLESS[spec.name](args, self.now_ms)
        validation.check_keys(spec, args)
        bucket = validation.bucket_of_command(spec, args)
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
            if refusal.command:
                raise CommandError(_ARITY) from None
            name = _name(args)
            if _is_of_redis(name):
                raise self._refuse(_UNKNOWN % name + b", which eraft does not have") from None
            raise CommandError(error(_UNKNOWN % name)) from None
        if "noscript" in spec.flags:
            raise CommandError(error(_REFUSED))
        if spec.kind not in (Kind.READ, Kind.WRITE) and spec.name not in KEYLESS:
            raise self._refuse(b"%b: '%b'" % (_REFUSED, spec.name.lower()))
        if self.reads_only and spec.kind is Kind.WRITE:
            raise CommandError(_READS_ONLY)
        denied = self._authorize(spec, args)
        if denied is not None:
            raise CommandError(_NO_KEY if denied.reason == b"key" else _NO_COMMAND)
        return spec

    def execute(self, spec: CommandSpec, args: list[bytes]) -> Any:
        """Execute a command on keys that was admitted and is allowed."""
        data = self._data
        if data is None:
            return None
        self.key = spec.key_of(args)
        if self.work_bytes > self.work_limit_bytes:
            raise Aborted(_TOO_MUCH % self.work_limit_bytes)
        before_bytes = data.work_bytes
        if spec.kind is Kind.READ:
            reply = READS[spec.name](data, args)
        else:
            reply = self._write(data, spec, args)
        self.work_bytes += data.work_bytes - before_bytes
        return _unless_limit(reply)

    def _write(self, data: WriteSet, spec: CommandSpec, args: list[bytes]) -> Any:
        self._size_bytes += sum(map(len, args))
        if self._size_bytes > limits.TRANSACTION_BYTES:
            raise Aborted(_TOO_MUCH % limits.TRANSACTION_BYTES)
        if len(self.writes) >= limits.TRANSACTION_COMMANDS:
            raise Aborted(_TOO_MANY % limits.TRANSACTION_COMMANDS)
        reply = WRITES[spec.name](data, args, codec.data_key(data.prefix, self.key))
        if not isinstance(reply, resp.ReplyError):
            self.writes.append(args)
        return reply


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
