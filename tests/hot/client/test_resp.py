"""Parsing: which commands are admitted or handed out, when the parser stops, what it costs."""

import gc
import sys
import time
import tracemalloc
from collections.abc import Callable
from typing import Any

import pytest

from eraft import limits
from eraft._pure.client.inline_commands import HTTP_REFUSAL
from eraft.fast_syntax import ReplyShape
from tests.hot.memory import traced_memory
from tests.hot.parsing import (
    BUCKETS,
    FAST_COMMANDS,
    PREFIXES,
    TIMESTAMP_BYTES,
    VALUE_BYTES,
    Connection,
    command,
    merged,
)

# CLUSTER KEYSLOT: a 15495, b 3300, c 7365, d 11298; so a and c are odd, b and d even.
ODD, EVEN = (b"a", b"c"), (b"b", b"d")
KIB = 1024
VALUE = ReplyShape.VALUE << 8


@pytest.fixture
def connection(twin: Any) -> Connection:
    return Connection(twin.resp)


@pytest.mark.slow
def test_a_parser_in_a_cycle_releases_the_batches_of_buckets(
    connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors: list[object] = []
    monkeypatch.setattr(sys, "excepthook", lambda *error: errors.append(error))
    parser = connection.parser
    parser.redirects = {0: parser}
    del connection.parser, connection.admit, parser
    gc.collect()
    assert not errors


# Redirections


def test_only_fast_path_commands_of_other_nodes_that_the_user_may_call_are_redirected(
    connection: Connection,
) -> None:
    moved = b"-MOVED 1 a:1\r\n"
    connection.parser.table = connection.resp.CommandTable(FAST_COMMANDS, [b"a", b"b"])
    connection.parser.redirects = dict.fromkeys(range(BUCKETS), moved)
    connection.admit[1::2] = bytes(BUCKETS // 2)
    sets = [command(b"SET", key, b"1") for key in (b"a", b"b", b"a", b"c")]
    assert connection.parse(b"".join(sets)) == [
        ("MOVED", [moved], 0),
        ("WRITES", 1, 1),
        ("MOVED", [moved], 0),
        ("COMMAND", [b"SET", b"c", b"1"], 0),
    ]


# Runs


def test_runs_are_by_batch_and_in_order(connection: Connection) -> None:
    data = [
        command(b"SET", b"a", b"1"),
        command(b"SET", b"c", b"2"),
        command(b"INCR", b"a"),
        command(b"SET", b"b", b"3"),
        command(b"DEL", b"a"),
    ]
    assert connection.parse(b"".join(data)) == [
        ("WRITES", 2, 3),
        ("WRITES", 1, 1),
        ("WRITES", 2, 1),
    ]
    assert connection.stopped == "NEED_DATA"
    assert [batch.count for batch in connection.batches[1:]] == [1, 4]
    assert connection.batched(1) == data[3]
    assert connection.batched(2) == b"".join([*data[:3], data[4]])


def test_a_transaction_takes_fast_path_commands_of_one_bucket(connection: Connection) -> None:
    queue = connection.resp.WriteBatch(b"", 1000)
    connection.parser.queue = queue
    data = [command(b"SET", b"a", b"1"), command(b"GET", b"a"), command(b"INCR", b"a")]
    assert connection.parse(b"".join(data)) == [("WRITES", -1, 3)]
    assert connection.parser.queue_bucket == 15495
    for other in (command(b"SET", b"c", b"1"), command(b"APPEND", b"a", b"1")):
        assert connection.parse(other)[0][0] == "COMMAND", "of another bucket, or it copies a value"
    queue.charge(1000)
    assert connection.parse(data[0])[0][0] == "COMMAND", "it is too large"
    assert queue.take(0)[TIMESTAMP_BYTES:] == b"".join(data)
    connection.admit[15495] = 0
    assert connection.parse(data[0])[0][0] == "COMMAND", "another node serves the bucket"
    assert [batch.count for batch in connection.batches[1:]] == [0, 0]


def test_reads_are_row_keys(twin: Any, connection: Connection) -> None:
    keys = (b"a", b"c", b"b", b"a")
    found = connection.parse(b"".join(command(b"GET", key) for key in keys))
    odd, even = PREFIXES[1], PREFIXES[0]
    data_key = twin.row_codec.data_key
    assert found == [
        ("READS", 2 | VALUE, [data_key(odd, b"a"), data_key(odd, b"c")]),
        ("READS", 1 | VALUE, [data_key(even, b"b")]),
        ("READS", 2 | VALUE, [data_key(odd, b"a")]),
    ]
    assert found[1][2][0] == bytes.fromhex("00000001030ce471beeff962")


def test_reads_follow_writes_in_one_call(connection: Connection) -> None:
    data = command(b"SET", b"a", b"1") + command(b"GET", b"a") + command(b"GET", b"c")
    kinds = [item[:2] for item in connection.parse(data, True)]
    assert kinds == []
    assert connection.stopped == "READS_FIRST"
    kinds = [item[:2] for item in connection.resume()]
    assert kinds == [("WRITES", 2), ("READS", 2 | VALUE)]
    assert connection.stopped == "NEED_DATA"


def test_a_write_waits_for_reads_of_this_call(connection: Connection) -> None:
    data = command(b"GET", b"a") + command(b"SET", b"b", b"1") + command(b"PING")
    assert [item[0] for item in connection.parse(data)] == ["READS"]
    assert connection.stopped == "READS_FIRST"
    assert connection.parser.buffered_bytes == len(data) - len(command(b"GET", b"a"))
    assert connection.resume(True) == []
    assert connection.stopped == "READS_FIRST"
    assert connection.resume() == [("WRITES", 1, 1), ("COMMAND", [b"PING"], 0)]
    assert connection.resume() == []
    assert connection.stopped == "NEED_DATA"


@pytest.mark.parametrize("data", [b"set b 1\r\n", b"*3\r\n$3\r\nset\r\n$1\r\nb\r\n$1\r\n1\rx"])
def test_a_write_that_waits_may_be_odd(connection: Connection, data: bytes) -> None:
    assert connection.parse(data, True) == []
    assert connection.stopped == "READS_FIRST"
    assert connection.parser.buffered_bytes == len(data)
    assert connection.parse(b"GET b\r\n", True) == []
    assert [item[:2] for item in connection.resume()] == [("WRITES", 1), ("READS", 1 | VALUE)]
    assert connection.batched(1) == command(b"SET", b"b", b"1")


def test_reads_and_general_commands_do_not_wait(connection: Connection) -> None:
    data = command(b"GET", b"a") + command(b"SET", b"b", b"1", b"PXAT", b"1")
    assert [item[0] for item in connection.parse(data, True)] == ["READS", "COMMAND"]


def test_a_full_batch_stops_its_writes(twin: Any) -> None:
    write = command(b"SET", b"a", b"1")
    connection = Connection(twin.resp, batch_bytes=2 * len(write) - 1)
    assert connection.parse(command(b"SET", b"b", b"1") + 3 * write) == [
        ("WRITES", 1, 1),
        ("WRITES", 2, 2),
    ]
    assert connection.stopped == "BATCH_FULL"
    assert connection.batches[2].full
    assert not connection.batches[1].full
    assert connection.resume() == []
    assert connection.stopped == "BATCH_FULL"
    assert connection.parse(command(b"GET", b"a")) == []
    assert connection.batched(2) == 2 * write
    assert [item[:2] for item in connection.resume()] == [("WRITES", 2), ("READS", 2 | VALUE)]


# What is not admitted


@pytest.mark.slow
@pytest.mark.parametrize(
    "args",
    [
        (b"SET", b"a"),
        (b"GET", b"a", b"b"),
        (b"GET",),
        (b"SE", b"a", b"1"),
        (b"SETX", b"a", b"1"),
        (b"S\xe5T", b"a", b"1"),
        (b"", b"a", b"1"),
        (b"PING",),
        tuple(b"%d" % i for i in range(20)),
    ],
)
def test_other_commands_are_handed_out(connection: Connection, args: tuple[bytes, ...]) -> None:
    rest = command(b"SET", b"a", b"1")
    assert connection.parse(command(*args) + rest) == [("COMMAND", list(args), 0)]
    assert connection.stopped == "COMMAND"
    assert connection.parser.buffered_bytes == len(rest)
    assert connection.resume() == [("WRITES", 2, 1)]


def test_only_admitted_buckets(connection: Connection) -> None:
    data = command(b"SET", b"a", b"1")
    handed_out = [("COMMAND", [b"SET", b"a", b"1"], 0)]
    bucket = 15495
    connection.admit[bucket] = 0
    assert connection.parse(data) == handed_out
    connection.admit[bucket] = 3
    assert connection.parse(data) == handed_out
    connection.batches.append(None)
    assert connection.parse(data) == handed_out
    connection.batches[3] = connection.batches[1]
    assert connection.parse(data) == [("WRITES", 3, 1)]
    assert connection.parse(command(b"SET", b"{a}" * 9, b"1")) == [("WRITES", 3, 1)]
    assert connection.parse(command(b"SET", b"c", b"1")) == [("WRITES", 2, 1)]
    del connection.batches[2:]
    assert connection.parse(command(b"get", b"c")) == [("COMMAND", [b"get", b"c"], 0)]


def test_nothing_is_admitted_when_not_fast(connection: Connection) -> None:
    connection.parser.fast = False
    for args in ([b"SET", b"a", b"1"], [b"GET", b"a"]):
        assert connection.parse(command(*args)) == [("COMMAND", args, 0)]
    assert connection.parse(b"get a\r\n") == [("COMMAND", [b"get", b"a"], 0)]
    connection.parser.fast = True
    assert connection.parse(command(b"SET", b"a", b"1")) == [("WRITES", 2, 1)]


def test_a_key_over_the_limit_is_handed_out(connection: Connection) -> None:
    key = b"{a}" + b"x" * (limits.KEY_SIZE_BYTES - 3)
    assert connection.parse(command(b"SET", key, b"1")) == [("WRITES", 2, 1)]
    for args in ([b"SET", key + b"x", b"1"], [b"GET", key + b"x"]):
        assert connection.parse(command(*args)) == [("COMMAND", args, 0)]


def test_a_write_that_is_not_light_is_handed_out(connection: Connection) -> None:
    room = limits.CHEAP_WRITE_BYTES - len(command(b"SET", b"a", bytes(100_000))) + 100_000
    assert connection.parse(command(b"SET", b"a", bytes(room))) == [("WRITES", 2, 1)]
    value = bytes(room + 1)
    assert connection.parse(command(b"SET", b"a", value)) == [("COMMAND", [b"SET", b"a", value], 0)]
    assert connection.batches[2].count == 1


# Forms


@pytest.mark.slow
@pytest.mark.parametrize(
    "data",
    [
        b"*3\r\n$3\r\nset\r\n$1\r\na\r\n$2\r\nxy\r\n",
        b"*3\r\n$3\r\nsEt\r\n$1\r\na\r\n$2\r\nxy\r\n",
        b"*3\rx$3\ryset\rz$1\r.a--$2\r\rxy\n\n",
        b"set a xy\r\n",
        b" SeT 'a' \"x\\x79\"\n",
    ],
)
def test_the_log_has_the_canonical_form(connection: Connection, data: bytes) -> None:
    assert connection.parse(data) == [("WRITES", 2, 1)]
    assert connection.batched(2) == command(b"SET", b"a", b"xy")


def test_commands_are_handed_out_as_sent(connection: Connection) -> None:
    assert connection.parse(b"ping 'a b'\r\n") == [("COMMAND", [b"ping", b"a b"], 0)]
    assert connection.parse(b"*1\rx$4\ryPiNg--") == [("COMMAND", [b"PiNg"], 0)]


PIPELINE = (
    command(b"SET", b"a", b"\r\n*3\r\n"),
    command(b"set", b"b", b""),
    b"\r\n",
    b"*0\r\n",
    b"set b 'x y'\r\n",
    command(b"GET", b"a"),
    command(b"GET", b"c"),
    command(b"INCR", b"c"),
    command(b"SET", b"a", b"1", b"EX", b"10"),
    command(b"SET", b"a", b"1", b"PXAT", b"1"),
    command(b"DEL", *[b"{a}%d" % i for i in range(12)]),
    b"mset a 1 {a} 2\n",
    command(b"GETRANGE", b"a", b"-5", b"-1"),
    b'ping "a\\x00b"\n',
    command(b"MGET", *[b"%d" % i for i in range(12)]),
    command(b"MGET", *[b"{b}%d" % i for i in range(12)]),
    command(b"EXISTS", b"b"),
    command(b"EXISTS", b"b", b"b"),
    command(b"exists", b"b", b"b"),
    b"*-3\r\n",
    b"get b\r\n",
)


@pytest.mark.slow
def test_every_split_gives_the_same(twin: Any) -> None:
    data = b"".join(PIPELINE)
    whole = Connection(twin.resp)
    expected = merged(whole.parse_all([data]))
    assert [item[0] for item in expected].count("COMMAND") == 3
    entries = [batch.take(7) for batch in whole.batches[1:]]
    for offset in range(1, len(data)):
        connection = Connection(twin.resp)
        pieces = [data[:offset], data[offset:]]
        assert merged(connection.parse_all(pieces)) == expected, f"split at {offset}"
        assert [batch.take(7) for batch in connection.batches[1:]] == entries
        assert connection.parser.buffered_bytes == 0
    for step in range(1, 9):
        connection = Connection(twin.resp)
        pieces = [data[start : start + step] for start in range(0, len(data), step)]
        assert merged(connection.parse_all(pieces)) == expected, f"pieces of {step}"
        assert [batch.take(7) for batch in connection.batches[1:]] == entries


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_any_buffer_will_do(connection: Connection, kind: Any) -> None:
    data = command(b"SET", b"a", b"1") + command(b"GET", b"b")
    assert [item[0] for item in connection.parse(kind(data + data[:5]))] == ["WRITES", "READS"]
    source = bytearray(data[5:])
    connection.parser.feed(kind(source))
    source[:] = b"x" * len(source)
    assert [item[0] for item in connection.resume()] == ["WRITES", "READS"]
    assert connection.batched(2) == 2 * command(b"SET", b"a", b"1")


def test_feed_only_takes(connection: Connection) -> None:
    connection.parser.feed(command(b"SET", b"a", b"1"))
    connection.parser.feed(command(b"PING"))
    assert connection.batches[2].count == 0
    assert connection.resume() == [("WRITES", 2, 1), ("COMMAND", [b"PING"], 0)]


# Limits


def test_limits_of_a_command(twin: Any) -> None:
    connection = Connection(twin.resp, value_bytes=100, command_bytes=260, args=5, line_bytes=64)
    fits = [b"x", b"y" * 100, b"z" * 100]
    assert connection.parse(command(*fits)) == [("COMMAND", fits, 0)]
    size = len(command(*fits, b""))
    assert connection.parse(command(*fits, b"w" * (260 - size - 1)))[0][0] == "COMMAND"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "what"),
    [
        (b"*6\r\n", b"invalid multibulk length"),
        (b"*2\r\n$4\r\nECHO\r\n$101\r\n", b"invalid bulk length"),
        (b"*3\r\n$1\r\nx\r\n" + 2 * (b"$99\r\n%b\r\n" % bytes(99)), b""),
        (
            b"*4\r\n$1\r\nx\r\n" + 2 * (b"$99\r\n%b\r\n" % bytes(99)) + b"$99\r\n",
            b"command too large (limit 260 bytes)",
        ),
        (command(b"SET", b"a", b"x" * 101), b"invalid bulk length"),
        (command(b"SET", b"x" * 100, b"x" * 100), b""),
        (b"x" * 64, b""),
        (b"x" * 65, b"too big inline request"),
        (b"x" * 64 + b"\n", b""),
        (b"x" * 65 + b"\n", b"too big inline request"),
        (b"*" + b"1" * 63, b""),
        (b"*" + b"1" * 64, b"too big mbulk count string"),
        (b"*1\r\n$" + b"1" * 63, b""),
        (b"*1\r\n$" + b"1" * 64 + b"\r\n", b"too big bulk count string"),
    ],
)
def test_beyond_a_limit(twin: Any, data: bytes, what: bytes) -> None:
    for step in (len(data), 1, 7):
        connection = Connection(
            twin.resp, value_bytes=100, command_bytes=260, args=5, line_bytes=64
        )
        pieces = [data[start : start + step] for start in range(0, len(data), step)]
        found = [item for item in connection.parse_all(pieces) if item[0] == "ERROR"]
        assert found == ([("ERROR", b"ERR Protocol error: " + what, 0)] if what else [])
        assert all(type(item[1]) is twin.resp.ReplyError for item in found)


