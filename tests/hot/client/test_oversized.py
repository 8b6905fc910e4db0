"""Commands beyond a limit of the parser are discarded, and the next ones are parsed."""

import pytest

from tests.hot.parsing import Connection, command

PING = command(b"PING")
SMALL = {"value_bytes": 50, "command_bytes": 200, "args": 8}


def items_of(twin, data: bytes, step: int, discards: bool = True) -> list[tuple]:
    parser, items = Connection(twin.resp, **SMALL).parser, []
    parser.discards = discards
    for start in range(0, len(data), step):
        items += parser.feed_and_parse(data[start : start + step], False)
        while parser.stopped == twin.resp.COMMAND and parser.buffered_bytes:
            items += parser.parse(False)
        assert parser.buffered_bytes <= SMALL["command_bytes"]
    return items


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 2, 7, 10_000])
@pytest.mark.parametrize(
    ("args", "name", "limit"),
    [
        ([b"set", b"k", bytes(51)], b"set", "VALUE"),
        ([b"MSET", b"k", 100 * PING, b"", b"$1\r\n"], b"MSET", "VALUE"),
        ([bytes(51), b"k"], b"", "VALUE"),
        ([bytes(40), bytes(51)], b"", "VALUE"),
        ([b"MSET", *[bytes(50)] * 6], b"MSET", "COMMAND"),
        ([b"WATCH", *[b"k"] * 8], b"WATCH", "ARGS"),
    ],
)
def test_the_command_behind_it_is_parsed(twin, args, name, limit, step):
    resp = twin.resp
    assert items_of(twin, command(b"INCR", b"k") + command(*args) + PING, step)[1:] == [
        (resp.OVERSIZED, name, resp.Limit[limit]),
        (resp.COMMAND, [b"PING"], 0),
    ]


def test_a_command_at_all_limits_is_taken(twin):
    args = [b"ECHO", bytes(50), bytes(50), bytes(40), *[b""] * 4]
    assert len(command(*args)) == 199
    assert items_of(twin, command(*args), 1) == [(twin.resp.COMMAND, args, 0)]


@pytest.mark.slow
@pytest.mark.parametrize("step", [1, 10_000])
@pytest.mark.parametrize(
    "data",
    [
        b"*2\r\n$536870913\r\n",
        b"*2147483648\r\n",
        b"*9\r\n$536870913\r\n",
        b"*9\r\n$1\r\nx\r\n:1\r\n",
        b"*9\r\n" + bytes(20),
    ],
)
def test_what_redis_refuses_too_is_malformed(twin, data, step):
    assert [it[0] for it in items_of(twin, data + PING, step)] == [twin.resp.ERROR]


def test_nothing_is_discarded_for_an_unknown_client(twin):
    items = items_of(twin, command(b"AUTH", bytes(51)) + PING, 1, discards=False)
    assert [it[0] for it in items] == [twin.resp.ERROR]
