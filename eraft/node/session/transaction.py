"""The queued commands of a transaction, from MULTI to EXEC.

MULTI puts a `Transaction` into the session. It checks each command as it comes, and collects the
commands as an entry has them. At EXEC it tells how they can be executed: as one read, as one logged
command, or only on the leader's write set.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from eraft import features, limits
from eraft._impl import apply, hashing, resp
from eraft.node.auth.authenticator import Account
from eraft.shardkv import idempotency, pubsub, scan, transactions
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.bounded import BOUNDED
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandSpec, Kind
from eraft.shardkv.errors import CommandError, error, is_limit_error, limit_error
from eraft.shardkv.idempotency import Token
from eraft.shardkv.transactions import KEYLESS
from eraft.shardkv.watching import Watched

_ABORTED = resp.ReplyError(b"EXECABORT Transaction discarded because of previous errors.")
_TOO_EARLY = resp.ReplyError(
    b"EXECABORT Transaction discarded: there are none before the upgrade of the cluster is finished"
)
_ONCE = b"ERAFT.ONCE"
_PUBLISHING = (b"PUBLISH", b"SPUBLISH")
_TOKEN_ARGS = 3
_PLACEHOLDER = [b"PING"]
_ARGUMENT_BYTES = 48  # the memory of a deferred argument besides its bytes
_NOT_FIRST = error(b"ERAFT.ONCE key token, without a command, begins a transaction")
_NO_TOKEN = b"%b is not allowed behind ERAFT.ONCE: a repeated transaction would execute it again"
_TOO_MANY = limit_error(b"a transaction has at most %d commands" % limits.TRANSACTION_COMMANDS)
_TOO_MANY_SCRIPTS = limit_error(
    b"a transaction has at most %d scripts" % limits.TRANSACTION_SCRIPTS
)
_TOO_LARGE = limit_error(b"a transaction has at most %d bytes" % limits.TRANSACTION_BYTES)


def not_allowed(spec: CommandSpec) -> resp.ReplyError:
    """Return the error for a command that Redis would queue."""
    return error(b"%b is not allowed in transactions" % spec.name)


class Transaction:
    """The commands between MULTI and EXEC.

    The parser appends fast-path commands to `batch` by itself. All others come through `add`.
    """

    def __init__(self, account: Account | None, origin: int = 0, is_implicit: bool = False) -> None:
        self.account = account
        """The user who was allowed to call all queued commands."""
        self.origin = origin
        """The `Tracker.origin` of a client with NOLOOP, otherwise 0. With an origin, `commands` has
        an `_ORIGIN` at each end, and the reply has two more items."""
        self.is_implicit = is_implicit
        """Whether the client has sent only one command, and expects the reply to that."""
        self.deferred: list[tuple[int, CommandSpec, list[bytes]]] = []
        """The server commands, each with the position of its placeholder in `batch`."""
        self._deferred_bytes = 0
        self.changes_functions = False
        """Whether one of the server commands changes the libraries of functions."""
        self.refused = False
        """Whether one of the commands was refused, so that none is executed."""
        self.batch = resp.WriteBatch(b"", limits.TRANSACTION_BYTES)
        """The commands as admission returned them, or with the error that it raised."""
        self.scripts: list[list[bytes]] = []
        """The name and the first argument of each command that runs a script."""
        self.cheap = True
        """Whether all queued commands are bounded, and only write their own arguments."""
        self.has_token = False
        """Whether the first command is ERAFT.ONCE."""
        self._writes = False
        self._scans = False
        self._messages = 0
        self._key: bytes | None = None
        """The first key that `add` has seen."""
        self._buckets: set[int] = set()
        """The buckets of all keys."""

    @property
    def size_bytes(self) -> int:
        """The size of the queued commands."""
        return self.batch.size_bytes + self._deferred_bytes

    @property
    def needs_write_set(self) -> bool:
        """Whether only the leader can execute it, or it is too large to be estimated in a turn."""
        return self._messages > 0 or self._may_be_long

    @property
    def has_few_messages(self) -> bool:
        """Whether only a few messages keep it from being logged as it is; see `with_receivers`."""
        return 0 < self._messages <= limits.RELAY_COUNTED_MESSAGES and not self._may_be_long

    @property
    def _may_be_long(self) -> bool:
        return bool(self.scripts) or self._scans or len(self.commands) > limits.CHEAP_WRITE_BYTES

    def on_queued(self, names: list[bytes], bucket: int) -> None:
        """Called when the parser has appended fast-path commands with these names."""
        self._buckets.add(bucket)
        for name in names:
            is_write = ALL_COMMANDS[name].kind is Kind.WRITE
            if is_write:
                self._writes = True
            if not (is_write and BOUNDED.get(name) is True):
                self.cheap = False

    def add(
        self, spec: CommandSpec, args: list[bytes], tag: bytes = b"", sender: Sequence[bytes] = ()
    ) -> None:
        """Add a command whose keys are in one bucket, or in the database of this tag.

        A flush gets its `sender` as arguments, unless another connection may repeat it by a token.

        Raises:
            CommandError: it cannot be in a transaction, or that becomes too large.
        """
        scans = scan.is_in_bucket(spec, tag)
        is_other = spec.kind in (Kind.SUBSCRIBE, Kind.KEYSPACE) or spec.name == b"ERAFT.REPLAY"
        if is_other and not scans:
            raise CommandError(not_allowed(spec))
        if spec.kind is Kind.ONCE and (self.batch.count or len(args) > _TOKEN_ARGS):
            raise CommandError(_NOT_FIRST)
        if spec.kind is Kind.ONCE:
            idempotency.check_length(args[2])
            self.has_token = True
            self.origin = 0  # another connection has to be able to repeat the same commands
        if spec.kind is Kind.PUBLISH:
            pubsub.check_message(spec, args)
            self._messages += 1
        if spec.sharded:
            self._buckets.add(hashing.bucket_of(tag + args[1]))
        self._make_room(args)
        self._writes = self._writes or spec.kind is Kind.WRITE
        self._scans = self._scans or scans
        if spec.kind is Kind.SCRIPT:
            self.scripts.append([spec.name, args[1]])
        if len(self.scripts) > limits.TRANSACTION_SCRIPTS:
            raise CommandError(_TOO_MANY_SCRIPTS)
        for key in validation.keys_of(spec, args)[:1]:
            self._buckets.add(hashing.bucket_of(tag + key))
            self._key = self._key or tag + key
        if scans or (spec.syntax.has_keys and spec.kind is not Kind.ONCE):
            try:
                args = validation.check_arguments(spec, args)
            except CommandError as refusal:
                if is_limit_error(refusal.reply):
                    raise
                args = [transactions.ERROR, bytes(refusal.reply)]
        else:
            args = [spec.name, *args[1:]]
        if tag and args[0] != transactions.ERROR:
            args = tags.add(spec, args, tag)
            args += () if self.has_token else sender
        self.batch.add(args)

    def add_error(self, reply: resp.ReplyError) -> None:
        """Add a command that is known to fail; raises as `add`."""
        args = [transactions.ERROR, bytes(reply)]
        self._make_room(args)
        self.batch.add(args)

    def defer(
        self, spec: CommandSpec, args: list[bytes], tag: bytes, sender: Sequence[bytes]
    ) -> None:
        """Add a command that the node executes behind those on keys; raises as `add`.

        Of a FLUSHALL these are the databases of other groups.
        """
        if self.has_token and ("write" in spec.flags or "admin" in spec.flags):
            raise CommandError(error(_NO_TOKEN % spec.name))
        position = self.batch.count
        if spec.name == b"FLUSHALL":
            self.add(ALL_COMMANDS[b"FLUSHDB"], args, tag, sender)
        else:
            self._make_room(args)
            self.batch.add(_PLACEHOLDER)
        self.deferred.append((position, spec, args))
        if spec.name.startswith(b"FUNCTION|") and "write" in spec.flags:
            self.changes_functions = True
        self._deferred_bytes += sum(len(arg) + _ARGUMENT_BYTES for arg in args)

    def _make_room(self, args: list[bytes]) -> None:
        """Raise CommandError unless one more command fits. Also clear `cheap`."""
        if self.batch.count == limits.TRANSACTION_COMMANDS:
            raise CommandError(_TOO_MANY)
        if self.size_bytes + sum(map(len, args)) > limits.TRANSACTION_BYTES:
            raise CommandError(_TOO_LARGE)
        self.cheap = False

    def check(self, watched: Watched | None, protocol: int) -> int:
        """Return the bucket of all keys, -1 if there are none.

        `protocol` is the version that the cluster uses.

        Raises:
            CommandError: a command was refused, or the keys are in several buckets.
        """
        if self.refused:
            raise CommandError(_ABORTED)
        if protocol < features.TRANSACTIONS:
            raise CommandError(_TOO_EARLY)
        if watched is not None:
            self._buckets.update(map(hashing.bucket_of, watched.versions))
        if len(self._buckets) > 1:
            raise CommandError(validation.CROSSSLOT)
        return next(iter(self._buckets), -1)

    @cached_property
    def commands(self) -> bytes:
        """All commands, as in a payload. Nothing can be added any longer."""
        commands = self.batch.take(0)[apply.COMMANDS_OFFSET :]
        return transactions.with_origin(commands, self.origin) if self.origin else commands

    @cached_property
    def once(self) -> Token | None:
        """The idempotency token for all queued commands, if ERAFT.ONCE came first."""
        first = next(transactions.split(self.commands), [b""])
        return Token.of(first[1], first[2], self.commands) if first[0] == _ONCE else None

    def request(self, watched: Watched | None, protocol: int) -> list[bytes]:
        """Return the one command that executes the transaction, unless it `needs_write_set`."""
        key = self._key
        if key is None and watched is not None:
            key = next(iter(watched.versions))
        if key is None:  # commands from the parser begin with their key
            key = next(it[1] for it in transactions.split(self.commands) if it[0] not in KEYLESS)
        return self.wrap(self._wrapper(protocol), key, watched)

    def _wrapper(self, protocol: int) -> bytes:
        """Return the name of its `request`, under the version that the cluster uses."""
        if not self.is_logged:
            return transactions.READ
        is_known = protocol >= features.VALUE_TRANSACTIONS
        if is_known and transactions.is_value_transaction(self.commands):
            return transactions.EXEC_VALUE
        return transactions.EXEC

    @property
    def is_logged(self) -> bool:
        """Whether its `request` is a write."""
        return self._writes or self.once is not None

    def wrap(self, name: bytes, key: bytes, watched: Watched | None) -> list[bytes]:
        """Return all commands in the command of this name, with their token if they have one."""
        return self._with_token(transactions.command(name, key, self.commands, watched))

    def with_receivers(
        self, tag: bytes, watched: Watched | None, count: pubsub.CountReceivers
    ) -> list[bytes]:
        """Return an `_EXEC` whose messages have their replies, so that it needs no write set."""
        parts = [
            pubsub.logged(ALL_COMMANDS[it[0]], it, tag, count) if it[0] in _PUBLISHING else it
            for it in transactions.split(self.commands)
        ]
        commands = resp.encode(parts, 0, len(parts), 2)
        return self._with_token(transactions.command(transactions.EXEC, tag, commands, watched))

    def _with_token(self, request: list[bytes]) -> list[bytes]:
        return request if self.once is None else self.once.command(request)
