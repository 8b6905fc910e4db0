"""Transactions and commands with a token that the parser admits as one command."""

from typing import Any
from zlib import crc32

import pytest

from eraft import limits
from tests.hot.parsing import FAST_COMMANDS, PREFIXES, Connection, command

NAMES = (b"MULTI", b"EXEC", b"ERAFT.ONCE")
MULTI, EXEC = command(b"MULTI"), command(b"EXEC")
SET = command(b"SET", b"{a}1", b"x")
GET = command(b"GET", b"{a}1")
INCR = command(b"INCR", b"{a}2")


@pytest.fixture
def connection(twin: Any) -> Connection:
    found = Connection(twin.resp)
    found.parser.table = twin.resp.CommandTable(
        FAST_COMMANDS, wrappers=NAMES, one_value={b"GET": 2}
    )
    found.parser.admits_multi = True
    return found


def test_a_transaction(connection: Connection) -> None:
    data = SET + MULTI + SET.replace(b"SET", b"set") + INCR + command(b"exec") + SET
    assert connection.parse(data) == [
        ("WRITES", 2, 1),
        ("ANSWERED", b"+OK\r\n+QUEUED\r\n+QUEUED\r\n", 0),
        ("WRITES", 2, 2),
    ]
    assert connection.batched(2) == SET + command(b"_EXEC", b"{a}1", b"", SET + INCR) + SET
    calls = {name: count for name, (count, _, _) in connection.calls.items()}
    assert calls == {b"SET": 3, b"MULTI": 1, b"INCR": 1, b"EXEC": 1}


@pytest.mark.parametrize(
    ("tag", "commands", "name"),
    [
        (b"", GET + SET, b"_EXEC_VALUE"),
        (b"", SET + GET, None),
        (b"", GET + SET + GET, None),
        (b"", GET, None),
        (b"{db1}", GET + SET, b"_EXEC_VALUE"),
        (b"{db1}", SET + GET, b"_EXEC"),
        (b"{db1}", GET + SET + GET, b"_EXEC"),
    ],
)
def test_only_its_first_command_may_return_a_value(twin, connection, tag, commands, name) -> None:
    parser, relayed = connection.parser, [twin.resp.WriteBatch(b"", 10_000) for _ in range(2)]
    parser.tag, parser.relayed = tag, tuple(relayed)
    connection.batches[2].large_rows = set()
    items = parser.feed_and_parse(MULTI + commands + EXEC, False)
    if name is None:
        assert items[0][1] == [b"MULTI"]
    else:
        logged = relayed[0].commands if tag else connection.batched(2)
        assert logged.split()[2] == name


def test_only_the_next_relayed_transaction_has_the_watched_keys(twin, connection) -> None:
    parser, writes = connection.parser, twin.resp.WriteBatch(b"", 10_000)
    parser.tag, parser.relayed = b"{db1}", (writes, twin.resp.WriteBatch(b"", 10_000))
    parser.watched = watched = command(b"1", b"{db1}k", b"7")
    items = connection.parse(2 * (MULTI + command(b"INCR", b"n") + EXEC))
    assert [it[2] for it in items if it[0] == "ANSWERED"] == [1, 0]
    logged = (
        command(b"_EXEC", b"{db1}n", it, command(b"INCR", b"{db1}n")) for it in (watched, b"")
    )
    assert writes.commands == b"".join(logged)


def test_a_parser_that_admits_no_tokens_still_admits_transactions(connection: Connection) -> None:
    connection.parser.admits_tokens = False
    items = connection.parse(MULTI + SET + EXEC + command(b"ERAFT.ONCE", b"a", b"t", b"INCR", b"a"))
    assert [it[0] for it in items] == ["ANSWERED", "WRITES", "COMMAND"]


def test_a_token(connection: Connection) -> None:
    data = command(b"eraft.once", b"a", b"token", b"incr", b"{a}2")
    assert connection.parse(data) == [("WRITES", 2, 1)]
    logged = command(b"_ONCE", b"a", b"token", b"%d" % crc32(INCR), b"", INCR)
    assert connection.batched(2) == logged
    assert connection.calls == {b"ERAFT.ONCE": (1, 0, 0)}


