"""The scanner of relayed commands stops at each one that needs an estimate or a check."""

import pytest

from eraft import limits
from tests.hot.parsing import PLAIN_COMMANDS, PREFIXES, command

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
    scanner = twin.relayed.Scanner(twin.resp.CommandTable(PLAIN_COMMANDS), b"{db1}", commands)
    return scanner.skip_cheap(batch, max_values), scanner.count, scanner.offset


@pytest.mark.slow
@pytest.mark.parametrize("name", STOPS)
def test_only_cheap_commands_are_passed_over(twin, name):
    assert scan(twin, CHEAP + STOPS[name], 9) == (1, 2, len(CHEAP))


def test_appends_are_passed_over_until_a_small_value_could_double(twin):
    append = command(b"APPEND", b"{db1}k", bytes(limits.CACHED_ROW_BYTES // 3))
    batch = twin.resp.WriteBatch(PREFIXES[1], 1)
    batch.large_rows = set()
    scanner = twin.relayed.Scanner(twin.resp.CommandTable(PLAIN_COMMANDS), b"{db1}", 3 * append)
    for count, grown in ((2, 2), (3, 1)):
        scanner.skip_cheap(batch, 0)
        assert (scanner.count, scanner.growth_bytes) == (count, grown * len(append))


def test_beside_an_append_each_value_counts_twice(twin):
    append = command(b"APPEND", b"{db1}k", b"v")
    assert scan(twin, append + 5 * CHEAP, 4)[:2] == (2, 6)
    assert scan(twin, 3 * CHEAP + append, 4)[:2] == (3, 6)


def test_the_values_are_limited(twin):
    assert scan(twin, 5 * CHEAP, 2)[:2] == (2, 5)


def test_writes_without_values_are_passed_over_when_the_room_is_overdrawn(twin):
    assert scan(twin, CHEAP, -1)[:2] == (0, 1)


@pytest.mark.parametrize("ahead", [0, 1, 5])
def test_a_whole_key_also_counts_for_the_unapplied_bytes(twin, ahead):
    batch = twin.resp.WriteBatch(PREFIXES[1], 1)
    batch.large_rows, batch.may_be_paged = set(), lambda _: False
    commands = CHEAP + STOPS["no riding read"]
    scanner = twin.relayed.Scanner(twin.resp.CommandTable(PLAIN_COMMANDS), b"{db1}", commands)
    added_bytes = {len(CHEAP): ahead * limits.CACHED_ROW_BYTES}
    assert scanner.skip_cheap(batch, 9, added_bytes.get) == 2 + ahead