@pytest.mark.parametrize("step", [1, 1000])
def test_another_protocol_is_told_at_once(connection: Connection, step: int) -> None:
    hello = bytes.fromhex("16030100c8010000c40303")  # of TLS; Redis waits for the end of a line
    request = b"POST / HTTP/1.1\r\nHost: a\r\n\r\nSET a 1\r\n"
    for data, what, told in (
        (hello, b"this port speaks no TLS", 0),
        (request, b"this port speaks no HTTP", HTTP_REFUSAL),
    ):
        found = Connection(connection.resp)
        pieces = [data[start : start + step] for start in range(0, len(data), step)]
        items = found.parse_all(pieces)
        assert items == [("ERROR", b"ERR Protocol error: " + what, told)]
    assert connection.parse(b"SET a HTTP/1.1\r\n") == [("WRITES", 2, 1)]


def test_nothing_behind_an_error_takes_effect(connection: Connection) -> None:
    write = command(b"SET", b"a", b"1")
    found = connection.parse(write + b"*2\r\n$4\r\nECHO\r\n" + write)
    assert found == [
        ("WRITES", 2, 1),
        ("ERROR", b"ERR Protocol error: expected '$', got '*'", 0),
    ]
    assert connection.stopped == "BROKEN"
    assert connection.parse(write) == []
    assert connection.resume() == []
    assert connection.batches[2].count == 1
    assert connection.stopped == "BROKEN"


