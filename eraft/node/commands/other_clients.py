"""CLIENT LIST, KILL and UNBLOCK, by which clients see and end each other's connections.

In standalone mode they reach the clients of the other nodes too. The caller's node sends the
command to the others (`peers/client_broadcast.py`), each of which runs `execute_for_peer`, and then
combines their answers. A command on one client goes there only if that client is not here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from eraft import features, limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.node.commands.client_subcommands import describe
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.commands.error_texts import error, misused
from eraft.node.peers.client_broadcast import Part, Slices
from eraft.node.session.session import Port, Session
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import NOT_AN_INTEGER, REPLY_TOO_LARGE, SYNTAX_ERROR, parse_int

LISTED_BYTES = 8 * limits.MIB  # a node stops listing clients for another one at this size
LISTED_AT_ONCE = 128  # the max number of clients that a node lists for another one in a turn

_client = CommandGroup("connection", "connection", flags="noscript loading stale")

_TYPES: Final = frozenset((b"normal", b"slave", b"replica", b"pubsub", b"master"))
_UNBLOCKED: Final = resp.ReplyError(b"UNBLOCKED client unblocked via CLIENT UNBLOCK")
_NO_SUCH_CLIENT: Final = resp.ReplyError(b"ERR No such client")

_Test: TypeAlias = Callable[[Session], bool]


def _reaches_all(context: ServerContext, session: Session) -> bool:
    """Return whether the commands of this client also cover the clients of the other nodes."""
    is_whole_redis = session.standalone and session.port is not Port.SENTINEL
    return is_whole_redis and context.router.protocol >= features.CLIENT_BROADCAST


def _count_elsewhere(context: ServerContext, args: Args, reply_to: Callable[[int], Any]) -> Later:
    """Return a reply that follows from how many clients of other nodes a command hits."""

    def begin(answer: Callable[[Any], None]) -> None:
        def on_done(parts: dict[int, Part]) -> None:
            answer(reply_to(sum(it for it in parts.values() if isinstance(it, int))))

        context.client_broadcast.send(context.other_nodes, args, on_done)

    return Later(begin)


def execute_for_peer(context: ServerContext, args: Args) -> Slices:
    """Return the work on a command that another node has sent; ProtocolError if it is unknown."""
    name = args[1].upper() if len(args) > 1 else b""
    if name not in (b"LIST", b"KILL", b"UNBLOCK"):
        raise ProtocolError("a frame about clients has an unknown command")
    return _list_for_peer(context, args) if name == b"LIST" else _count_for_peer(context, args)


def _count_for_peer(context: ServerContext, args: Args) -> Slices:
    """Kill or unblock clients for another node, in one slice; return how many.

    The sender has checked the command. It may still be refused here, if this node has other users,
    and then counts as 0.
    """
    yield from ()  # this makes the function a generator
    if args[1].upper() == b"KILL":
        count = _kill_here(context, args)
    else:
        count = _unblock_here(context, args)
    return count if isinstance(count, int) else 0


# CLIENT LIST


@_client.local(
    "CLIENT LIST [TYPE <NORMAL|MASTER|REPLICA|PUBSUB>|ID client-id:int [client-id ...]] [LOCAL]",
    "2.4.0",
    "Describes all connections",
    flags="admin",
    tips="nondeterministic_output",
    differs="`qbuf`, `oll`, `omem` and `tot-mem` leave out replies that are already on their way"
    " to the socket. In [standalone mode](#standalone-mode), the list covers all nodes unless you"
    " add LOCAL.",
)
def _list(context: ServerContext, session: Session, args: Args) -> Any:
    # With four words, the last one is the value of TYPE or ID, and not the option LOCAL.
    is_local = args[-1].upper() == b"LOCAL" and len(args) != 4
    listed = _listed(context, args[:-1] if is_local else args)
    if isinstance(listed, resp.ReplyError):
        return listed
    # If all the requested ids are at this node, the other nodes need not be asked.
    has_all = len(args) > 3 and args[2].upper() == b"ID" and len(listed) == len(args) - 3
    if is_local or has_all or not _reaches_all(context, session):
        return resp.Verbatim(b"".join(describe(context, it) for it in listed))

    def begin(answer: Callable[[Any], None]) -> None:
        own = b"".join(describe(context, it) for it in listed)
        context.add_work(len(own) * limits.REQUEST_WORK_PER_BYTE)
        context.client_broadcast.send(
            context.other_nodes,
            args,
            lambda parts: answer(_join({**parts, context.router.node_id: own})),
        )

    return Later(begin)


def _listed(context: ServerContext, args: Args) -> list[Session] | resp.ReplyError:
    """Return the sessions at this node that the options of CLIENT LIST select."""
    if len(args) == 4 and args[2].upper() == b"TYPE":
        if args[3].lower() not in _TYPES:
            return error(b"Unknown client type '%b'", args[3])
        return [it for it in context.sessions if _type_of(it) == args[3].lower()]
    if len(args) > 3 and args[2].upper() == b"ID":
        numbers = [number for arg in args[3:] if (number := parse_int(arg)) is not None]
        if len(numbers) < len(args) - 3:
            return resp.ReplyError(b"ERR Invalid client ID")
        return [context.clients[it].session for it in numbers if it in context.clients]
    return SYNTAX_ERROR if len(args) > 2 else context.sessions


def _type_of(session: Session) -> bytes:
    return b"pubsub" if session.subscriptions else b"normal"


def _join(parts: dict[int, Part]) -> Any:
    """Return the lines of all nodes, in the order of the nodes and so of the clients' ids."""
    texts = [text for _, text in sorted(parts.items()) if isinstance(text, bytes)]
    if sum(map(len, texts)) > limits.REPLY_SIZE_BYTES:
        return REPLY_TOO_LARGE
    return resp.Verbatim(b"".join(texts))


