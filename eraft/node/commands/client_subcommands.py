"""The subcommands of CLIENT that concern the caller's own connection, and CLIENT PAUSE.

`other_clients.py` has those that select other connections, and `tracking_subcommands.py` has those
of client-side caching.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import NO_REPLY, error, misused, read_timeout_ms
from eraft.node.commands.statistics import NO_COMMAND
from eraft.node.session.session import ReplyMode, Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import SYNTAX_ERROR, limit_error

_client = CommandGroup("connection", "connection", flags="noscript loading stale")
_client.container("CLIENT", "2.4.0", "connections")

_BAD_MODE: Final = resp.ReplyError(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
_TOO_LONG: Final = limit_error(b"clients can be paused for at most %d ms" % (limits.PAUSE_S * 1000))
_ON_OFF: Final = (b"ON", b"OFF")
_ALLOWED_CHARS: Final = bytes(range(ord("!"), ord("~") + 1))


def set_name(session: Session, name: bytes) -> resp.ReplyError | None:
    """Set the name of a connection, b"" for none; return the error if it is not allowed."""
    refusal = _refusal(b"Client names", name)
    if refusal is None:
        session.name = name
    return refusal


def _refusal(what: bytes, value: bytes) -> resp.ReplyError | None:
    """Return the error for a value that a client may not set, None if it may."""
    if len(value) > limits.CLIENT_NAME_BYTES:
        return limit_error(b"%b cannot be longer than %d bytes." % (what, limits.CLIENT_NAME_BYTES))
    if value.translate(None, _ALLOWED_CHARS):
        return resp.ReplyError(
            b"ERR %b cannot contain spaces, newlines or special characters." % what
        )
    return None


@_client.local("CLIENT ID", "5.0.0", "Returns the connection's number")
def _id(_context: ServerContext, session: Session, _args: Args) -> Any:
    return session.id


@_client.local("CLIENT SETNAME connection-name", "2.6.9", "Names the connection")
def _setname(_context: ServerContext, session: Session, args: Args) -> Any:
    return set_name(session, args[2]) or resp.OK


@_client.local("CLIENT GETNAME", "2.6.9", "Returns the connection's name")
def _getname(_context: ServerContext, session: Session, _args: Args) -> Any:
    return session.name or None


@_client.local("CLIENT SETINFO <LIB-NAME|LIB-VER> value", "7.2.0", "Notes the client's library")
def _setinfo(_context: ServerContext, session: Session, args: Args) -> Any:
    option = args[2].lower()
    value = args[3]
    if option not in (b"lib-name", b"lib-ver"):
        return error(b"Unrecognized option '%b'", args[2])
    refusal = _refusal(option, value)
    if refusal is not None:
        return refusal
    if option == b"lib-name":
        session.lib_name = value
    else:
        session.lib_ver = value
    return resp.OK


@_client.local("CLIENT REPLY <ON|OFF|SKIP>", "3.2.0", "Turns replies off or on")
def _reply(_context: ServerContext, session: Session, args: Args) -> Any:
    mode = args[2].lower()
    if mode == b"on":
        session.reply_mode = ReplyMode.ON
        return resp.OK
    if mode == b"off":
        session.reply_mode = ReplyMode.OFF
    elif mode == b"skip":
        if session.reply_mode is not ReplyMode.OFF:
            session.reply_mode = ReplyMode.SKIP
    else:
        return SYNTAX_ERROR
    return NO_REPLY


@_client.local("CLIENT INFO", "6.2.0", "Describes the connection", tips="nondeterministic_output")
def _info(context: ServerContext, session: Session, _args: Args) -> Any:
    return resp.Verbatim(describe(context, session))


def _flags(session: Session, *, is_spared: bool) -> bytes:
    """Return the letters that CLIENT LIST shows as `flags`, in Redis's order."""
    flags = b""
    if session.monitor:
        flags += b"O"
    if session.subscriptions:
        flags += b"P"
    if session.transaction is not None:
        flags += b"x"
    if session.blocked is not None:
        flags += b"b"
    if (tracker := session.tracker) is not None:
        flags += b"t"
        if tracker.is_broken:
            flags += b"R"
        if tracker.prefixes:
            flags += b"B"
    if session.readonly:
        flags += b"r"
    if is_spared:
        flags += b"e"
    return flags