def test_refuses_senseless_settings(twin: Any) -> None:
    resp = twin.resp
    table = resp.CommandTable(())
    with pytest.raises(ValueError, match="admit has 3 bytes"):
        resp.Parser(table, bytearray(3), [], 1, 1, 1, 64)
    with pytest.raises(ValueError, match="a line of 63 bytes"):
        resp.Parser(table, bytearray(BUCKETS), [], 1, 1, 1, 63)


# Cost


def memory_of(work: Callable[[], object]) -> tuple[int, int]:
    """Return the memory that `work` leaves allocated, and its peak."""
    with traced_memory():
        before = tracemalloc.get_traced_memory()[0]
        tracemalloc.reset_peak()
        kept = work()
        gc.collect()  # empties the free lists, which hold more or less, depending on earlier tests
        after, peak = tracemalloc.get_traced_memory()
        del kept
        return after - before, peak - before


def test_an_announcement_costs_nothing(connection: Connection) -> None:
    head = b"*%d\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n" % (100_000, VALUE_BYTES)
    _, maximum = memory_of(lambda: connection.parse(head))
    assert connection.parser.buffered_bytes == len(head)
    assert maximum < 4 * KIB


@pytest.mark.slow
def test_half_a_command_costs_what_has_arrived(connection: Connection) -> None:
    head = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$%d\r\n" % VALUE_BYTES
    piece = bytes(4096)

    def half() -> None:
        connection.parse(head)
        for _ in range(VALUE_BYTES // 4096 // 2):
            connection.parse(piece)

    left, maximum = memory_of(half)
    arrived = connection.parser.buffered_bytes
    assert arrived == len(head) + VALUE_BYTES // 2
    assert left <= 2 * arrived
    assert maximum <= 3 * arrived


@pytest.mark.slow
@pytest.mark.parametrize("rest", [b"", b"*3\r\n$3\r\nSE"])
def test_what_is_parsed_costs_nothing(connection: Connection, rest: bytes) -> None:
    data = command(b"SET", b"a", bytes(VALUE_BYTES)) + 1000 * command(b"PING") + rest

    def parse() -> None:
        connection.parse_all([data[start : start + 5000] for start in range(0, len(data), 5000)])
        connection.batches[2].clear()

    parse()
    connection = Connection(connection.resp)
    left, _ = memory_of(parse)
    assert connection.parser.buffered_bytes == len(rest)
    assert left < 16 * KIB


@pytest.mark.slow
def test_a_parser_that_holds_nothing_has_no_buffer(twin: Any) -> None:
    data = command(b"PING", bytes(3000))

    def parse(connection: Connection) -> None:
        assert connection.parse(data[:-5]) == []
        assert len(connection.parse(data[-5:])) == 1

    parse(Connection(twin.resp))
    connection = Connection(twin.resp)
    assert memory_of(lambda: parse(connection))[0] < KIB


@pytest.mark.slow
def test_a_broken_parser_costs_nothing(connection: Connection) -> None:
    def parse() -> None:
        connection.parse(b"*2\r\n$900000\r\n" + bytes(800_000))
        connection.parse(bytes(100_002) + b"!" + bytes(100_000) + b"\r\n")
        assert connection.stopped == "BROKEN"

    assert memory_of(parse)[0] < 4 * KIB


def cost_of(step: Callable[[], object], count: int) -> tuple[int, int]:
    """Return the calls that so many steps make, and the sum of their peaks of memory.

    Neither shows what compiled code reads, or moves within its buffer: only a clock does.
    """
    calls = allocated_bytes = 0

    def note(_frame: object, event: str, _arg: object) -> None:
        nonlocal calls
        calls += event in ("call", "c_call")

    with traced_memory():
        for _ in range(count):
            before = tracemalloc.get_traced_memory()[0]
            tracemalloc.reset_peak()
            sys.setprofile(note)
            try:
                step()
            finally:
                sys.setprofile(None)
            allocated_bytes += tracemalloc.get_traced_memory()[1] - before
    return calls, allocated_bytes


@pytest.mark.parametrize(
    ("head", "piece"),
    [
        (b"*100001\r\n", b"$1\r\nx\r\n"),
        (b"*100001\r\n$1\r\n", b"x\r\n$1\r\n"),
        (b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1048576\r\n", b"x" * 16),
    ],
)
def test_a_piece_costs_the_same_however_much_has_arrived(
    twin: Any, head: bytes, piece: bytes
) -> None:
    def cost_after(earlier: int) -> tuple[int, int]:
        parser = Connection(twin.resp).parser
        parser.feed_and_parse(head + earlier * piece, False)
        return cost_of(lambda: parser.feed_and_parse(piece, False), 50)

    (few_calls, few_bytes), (calls, allocated_bytes) = cost_after(1), cost_after(3000)
    assert calls <= few_calls
    assert allocated_bytes < few_bytes + 3 * 3000 * len(piece)


def test_a_command_costs_the_same_however_many_follow_it(twin: Any) -> None:
    def cost_before(backlog: int) -> tuple[int, int]:
        parser = Connection(twin.resp).parser
        parser.feed(backlog * ping)
        return cost_of(lambda: (parser.parse(False), parser.feed(ping)), 50)

    ping = b"PING\r\n"
    (few_calls, few_bytes), (calls, allocated_bytes) = cost_before(100), cost_before(100_000)
    assert calls <= few_calls
    assert allocated_bytes < few_bytes + 3 * 100_000 * len(ping)


@pytest.mark.slow
@pytest.mark.timed
@pytest.mark.parametrize(
    ("head", "piece", "count", "end"),
    [
        (b"*100001\r\n", b"$1\r\nx\r\n", 100_000, b"$1\r\nx\r\n"),
        (b"*100001\r\n$1\r\n", b"x\r\n$1\r\n", 100_000, b"x\r\n"),
        (b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1048576\r\n", b"x" * 16, 65_536, b"\r\n"),
    ],
)
def test_dripping_is_not_quadratic(
    connection: Connection, head: bytes, piece: bytes, count: int, end: bytes
) -> None:
    start = time.process_time()
    connection.parse(head)
    for _ in range(count):
        connection.parser.feed_and_parse(piece, False)
    assert connection.parser.buffered_bytes == len(head) + count * len(piece)
    assert len(connection.parse(end)) == 1
    # Reading everything again for each piece would take minutes.
    assert time.process_time() - start < 8


@pytest.mark.slow
@pytest.mark.timed
def test_going_on_is_not_quadratic(connection: Connection) -> None:
    parser, ping = connection.parser, b"PING\r\n"
    backlog = 1_600_000
    start = time.process_time()
    parser.feed(backlog * ping)
    for _ in range(100_000):
        assert len(parser.parse(False)) == 1
        parser.feed(ping)
    assert parser.buffered_bytes == backlog * len(ping)
    assert time.process_time() - start < 8


def test_a_command_that_is_remembered_comes_as_the_same_list(twin: Any) -> None:
    parser, pop = Connection(twin.resp).parser, [b"BLPOP", b"q", b"0"]

    def parsed(*args: bytes) -> list[bytes]:
        return parser.feed_and_parse(command(*args), False)[0][1]

    parser.remember(pop)
    assert parsed(*pop) is pop
    assert parsed(b"BLPOP", b"q", b"1") == [b"BLPOP", b"q", b"1"]
    parser.remember(None)
    assert parsed(*pop) is not pop
