"""Entry payloads, and the fast-path writes that compiled code applies by itself."""

import random
import struct
from dataclasses import dataclass
from typing import Any

import pytest

from eraft import limits
from eraft._core.kv import apply as compiled
from eraft._impl import row_codec as codec
from eraft.errors import InvariantViolation
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.hot.parsing import BUCKETS, command

STAMP = struct.pack("<Q", 1_700_000_000_000)


@dataclass
class Entry:
    """See `eraft._pure.kv.apply.Entry`."""

    payload: bytes
    served: bytes = b"\1" * BUCKETS
    index: int = 5
    offset: int = 8
    left_bytes: int = limits.REPLY_SIZE_BYTES
    room_bytes: int = limits.ENTRY_REPLY_BYTES
    weighed: tuple = ()
    weighs_all: bool = False
    begun: Any = None
    tag: bytes = b""
    tickets: Any = None
    epoch_of: Any = None


def test_the_commands_follow_the_timestamp(twin: Any) -> None:
    assert twin.apply.COMMANDS_OFFSET == 8


def test_timestamp(twin: Any) -> None:
    assert twin.apply.timestamp(STAMP + b"rest") == 1_700_000_000_000
    assert twin.apply.timestamp(bytearray(b"\xff" * 8)) == 2**64 - 1
    with pytest.raises(InvariantViolation, match="only 7 bytes"):
        twin.apply.timestamp(STAMP[:7])


def test_read_command(twin: Any) -> None:
    commands = [
        [b"_OWN", b"3", b"0", b"16383"],
        [b"SET", b"k\r\n", b""],
        [b"MSET", *[b"%d" % i for i in range(30)]],
    ]
    payload = STAMP + b"".join(command(*args) for args in commands)
    offset = 8
    for args in commands:
        found, offset = twin.apply.read_command(payload, offset)
        assert found == args
    assert offset == len(payload)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "offset"),
    [
        (b"", 8),
        (b"SET a b\r\n", 8),
        (b"*0\r\n", 8),
        (b"*-1\r\n", 8),
        (b"*01\r\n$1\r\nx\r\n", 8),
        (b"*1", 8),
        (b"*1\r\n", 12),
        (b"*2\r\n$1\r\nx\r\n", 19),
        (b"*1\r\nx1\r\nx\r\n", 12),
        (b"*1\r\n$01\r\nx\r\n", 12),
        (b"*1\r\n$-1\r\n", 12),
        (b"*1\r\n$2\r\nx\r\n", 16),
        (b"*1\r\n$1\r\nxyz", 16),
        (b"*1\r\n$1\r\nx\r", 16),
        (b"*1\r\n$999999999999999999\r\nx\r\n", 33),
        (b"*1\r\n$9999999999999999999\r\nx\r\n", 12),
        (b"*999999999999999999\r\n$1\r\nx\r\n", 36),
    ],
)
def test_a_malformed_entry_breaks_an_invariant(twin: Any, data: bytes, offset: int) -> None:
    with pytest.raises(InvariantViolation, match=f"not at byte {offset} of its payload"):
        twin.apply.read_command(STAMP + data, 8)


@pytest.mark.parametrize("offset", [-1, 100])
def test_no_command_outside_the_payload(twin: Any, offset: int) -> None:
    with pytest.raises(InvariantViolation, match=f"not at byte {offset}"):
        twin.apply.read_command(STAMP + command(b"X"), offset)


# Fast-path writes


@pytest.fixture
def rows() -> ReplicaRows:
    """Return rows with `n`, a number, and `large`, whose value is too large for compiled code."""
    found = ReplicaRows(MemoryStore(), 1)
    found.load_keys(1)
    large = b"x" * limits.CACHED_ROW_BYTES
    assert applied(found, command(b"MSET", b"n", b"7", b"large", large)) == [b"OK"]
    return found


