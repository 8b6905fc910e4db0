"""SCAN, KEYS, DBSIZE, RANDOMKEY and the keys of a slot, over one group and several."""

import cProfile
import itertools
import random
from collections import Counter
from pathlib import Path
from zlib import crc32

import pytest

from eraft import limits
from eraft._impl import IMPL, hashing, resp
from eraft.shardkv import scan
from eraft.shardkv.ownership import Run, State
from eraft.storage.replica_rows import MemoryStore, RocksStore
from eraft.types import BUCKETS
from tests.shardkv.group import Group, finish


def scan_all(group: Group, *options: str | int) -> list[bytes]:
    """Return the keys of all calls of a SCAN together."""
    cursor, found = b"0", list[bytes]()
    while True:
        cursor, keys = group.execute("SCAN", cursor, *options)
        found += keys
        if cursor == b"0":
            return found


def position(key: bytes) -> int:
    return hashing.bucket_of(key) << 32 | crc32(key)


@pytest.mark.parametrize("count", [1, 3, 10, 1000])
def test_a_scan_returns_every_key_once_in_order(group: Group, count: int) -> None:
    names = [b"key%d" % n for n in range(300)] + [b"{tag}%d" % n for n in range(100)]
    for name in names:
        group.execute("SET", name, "v")
    assert scan_all(group, "COUNT", count) == sorted(names, key=position)


def test_a_call_returns_about_count_keys(group: Group) -> None:
    for n in range(100):
        group.execute("SET", n, "v")
    assert [len(group.execute("SCAN", 0, *options)[1]) for options in ((), ("COUNT", 7))] == [10, 7]
    cursor, keys = group.execute("SCAN", 0, "COUNT", 100)
    assert (cursor, len(keys)) == (b"0", 100)
    matching = group.execute("SCAN", 0, "MATCH", "nothing", "COUNT", 60)
    assert matching[0] != b"0"
    assert matching[1] == []


def test_a_cursor_names_a_place() -> None:
    """It means the same to a replica that has not seen the scan, and after changes."""
    names = [b"%d" % n for n in range(200)]
    one, other = Group(), Group()
    for name in names:
        one.execute("SET", name, "v")
        other.execute("SET", name, "v")
    found = list[bytes]()
    cursor = b"0"
    for number in range(1000):
        cursor, keys = (one, other)[number % 2].execute("SCAN", cursor, "COUNT", 3)
        found += keys
        one.execute("SET", f"new{number}", "v")
        other.execute("DEL", found[0])
        if cursor == b"0":
            break
    assert set(names) <= set(found)
    assert max(Counter(found).values()) == 1


def test_keys_of_equal_hashes_go_out_together() -> None:
    rng = random.Random(3)
    seen: dict[int, bytes] = {}
    key = other = b""
    while key == other:
        key = b"{t}" + rng.randbytes(8)
        other = seen.setdefault(crc32(key), key)
    pair = {key, other}
    group = Group()
    for key in [*pair, *(b"{t}x%d" % n for n in range(50))]:
        group.execute("SET", key, "v")
    cursor, together = b"0", 0
    while True:
        cursor, keys = group.execute("SCAN", cursor, "COUNT", 1)
        assert len(set(keys) & pair) in (0, 2)
        together += pair == set(keys)
        if cursor == b"0":
            break
    assert together == 1


def test_the_ends_of_the_key_space(group: Group) -> None:
    assert group.execute("SCAN", (BUCKETS << 32) - 1) == [b"0", []]
    assert group.execute("SCAN", BUCKETS << 32) == [b"0", []]
    assert group.execute("SCAN", 2**64 - 1) == [b"0", []]


def test_a_count_is_bounded(group: Group) -> None:
    commands = [[b"SET", b"%d" % n, b""] for n in range(limits.SCAN_COUNT + 50)]
    group.entry(*commands)
    cursor, keys = group.execute("SCAN", 0, "COUNT", 10**9)
    assert cursor != b"0"
    assert len(keys) == limits.SCAN_COUNT


def test_the_count_of_a_slots_keys_holds_across_slices(group: Group) -> None:
    """Expired keys make a slice read more keys than are needed."""
    names = sorted((b"{t}%d" % n for n in range(4)), key=position)
    group.entry(*([b"SET", name, b"v"] for name in names), [b"PEXPIRE", names[0], b"1"])
    group.wall_ms += 10
    group.entry([b"_TICK"])
    assert group.execute("CLUSTER", "GETKEYSINSLOT", hashing.bucket_of(b"t"), 2) == names[1:3]


def test_expired_keys_do_not_take_a_slice_each(group: Group) -> None:
    group.entry(*([b"SET", b"%d" % n, b"v", b"PX", b"1"] for n in range(50)))
    group.wall_ms += 10
    group.entry([b"_TICK"])
    assert sum(1 for _ in scan.execute([b"RANDOMKEY"], [group.state_machine], 0)) < 10


