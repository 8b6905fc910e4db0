"""The subcommands of CLIENT, by which clients see, stop and close each other's connections."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import resp
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import NO_REPLY, error, misused, read_timeout_ms
from eraft.node.commands.statistics import NO_COMMAND
from eraft.node.session.session import ReplyMode, Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import NOT_AN_INTEGER, SYNTAX_ERROR, parse_int

_client = CommandGroup("connection", "connection", flags="noscript loading stale")
_client.container("CLIENT", "2.4.0", "connections")

_TYPES: Final = frozenset((b"normal", b"slave", b"replica", b"pubsub", b"master"))

_BAD_MODE: Final = resp.ReplyError(b"ERR CLIENT PAUSE mode must be WRITE or ALL")
_TOO_LONG: Final = resp.ReplyError(
    b"ERR clients can be paused for at most %d ms" % (limits.PAUSE_S * 1000)
)
_UNBLOCKED: Final = resp.ReplyError(b"UNBLOCKED client unblocked via CLIENT UNBLOCK")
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
        return resp.ReplyError(
            b"ERR %b cannot be longer than %d bytes." % (what, limits.CLIENT_NAME_BYTES)
        )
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
    option, value = args[2].lower(), args[3]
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


@_client.local(
    "CLIENT LIST [TYPE <NORMAL|MASTER|REPLICA|PUBSUB>|ID client-id:int [client-id ...]]",
    "2.4.0",
    "Describes all connections",
    flags="admin",
    tips="nondeterministic_output",
    differs="`qbuf`, `oll`, `omem` and `tot-mem` leave out replies that are already on their way to"
    " the socket",
)
def _list(context: ServerContext, _session: Session, args: Args) -> Any:
    listed: Iterable[Session] = context.sessions
    if len(args) == 4 and args[2].upper() == b"TYPE":
        if args[3].lower() not in _TYPES:
            return error(b"Unknown client type '%b'", args[3])
        listed = [it for it in listed if _type_of(it) == args[3].lower()]
    elif len(args) > 3 and args[2].upper() == b"ID":
        chosen = []
        for arg in args[3:]:
            number = parse_int(arg)
            if number is None:
                return resp.ReplyError(b"ERR Invalid client ID")
            if number in context.clients:
                chosen.append(context.clients[number].session)
        listed = chosen
    elif len(args) > 2:
        return SYNTAX_ERROR
    return resp.Verbatim(b"".join(describe(context, session) for session in listed))


def _type_of(session: Session) -> bytes:
    return b"pubsub" if session.subscriptions else b"normal"


def describe(context: ServerContext, session: Session) -> bytes:
    """Return the line of CLIENT LIST about a session, which may have no connection here."""
    now_s, command = context.turn.now_s, session.last_command
    input_bytes = output_bytes = pending = spared = 0
    if client := context.clients.get(session.id):
        input_bytes, output_bytes = client.input_bytes, client.replies.size_bytes
        pending, spared = len(client.replies), client.replies.spared
        command = client.parser.last_fast_command or command
    transaction = session.transaction
    queued = -1 if transaction is None else transaction.batch.count
    channels, patterns, shards = map(len, session.subscriptions or ({}, {}, {}))
    flags = b"O" * session.monitor + b"P" * bool(session.subscriptions)
    flags += b"x" * (queued >= 0) + b"b" * (session.blocked is not None)
    if (tracker := session.tracker) is not None:
        flags += b"t" + b"R" * tracker.is_broken + b"B" * bool(tracker.prefixes)
    flags += b"r" * session.readonly + b"e" * spared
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


# CLIENT PAUSE and CLIENT UNBLOCK


@_client.local(
    "CLIENT PAUSE timeout:int [WRITE|ALL]",
    "2.9.50",
    "Lets the commands of all clients of a node wait",
    flags="admin",
    differs="ALL means commands on keys: the node goes on to answer the others itself, so that"
    " CLIENT UNPAUSE reaches it. Scripts on keys wait as writes do, except with `_RO` outside"
    " MULTI. Commands that are under way go on. The time has a limit of two hours. Expired keys are"
    " removed meanwhile, and other nodes notice nothing",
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


@_client.local(
    "CLIENT UNBLOCK client-id:int [TIMEOUT|ERROR]",
    "5.0.0",
    "Ends the wait of a blocked connection",
    flags="admin",
    differs="after 1 a BLMOVE or XREADGROUP that was just served still gets its reply",
)
def _unblock(context: ServerContext, _session: Session, args: Args) -> Any:
    if len(args) > 4:
        return misused(args)
    reason = args[3].upper() if len(args) == 4 else b"TIMEOUT"
    if reason not in (b"TIMEOUT", b"ERROR"):
        return resp.ReplyError(b"ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
    number = parse_int(args[2])
    if number is None:
        return NOT_AN_INTEGER
    blocked = context.clients[number].session.blocked if number in context.clients else None
    if blocked is None:
        return 0
    return int(blocked.unblock(resp.NO_ARRAY if reason == b"TIMEOUT" else _UNBLOCKED))


# Features of Redis that have no effect in eraft


@_client.local(
    "CLIENT NO-EVICT <ON|OFF>",
    "7.0.0",
    "Spares the connection when memory is scarce",
    flags="admin",
    differs="a connection that alone holds too much ends all the same",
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
    differs="there is no eviction for which reads would count",
)
def _no_touch(_context: ServerContext, _session: Session, args: Args) -> Any:
    return resp.OK if args[2].upper() in _ON_OFF else SYNTAX_ERROR


# CLIENT KILL


_Test: TypeAlias = Callable[[Session], bool]


@_client.local(
    "CLIENT KILL <address|ID client-id|TYPE type|USER username|ADDR address|LADDR address"
    "|MAXAGE seconds|SKIPME yes/no> ...",
    "2.4.0",
    "Closes connections",
    flags="admin",
)
def _kill(context: ServerContext, session: Session, args: Args) -> Any:
    if len(args) == 3:
        killed = _kill_all(context, session, [lambda other: other.addr.encode() == args[2]])
        return resp.OK if killed else resp.ReplyError(b"ERR No such client")
    tests: list[_Test] = []
    skip_me = True
    for position in range(2, len(args), 2):
        if position + 1 == len(args):
            return SYNTAX_ERROR
        option, value = args[position].upper(), args[position + 1]
        if option == b"SKIPME" and value.lower() in (b"yes", b"no"):
            skip_me = value.lower() == b"yes"
            continue
        test = _kill_test(context, option, value)
        if isinstance(test, resp.ReplyError):
            return test
        tests.append(test)
    if skip_me:
        tests.append(lambda other: other is not session)
    return _kill_all(context, session, tests)


def _kill_test(context: ServerContext, option: bytes, value: bytes) -> _Test | resp.ReplyError:
    """Return the test by which an option of CLIENT KILL selects connections."""
    if option == b"ID":
        number = parse_int(value)
        if number is None or number < 1:
            return resp.ReplyError(b"ERR client-id should be greater than 0")
        return lambda other: other.id == number
    if option == b"TYPE":
        if value.lower() not in _TYPES:
            return error(b"Unknown client type '%b'", value)
        return lambda other: value.lower() == _type_of(other)
    if option == b"USER":
        if value not in context.authenticator.accounts:
            return error(b"No such user '%b'", value)
        return lambda other: other.user == value
    if option == b"MAXAGE":
        age_s = parse_int(value)
        if age_s is None:
            return resp.ReplyError(b"ERR maxage is not an integer or out of range")
        if age_s <= 0:
            return resp.ReplyError(b"ERR maxage should be greater than 0")
        return lambda other: context.turn.now_s - other.created_s >= age_s
    if option == b"ADDR":
        return lambda other: other.addr.encode() == value
    if option == b"LADDR":
        return lambda other: other.laddr.encode() == value
    return SYNTAX_ERROR


def _kill_all(context: ServerContext, session: Session, tests: list[_Test]) -> int:
    """Close the connections that pass all tests, `session` after its reply; return how many."""
    chosen = [other for other in context.sessions if all(test(other) for test in tests)]
    for other in chosen:
        if other is session:
            session.closing = True
        else:
            context.clients[other.id].close("CLIENT KILL", at_once=True)
    return len(chosen)
