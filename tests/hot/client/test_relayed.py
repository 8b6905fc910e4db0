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