def applied(rows: ReplicaRows, commands: bytes, **entry: Any) -> list[Any]:
    """Return the replies to the commands that compiled handlers have applied."""
    replies: list[Any] = []
    found = Entry(STAMP + commands, **entry)
    compiled.apply_fast_path(rows, found, 1000, replies, limits.APPLY_WORK_BYTES)
    assert (found.offset == len(found.payload)) == (len(replies) == commands.count(b"*"))
    return replies


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "reply"),
    [
        (b"SET n 1", b"OK"),
        (b"SET n 1 ex 5 NX GET", b"7"),
        (b"SET n 1 XX KEEPTTL", b"OK"),
        (b"SETEX n 5 1", b"OK"),
        (b"PSETEX n 5 1", b"OK"),
        (b"SETNX n 1", 0),
        (b"GETSET n 1", b"7"),
        (b"GETDEL n", b"7"),
        (b"GETEX n PX 5", b"7"),
        (b"APPEND n 1", 2),
        (b"INCR n", 8),
        (b"DECR n", 6),
        (b"INCRBY n -10", -3),
        (b"DECRBY n 10", -3),
        (b"DEL n m large", 2),
        (b"UNLINK n", 1),
        (b"MSET n 1 m 2", b"OK"),
        (b"MSETNX m 1 l 2", 1),
        (b"EXPIRE n 5", 1),
        (b"PEXPIRE n 5", 1),
        (b"PERSIST n", 0),
        (b"_PUT n 5 1", b"OK"),
        (b"_EXPIRE 5 123456 5", 0),
    ],
)
def test_fast_path_writes_have_compiled_handlers(
    rows: ReplicaRows, text: bytes, reply: Any
) -> None:
    assert applied(rows, command(*text.split())) == [reply]


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        *(b"SET n", b"SETX n 1", b"GET n 1", b"_TICK", b"set n 1", b"INCR n 1"),
        *(b"SET n 1 PERSIST", b"SET n 1 NX XX", b"SET n 1 EX", b"SET n 1 E 5"),
        *(b"SET n 1 EX 0", b"SET n 1 EX 12345678901", b"SETEX n 05 1", b"SETEX n 5x 1"),
        *(b"GETEX n KEEPTTL", b"GETEX n GET", b"GETEX n NX", b"EXPIRE n -1"),
        *(b"INCRBY n x", b"INCRBY n 01", b"INCRBY n -", b"INCRBY n -0", b"INCRBY n " + b"1" * 19),
        *(b"INCR large", b"GETSET large 1", b"APPEND large 1", b"EXPIRE large 1", b"GETDEL large"),
        *(b"MSET n 1 m", b"MSETNX m 1 l", b"MSET" + b" n 1" * 512, b"DEL" + b" n" * 1024),
        *(b"_PUT n 0 1", b"_PUT n 9223372036854775808 1", b"_EXPIRE 5 12345 5"),
        *(b"_EXPIRE 5 123456 -5", b"_EXPIRE 5 \xff23456 5"),
    ],
)
def test_python_does_what_is_rare(rows: ReplicaRows, text: bytes) -> None:
    before = dict(rows.rows), rows.digest, rows.size_hint, rows.key_index.count(b"\1" * BUCKETS, 0)
    good = command(b"SETNX", b"n", b"1")
    assert applied(rows, good + command(*text.split()) + good) == [0]
    after = dict(rows.rows), rows.digest, rows.size_hint, rows.key_index.count(b"\1" * BUCKETS, 0)
    assert after == before


@pytest.mark.parametrize(
    "wrong",
    [
        b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$2\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$1\r\n1\r",
        b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$1\r\n1xx",
        b"*3\r\n$3\r\nSET\r\n$3\r\nfooxx$1\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$03\r\nfoo\r\n$1\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$-1\r\nfoo\r\n$1\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$999999999999999999\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$99999999999999999999\r\n1\r\n",
        b"*3\r\n$3\r\nSET\r\n$",
        b"*3\r\n",
        b"SET foo 1\r\n",
    ],
)
def test_stops_at_what_is_malformed(rows: ReplicaRows, wrong: bytes) -> None:
    good = command(b"SET", b"foo", b"1")
    for rest in (b"", good):
        entry = Entry(STAMP + good + wrong + rest)
        compiled.apply_fast_path(rows, entry, 0, None, 1)
        compiled.apply_fast_path(rows, entry, 0, None, limits.APPLY_WORK_BYTES)
        assert entry.offset == 8 + len(good)


