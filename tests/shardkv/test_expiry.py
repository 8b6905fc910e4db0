"""Times to live: two clocks, the expiry index, and expired keys that never come back."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft._shared import pending_replies
from eraft.shardkv.shard_state_machine import ClockBehind
from eraft.storage import rows as layout
from tests.shardkv.group import START_MS, Group

S = 1000


def indexed_times(group: Group) -> list[int]:
    """The times of all expiry index entries, which are whole seconds."""
    return [int.from_bytes(key[1:9], "big") for key in group.dump() if key[0] == layout.EXPIRY]


def test_relative_times_count_from_the_entry(group: Group) -> None:
    for args, expiry_ms in [
        (["SET", "k", "v", "EX", 10], 10 * S),
        (["SET", "k", "v", "PX", 1500], 1500),
        (["SETEX", "k", 20, "v"], 20 * S),
        (["PSETEX", "k", 7, "v"], 7),
        (["EXPIRE", "k", 30], 30 * S),
        (["PEXPIRE", "k", 31], 31),
        (["GETEX", "k", "EX", 40], 40 * S),
        (["GETEX", "k", "PX", 41], 41),
    ]:
        assert not isinstance(group.execute(*args), resp.ReplyError)
        assert group.execute("PEXPIRETIME", "k") == START_MS + expiry_ms
        assert indexed_times(group) == [layout.expiry_index_ms(START_MS + expiry_ms)]


def test_time_to_live_counts_down_in_an_idle_group(group: Group) -> None:
    group.execute("SET", "k", "v", "EX", 10)
    assert (group.execute("TTL", "k"), group.execute("PTTL", "k")) == (10, 10 * S)
    group.wall_ms += 1500
    assert (group.execute("TTL", "k"), group.execute("PTTL", "k")) == (9, 8500)
    assert group.state_machine.clock_ms == START_MS
    group.wall_ms -= 5000
    assert group.execute("PTTL", "k") == 10 * S


def test_no_reply_depends_on_a_key_between_the_clocks(group: Group) -> None:
    group.execute("MSET", "{k}", "v", "{k}2", "w")
    group.execute("PEXPIRE", "{k}", 100)
    state_machine = group.state_machine
    for args in (
        [b"GET", b"{k}"],
        [b"MGET", b"{k}2", b"{k}"],
        [b"EXISTS", b"{k}2", b"{k}"],
        [b"TOUCH", b"{k}"],
        *([name, b"{k}"] for name in (b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME")),
        *([name, b"{k}"] for name in (b"STRLEN", b"TYPE")),
        [b"GETRANGE", b"{k}", b"0", b"-1"],
    ):
        before = state_machine.read(args, START_MS, START_MS + 99, pending_replies.Counts())
        with pytest.raises(ClockBehind):
            state_machine.read(args, START_MS, START_MS + 100, pending_replies.Counts())
        after = state_machine.read(args, START_MS + 100, START_MS + 100, pending_replies.Counts())
        assert after == state_machine.read(args, START_MS + 100, 0, pending_replies.Counts())
        assert after != before


def test_a_key_seen_expired_never_reappears(group: Group) -> None:
    group.execute("SET", "k", "v", "PX", 100)
    group.wall_ms += 100
    assert group.execute("GET", "k") is None
    group.wall_ms -= 100
    assert group.execute("GET", "k") is None
    assert group.execute("SET", "k", "w", "XX") is None
    assert group.entry([b"INCR", b"k"]) == [1]


@pytest.mark.parametrize(
    ("args", "reply"),
    [
        (["GETDEL", "k"], None),
        (["GETSET", "k", "n"], None),
        (["GETEX", "k"], None),
        (["SETNX", "k", "n"], 1),
        (["SET", "k", "n", "XX"], None),
        (["SET", "k", "n", "GET"], None),
        (["INCR", "k"], 1),
        (["INCRBYFLOAT", "k", "1.5"], b"1.5"),
        (["APPEND", "k", "x"], 1),
        (["SETRANGE", "k", 1, "x"], 2),
        (["DEL", "k"], 0),
        (["PERSIST", "k"], 0),
        (["EXPIRE", "k", 10], 0),
        (["MSETNX", "k", "n"], 1),
    ],
)
def test_to_a_write_an_expired_key_does_not_exist(
    group: Group, args: list[str | int], reply: object
) -> None:
    group.execute("SET", "k", "5", "PX", 100)
    group.wall_ms += 100
    assert group.execute(*args) == reply
    if reply is not None and args[0] not in ("DEL", "PERSIST", "EXPIRE"):
        assert group.execute("TTL", "k") == -1
    value = group.execute("GET", "k")
    group.wall_ms += S
    group.expire_due()
    assert group.execute("GET", "k") == value
    assert indexed_times(group) == []


def test_an_index_entry_follows_its_expiry_time(group: Group) -> None:
    group.execute("SET", "k", "v", "EX", 1)
    group.execute("PEXPIRE", "k", 2000)
    assert indexed_times(group) == [START_MS + 2000]
    group.execute("INCR", "n")
    group.execute("PERSIST", "k")
    assert indexed_times(group) == []
    group.execute("SET", "k", "v", "EX", 3)
    group.execute("SET", "k", "v", "EX", 4, "KEEPTTL")
    group.execute("DEL", "k")
    assert indexed_times(group) == []


def test_what_is_due_is_deleted_by_the_log(group: Group) -> None:
    for n in range(25):
        group.execute("SET", n, "v", "EX", 100 + n)
    group.execute("SET", "stays", "v")
    group.wall_ms += 99 * S
    assert group.state_machine.due(group.wall_ms, 10) == []
    assert group.state_machine._data.expiries.next_ms == START_MS + 100 * S
    group.wall_ms += 20 * S
    first = group.state_machine.due(group.wall_ms, 10)
    assert len(first) == 10
    assert first == group.state_machine.due(group.wall_ms, 10)
    assert group.expire_due() == 20
    assert group.execute("DBSIZE") == 6
    assert len(indexed_times(group)) == 5
    assert group.state_machine._data.expiries.next_ms == START_MS + 120 * S
    group.execute("SET", "sooner", "v", "PX", 0 + 1)
    assert group.state_machine._data.expiries.next_ms == group.wall_ms + S
    group.wall_ms += 1000 * S
    group.expire_due()
    assert group.execute("KEYS", "*") == [b"stays"]
    assert [key[0] for key in group.dump()].count(layout.DATA) == 1
    assert indexed_times(group) == []


def test_a_stale_index_entry_deletes_only_itself(group: Group) -> None:
    group.execute("SET", "k", "v", "EX", 1)
    group.execute("SET", "k", "w")
    group.execute("SET", "j", "v", "EX", 1)
    group.execute("SET", "j", "v")
    group.execute("PEXPIRE", "j", 5000)
    assert indexed_times(group) == [START_MS + 1000, START_MS + 1000, START_MS + 5000]
    group.wall_ms += 1000
    assert group.expire_due() == 2
    assert indexed_times(group) == [START_MS + 5000]
    assert (group.execute("GET", "k"), group.execute("PTTL", "j")) == (b"w", 4000)


def test_a_later_expiry_time_keeps_the_old_entry_which_finds_the_key_alive(group: Group) -> None:
    group.rows.late_expiries = True
    for _ in range(3):
        group.wall_ms += 2000
        group.execute("SET", "k", "v", "EX", 10)
        group.execute("EXPIRE", "k", 11)
    assert indexed_times(group) == [START_MS + 12_000]
    group.wall_ms = START_MS + 12_000
    assert group.expire_due() == 1
    assert indexed_times(group) == [START_MS + 17_000]
    group.execute("PEXPIRE", "k", 100)  # an earlier one needs an index entry of its own
    assert indexed_times(group) == [START_MS + 13_000]
    group.wall_ms += 1000
    group.expire_due()
    assert (group.execute("DBSIZE"), indexed_times(group)) == (0, [])


def test_the_index_entry_of_an_earlier_release_makes_way_for_a_rounded_one(group: Group) -> None:
    group.execute("SET", "k", "v", "PX", 1500)
    row_key = codec.data_key(group.rows.data_prefix, b"k")
    rounded, exact = (
        layout.expiry_key(group.rows.generation, START_MS + after_ms, row_key)
        for after_ms in (2000, 1500)
    )
    group.rows.discard(rounded)
    group.rows.rows[exact] = b""
    group.execute("PEXPIRE", "k", 1800)  # within the same second: there should be an index entry
    assert indexed_times(group) == [START_MS + 1500]
    group.wall_ms += 1600
    assert group.expire_due() == 1
    assert indexed_times(group) == [START_MS + 2000]
    group.wall_ms += 400
    assert group.expire_due() == 1
    assert indexed_times(group) == []
    assert group.execute("DBSIZE") == 0


def test_an_index_entry_that_fires_too_early_changes_nothing(group: Group) -> None:
    group.execute("SET", "k", "v", "PX", 100)
    before = group.dump()
    row_key = codec.data_key(b"", b"k")
    args = [b"_EXPIRE", b"%d" % int.from_bytes(row_key[:2], "big"), row_key]
    assert group.entry([*args, b"%d" % (START_MS + 100)]) == [0]
    assert group.entry([*args, b"%d" % START_MS]) == [0]
    before[b"\x01applied"] = group.dump()[b"\x01applied"]
    assert group.dump() == before


@pytest.mark.parametrize("args", [[], [b"1"], [b"1", b"k", b"x"], [b"1", b"k", b"-1"]])
def test_malformed_expire(group: Group, args: list[bytes]) -> None:
    assert isinstance(group.entry([b"_EXPIRE", *args])[0], resp.ReplyError)


def test_the_clock_only_moves_forward(group: Group) -> None:
    group.wall_ms += 50
    assert group.entry([b"_TICK"]) == [resp.OK]
    assert group.state_machine.clock_ms == START_MS + 50
    group.wall_ms -= 40
    group.execute("SET", "k", "v", "PX", 10)
    assert group.state_machine.clock_ms == START_MS + 50
    assert group.execute("PEXPIRETIME", "k") == START_MS + 60


def test_the_largest_expiry_time(group: Group) -> None:
    group.execute("SET", "k", "v")
    assert group.execute("PEXPIREAT", "k", 2**63 - 1) == 1
    assert group.execute("EXPIRETIME", "k") == (2**63 - 1 + 500) // 1000
    assert group.state_machine.due(group.wall_ms, limits.EXPIRE_BATCH) == []
