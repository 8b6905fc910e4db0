"""The grammar reads syntax lines as Redis's documentation writes them, or refuses them."""

from typing import Any

import pytest

from eraft._impl import row_codec
from eraft.shardkv.command_table.grammar import Syntax
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandGroup
from eraft.shardkv.errors import CommandError

LINES = {
    "HSET key field value [field value ...]": (-4, (1, 1, 1)),
    "HDEL key field [field ...]": (-3, (1, 1, 1)),
    "ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]": (-4, (1, 1, 1)),
    "BLPOP key [key ...] timeout": (-3, (1, -2, 1)),
    "SINTERCARD numkeys key [key ...] [LIMIT limit]": (-3, (0, 0, 0)),
    "XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]": (-4, (0, 0, 0)),
    "ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]": (
        -4,
        (1, 1, 1),
    ),
    "SINTERSTORE destination key [key ...]": (-3, (1, -1, 1)),
    "ZDIFFSTORE destination numkeys key [key ...]": (-4, (0, 0, 0)),
}
"""With the arity and the range of keys that Redis's COMMAND gives."""


def parse(command: str) -> tuple[Syntax, list[bytes]]:
    (line,) = (line for line in LINES if line.split()[0] == command.split()[0])
    return Syntax(line, {}), command.encode().split()


@pytest.mark.parametrize("line", LINES)
def test_arity_and_range_of_keys_are_those_of_redis(line: str) -> None:
    syntax = Syntax(line, {})
    assert (syntax.name, syntax.arity, syntax.key_range) == (line.split()[0].encode(), *LINES[line])


@pytest.mark.parametrize(
    ("command", "keys", "values", "options"),
    [
        ("HSET h a 1 b 2", "h", [b"h", [(b"a", b"1"), (b"b", b"2")]], {}),
        ("HDEL h a b", "h", [b"h", [b"a", b"b"]], {}),
        ("ZADD z 1 NX", "z", [b"z", [(b"1", b"NX")]], {}),
        ("ZADD z ch NX 1 a", "z", [b"z", [(b"1", b"a")]], {"ch": True, "nx": True}),
        ("BLPOP a b 0", "a b", [[b"a", b"b"], b"0"], {}),
        ("SINTERCARD 2 a b LIMIT 1", "a b", [[b"a", b"b"]], {"limit": b"1"}),
        ("SINTERCARD 3 a LIMIT 1", "a LIMIT 1", [[b"a", b"LIMIT", b"1"]], {}),
        ("XREAD streams COUNT b 0 $", "COUNT b", [[b"COUNT", b"b"], [b"0", b"$"]], {}),
        ("XREAD BLOCK 0 STREAMS a $", "a", [[b"a"], [b"$"]], {"milliseconds": b"0"}),
        ("ZRANGE z 0 9 LIMIT 2 3 REV", "z", [b"z", b"0", b"9"], {"limit": (b"2", b"3"), "rev": 1}),
        ("ZDIFFSTORE d 2 a b", "d a b", [b"d", [b"a", b"b"]], {}),
    ],
)
def test_keys_arguments_and_options_are_told_apart(
    command: str, keys: str, values: list[Any], options: dict[str, Any]
) -> None:
    syntax, args = parse(command)
    assert syntax.keys(args) == keys.encode().split()
    assert syntax.read(args) == (values, options)


def test_only_keys_become_row_keys() -> None:
    prefix = bytes(5)
    row_key = row_codec.data_key(prefix, b"a")
    for command, values in {
        "HSET a a a": [row_key, [(b"a", b"a")]],
        "BLPOP a a": [[row_key], b"a"],
        "XREAD STREAMS a a": [[row_key], [b"a"]],
    }.items():
        syntax, args = parse(command)
        assert syntax.read(args, prefix)[0] == values


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("HSET h a 1 b", "wrong number of arguments for 'hset' command"),
        ("ZADD z NX CH", "syntax error"),
        ("ZADD z NX 1", "syntax error"),
        ("ZADD z NX XX 1 a", "syntax error"),
        ("SINTERCARD 0 a", "numkeys should be greater than 0"),
        ("SINTERCARD x a", "numkeys should be greater than 0"),
        ("SINTERCARD 2 a", "Number of keys can't be greater than number of args"),
        ("SINTERCARD 1 a b", "syntax error"),
        ("ZDIFFSTORE d 1 a b", "syntax error"),
        ("XREAD COUNT 1 a 0", "syntax error"),
        ("XREAD COUNT 1 STREAMS", "syntax error"),
        ("XREAD STREAMS a b 0", "syntax error"),
        ("ZRANGE z 0 9 LIMIT 2", "syntax error"),
    ],
)
def test_a_malformed_command_is_refused(command: str, text: str) -> None:
    syntax, args = parse(command)
    with pytest.raises(CommandError) as refusal:
        syntax.read(args)
    assert refusal.value.reply == b"ERR " + text.encode()


def test_numkeys_counts_keys_together_with_their_values() -> None:
    syntax = Syntax("MSETEX numkeys key value [key value ...]", {})
    with pytest.raises(CommandError, match="greater than number of args"):
        syntax.read(b"MSETEX 2 a 1 b".split())


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("X key [NX", "brackets do not match"),
        ("X key value:nosuch", "unknown kind"),
        ("X key field [value ...]", "repeats nothing"),
        ("X path key [path key ...]", "has a later key"),
        ("X key [key ...] [NX]", "options follow a list"),
        ("X key [key ...] arg [arg ...]", "two lists"),
        ("X [NX] key", "a key follows options"),
        ("X key [NX] value [XX]", "do not stand together"),
        ("X key [STORE destination]", "has a key"),
        ("X key [MIN count] [MAX count]", "two options"),
        ("X numkeys key", "no list follows numkeys"),
        ("X key [count] member", "may be missing"),
        ("X key [key [key ...]]", "cannot read"),
        ("X key FIELDS field", "cannot read"),
        ("X key <LEFT count | RIGHT>", "cannot read"),
        ("X numkeys key [key ...] [WEIGHTS weight [weight ...]]", "cannot read"),
    ],
)
def test_a_line_that_cannot_be_read_is_refused_at_declaration(line: str, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        CommandGroup("generic").write(line, "1.0.0", "")
    assert b"X" not in ALL_COMMANDS