@pytest.mark.parametrize("state", [0, 2, 255])
def test_only_keys_of_served_buckets(rows: ReplicaRows, state: int) -> None:
    served = bytearray(b"\1" * BUCKETS)
    served[12182] = state  # CLUSTER KEYSLOT foo
    commands = [command(b"SET", key, b"1") for key in (b"bar", b"foo", b"bar")]
    assert applied(rows, b"".join(commands), served=served) == [b"OK"]


def test_nothing_is_decided_before_the_keys_are_loaded() -> None:
    rows = ReplicaRows(MemoryStore(), 1)
    known = command(b"SET", b"a", b"1") + command(b"MSET", b"b", b"1")
    for text in (b"SETNX a 1", b"SET a 1 NX", b"DEL a", b"DEL a b", b"SETEX a 1 1", b"INCR a"):
        assert applied(rows, known + command(*text.split())) == [b"OK", b"OK"]


def test_values_in_replies_have_a_limit(rows: ReplicaRows) -> None:
    commands = command(b"GETSET", b"n", b"1234") * 5
    assert applied(rows, commands, left_bytes=9) == [b"7", b"1234", b"1234"]


def test_a_run_ends_with_the_work_of_its_turn(rows: ReplicaRows) -> None:
    one = command(b"APPEND", b"n", b"x" * 100)
    entry = Entry(STAMP + one * 100)
    replies: list[Any] = []
    while entry.offset < len(entry.payload):
        before = entry.offset, rows.work_bytes
        compiled.apply_fast_path(rows, entry, 0, replies, 20_000)
        assert entry.offset > before[0]
        assert rows.work_bytes - before[1] < 20_000 + 2 * 10_000 + 100
    assert replies == [1 + 100 * count for count in range(1, 101)]


def test_a_transaction_is_left_to_python_after_the_work_of_a_turn(rows: ReplicaRows) -> None:
    applied(rows, command(b"SET", b"n", bytes(16_000)))
    entry = Entry(STAMP + command(b"_EXEC", b"n", b"", command(b"EXPIRE", b"n", b"5") * 2000))
    compiled.apply_fast_path(rows, entry, 0, None, limits.APPLY_WORK_BYTES)
    assert entry.begun
    assert rows.work_bytes < 2 * limits.APPLY_WORK_BYTES


def test_values_that_are_only_read_are_work_too(rows: ReplicaRows) -> None:
    applied(rows, command(b"SET", b"n", bytes(1000)))
    entry = Entry(STAMP + command(b"GETEX", b"n") * 100)
    replies: list[Any] = []
    compiled.apply_fast_path(rows, entry, 0, replies, 20_000)
    assert len(replies) == 20


def test_a_large_row_that_is_set_again_and_again_counts_once(rows: ReplicaRows) -> None:
    before = rows.size_hint
    applied(rows, 3 * command(b"SET", b"foo", bytes(1000)))
    assert rows.size_hint - before < 2000
    applied(rows, command(b"DEL", b"foo"))
    assert rows.size_hint - before < 1000


def test_many_entries_have_the_effect_of_one_after_the_other(twin: Any) -> None:
    rng = random.Random(7)
    log, alone, together = (
        twin.entry_log.EntryLog(),
        *(ReplicaRows(MemoryStore(), 1) for _ in range(2)),
    )
    for index in range(1, 60):
        sets = (command(b"SET", b"%d" % rng.randrange(50), b"x" * index) for _ in range(index % 4))
        payload = struct.pack("<Q", rng.randrange(9)) + b"".join(sets)
        log.append(1, 0, payload)
        twin.apply.apply_fast_path(alone, Entry(payload, index=index), 0, None, 1 << 20)
    index, clock_ms = 1, 0
    while index < 60:
        before_bytes, first = together.work_bytes, index
        run, entry = log.slice(index, 59, 1 << 20)[0], Entry(b"", index=0)
        index, size, _, clock_ms, _ = twin.apply.apply_entries(
            together, entry, index, run, clock_ms, None, 1000
        )
        assert size == len(log.slice(first, index - 1, 1 << 20)[0])
        assert together.work_bytes - before_bytes < 1000 + 3 * 60
        if entry.index == index:  # the work has ended in it
            twin.apply.apply_fast_path(together, entry, clock_ms, None, 1 << 20)
            index += 1
    assert (together.rows, together.digest) == (alone.rows, alone.digest)
    assert together.size_hint == alone.size_hint
    assert clock_ms == 8


