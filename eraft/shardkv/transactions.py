"""Transactions in the log: one command that contains a client's, so they take effect together.

    _EXEC key watched commands

`key` is any key of the only bucket that the commands use. `commands` are encoded as in the payload
of an entry. `watched` has the keys that must not have changed, as `watching.py` explains. The node
builds these commands, and `ShardStateMachine` executes them.

`_EXEC_VALUE` has the same arguments. It is for a transaction whose first command returns one value,
which may be large (`bounded.py`). If the entry has no room left for large replies, it refuses the
whole transaction, as it would a GETSET. An `_EXEC` must never be refused for that reason: it may
hold the writes of a script, whose client has been promised their effect.

A transaction that only reads is not logged. As `_EXEC_RO` it waits for a read index instead, and
`read` answers it.

Commands are in *canonical form* if they are encoded as in an entry: each is a RESP array of
strings, with its name in upper case.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final, TypeAlias

from eraft import limits
from eraft._impl import apply, reply_codec, resp
from eraft.shardkv import internal_errors, pubsub
from eraft.shardkv.command_table.bounded import is_bounded, returns_one_value
from eraft.shardkv.command_table.grammar import Syntax
from eraft.shardkv.command_table.specs import INTERNAL, CommandSpec, Kind
from eraft.shardkv.errors import REPLY_TOO_LARGE, wrong_arity
from eraft.shardkv.handlers import READS
from eraft.shardkv.types.keyspace import Reply, View
from eraft.shardkv.watching import Watched, changed

Keyless: TypeAlias = Callable[[list[bytes], int], Reply]
"""Answers a command from its arguments and the time."""

EXEC: Final = b"_EXEC"
EXEC_VALUE: Final = b"_EXEC_VALUE"
LOGGED: Final = (EXEC, EXEC_VALUE)
READ: Final = b"_EXEC_RO"
ERROR: Final = b"_ERROR"
"""`_ERROR text` replaces a command in a transaction. Its only effect is that error reply."""
REPLY: Final = b"_REPLY"
"""`_REPLY reply` replaces a command whose reply is already known, encoded by `reply_codec`. Only
fronts of protocol 3 make it."""
ORIGIN: Final = b"_ORIGIN"
"""`_ORIGIN number` tells key tracking who makes the following changes, so that a client with NOLOOP
is not told of its own. The number 0 stands for any other client."""


def declare(name: bytes, arguments: str, kind: Kind) -> None:
    """Declare an internal command that contains commands of a client."""
    syntax = Syntax(f"{name.decode()} {arguments}", {})
    INTERNAL[name] = CommandSpec(syntax, kind, parts, "transactions", "", "")


def command(name: bytes, key: bytes, commands: bytes, watched: Watched | None) -> list[bytes]:
    """Return the command for a transaction, with its commands in canonical form."""
    return [name, key, b"" if watched is None else watched.encode(), commands]


def is_value_transaction(commands: bytes) -> bool:
    """Return whether a client's transaction may be logged as an `_EXEC_VALUE`.

    It has to be small, so that its other replies fit a frame beside the largest value.
    """
    if not 0 < len(commands) <= limits.CACHED_ROW_BYTES:
        return False
    each = split(commands)
    return returns_one_value(next(each)) and all(map(meets_no_limit, each))


def meets_no_limit(args: list[bytes]) -> bool:
    """Return whether a command cannot fail at a limit, so that its transaction needs no dry run.

    A dry run executes a transaction on a write set, before it is logged.
    """
    return args[0] in WITHOUT_ROWS or is_bounded(args)


def with_origin(commands: bytes, origin: int) -> bytes:
    """Return commands between two `_ORIGIN`."""
    begin, end = (resp.encode_command([ORIGIN, b"%d" % it]) for it in (origin, 0))
    return begin + commands + end


def split(commands: bytes) -> Iterator[list[bytes]]:
    """Yield commands in canonical form one by one."""
    offset = 0
    while offset < len(commands):
        args, offset = apply.read_command(commands, offset)
        yield args


def parts(args: list[bytes]) -> Iterator[list[bytes]]:
    """Yield the commands of a transaction, or of a request that takes effect once."""
    for part in split(args[-1]):
        if part[0] == EXEC:
            yield from parts(part)
        else:
            yield part


declare(EXEC, "key watched commands", Kind.WRITE)
declare(EXEC_VALUE, "key watched commands", Kind.WRITE)
declare(READ, "key watched commands", Kind.READ)


def _ping(args: list[bytes], _: int) -> Reply:
    if len(args) > 2:
        return wrong_arity(args[0])
    return args[1] if len(args) > 1 else resp.Simple(b"PONG")


def _answer(function: Keyless, args: list[bytes], now_ms: int) -> Reply:
    try:
        return function(args, now_ms)
    except internal_errors.BUGS as bug:
        return internal_errors.report(args[0].upper(), bug)


_FUNCTIONS: Final[Mapping[bytes, Keyless]] = {
    ERROR: lambda args, _: resp.ReplyError(args[1]),
    REPLY: lambda args, _: reply_codec.decode(args[1]),
    ORIGIN: lambda _, __: resp.OK,
    b"ERAFT.ONCE": lambda _, __: resp.OK,
    b"ECHO": lambda args, _: args[1],
    b"PING": _ping,
    b"TIME": lambda _, now_ms: [b"%d" % (now_ms // 1000), b"%d" % (now_ms % 1000 * 1000)],
    b"UNWATCH": lambda _, __: resp.OK,
}
KEYLESS: Final[Mapping[bytes, Keyless]] = {
    name: partial(_answer, function) for name, function in _FUNCTIONS.items()
}
"""Commands without keys that a transaction may have."""
WITHOUT_ROWS: Final = frozenset((*KEYLESS, *pubsub.LOGGED))
"""The commands of a transaction that neither read nor write a row."""


def read(view: View, args: list[bytes], epoch: int) -> resp.Reply:
    """Answer a transaction that only reads. `epoch` is the present epoch of its bucket.

    The reply is null if a watched key has changed. A view has an `encoder` if the read takes
    several turns, and then only the memory for clients limits the reply.
    """
    if changed(view, args[2], epoch):
        return resp.NO_ARRAY
    if view.encoder is not None:
        return view.encode(list, _replies(view, args))
    replies: list[Reply] = []
    left_bytes = limits.REPLY_SIZE_BYTES
    for reply in _replies(view, args):
        left_bytes -= len(resp.encode_one(reply, 2))
        if left_bytes < 0:
            return REPLY_TOO_LARGE
        replies.append(reply)
    return replies


def _replies(view: View, args: list[bytes]) -> Iterator[Reply]:
    for part in parts(args):
        view.pause()
        keyless = KEYLESS.get(part[0])
        yield keyless(part, view.now_ms) if keyless else READS[part[0]](view, part)