def test_expired_keys_do_not_count(group: Group) -> None:
    for n in range(10):
        group.execute("SET", f"{{t}}{n}", "v", *(("PX", 100) if n % 2 else ()))
    bucket = hashing.bucket_of(b"t")
    assert group.execute("DBSIZE") == 10
    group.wall_ms += 100
    group.entry([b"_TICK"])
    assert group.execute("DBSIZE") == 5
    assert group.execute("CLUSTER", "COUNTKEYSINSLOT", bucket) == 5
    assert len(group.execute("CLUSTER", "GETKEYSINSLOT", bucket, 100)) == 5
    assert len(group.execute("KEYS", "*")) == len(scan_all(group)) == 5


def test_buckets_that_are_not_owned_do_not_count(group: Group) -> None:
    group.execute("SET", "foo", "v")
    group.execute("SET", "bar", "v")
    foo = hashing.bucket_of(b"foo")
    group.state_machine.ownership.set(Run(foo, foo, State.IMPORTING))
    assert group.execute("KEYS", "*") == scan_all(group) == [b"bar"]
    assert group.execute("DBSIZE") == 1
    assert group.execute("CLUSTER", "COUNTKEYSINSLOT", hashing.bucket_of(b"foo")) == 0


def execute(groups: list[Group], *args: bytes, random_u64: int = 0) -> object:
    return finish(scan.execute(list(args), [group.state_machine for group in groups], random_u64))


@pytest.mark.slow
def test_a_node_scans_the_buckets_in_order_whichever_group_owns_them() -> None:
    """Three groups in one store that own every third bucket, in runs of a few."""
    store = MemoryStore()
    groups = []
    for generation in (1, 2, 3):
        starts = range((generation - 1) * 64, BUCKETS, 192)
        bounds = [arg for n in starts for arg in (b"%d" % n, b"%d" % min(n + 63, BUCKETS - 1))]
        groups.append(Group(store, generation, own=[b"_OWN", b"1", *bounds]))
    names = [b"key%d" % n for n in range(500)]
    for name in names:
        owner = next(g for g in groups if g.state_machine.ownership.served[hashing.bucket_of(name)])
        owner.execute("SET", name, "v")
    names.sort(key=position)
    assert execute(groups, b"DBSIZE") == 500
    assert execute(groups, b"KEYS", b"*") == names
    cursor, found = b"0", list[bytes]()
    rng = random.Random(1)
    for _ in range(1000):
        words = b"SCAN", cursor, b"COUNT", b"9"
        cursor, keys = execute(groups, *words, random_u64=rng.getrandbits(64))  # type: ignore[misc]
        found += keys
        if cursor == b"0":
            break
    assert found == names
    assert execute(groups[:1], b"DBSIZE") < 500  # type: ignore[operator]
    drawn = {execute(groups, b"RANDOMKEY", random_u64=rng.getrandbits(64)) for _ in range(200)}
    assert drawn <= set(names)
    assert len(drawn) > 100
    assert execute([], b"RANDOMKEY") is None
    assert execute([], b"SCAN", b"0") == [b"0", []]


def test_any_cursor_that_is_drawn_lies_between_two_keys(group: Group) -> None:
    names = sorted((b"{tag}%d" % n for n in range(2)), key=position)
    group.entry(*([b"SET", it, b"v"] for it in names))
    first, second = map(position, names)
    gap = second - first
    for random_u64, cursor in ((0, second), (gap - 1, first + 1), (gap, second)):
        reply = execute([group], b"SCAN", b"0", b"COUNT", b"1", random_u64=random_u64)
        assert reply == [b"%d" % cursor, names[:1]]


def test_a_random_key_is_found_wherever_the_search_begins() -> None:
    group = Group(own=[b"_OWN", b"1", b"0", b"99", b"12182", b"12182", b"16000", b"16383"])
    assert execute([group], b"RANDOMKEY", random_u64=2**64 - 1) is None
    group.execute("SET", "foo", "v")
    rng = random.Random(2)
    for random_u64 in [0, 2**64 - 1, *(rng.getrandbits(64) for _ in range(50))]:
        assert execute([group], b"RANDOMKEY", random_u64=random_u64) == b"foo"


def test_scans_pause(group: Group) -> None:
    group.entry(
        *([b"SET", b"%d" % n, b"v", b"PX", b"%d" % (1 + n % 2 * 10**6)] for n in range(900))
    )
    group.wall_ms += 10
    group.entry([b"_TICK"])
    for args in ([b"KEYS", b"none"], [b"SCAN", b"0", b"COUNT", b"1000"]):
        slices = sum(1 for _ in scan.execute(args, [group.state_machine], 0))
        assert slices >= 900 // scan.ROWS_PER_SLICE


def test_a_scan_over_long_keys_pauses_more_often(group: Group) -> None:
    """Reading them and comparing them with a pattern is work."""
    group.entry(*([b"SET", b"%d" % n + b"a" * 60_000, b"v"] for n in range(20)))
    slices = [
        sum(1 for _ in scan.execute(args, [group.state_machine], 0))
        for args in ([b"SCAN", b"0", b"COUNT", b"99"], [b"KEYS", b"*aa*b*"], [b"KEYS", b"*[b]*"])
    ]
    assert slices[0] >= 15
    assert slices[1] >= slices[0] + 15
    assert slices[2] >= slices[1] * 3


