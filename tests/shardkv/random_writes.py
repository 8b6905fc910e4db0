"""Random writes that have a compiled handler, made from their syntax lines."""

import random

from eraft import limits
from eraft._core.kv import apply, handler_table  # noqa: F401  registers the handlers
from eraft.shardkv import handlers  # noqa: F401  declares the commands
from eraft.shardkv.command_table.grammar import Argument, Syntax
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.hot.parsing import command

KEYS = [b"{k}%d" % number for number in range(12)]
VALUES = [b"", b"0", b"7", b"-12", b"007", b"word", b"9" * 18, b"9" * 19, b"-" + b"9" * 18]
LONG = [b"x" * limits.KIB, b"x" * limits.CACHED_ROW_BYTES]
TIMES = [b"1", b"2", b"40", b"1000", b"9999999999", b"10000000000", b"0", b"-1", b"01", b"x"]
STRANGE_OPTIONS = [b"PERSIST", b"KEEPTTL", b"EX", b"NY", b""]
_NOT_DRAWN = (
    b"_BATCH",
    b"_EXEC_VALUE",
    b"_EXPIRE",
    b"_ROW",
    b"_PUBLISH",
    b"_SPUBLISH",
    b"_TICKETS",
)
COMPILED = [
    name
    for name in handler_table.NAMES
    if name not in _NOT_DRAWN and not (name in ALL_COMMANDS and ALL_COMMANDS[name].on_collections)
]
"""The commands on strings with a compiled handler. `_EXPIRE` comes from the state machine."""
PUT = Syntax("_PUT key unix-time-milliseconds value", {})


def draw(rng: random.Random) -> list[bytes]:
    """Return a random command that has a compiled handler, made from its syntax line."""
    name = rng.choice(COMPILED) if rng.random() < 0.8 else rng.choice((b"SET", b"_ONCE", b"_EXEC"))
    if name in (b"_ONCE", b"_EXEC"):
        return _draw_once(rng) if name == b"_ONCE" else _draw_transaction(rng)
    syntax = PUT if name == b"_PUT" else ALL_COMMANDS[name].syntax
    arguments = list(syntax.arguments)
    if syntax.repeated:
        arguments += arguments[-syntax.repeated :] * rng.choice((0, 0, 1, 4, 9))
    args = [name, *(_draw_argument(rng, it) for it in arguments)]
    for _ in range(rng.choice((0, 0, 1, 1, 2, 3)) if syntax.options else 0):
        option = rng.choice(list(syntax.options.values()))
        words = [rng.choice((option.word, option.word.lower()))]
        words += (_draw_argument(rng, it) for it in option.values)
        at = syntax.options_at
        args[at:at] = words if rng.random() < 0.97 else [rng.choice(STRANGE_OPTIONS)]
    return args


def _draw_argument(rng: random.Random, argument: Argument) -> bytes:
    if argument.is_key:
        return rng.choice(KEYS)
    if argument.name == "time":
        return rng.choice(TIMES[:5] if rng.random() < 0.9 else TIMES)
    return rng.choice(LONG if rng.random() < 0.02 else VALUES)


def _draw_transaction(rng: random.Random) -> list[bytes]:
    """Return a transaction, in some cases with a command that has no compiled handler."""
    commands = [draw(rng) for _ in range(rng.choice((1, 2, 5)))]
    commands = [it for it in commands if it[0][:1] != b"_"]
    if rng.random() < 0.2:
        commands.insert(rng.randrange(len(commands) + 1), [b"GET", rng.choice(KEYS)])
    return [b"_EXEC", rng.choice(KEYS), b"", b"".join(command(*it) for it in commands)]


def _draw_once(rng: random.Random) -> list[bytes]:
    """Return a request with a token, mostly a new one."""
    request, token = draw(rng), b"%d" % rng.randrange(9999)
    if request[0] in (b"_ONCE", b"_PUT", b"_EXEC"):
        return request
    reply = b":1\r\n" if rng.random() < 0.1 else b""
    return [b"_ONCE", rng.choice(KEYS), token, b"7", reply, command(*request)]
