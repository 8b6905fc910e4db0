"""Dispatch of server commands, which a node answers by itself.

`validation.lookup` has found each command and checked its arity before it comes here. Texts and
formats are those of Redis 7.0.15.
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
    if context.turn.slow_s:
        return reply
    if isinstance(reply, Later):  # until it begins, the connection may hold it and come again
        return Later(partial(_begin_noted, partial(_note, context, session, args), reply))
    _note(context, session, args)
    return reply


def call(context: ServerContext, session: Session, args: Args) -> Any:
    """Return as `execute` does, but leave the SLOWLOG alone: a script is in it as a whole."""
    name = session.last_command = _name_of(args)
    session.active_s = context.turn.now_s
    spec = ALL_COMMANDS[name]
    if name in _SAME_FOR_ALL:
        traits = session.encrypted, session.standalone, session.is_redis_py, session.port
        request = (*traits, session.database, *args)
        if request not in context.answers:
            context.answers[request] = spec.function(context, session, args)
        return context.answers[request]
    return spec.function(context, session, args)


def _name_of(args: Args) -> bytes:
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
"""Commands with long replies, which are made once a turn for all clients."""
