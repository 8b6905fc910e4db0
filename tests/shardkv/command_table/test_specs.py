"""The table of commands: complete, well-formed, and equal to what Redis reports."""

from typing import Any

import pytest

from eraft.shardkv.command_table.specs import COMMANDS, CommandSpec, Kind
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.redis_version import flags_as_in_eraft, is_as_in_redis, redis_has

pytestmark = pytest.mark.slow


EVERY = list(COMMANDS.values()) + [
    subcommand for spec in COMMANDS.values() for subcommand in spec.subcommands
]


def described(info: list[Any]) -> tuple[Any, ...]:
    """The first fields of an element of the reply to COMMAND INFO."""
    name, arity, flags, first, last, step, categories, tips = info[:8]
    return name, arity, set(flags_as_in_eraft(flags)), first, last, step, categories, tips


def ours(spec: CommandSpec) -> tuple[Any, ...]:
    return (
        spec.name.lower(),
        spec.arity,
        {flag.encode() for flag in spec.flags},
        *spec.routing_range,
        [b"@" + category.encode() for category in spec.categories],
        [tip.encode() for tip in spec.tips],
    )


@pytest.mark.ci
def test_what_redis_says_of_every_command(redis: Connection) -> None:
    infos = redis.execute(b"COMMAND", b"INFO", *COMMANDS)
    for spec, info in zip(COMMANDS.values(), infos, strict=True):
        if not is_as_in_redis(spec):
            continue
        assert ours(spec) == described(info)
        theirs = {sub[0].upper(): sub for sub in info[9]}
        for subcommand in spec.subcommands:
            if redis_has(subcommand):
                assert ours(subcommand) == described(theirs[subcommand.name])


@pytest.mark.parametrize("spec", EVERY, ids=lambda spec: spec.name.decode())
def test_docs(redis: Connection, spec: CommandSpec) -> None:
    reply = redis.execute(b"COMMAND", b"DOCS", spec.name)
    if not reply:  # only Redis's word excuses a command: a wrong `since` must not
        assert not redis_has(spec)
        return
    doc = reply[1]
    fields = dict(zip(doc[::2], doc[1::2], strict=True))
    assert spec.since.encode() == fields[b"since"]
    assert spec.group.encode() == fields[b"group"]


def test_kinds() -> None:
    for spec in EVERY:
        assert spec.syntax.has_keys == (spec.kind in (Kind.READ, Kind.WRITE, Kind.ONCE)), spec.name
        if spec.syntax.has_keys:
            assert spec.first_key or spec.syntax.movable_keys, "clients cannot find its keys"
        if spec.kind is Kind.READ and spec.name != b"WATCH":
            assert "readonly" in spec.flags
        if spec.kind is Kind.LOCAL and spec.group != "scripting":  # nothing to write there
            assert not {"readonly", "write"} & set(spec.flags)


@pytest.mark.parametrize(
    ("arity", "count", "right"),
    [(2, 2, True), (2, 1, False), (2, 3, False), (-2, 1, False), (-2, 9, True)],
)
def test_arity(arity: int, count: int, right: bool) -> None:
    spec = COMMANDS[b"GET"] if arity == 2 else COMMANDS[b"DEL"]
    assert spec.arity == arity
    assert spec.accepts(count) is right