@pytest.mark.slow
@pytest.mark.parametrize(
    "commands",
    [
        [],
        [command(b"GET", b"a")],
        [SET, command(b"GET", b"a")],
        [SET, command(b"SET", b"b", b"x")],
        [SET, command(b"SET", b"a")],
        [SET, command(b"PING")],
        [SET, MULTI],
        [command(b"SET", b"a", b"x" * 8000), command(b"SET", b"a", b"x" * 8400)],
        [command(b"APPEND", b"a", b"x")],
    ],
)
def test_other_transactions_are_handed_out(connection: Connection, commands: list[bytes]) -> None:
    assert connection.parse(MULTI + b"".join(commands) + EXEC) == [("COMMAND", [b"MULTI"], 0)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "args",
    [
        (b"a", b"token"),
        (b"a", b"", b"INCR", b"a"),
        (b"a", b"x" * (limits.TOKEN_BYTES + 1), b"INCR", b"a"),
        (b"b", b"token", b"INCR", b"a"),
        (b"a", b"token", b"GET", b"a"),
        (b"a", b"token", b"INCR"),
        (b"a", b"token", b"PING"),
    ],
)
def test_other_requests_with_a_token_are_handed_out(
    connection: Connection, args: tuple[bytes, ...]
) -> None:
    request = (b"ERAFT.ONCE", *args)
    assert connection.parse(command(*request)) == [("COMMAND", list(request), 0)]


def test_half_a_transaction_is_handed_out(connection: Connection) -> None:
    whole = MULTI + SET + EXEC
    for end in range(len(MULTI), len(whole)):
        assert connection.parse(whole[:end])[0] == ("COMMAND", [b"MULTI"], 0)
        connection = Connection(connection.resp)
        connection.parser.table = connection.resp.CommandTable(FAST_COMMANDS, wrappers=NAMES)
        connection.parser.admits_multi = True


@pytest.mark.parametrize("missing", NAMES)
def test_only_what_the_user_may_call(twin: Any, connection: Connection, missing: bytes) -> None:
    names = [name for name in NAMES if name != missing]
    connection.parser.table = twin.resp.CommandTable(FAST_COMMANDS, [b"{a}"], names)
    once = command(b"ERAFT.ONCE", b"{a}", b"token", b"INCR", b"{a}2")
    found = connection.parse(once if missing == NAMES[2] else MULTI + SET + EXEC)
    assert found[0][0] == "COMMAND"
    connection.resume()
    other = MULTI + SET + EXEC if missing == NAMES[2] else once
    assert connection.parse(other)[-1] == ("WRITES", 2, 1)
    outside = command(b"ERAFT.ONCE", b"a", b"token", b"INCR", b"{a}2")
    assert connection.parse(outside)[0][0] == "COMMAND", "the user may not use the first key"


def test_it_waits_as_other_writes(connection: Connection) -> None:
    data = MULTI + SET + EXEC
    assert connection.parse(data, reads_pending=True) == []
    assert connection.stopped == "READS_FIRST"
    connection.batches[2].charge(1 << 20)
    assert connection.resume() == []
    assert connection.stopped == "BATCH_FULL"
    connection.batched(2)
    assert connection.resume()[-1] == ("WRITES", 2, 1)


def test_a_large_value_is_copied_by_no_fast_path_transaction(
    twin: Any, connection: Connection
) -> None:
    bounded = [it._replace(bounded=True) for it in FAST_COMMANDS]
    connection.parser.table = twin.resp.CommandTable(bounded, wrappers=NAMES)
    appends = command(b"APPEND", b"{a}1", b"x") + command(b"APPEND", b"a", b"x")
    batch = connection.batches[2]
    batch.large_rows = {twin.row_codec.data_key(PREFIXES[1], b"a")}
    assert connection.parse(MULTI + appends + EXEC)[0][0] == "COMMAND"
    while connection.resume():
        pass
    batch.large_rows = set()
    before_bytes = connection.parser.reserved_bytes
    assert connection.parse(MULTI + appends + EXEC)[-1] == ("WRITES", 2, 1)
    assert connection.parser.reserved_bytes > before_bytes


def test_a_write_that_returns_a_value_is_not_admitted_with_a_token(connection: Connection) -> None:
    connection.batches[2].large_rows = set()
    for option, kind in ((b"XX", "WRITES"), (b"GET", "COMMAND")):
        data = command(b"ERAFT.ONCE", b"a", b"t", b"SET", b"a", b"x", option)
        assert connection.parse(data)[-1][0] == kind


@pytest.mark.slow
@pytest.mark.parametrize("case", ["slow", "watching", "moved", "queueing"])
def test_no_request_is_admitted_whole_otherwise(connection: Connection, case: str) -> None:
    connection.parser.fast = case != "slow"
    connection.parser.admits_multi = case != "watching"
    connection.parser.queue = connection.resp.WriteBatch(b"", 0) if case == "queueing" else None
    if case == "moved":
        connection.admit[:] = bytes(len(connection.admit))
    assert connection.parse(MULTI + SET + EXEC) == [("COMMAND", [b"MULTI"], 0)]


