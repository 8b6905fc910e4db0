"""Commands about the caller's own connection, such as PING, HELLO, SELECT, RESET and READONLY."""

from __future__ import annotations

from typing import Any, Final

from eraft import databases
from eraft._impl import resp
from eraft.node.commands import acl, client_subcommands, info, replication
from eraft.node.commands.context import Args, ServerContext
from eraft.node.commands.error_texts import error, wrong_arity
from eraft.node.session.session import Session
from eraft.node.session.wrong_mode import NO_SELECT
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import NOT_AN_INTEGER, parse_int

_connection = CommandGroup("connection", "connection")
_cluster = CommandGroup("cluster", "connection")
_ALWAYS = {"flags": "noscript loading stale fast no_auth allow_busy"}
_SIMPLE = {"flags": "loading stale fast"}

_DATABASES: Final = range(-(2**31), 2**31)
"""The numbers that SELECT accepts as an integer at all. Any other gets `_OUT_OF_RANGE`."""
_OUT_OF_RANGE: Final = resp.ReplyError(
    b"ERR value is out of range, value must between -2147483648 and 2147483647"
)
_NO_DATABASE: Final = resp.ReplyError(
    b"ERR DB index is out of range: choose a database from 0 to %d" % (databases.DATABASES - 1)
)


@_connection.local(
    "PING [message]",
    "1.0.0",
    "Tells that the server is there",
    flags="fast",
    tips="request_policy:all_shards response_policy:all_succeeded",
)
def _ping(_context: ServerContext, session: Session, args: Args) -> Any:
    if len(args) > 2:
        return wrong_arity(b"PING")
    # As in Redis, a subscriber in RESP2 gets the reply in the form of a message.
    if session.only_listens:
        return [b"pong", b"".join(args[1:])]
    return args[1] if len(args) == 2 else resp.Simple(b"PONG")


@_connection.local("ECHO message", "1.0.0", "Returns its argument", **_SIMPLE)
def _echo(_context: ServerContext, _session: Session, args: Args) -> Any:
    return args[1]


@_cluster.local(
    "ASKING",
    "3.0.0",
    "Accepted for clients that follow ASK; changes nothing",
    flags="fast",
    differs="eraft never sends ASK.",
)
def _ok(_context: ServerContext, _session: Session, _args: Args) -> Any:
    return resp.OK


@_connection.local("QUIT ...", "1.0.0", "Closes the connection", **_ALWAYS)
def _quit(_context: ServerContext, session: Session, _args: Args) -> Any:
    session.closing = True
    return resp.OK


@_connection.local("RESET", "6.2.0", "Clears the connection's state", **_ALWAYS)
def _reset(context: ServerContext, session: Session, _args: Args) -> Any:
    session.reset()
    context.tracking.end(session)
    session.account = context.authenticator.enter(session.addr, session.laddr)
    return resp.Simple(b"RESET")


@_connection.local(
    "SELECT index:int", "1.0.0", "Chooses the database: in cluster mode only 0", **_SIMPLE
)
def _select(context: ServerContext, session: Session, args: Args) -> Any:
    database = parse_int(args[1])
    if database is None:
        return NOT_AN_INTEGER
    if database not in _DATABASES:
        return _OUT_OF_RANGE
    # The mode is certain only once the config table is *opened*, at the cluster's first set-up.
    if database and not context.router.table.opened:
        session.closing = True  # otherwise its next commands could reach database 0
        return resp.ReplyError(b"LOADING this node does not know the mode of the cluster yet")
    if database and not session.standalone:
        return NO_SELECT
    if not 0 <= database < databases.DATABASES:
        return _NO_DATABASE
    session.database = database
    return resp.OK


@_connection.local(
    "ERAFT.STORED",
    "7.0.0",
    "Lets this connection see the keys of standalone mode under their stored names",
    flags="admin noscript loading stale",
    differs="Only eraft's tools need this command. It switches the connection to cluster mode,"
    " where the key `k` of database 3 is `{db3}k`.",
)
def _stored(_context: ServerContext, session: Session, _args: Args) -> Any:
    if session.tracker:
        return resp.ReplyError(b"ERR ERAFT.STORED does not work with CLIENT TRACKING")
    session.stored = True
    session.database = 0
    return resp.OK


@_connection.local(
    "HELLO [protover:int [AUTH username password] [SETNAME clientname]]",
    "6.0.0",
    "Chooses the protocol version",
    **_ALWAYS,
)
def _hello(context: ServerContext, session: Session, args: Args) -> Any:
    version = session.protocol
    if len(args) > 1:
        wanted = parse_int(args[1])
        if wanted is None:
            return resp.ReplyError(b"ERR Protocol version is not an integer or out of range")
        if wanted not in (2, 3):
            return resp.ReplyError(b"NOPROTO unsupported protocol version")
        version = wanted
    refusal = _hello_options(context, session, args)
    if refusal is not None:
        return refusal
    if not (context.authenticator.admits(session.account) or context.waives_login(session)):
        return context.authenticator.refusal()
    session.protocol = version
    return {
        b"server": b"redis",
        b"version": info.redis_version(context).encode(),
        b"proto": version,
        b"id": session.id,
        b"mode": session.mode.encode(),
        b"role": replication.role(context, session).encode(),
        b"modules": [],
    }


def _hello_options(context: ServerContext, session: Session, args: Args) -> resp.ReplyError | None:
    """Carry out the options AUTH and SETNAME; return the first error, or None."""
    position = 2
    while position < len(args):
        option = args[position].upper()
        left = len(args) - position - 1
        if option == b"AUTH" and left >= 2:
            refusal = acl.log_in(context, session, args[position + 1], args[position + 2])
            if refusal is not None:
                return refusal
            position += 3
        elif option == b"SETNAME" and left:
            refusal = client_subcommands.set_name(session, args[position + 1])
            if refusal is not None:
                return refusal
            position += 2
        else:
            return error(b"Syntax error in HELLO option '%b'", args[position])
    return None


@_cluster.local(
    "READONLY",
    "3.0.0",
    "Lets replicas serve the reads of this connection",
    **_SIMPLE,
    differs="[Reads from followers](protocol.md#reads-from-followers) are linearizable too.",
)
def _readonly(_context: ServerContext, session: Session, _args: Args) -> Any:
    session.readonly = True
    return resp.OK


@_cluster.local("READWRITE", "3.0.0", "Ends READONLY", **_SIMPLE)
def _readwrite(_context: ServerContext, session: Session, _args: Args) -> Any:
    session.readonly = False
    return resp.OK