@pytest.mark.parametrize(
    ("kind", "payload"),
    [(1, b""), (3, STAMP), (0, STAMP[:7]), (0, STAMP + command(b"_TICK"))],
)
def test_a_run_of_entries_ends_before_one_that_takes_the_slow_path(
    twin: Any, rows: ReplicaRows, kind: int, payload: bytes
) -> None:
    good = STAMP + command(b"SET", b"a", b"1")
    log = twin.entry_log.EntryLog()
    for entry_kind, entry_payload in ((0, good), (kind, payload), (0, good)):
        log.append(1, entry_kind, entry_payload)
    first = log.slice(1, 1, 1 << 20)[0]
    entry = Entry(b"", index=0)
    run, replies = log.slice(1, 3, 1 << 20)[0], []
    done = twin.apply.apply_entries(rows, entry, 1, run, 0, replies, 1 << 20)
    assert done == (2, len(first), rows.digest, 1_700_000_000_000, 0)
    assert replies == [b"OK"]
    assert (entry.index == 2) == (len(payload) > 8)
    assert entry.index != 2 or (entry.payload, entry.offset) == (payload, 8)


def test_the_digest_of_a_run_has_no_part_of_an_unfinished_entry(
    twin: Any, rows: ReplicaRows
) -> None:
    whole = STAMP + command(b"SET", b"a", b"1")
    log = twin.entry_log.EntryLog()
    log.append(1, 0, whole)
    log.append(1, 0, STAMP + command(b"SET", b"b", b"2") + command(b"_TICK"))
    before = rows.digest
    twin.apply.apply_fast_path(rows, Entry(whole, index=1), 0, None, 1 << 20)
    behind_first, rows.digest = rows.digest, before
    run = log.slice(1, 2, 1 << 20)[0]
    index, _, digest, _, _ = twin.apply.apply_entries(
        rows, Entry(b"", index=0), 1, run, 0, None, 1 << 20
    )
    assert (index, digest) == (2, behind_first)
    assert rows.digest != behind_first


def test_a_row_that_replaces_one_that_waits_is_counted(rows: ReplicaRows) -> None:
    rows.write()
    applied(rows, b"".join(command(b"SET", key, b"1") for key in (b"a", b"b", b"a", b"a")))
    assert (len(rows.rows), rows.replaced) == (2, 2)
    rows.delete(codec.data_key(rows.data_prefix, b"b"))
    assert rows.replaced == 3
    rows.write()
    assert rows.replaced == 0


def test_expiry_index_entries_count_in_the_size_of_what_waits(rows: ReplicaRows) -> None:
    before_bytes, before = rows.size_hint, dict(rows.rows)
    applied(rows, command(b"SETEX", b"new", b"5", b"1"))
    added = rows.rows.items() - before.items()
    assert len(added) == 2
    assert rows.size_hint - before_bytes == sum(len(key) + len(row or b"") for key, row in added)


def test_refuses_senseless_arguments(rows: ReplicaRows) -> None:
    with pytest.raises(ValueError, match="served has 3 bytes"):
        applied(rows, b"", served=b"\1\1\1")
    for offset in (-1, 9):
        with pytest.raises(ValueError, match=f"offset {offset} is outside"):
            applied(rows, b"", offset=offset)


@pytest.mark.parametrize("importing", [False, True])
def test_a_set_is_recorded_for_tracking_unless_a_move_brings_it(twin: Any, importing: bool) -> None:
    rows = ReplicaRows(MemoryStore(), 1)
    rows.load_keys(1)
    rows.changed, rows.importing = [], importing
    entry = Entry(STAMP + command(b"SET", b"k", b"v"))
    twin.apply.apply_fast_path(rows, entry, 0, None, limits.MIB)
    assert entry.offset == len(entry.payload)
    assert rows.changed == ([] if importing else [codec.data_key(rows.data_prefix, b"k")])
