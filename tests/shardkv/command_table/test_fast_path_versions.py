"""Which declarations put a command on the parser's fast path, and from which version on."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from eraft import features
from eraft._impl import resp
from eraft.metaserver.users import User
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.shardkv.command_table.inspection import inspectors
from eraft.shardkv.command_table.specs import ALL_COMMANDS, COMMANDS, CommandGroup
from eraft.shardkv.permissions import Permissions, table_of
from eraft.types import BUCKETS
from tests.hot.parsing import Connection, command

HSET = "NEW key field value [field value ...]"


@pytest.fixture
def declare() -> Iterator[Callable[..., None]]:
    """Declares the write NEW, of version 2, for one test."""

    def declare(line: str, **facts: Any) -> None:
        CommandGroup("hash").write(line, "2.0.0", "", protocol=2, **facts)(print)
        fast_path_commands.cache_clear()
        inspectors.cache_clear()
        table_of.cache_clear()

    yield declare
    del ALL_COMMANDS[b"NEW"], COMMANDS[b"NEW"]
    fast_path_commands.cache_clear()
    inspectors.cache_clear()
    table_of.cache_clear()


def path_of(protocol: int, *args: bytes) -> str:
    connection = Connection(resp, admit=bytearray(b"\1") * BUCKETS)
    connection.parser.table = Permissions(
        User(commands=("+@all",), keys=("~*",)), protocol
    ).fast_commands
    ((kind, *_),) = connection.parse(command(*args))
    return {"WRITES": "fast", "COMMAND": "slow"}[kind]


def test_a_newer_write_takes_the_fast_path_from_its_version_on(
    declare: Callable[..., None],
) -> None:
    declare(HSET)
    args = b"NEW h a 1 b 2".split()
    assert [path_of(protocol, *args) for protocol in (1, 2, 3)] == ["slow", "fast", "fast"]
    assert path_of(1, b"SET", b"k", b"v") == "fast"


def test_a_command_with_newer_forms_is_inspected_from_their_version_on() -> None:
    """So it stays fast while a later upgrade is not finished."""
    assert b"XREADGROUP" not in inspectors(None, features.REDIS_7_4 - 1)
    assert inspectors(None, features.REDIS_7_4).keys() >= {b"XREADGROUP", b"ZRANK"}


@pytest.mark.parametrize(
    ("facts", "whole"), [({}, False), ({"copies": True}, True), ({"work": len}, None)]
)
def test_an_inspector_passes_no_write_that_needs_an_estimate(
    declare: Callable[..., None], facts: dict[str, Any], whole: bool | None
) -> None:
    declare("NEW key [key ...] timeout", **facts)
    inspector = inspectors().get(b"NEW")
    assert (inspector and inspector([b"NEW", b"a", b"b", b"1"]).whole) is whole


@pytest.mark.parametrize(
    ("line", "facts"),
    [
        (HSET, {"check": print}),
        ("NEW key newkey", {"copies": True}),
        ("NEW key [NX] score member [score member ...]", {}),
        ("NEW key [key ...] timeout", {}),
    ],
)
def test_what_the_parser_cannot_check_is_not_in_its_table(
    declare: Callable[..., None], line: str, facts: dict[str, Any]
) -> None:
    declare(line, **facts)
    assert b"NEW" not in [it.name for it in fast_path_commands(2)]
