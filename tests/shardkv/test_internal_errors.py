"""Exceptions in the functions of commands, and inputs that have raised one."""

from collections.abc import Iterator
from typing import Any

import pytest

from eraft.shardkv import internal_errors
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.shardkv.group import Group
from tests.sim.internal_errors import answered

ZEROS = "0" * 4400


@pytest.fixture
def group() -> Iterator[Group]:
    with answered():
        yield Group()


def raise_after(monkeypatch: pytest.MonkeyPatch, name: bytes, error: Exception) -> None:
    """Let a command's function do all of its work, and then raise."""
    function = ALL_COMMANDS[name].function

    def failing(*args: Any) -> None:
        function(*args)
        raise error

    monkeypatch.setattr(ALL_COMMANDS[name], "function", failing)


def test_the_changes_of_a_collection_are_dropped_with_its_command(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.execute("RPUSH", "k", "a")
    raise_after(monkeypatch, b"LINSERT", KeyError())
    assert group.execute("LINSERT", "k", "AFTER", "a", "b") == b"BUG internal error"
    assert group.execute("LRANGE", "k", 0, -1) == [b"a"]


@pytest.mark.parametrize("kind", [MemoryError, OSError, RecursionError, RuntimeError])
def test_an_exception_that_depends_on_the_node_is_no_reply(
    group: Group, monkeypatch: pytest.MonkeyPatch, kind: type[Exception]
) -> None:
    raise_after(monkeypatch, b"LINSERT", kind())
    with pytest.raises(kind):
        group.execute("LINSERT", "k", "AFTER", "a", "b")


def test_all_errors_are_counted_and_ever_fewer_are_logged(
    group: Group, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    raise_after(monkeypatch, b"LCS", KeyError("first"))
    raise_after(monkeypatch, b"LINSERT", KeyError("second"))
    for _ in range(7):
        group.execute("LCS", "k", "k")
    group.execute("LINSERT", "k", "AFTER", "a", "b")
    assert internal_errors.counts.total() == 8
    assert caplog.messages == [
        *(f"internal error in LCS, number {number} of its kind" for number in (1, 2, 4)),
        "internal error in LINSERT, number 1 of its kind",
    ]
    assert "KeyError: 'second'" in caplog.text


@pytest.mark.parametrize(
    ("value", "result"),
    [(f"0x1p{ZEROS}", b"2"), (f"0x1p-{ZEROS}1", b"1.5"), (f"0x1p+{ZEROS}3", b"9")],
    ids=["zero", "negative", "positive"],
)
def test_a_power_of_two_may_have_thousands_of_leading_zeros(value: str, result: bytes) -> None:
    group = Group()
    group.execute("SET", "n", value)
    group.execute("HSET", "h", "n", value)
    assert group.execute("INCRBYFLOAT", "n", 1) == result
    assert group.execute("HINCRBYFLOAT", "h", "n", 1) == result


def test_a_cursor_may_have_thousands_of_leading_zeros() -> None:
    group = Group()
    group.execute("HSET", "h", "field", "value")
    assert group.execute("HSCAN", "h", ZEROS) == [b"0", [b"field", b"value"]]
    assert group.execute("SCAN", "-" + ZEROS) == [b"0", [b"h"]]
    assert group.execute("HSCAN", "h", ZEROS + "9" * 20) == b"ERR invalid cursor"