@pytest.mark.parametrize("limit", [(99, 999, 9), (999, 110, 9), (999, 999, 2)])
def test_the_commands_of_a_transaction_have_the_limits_of_the_connection(
    connection: Connection, limit: tuple[int, int, int]
) -> None:
    connection.parser.limit(*limit)
    items = connection.parse_all([MULTI + command(b"SET", b"a", b"x" * 100) + EXEC])
    assert [item[0] for item in items] == ["COMMAND", "ERROR"]


def test_a_transaction_may_have_any_bytes_where_redis_skips_them(connection: Connection) -> None:
    sloppy = SET.replace(b"\n", b"?").replace(b"x\r", b"x!")
    assert connection.parse(MULTI + sloppy + EXEC)[-1] == ("WRITES", 2, 1)
    assert connection.batched(2) == command(b"_EXEC", b"{a}1", b"", SET)


@pytest.mark.parametrize("data", [b"MULTI\r\n" + SET + EXEC, b"ERAFT.ONCE a token INCR a\r\n"])
def test_inline_commands_are_not_admitted_as_one_request(
    connection: Connection, data: bytes
) -> None:
    assert connection.parse(data)[0][0] == "COMMAND"


@pytest.mark.parametrize(("excess", "kind"), [(0, "WRITES"), (1, "COMMAND")])
@pytest.mark.parametrize("prefix", [(), (b"ERAFT.ONCE", b"a", b"token")])
def test_the_largest_admitted_request_has_the_size_of_a_cached_row(
    connection: Connection, prefix: tuple[bytes, ...], excess: int, kind: str
) -> None:
    overhead = len(command(*prefix, b"SET", b"a", bytes(10_000))) - 10_000
    data = command(*prefix, b"SET", b"a", bytes(limits.CACHED_ROW_BYTES - overhead + excess))
    assert connection.parse(data if prefix else MULTI + data + EXEC)[-1][0] == kind


def test_a_request_with_a_token_is_admitted_once_after_it_has_waited(
    connection: Connection,
) -> None:
    data = command(b"ERAFT.ONCE", b"a", b"token", b"INCR", b"a")
    assert connection.parse(data, reads_pending=True) == []
    assert connection.resume() == [("WRITES", 2, 1)]
    assert connection.parser.buffered_bytes == 0


def test_a_command_that_is_handed_out_gives_a_transaction_no_bucket(connection: Connection) -> None:
    connection.parser.queue = connection.resp.WriteBatch(b"", limits.TRANSACTION_BYTES)
    assert (
        connection.parse(command(b"SET", b"a", bytes(limits.CHEAP_WRITE_BYTES)))[0][0] == "COMMAND"
    )
    assert connection.parser.queue_bucket == -1


@pytest.mark.parametrize(
    ("is_refused", "count"), [(False, 1), (True, 1), (False, limits.RELAY_COUNTED_MESSAGES + 1)]
)
def test_a_relayed_transaction_may_publish(twin, connection, is_refused, count) -> None:
    parser, batches = connection.parser, [twin.resp.WriteBatch(b"", 10_000) for _ in range(2)]
    parser.tag, parser.relayed = b"{db1}", tuple(batches)
    parser.log_message = lambda args, tag: None if is_refused else [b"_PUBLISH", tag, *args[1:]]
    messages = command(b"publish", b"c", b"m") * count
    items = parser.feed_and_parse(MULTI + messages + SET + EXEC, False)
    if is_refused or count > 1:
        assert (items[0][1], batches[0].count) == ([b"MULTI"], 0)
        return
    logged = command(b"_PUBLISH", b"{db1}", b"c", b"m") + command(b"SET", b"{db1}{a}1", b"x")
    assert items[0][1] == b"+OK\r\n+QUEUED\r\n+QUEUED\r\n"
    assert batches[0].commands == command(b"_EXEC", b"{db1}{a}1", b"", logged)
    assert connection.calls[b"PUBLISH"] == (1, 0, 0)


def test_in_cluster_mode_a_transaction_that_publishes_is_handed_out(connection: Connection) -> None:
    parser = connection.parser
    parser.log_message = lambda args, tag: [b"_PUBLISH", tag, *args[1:]]
    items = parser.feed_and_parse(MULTI + SET + command(b"PUBLISH", b"c", b"m") + EXEC, False)
    assert items[0][1] == [b"MULTI"]