def _list_for_peer(context: ServerContext, args: Args) -> Slices:
    """List this node's clients for another node, a slice in each turn; return their lines."""
    listed = _listed(context, args)
    text = bytearray()
    for count, session in enumerate([] if isinstance(listed, resp.ReplyError) else listed, 1):
        # The connection may have closed between two slices.
        if session.id in context.clients and len(text) < LISTED_BYTES:
            text += describe(context, session)
        if count % LISTED_AT_ONCE == 0:
            yield
    return bytes(text)


# CLIENT UNBLOCK


@_client.local(
    "CLIENT UNBLOCK client-id:int [TIMEOUT|ERROR]",
    "5.0.0",
    "Ends the wait of a blocked connection",
    flags="admin",
    differs="eraft does not undo a BLMOVE or XREADGROUP that has just taken effect. So such a"
    " command still gets its normal reply, even if CLIENT UNBLOCK returns 1.",
)
def _unblock(context: ServerContext, session: Session, args: Args) -> Any:
    reply = _unblock_here(context, args)
    if reply == 0 and parse_int(args[2]) not in context.clients and _reaches_all(context, session):
        return _count_elsewhere(context, args, int)
    return reply


def _unblock_here(context: ServerContext, args: Args) -> int | resp.ReplyError:
    if len(args) not in (3, 4):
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


# CLIENT KILL


@_client.local(
    "CLIENT KILL <address|ID client-id|TYPE type|USER username|ADDR address|LADDR address"
    "|MAXAGE seconds|SKIPME yes/no> ...",
    "2.4.0",
    "Closes connections",
    flags="admin",
)
def _kill(context: ServerContext, session: Session, args: Args) -> Any:
    killed = _kill_here(context, args, session)
    if isinstance(killed, resp.ReplyError):
        return killed

    def reply_to(elsewhere: int) -> Any:
        count = killed + elsewhere
        if len(args) > 3:
            return count
        return resp.OK if count else _NO_SUCH_CLIENT  # the old form, with only an address

    names_one = len(args) == 3 or any(it.upper() in (b"ID", b"ADDR") for it in args[2::2])
    if not (names_one and killed) and _reaches_all(context, session):
        return _count_elsewhere(context, args, reply_to)
    return reply_to(0)


def _kill_here(
    context: ServerContext, args: Args, caller: Session | None = None
) -> int | resp.ReplyError:
    """Close the selected connections, that of `caller` after its reply; return how many."""
    tests = _kill_tests(context, args, caller)
    if isinstance(tests, resp.ReplyError):
        return tests
    chosen = [other for other in context.sessions if all(test(other) for test in tests)]
    for other in chosen:
        if other is caller:
            other.closing = True
        else:
            context.clients[other.id].close("CLIENT KILL", at_once=True)
    return len(chosen)


def _kill_tests(
    context: ServerContext, args: Args, caller: Session | None
) -> list[_Test] | resp.ReplyError:
    """Return the tests that a connection has to pass to be closed."""
    if len(args) < 3:
        return SYNTAX_ERROR
    if len(args) == 3:
        return [lambda other: other.addr.encode() == args[2]]
    tests: list[_Test] = []
    skip_me = True
    for position in range(2, len(args), 2):
        if position + 1 == len(args):
            return SYNTAX_ERROR
        option = args[position].upper()
        value = args[position + 1]
        if option == b"SKIPME" and value.lower() in (b"yes", b"no"):
            skip_me = value.lower() == b"yes"
            continue
        test = _kill_test(context, option, value)
        if isinstance(test, resp.ReplyError):
            return test
        tests.append(test)
    if skip_me:
        tests.append(lambda other: other is not caller)
    return tests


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
