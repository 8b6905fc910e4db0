"""The scanner of relayed commands stops at each one that needs an estimate or a check."""

import pytest

from eraft import limits
from tests.hot.parsing import FAST_COMMANDS, PREFIXES, command

CHEAP = command(b"SET", b"{db1}large", b"v") + command(b"GET", b"{db1}k")
STOPS = {
    "foreign": command(b"DEL", b"{db1}k", b"{db2}k"),
    "short key": command(b"GET", b"{d"),
    "lower case": command(b"get", b"{db1}k"),
    "cut": command(b"GET", b"{db1}k")[:-1],
    "large value": command(b"GET", b"{db1}large"),
    "large command": command(b"SET", b"{db1}k", bytes(limits.CACHED_ROW_BYTES)),
    "growth": command(b"APPEND", b"{db1}large", b"v"),
    "no riding read": command(b"STRLEN", b"{db1}k"),
}


def scan(twin, commands: bytes, max_values: int) -> tuple[int, int, int]:
    batch = twin.resp.WriteBatch(PREFIXES[1], 1)
    batch.large_rows = {twin.row_codec.data_key(PREFIXES[1], b"{db1}large")}
    scanner = twin.relayed.Scanner(twin.resp.CommandTable(FAST_COMMANDS), b"{db1}", commands)
    return scanner.skip_cheap(batch, max_values), scanner.count, scanner.offset


@pytest.mark.slow
@pytest.mark.parametrize("name", STOPS)
def test_only_cheap_commands_are_passed_over(twin, name):
    assert scan(twin, CHEAP + STOPS[name], 9) == (1, 2, len(CHEAP))


def test_the_values_are_limited(twin):
    assert scan(twin, 5 * CHEAP, 2)[:2] == (2, 5)


def test_writes_without_values_are_passed_over_when_the_room_is_overdrawn(twin):
    assert scan(twin, CHEAP, -1)[:2] == (0, 1)


SET, GET = command(b"SET", b"{db1}k", b"v"), command(b"GET", b"{db1}k")
BOUNDED = command(b"_EXEC", b"{db1}k", b"", SET + SET)
WITH_VALUE = command(b"_EXEC_VALUE", b"{db1}k", b"", GET + SET)


def watching(*watched: bytes) -> bytes:
    return command(b"_EXEC", b"{db1}k", command(*watched), SET)


OTHER_TRANSACTIONS = {
    "foreign key": command(b"_EXEC", b"{db2}k", b"", SET),
    "foreign command": command(b"_EXEC", b"{db1}k", b"", SET + STOPS["foreign"]),
    "absent watched": watching(b"1", b"{db1}k", b"1", b"{db1}j", b"-1"),
    "foreign watched": watching(b"1", b"{db1}k", b"1", b"{db2}k", b"1"),
    "watched without a version": watching(b"1", b"{db1}k", b"1", b"{db1}j"),
    "no number as version": watching(b"1", b"{db1}k", b"x"),
    "no number as epoch": watching(b"x", b"{db1}k", b"1"),
    "no watched key": watching(b"1"),
    "many watched": watching(b"1", *[b"{db1}k", b"1"] * 17),
    "unbounded": command(b"_EXEC", b"{db1}k", b"", GET + SET),
    "nested": command(b"_EXEC", b"{db1}k", b"", BOUNDED),
    "cut": BOUNDED[:-1],
    "cut within": command(b"_EXEC", b"{db1}k", b"", SET[:-2]),
    "large": command(b"_EXEC", b"{db1}k", b"", SET * limits.CACHED_ROW_BYTES),
    "no value": command(b"_EXEC_VALUE", b"{db1}k", b"", SET + SET),
    "empty": command(b"_EXEC_VALUE", b"{db1}k", b"", b""),
    "two values": command(b"_EXEC_VALUE", b"{db1}k", b"", GET + GET + SET),
    "large value": command(b"_EXEC_VALUE", b"{db1}k", b"", STOPS["large value"] + SET),
}


def scan_requests(twin, commands: bytes, max_values: int) -> tuple[int, int, int]:
    batch = twin.resp.WriteBatch(PREFIXES[1], 1)
    batch.large_rows = {twin.row_codec.data_key(PREFIXES[1], b"{db1}large")}
    table = twin.resp.CommandTable(FAST_COMMANDS, one_value={b"GET": 2})
    scanner = twin.relayed.Scanner(table, b"{db1}", commands)
    return scanner.skip_requests(batch, max_values), scanner.count, scanner.offset


@pytest.mark.parametrize("name", OTHER_TRANSACTIONS)
def test_only_transactions_that_may_be_logged_are_passed_over(twin, name):
    passed = BOUNDED + CHEAP + WITH_VALUE + watching(b"0", *[b"{db1}k", b"7"] * 16)
    assert scan_requests(twin, passed + OTHER_TRANSACTIONS[name], 9) == (2, 5, len(passed))


@pytest.mark.parametrize(("max_values", "count"), [(-1, 0), (0, 0), (2, 2)])
def test_the_values_of_transactions_are_limited(twin, max_values, count):
    assert scan_requests(twin, 5 * WITH_VALUE, max_values)[:2] == (count, count)
