"""What judging a command may cost, whatever the user's patterns and keys are."""

from __future__ import annotations

import random

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.users import User
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from eraft.shardkv.permissions import FAST_PATTERN_KEY_BYTES, Denied, Permissions
from eraft.types import PROTOCOL
from tests.hot.parsing import Connection, command
from tests.shardkv import random_commands


def denial(rule: str, *keys: bytes) -> Denied | None:
    permissions = Permissions(User().changed(["+@all", rule]))
    return permissions.authorize(ALL_COMMANDS[b"DEL"], [b"DEL", *keys])


@pytest.mark.slow
def test_keys_are_compared_with_patterns_up_to_a_limit() -> None:
    keys = [b"a%06d" % number for number in range(100_000)]
    assert denial("~a*", *keys) is None
    assert denial("~[ab]*", *keys[:10_000]) is None
    assert denial("~[ab]*", *keys) == (b"key", keys[limits.ACL_KEYS_BYTES // 27])
    assert denial("~[ab]*", bytes(limits.VALUE_SIZE_BYTES)) is not None


def parser_admits(permissions: Permissions, *commands: list[bytes]) -> bool:
    connection = Connection(resp, value_bytes=1 << 20, command_bytes=1 << 20)
    connection.parser.table = permissions.fast_commands
    connection.parser.admits_multi = True
    for batch in connection.batches[1:]:
        batch.large_rows = set()
    items = connection.parse(b"".join(command(*args) for args in commands))
    return all(item[0] != "COMMAND" for item in items)


def allowed_by(*rules: str) -> Permissions:
    return Permissions(User().changed(["+@all", *rules]), PROTOCOL)


@pytest.mark.parametrize(
    ("rule", "line", "is_fast"),
    [
        ("~*ey:*", "GET key:1", True),
        ("~*ey:*", "GET kay:1", False),
        ("%R~web:*", "GET web:1", True),
        ("%R~web:*", "SET web:1 v", False),
        ("%W~web:*", "SET web:1 v", True),
        ("%W~web:*", "SET web:1 v GET", False),
        ("%W~web:*", "INCR web:1", False),
        ("%W~web:*", "ERAFT.ONCE web:1 token SET web:1 v", False),
        ("~w?b:*", "ERAFT.ONCE web:1 token SET web:1 v", True),
        ("~exact", "GET exact", True),
        ("~exact", "GET exactly", False),
        ("~" + "p" * 100 + "?" * 63, "GET " + "p" * 163, True),
        ("~" + "?" * 64, "GET " + "p" * 64, False),
        ("~*x", "GET " + "x" * FAST_PATTERN_KEY_BYTES, True),
        ("~*x", "GET x" + "x" * FAST_PATTERN_KEY_BYTES, False),
    ],
    ids=lambda value: str(value)[:20],
)
def test_the_parser_matches_patterns(rule: str, line: str, is_fast: bool) -> None:
    assert parser_admits(allowed_by(rule), line.encode().split()) is is_fast


def test_the_parser_admits_nothing_that_is_too_much_work_for_the_slow_path() -> None:
    permissions = allowed_by("~*x", *(f"~?{number}" for number in range(200)))
    args = [b"DEL", *[b"x" * 200] * 31]
    assert permissions.authorize(ALL_COMMANDS[b"DEL"], args) is not None
    assert not parser_admits(permissions, args)


@pytest.mark.ci
def test_the_parser_admits_only_what_the_rules_allow() -> None:
    rng, admitted = random.Random(1), 0
    everybody = allowed_by("~*")

    def text(pieces: list[str]) -> str:
        return "".join(rng.choices(pieces, k=rng.randrange(4)))

    for _ in range(300):
        pieces = ["a", "b", "*", "*", "*", "?", "[ab]", "[^a]", "\\*", "[", "\\"]
        rules = [rng.choice(["~", "%R~", "%W~"]) + text(pieces) for _ in range(rng.randint(1, 3))]
        if "~*" in rules:
            continue
        permissions = allowed_by(*rules)
        for _ in range(20):
            args = random_commands.command(rng, keys=[text(["a", "b", "*", "\\"]).encode()])
            if not parser_admits(everybody, args):
                continue
            is_allowed = permissions.authorize(ALL_COMMANDS[args[0].upper()], args) is None
            if parser_admits(permissions, args):
                admitted += 1
                assert is_allowed, (rules, args)
            elif args[0].upper() == b"GET" and args[1]:
                assert not is_allowed, (rules, args)
    assert admitted > 200