def describe(context: ServerContext, session: Session) -> bytes:
    """Return the line of CLIENT LIST about a session, which may have no connection here."""
    now_s = context.turn.now_s
    command = session.last_command
    input_bytes = output_bytes = pending = 0
    is_spared = False
    if client := context.clients.get(session.id):
        input_bytes = client.input_bytes
        output_bytes = client.replies.size_bytes
        pending = len(client.replies)
        is_spared = client.replies.spared
        # A fast-path command does not touch the session, so only the parser knows its name.
        command = client.parser.last_fast_command or command
    transaction = session.transaction
    queued = -1 if transaction is None else transaction.batch.count
    channels, patterns, shards = map(len, session.subscriptions or ({}, {}, {}))
    flags = _flags(session, is_spared=is_spared)
    fields = (
        (b"id", b"%d" % session.id),
        (b"addr", session.addr.encode()),
        (b"laddr", session.laddr.encode()),
        (b"fd", b"-1"),
        (b"name", session.name),
        (b"age", b"%d" % (now_s - session.created_s)),
        (b"idle", b"%d" % (now_s - session.active_s)),
        (b"flags", flags or b"N"),
        (b"db", b"%d" % session.database),
        (b"sub", b"%d" % channels),
        (b"psub", b"%d" % patterns),
        (b"ssub", b"%d" % shards),
        (b"multi", b"%d" % queued),
        (b"qbuf", b"%d" % input_bytes),
        # redis-py 5 fails on a line without all of these.
        *((name, b"0") for name in (b"qbuf-free", b"argv-mem", b"multi-mem", b"rbs", b"rbp")),
        (b"obl", b"0"),
        (b"oll", b"%d" % pending),
        (b"omem", b"%d" % output_bytes),
        (b"tot-mem", b"%d" % (input_bytes + output_bytes)),
        (b"events", b"r"),
        (b"cmd", b"NULL" if command in (b"", NO_COMMAND) else command.lower()),
        (b"user", session.user),
        (b"redir", b"%d" % session.redirect),
        (b"resp", b"%d" % session.protocol),
        (b"lib-name", session.lib_name),
        (b"lib-ver", session.lib_ver),
    )
    return b" ".join(b"%b=%b" % field for field in fields) + b"\n"


# CLIENT PAUSE


@_client.local(
    "CLIENT PAUSE timeout:int [WRITE|ALL]",
    "2.9.50",
    "Lets the commands of all clients of a node wait",
    flags="admin",
    differs="The pause affects only this node, and lasts at most two hours. ALL pauses only"
    " commands on keys, so CLIENT UNPAUSE still works. WRITE also pauses every script"
    " that has keys, unless it is called by an `_RO` command outside MULTI. Running"
    " commands finish, and keys still expire.",
)
def _pause(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) > 4:
        return misused(args)
    mode = args[3].upper() if len(args) == 4 else b"ALL"
    if mode not in (b"WRITE", b"ALL"):
        return _BAD_MODE
    timeout_ms = read_timeout_ms(args[2])
    if isinstance(timeout_ms, resp.ReplyError):
        return timeout_ms
    if timeout_ms > limits.PAUSE_S * 1000:
        return _TOO_LONG
    context.pause.begin(timeout_ms / 1000, reads=mode == b"ALL")
    return resp.OK


@_client.local("CLIENT UNPAUSE", "6.2.0", "Ends CLIENT PAUSE", flags="admin")
def _unpause(context: ServerContext, _session: Session, _args: Args) -> Any:
    context.pause.end()
    return resp.OK


# CLIENT NO-EVICT and CLIENT NO-TOUCH


@_client.local(
    "CLIENT NO-EVICT <ON|OFF>",
    "7.0.0",
    "Spares the connection when memory is scarce",
    flags="admin",
    differs="The node does not close the connection to free memory for other clients. It"
    " still closes the connection if that alone exceeds a [limit](limits.md#connections).",
)
def _no_evict(context: ServerContext, session: Session, args: Args) -> Any:
    mode = args[2].upper()
    if mode not in _ON_OFF:
        return SYNTAX_ERROR
    context.clients[session.id].replies.spared = mode == b"ON"
    return resp.OK


@_client.local(
    "CLIENT NO-TOUCH <ON|OFF>",
    "7.2.0",
    "Accepted; changes nothing",
    differs="eraft does not track reads.",
)
def _no_touch(_context: ServerContext, _session: Session, args: Args) -> Any:
    return resp.OK if args[2].upper() in _ON_OFF else SYNTAX_ERROR
