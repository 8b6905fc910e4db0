"""The numbers of the commands in an entry, and their replacement by errors."""

import pytest

from eraft._impl import reply_codec, resp
from eraft.shardkv import logged_commands
from tests.shardkv.group import START_MS, Group, encode

SKIPPED = b"ERR an operator has skipped this command"


def inner(*commands: list[bytes]) -> bytes:
    return resp.encode(list(commands), 0, len(commands), 2)


def append(text: bytes) -> list[bytes]:
    return [b"APPEND", b"{db0}k", text]


TRANSACTION = [b"_EXEC", b"{db0}k", b"", inner(append(b"5"), append(b"6"))]
ONCE = [b"_ONCE", b"{db0}k", b"token", b"1", b"", inner(TRANSACTION)]
BATCH = [b"_BATCH", b"{db0}", bytes(23) + b"\1", b"", inner(ONCE, append(b"7"))]
PAYLOAD = encode(START_MS, append(b"1"), BATCH, append(b"8"))
"""Each APPEND has its own number."""


def test_commands_count_in_their_order_and_a_container_before_its_parts() -> None:
    found = [
        (it.number, it.args[0], [outer.number for outer in it.within])
        for it in logged_commands.numbered(PAYLOAD)
    ]
    assert found == [
        *((1, b"APPEND", []), (2, b"_BATCH", []), (3, b"_ONCE", [2]), (4, b"_EXEC", [2, 3])),
        *((5, b"APPEND", [2, 3, 4]), (6, b"APPEND", [2, 3, 4]), (7, b"APPEND", [2])),
        (8, b"APPEND", []),
    ]


@pytest.mark.parametrize(
    ("numbers", "value"),
    [
        (set(), b"15678"),
        ({1}, b"5678"),
        ({2}, b"18"),
        ({3}, b"178"),
        ({4, 6}, b"178"),
        ({5}, b"1678"),
        ({5, 6, 8}, b"17"),
        ({1, 7}, b"568"),
    ],
)
def test_only_the_skipped_commands_have_no_effect(numbers: set[int], value: bytes) -> None:
    group = Group()
    group.state_machine.apply(group.rows, 2, 1, logged_commands.skip(PAYLOAD, numbers), None)
    assert group.execute("GET", "{db0}k") == value


def test_a_request_that_is_repeated_learns_that_its_command_was_skipped() -> None:
    group = Group()
    group.state_machine.apply(group.rows, 2, 1, logged_commands.skip(PAYLOAD, {5}), None)
    group.index = 2
    assert group.entry(ONCE) == [[SKIPPED, 2]]
    assert reply_codec.decode(group.entry(BATCH)[0]) == [[SKIPPED, 2], 3]


@pytest.mark.parametrize(("number", "skipped"), [(1, ()), (6, ()), (6, (1, 5)), (8, (3,))])
def test_a_command_that_raises_keeps_its_number_behind_skipped_ones(
    number: int, skipped: tuple[int, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group()
    execute = group.state_machine._execute

    def failing(args: list[bytes]) -> object:
        if args == append(b"%d" % number):
            raise OSError
        return execute(args)

    monkeypatch.setattr(group.state_machine, "_execute", failing)
    monkeypatch.setattr("eraft._impl.apply.apply_fast_path", lambda *_: 0)
    with pytest.raises(OSError):
        group.state_machine.apply(group.rows, 2, 1, logged_commands.skip(PAYLOAD, skipped), None)
    assert logged_commands.number_at(PAYLOAD, skipped, group.state_machine.failed_at) == number
