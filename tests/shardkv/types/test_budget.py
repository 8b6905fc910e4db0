"""The memory budget is in the log, and a command that exceeds it fails before its first change."""

from collections.abc import Iterator
from typing import Any

import pytest

from eraft import limits
from eraft._impl import apply, hashing, resp
from eraft._pure.kv import apply as pure
from eraft._shared import pending_replies
from eraft.errors import ProtocolError
from eraft.shardkv import group_config
from eraft.shardkv.errors import Aborted
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.types.budget import EXCEEDED
from eraft.shardkv.write_set import new_write_set
from eraft.storage import rows as layout
from tests.shardkv.calling import BUCKET, calls_on
from tests.shardkv.group import WHOLE_SPACE, Group, finish
from tests.shardkv.replicated import Replicated
from tests.shardkv.types.trees import check_trees, make_tiny

NUMBERS = range(1000, 1400)
LIST_BYTES = 11_000
"""What a copy of the list counts, and a little more."""


@pytest.fixture(params=["chosen", "pure"])
def filled(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Group:
    """A group with a key of each type, of many tiny pages. All are in the bucket of scripts."""
    make_tiny(monkeypatch)
    monkeypatch.setattr(limits, "SMALL_CHANGE_PAGES", 10)
    if request.param == "pure":
        monkeypatch.setattr(apply, "apply_fast_path", pure.apply_fast_path)
    assert hashing.bucket_of(b"k") == BUCKET
    group = Group()
    group.execute("RPUSH", "{k}list", *(1000 + it % 2 for it in NUMBERS))
    group.execute("SADD", "{k}set", *NUMBERS)
    group.execute("HSET", "{k}hash", *(it for it in NUMBERS for _ in "fv"))
    group.execute("ZADD", "{k}zset", *(it for it in NUMBERS for _ in "sm"))
    group.entry(*(words(f"XADD {{k}}stream {it} f v") for it in NUMBERS))
    group.execute("XGROUP", "CREATE", "{k}stream", "g", 0)
    group.execute(*words("XREADGROUP GROUP g c COUNT 200 STREAMS {k}stream >"))
    return group


def words(command: str) -> list[bytes]:
    return command.encode().split()


def copies(*names: str) -> list[list[bytes]]:
    return [words(f"COPY {{k}}list {{k}}{name} REPLACE") for name in names]


MANY = " ".join(map(str, NUMBERS[::3]))
GATHERING = [
    "COPY {k}list {k}new",
    "SORT {k}list",
    "SORT_RO {k}zset",
    "SORT {k}list BY nosort STORE {k}new",
    "SUNION {k}set {k}none",
    "SUNIONSTORE {k}new {k}set",
    "SINTERSTORE {k}new {k}set {k}set",
    "SDIFFSTORE {k}new {k}set {k}none",
    "ZUNION 1 {k}zset",
    "ZINTER 1 {k}zset",
    "ZDIFF 1 {k}zset",
    "ZINTERSTORE {k}new 2 {k}zset {k}set",
    "ZDIFFSTORE {k}new 1 {k}zset",
    "ZRANGESTORE {k}new {k}zset 0 -1",
]
CHANGING = [
    "ZREMRANGEBYRANK {k}zset 0 150",
    "ZREMRANGEBYSCORE {k}zset 0 1250",
    "ZPOPMIN {k}zset 150",
    "LREM {k}list 0 1000",
    "SPOP {k}set 150",
    "XGROUP DELCONSUMER {k}stream g c",
    "XAUTOCLAIM {k}stream g other 0 0 COUNT 200",
    f"SREM {{k}}set {MANY}",
    f"HDEL {{k}}hash {MANY}",
    f"XDEL {{k}}stream {MANY}",
]


@pytest.mark.slow
def test_a_command_beyond_the_budget_changes_nothing_and_succeeds_with_a_larger_one(
    filled: Group,
) -> None:
    filled.configure(2000)
    digest = filled.rows.digest
    for command in GATHERING + CHANGING:
        assert filled.execute(*words(command)) is EXCEEDED, command
    assert filled.rows.digest == digest
    filled.configure(limits.MIB)
    for command in GATHERING + CHANGING:
        assert not isinstance(filled.execute(*words(command)), resp.ReplyError), command
    check_trees(filled.dump())


def test_pages_beyond_the_buffer_of_a_compiled_handler_count(
    filled: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SMALL_CHANGE_PAGES", 30)  # above BUFFERED_ROWS, as the real one is
    filled.configure(1)
    assert filled.execute(*words(f"HDEL {{k}}hash {MANY}")) is EXCEEDED


def test_keys_can_be_emptied_with_the_smallest_budget(
    filled: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SMALL_CHANGE_PAGES", 30)  # the tiny trees are high
    filled.configure(1)
    for command in (
        "LTRIM {k}list 150 160",
        "LPOP {k}list 100",
        "ZPOPMIN {k}zset",
        "ZREMRANGEBYRANK {k}zset 0 -1",
        "XTRIM {k}stream MAXLEN 0",
        "XACK {k}stream g 1000",
        "DEL {k}set {k}hash {k}stream",
    ):
        assert not isinstance(filled.execute(*words(command)), resp.ReplyError), command
    filled.sweep()
    assert filled.execute("DBSIZE") == 0


def test_the_pieces_of_a_backup_fit_the_smallest_budget(filled: Group) -> None:
    filled.configure(1)
    piece = ("set", len(NUMBERS), "LAST", *range(500))
    assert filled.execute("ERAFT.FILL", "{k}set", *piece) == len(NUMBERS) + 500


def test_the_roots_of_very_many_keys_count(filled: Group) -> None:
    keys = [f"{{k}}{number}" for number in range(40)]
    for key in keys:
        filled.execute("SADD", key, key)
    filled.configure(2000)
    assert filled.execute("SINTER", *keys) is EXCEEDED
    assert filled.execute("SINTER", *keys[:10]) == []


def test_without_a_logged_budget_commands_are_as_in_protocol_3(filled: Group) -> None:
    filled.rows.budget_bytes = LIST_BYTES
    assert filled.entry(*copies("a", "b", "c")) == [1, 1, 1]
    filled.rows.budget_bytes = 1
    assert filled.execute("LREM", "{k}list", 0, 1000) == 200
    assert filled.entry(*copies("a")) == [
        b"REFUSED one command combines, sorts or copies at most 1073741824 bytes of elements"
    ]


def test_the_writes_of_an_entry_share_the_budget(filled: Group) -> None:
    filled.configure(2 * LIST_BYTES)
    small = words("SORT {k}small STORE {k}sorted")
    filled.execute("RPUSH", "{k}small", 2, 1)
    assert filled.entry(*copies("a", "b", "c"), small) == [1, 1, EXCEEDED, 2]
    assert filled.entry(*copies("c")) == [1]


@pytest.mark.slow
def test_reads_and_failed_commands_use_none_of_it_up(filled: Group) -> None:
    filled.configure(60_000)
    reads = [words("SORT_RO {k}list LIMIT 0 1"), words("SORT {k}list LIMIT 0 1")] * 3
    failing = words("ZUNIONSTORE {k}new 1 {k}zset")
    assert filled.entry(failing, *reads) == [EXCEEDED, *[[b"1000"]] * 6]


@pytest.mark.slow
def test_pages_that_an_entry_changes_again_count_once(filled: Group) -> None:
    filled.configure(40_000)
    changes = [words(f"HSET {{k}}hash {MANY.replace(' ', f' {it} ')} {it}") for it in range(20)]
    assert filled.entry(*changes) == [0] * 20


@pytest.mark.slow
def test_pages_that_an_earlier_entry_has_changed_count_again(filled: Group) -> None:
    """Or a replica that has restarted in between would refuse other commands."""
    filled.configure(40_000)
    for value in "ab":
        change = words(f"HSET {{k}}hash {MANY.replace(' ', f' {value} ')} {value}")
        assert filled.entry(change, *copies("a", "b", "c")) == [0, 1, 1, EXCEEDED]


@pytest.mark.slow
@pytest.mark.parametrize("is_fast", [False, True])
def test_a_script_counts_as_its_entry_will(filled: Group, is_fast: bool) -> None:
    filled.configure(2 * LIST_BYTES)
    calls = calls_on(filled.rows, filled.index + 1, filled.wall_ms, is_fast=is_fast)
    *fitting, last = copies("a", "b", "c")
    assert [calls.call_declared(it) for it in fitting] == [1, 1]
    with pytest.raises(Aborted, match="command_memory_bytes"):
        calls.call_declared(last)
    assert filled.entry(*fitting, last) == [1, 1, EXCEEDED]


@pytest.mark.slow
def test_long_reads_share_one_budget(filled: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    def read() -> Iterator[None]:
        args, counts = words("SORT_RO {k}list LIMIT 0 1"), pending_replies.Counts()
        replies.append((yield from filled.state_machine.read_in_slices(args, 0, counts)))

    monkeypatch.setattr(limits, "READ_WORK_BYTES", 100 * limits.KIB)
    filled.configure(60_000)
    replies: list[Any] = []
    reads = [read(), read()]
    while len(replies) < 2:
        for it in reads:
            next(it, None)
    finish(read())
    assert replies == [EXCEEDED, [b"1000"], [b"1000"]]


# The row


def test_the_row_survives_crashes_snapshots_and_flushall() -> None:
    group = Replicated(WHOLE_SPACE)
    leader, follower = group.replicas
    assert leader.rows.protocol == 3
    group.entry(words("_CONFIG 5 700"), words("_CONFIG 4 500"), [b"FLUSHALL"])
    leader.rows.write()
    leader.store.flush()
    leader.crash(1)
    follower.install(leader)
    with follower.rows.frozen() as frozen:
        for rows in (leader.rows, follower.rows, frozen, new_write_set(leader.rows, 9, 0).rows):
            assert (rows.protocol, rows.budget_bytes) == (5, 500)
    assert not group_config.due(leader.rows, 4, 500, 10)


@pytest.mark.parametrize("args", ["4", "4 0", "3 500", "4 x", "4 500 1"])
def test_a_malformed_config_changes_nothing(group: Group, args: str) -> None:
    digest = group.rows.digest
    assert group.entry(words(f"_CONFIG {args}")) == [b"ERR malformed _CONFIG"]
    assert (group.rows.digest, group.rows.protocol) == (digest, 3)


def test_a_snapshot_with_a_damaged_row_is_refused() -> None:
    with pytest.raises(ProtocolError):
        check_row(bytes((layout.META,)) + b"config", b"short")


def test_a_consumer_without_a_count_gets_what_fits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "SMALL_CHANGE_PAGES", 30)
    group = Group()
    group.configure(1)
    group.entry(*[words("XADD s * job 1")] * 25)
    group.execute(*words("XGROUP CREATE s g 0"))
    reads = group.entry(*[words("XREADGROUP GROUP g c STREAMS s >")] * 3)
    assert [len(reply[0][1]) for reply in reads] == [10, 10, 5]
