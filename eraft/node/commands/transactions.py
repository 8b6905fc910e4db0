"""MULTI, EXEC, DISCARD and UNWATCH, and the declarations of ERAFT.ONCE and ERAFT.REPLAY.

The functions here only begin or drop a session's transaction. The connection (`node/clients/`)
queues the commands, and handles EXEC within MULTI and the two ERAFT commands by itself.
`eraft.shardkv.transactions` applies a transaction.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import features
from eraft._impl import resp
from eraft.node.commands.context import Args, ServerContext
from eraft.node.session.session import Session
from eraft.node.session.transaction import Transaction
from eraft.shardkv.command_table.specs import CommandGroup

_transaction = CommandGroup("transactions", "transaction")
_server = CommandGroup("server")
_FLAGS = "noscript loading stale fast allow_busy"

EXECUTED: Final = frozenset((b"DISCARD", b"EXEC", b"MULTI", b"QUIT", b"RESET", b"WATCH"))
"""Commands that are executed at once inside MULTI, instead of being queued."""
NO_WATCH: Final = resp.ReplyError(b"ERR WATCH inside MULTI is not allowed")
_NESTED: Final = resp.ReplyError(b"ERR MULTI calls can not be nested")
_NO_EXEC: Final = resp.ReplyError(b"ERR EXEC without MULTI")
_NO_DISCARD: Final = resp.ReplyError(b"ERR DISCARD without MULTI")


@_transaction.local("MULTI", "1.2.0", "Begins a transaction", flags=_FLAGS)
def _multi(_context: ServerContext, session: Session, _args: Args) -> Any:
    if session.transaction is not None:
        return _NESTED
    # The origin marks the writes of a tracking client with NOLOOP, which is not told of them.
    session.transaction = Transaction(
        session.account, session.tracker.origin if session.tracker else 0
    )
    return resp.OK


@_transaction.local(
    "EXEC",
    "1.2.0",
    "Executes the commands of a transaction",
    flags="noscript loading stale skip_slowlog",
)
def _exec(_context: ServerContext, _session: Session, _args: Args) -> Any:
    return _NO_EXEC  # within MULTI, the connection handles EXEC, and does not call this


@_transaction.once(
    "ERAFT.ONCE key token [command [arg ...]]",
    "7.0.0",
    "Executes a command only if eraft has not seen the token before, and otherwise"
    " repeats the first reply",
    flags="noscript",
    use="RW access update",
    differs="Only eraft has this command. See [idempotent"
    " requests](protocol.md#idempotent-requests).",
)
@_server.once(
    "ERAFT.REPLAY key expected next [count [arg ...]]",
    "7.0.0",
    "Executes a batch of writes that come from another server, as if no key had expired",
    flags="admin noscript",
    use="RW access update",
    protocol=features.REPLAY,
    differs="The writes run only if `key` has the value `expected`, and `key` then gets the"
    " value `next`. So a repeated call has no effect. Only eraft's tools need this"
    " command, to [follow a Redis](import-export.md) and to [restore one"
    " database](backups.md).",
)
def _once(_context: ServerContext, _session: Session, _args: Args) -> Any:
    raise AssertionError("the connection executes it")


@_transaction.local("DISCARD", "2.0.0", "Drops a transaction", flags=_FLAGS)
def _discard(_context: ServerContext, session: Session, _args: Args) -> Any:
    if session.transaction is None:
        return _NO_DISCARD
    session.transaction = None
    session.unwatch()
    return resp.OK


@_transaction.local("UNWATCH", "2.2.0", "Forgets all watched keys", flags=_FLAGS)
def _unwatch(_context: ServerContext, session: Session, _args: Args) -> Any:
    session.unwatch()
    return resp.OK