@pytest.mark.skipif(IMPL == "python", reason="the twins make calls for each row")
@pytest.mark.parametrize("command", ["KEYS *", "KEYS 1*", "DBSIZE"])
def test_the_interpreter_makes_no_call_for_each_key(group: Group, command: str) -> None:
    group.entry(*([b"SET", b"%d" % n, b"v"] for n in range(2000)))
    group.rows.write()
    started = Group(group.rows.store, own=None)
    with cProfile.Profile() as profile:
        execute([started], *command.encode().split())
    assert sum(entry.callcount for entry in profile.getstats()) < 1000


def test_a_scan_may_be_given_up(group: Group) -> None:
    group.entry(*([b"SET", b"%d" % n, b"v"] for n in range(200)))
    given_up = scan.execute([b"KEYS", b"x"], [group.state_machine], 0)
    next(given_up)
    given_up.close()
    assert group.execute("DBSIZE") == 200


@pytest.mark.parametrize("counted", [["DBSIZE"], ["CLUSTER|COUNTKEYSINSLOT", "", "15891"]])
def test_a_count_after_a_start_reads_the_keys_first(
    counted: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """What is written, deleted and expires meanwhile counts as it is in the end."""
    before = Group()
    before.entry(*([b"SET", b"{t}%d" % n, b"v", b"PX", b"%d" % (5 + n)] for n in range(200)))
    before.rows.write()
    monkeypatch.setattr(limits, "KEYS_LOADED", 7)
    group = Group(before.rows.store, own=None)
    assert scan.count([group.state_machine]) == 7
    slices = scan.execute([word.encode() for word in counted], [group.state_machine], 0)
    for n in range(0, 400, 3):
        next(slices, None)
        group.execute("SET", f"{{t}}{n}", "v")
        group.execute("DEL", f"{{t}}{n + 1}")
        group.execute("SET", f"{{t}}{n + 2}", "v", "PX", 1 + n % 15)
        if n == 150:
            group.rows.write()
        elif n == 201:
            group.execute("FLUSHALL")
    group.wall_ms += 10
    group.entry([b"_TICK"])
    slices = scan.execute([word.encode() for word in counted], [group.state_machine], 0)
    assert finish(slices) == len(group.execute("KEYS", "*")) > 50


def test_keys_behind_large_rows_count_after_a_start(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.execute("MSET", "{t}a", "v", "{t}b", "v")
    group.rows.write()
    monkeypatch.setattr(limits, "ROWS_FETCHED_BYTES", 1)
    assert Group(group.rows.store, own=None).execute("DBSIZE") == 2


def test_keys_that_were_flushed_before_they_were_read_do_not_count(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    before = Group()
    before.entry(*([b"SET", b"%d" % n, b"v"] for n in range(20)))
    before.rows.write()
    monkeypatch.setattr(limits, "KEYS_LOADED", 7)
    group = Group(before.rows.store, own=None)
    group.execute("FLUSHALL")
    assert group.execute("DBSIZE") == 0


@pytest.mark.slow
def test_the_reply_to_keys_is_bounded(group: Group) -> None:
    size_bytes = limits.KEY_SIZE_BYTES
    count = limits.REPLY_SIZE_BYTES // size_bytes
    for n in range(count + 1):
        group.execute("SET", (b"{t}%d" % n).ljust(size_bytes, b"."), "")
        group.rows.write()
    bucket = hashing.bucket_of(b"t")
    for args in (
        ["KEYS", "*"],
        ["SCAN", 0, "COUNT", 10_000],
        ["CLUSTER", "GETKEYSINSLOT", bucket, 10_000],
    ):
        assert isinstance(group.execute(*args), resp.ReplyError)
    assert group.execute("DBSIZE") == count + 1
    assert len(group.execute("CLUSTER", "GETKEYSINSLOT", bucket, count)) == count


def test_keys_among_tombstones_are_found_in_short_slices(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("eraft.storage.sliced_scan.SCAN_TOMBSTONES", 8)
    monkeypatch.setattr(scan, "SCAN_PAUSES", 5)
    store = RocksStore(str(tmp_path))
    store.read_times.clock = itertools.count().__next__  # each step takes long
    group = Group(store)
    names = [b"key%d" % n for n in range(1000)]
    kept = names[::200]
    group.entry(*([b"SET", name, b"v"] for name in names))
    group.rows.write()
    group.entry(*([b"DEL", name] for name in names if name not in kept))
    group.rows.write()
    assert group.execute("SCAN", 0, "COUNT", 1000)[0] != b"0"
    assert scan_all(group) == group.execute("KEYS", "*") == sorted(kept, key=position)
    assert group.execute("RANDOMKEY") in kept
    assert Group(store, own=None).execute("DBSIZE") == len(kept)
    store.close()
