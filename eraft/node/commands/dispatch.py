"""Dispatch of server commands, which a node answers by itself.

`clients/local_commands.py` calls `execute` for a client's command, and `execution/caller.py` calls
`call` for a command within a script or transaction. `validation.lookup` has already found the
command and checked its arity. Texts and formats are those of Redis 7.0.15.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from importlib import import_module
from pkgutil import iter_modules
from typing import Any, Final

from eraft.node import commands
from eraft.node.commands.context import Args, Later, ServerContext
from eraft.node.session.session import Session
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS

# Each file here may declare commands. A new one needs no other change.
for module in iter_modules(commands.__path__):
    import_module(f"{commands.__name__}.{module.name}")


def execute(context: ServerContext, session: Session, args: Args) -> Any:
    """Return the reply to a client's server command, NO_REPLY or a `Later`."""
    reply = call(context, session, args)
    # A server command counts as taking no time. So only a SLOWLOG with a threshold of 0 gets it.
    if context.turn.slow_s:
        return reply
    # A deferred command is logged when it begins. Before that, the connection may hold it and
    # execute it again.
    if isinstance(reply, Later):
        return Later(partial(_begin_noted, partial(_note, context, session, args), reply))
    _note(context, session, args)
    return reply


def call(context: ServerContext, session: Session, args: Args) -> Any:
    """Like `execute`, but without an entry in the SLOWLOG, which has a script as a whole."""
    name = session.last_command = _name_of(args)
    session.active_s = context.turn.now_s
    spec = ALL_COMMANDS[name]
    if name in _SAME_FOR_ALL:
        # These are the properties of a session on which such a reply can depend.
        traits = session.encrypted, session.standalone, session.is_redis_py, session.port
        request = (*traits, session.database, *args)
        if request not in context.answers:
            context.answers[request] = spec.function(context, session, args)
        return context.answers[request]
    return spec.function(context, session, args)


def _name_of(args: Args) -> bytes:
    """Return the name of a command in upper case, as `CONTAINER|SUBCOMMAND` for a subcommand."""
    name = args[0].upper()
    return name + b"|" + args[1].upper() if len(args) > 1 and COMMANDS[name].contains else name


def _begin_noted(note: Callable[[], None], later: Later, answer: Callable[[Any], None]) -> None:
    note()
    later.begin(answer)


def _note(context: ServerContext, session: Session, args: Args) -> None:
    """Add a server command to a SLOWLOG that records all commands; leave out passwords."""
    spec = ALL_COMMANDS[_name_of(args)]
    if "skip_slowlog" in spec.flags:
        return
    if spec.name in _WITH_PASSWORDS:
        # `skipped` is the number of words in the command's name. All others are hidden.
        args = [*args[: spec.syntax.skipped], *[b"(redacted)"] * (len(args) - spec.syntax.skipped)]
    turn = context.turn
    turn.timings.slow.add(turn.wall_ms, 0.0, args, session.addr, session.name)


_WITH_PASSWORDS: Final = frozenset((b"ACL|SETUSER", b"AUTH", b"CONFIG|SET", b"HELLO"))
_SAME_FOR_ALL: Final = frozenset(
    (
        *(b"CLUSTER|INFO", b"CLUSTER|LINKS", b"CLUSTER|NODES", b"CLUSTER|SHARDS", b"CLUSTER|SLOTS"),
        *(b"COMMAND", b"COMMAND|DOCS", b"COMMAND|INFO", b"COMMAND|LIST", b"CONFIG|GET", b"INFO"),
    )
)
"""Commands with long replies. Each reply is made once in a turn, and shared by the clients that
send the same command with the same kind of session.
"""
