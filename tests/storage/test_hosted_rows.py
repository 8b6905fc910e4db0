"""The rows of a program are one ordered map, in which no key is special."""

from random import Random

import pytest

from eraft import limits
from eraft.storage import hosted_rows, stray_rows
from eraft.storage import rows as layout
from eraft.storage.hosted_rows import DATA_PREFIX
from eraft.storage.replica_rows import MemoryStore, ReplicaRows, RocksStore

END = b"\xff" * 20
BEGINNINGS = (
    *(b"", b"a", b"name", b"\xff\xff\xff\xff", DATA_PREFIX, DATA_PREFIX[:4]),
    layout.prefix_end(DATA_PREFIX),
    *(layout.prefix(it, kind) for it in (0, 1, 2) for kind in (layout.META, layout.DATA)),
    *(layout.applied_key(1), layout.conf_key(2)),
)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_replicas_in_different_generations_are_the_same_map(seed):
    rng, store, model = Random(seed), MemoryStore(), {}
    replicas = [hosted_rows.ReplicaRows(store, generation) for generation in (1, 2)]

    def key():
        return rng.choice(BEGINNINGS) + rng.choice((b"", b"\0", b"x"))

    for step in range(100):
        first, second, choice = key(), key(), rng.random()
        if choice < 0.7:
            model[first] = b"%d" % step
        else:
            end = second if choice < 0.8 else first + b"\0"
            model = {it: row for it, row in model.items() if not first <= it < end}
        for rows in replicas:
            if choice < 0.7:
                rows.put(first, model[first])
            elif choice < 0.8:
                rows.delete_range(first, second)
            else:
                rows.delete(first)
            if rng.random() < 0.2:
                rows.write()
            assert rows.get_many([first, second]) == [model.get(first), rows.get(second)]
            assert rows.get(second) == model.get(second)
            within = sorted(it for it in model.items() if first <= it[0] < second)
            assert [*rows.scan(first, second)] == [*rows.sliced_scan(first, second)] == within
            assert [*rows.scan(b"", END)] == sorted(model.items())
            assert (rows.applied(), rows.conf()) == ((0, 0, 0), None)
        assert replicas[0].digest == replicas[1].digest
    assert {key[:4] for key, _ in store.scan(b"", END)} <= {b"\0\0\0\1", b"\0\0\0\2"}


def write_all_kinds(rows):
    rows.put(rows.data_prefix + b"named", b"1")
    rows.put(b"balance", b"2")
    rows.put(bytes(8), b"3")
    rows.delete(b"absent")
    rows.delete_range(b"from", b"until")
    rows.delete_range(rows.data_prefix + b"z", layout.prefix_end(rows.data_prefix))
    rows.set_meta(b"count", b"4")
    rows.delete_meta(b"conf")


def test_the_digest_is_that_of_releases_which_stored_keys_unchanged():
    old, new = ReplicaRows(MemoryStore(), 1), hosted_rows.ReplicaRows(MemoryStore(), 2)
    for rows in (old, new):
        write_all_kinds(rows)
    assert new.digest == old.digest


@pytest.mark.parametrize("keys", [(b"a", b"b"), (b"user/1", b"user/2")])
def test_the_digest_tells_keys_apart(keys):
    replicas = [hosted_rows.ReplicaRows(MemoryStore(), 1) for _ in keys]
    for rows, key in zip(replicas, keys, strict=True):
        rows.put(key, b"1")
    assert replicas[0].digest != replicas[1].digest


@pytest.mark.parametrize("name", layout.RESERVED_NAMES)
def test_a_program_may_use_the_names_of_the_node(name):
    rows = hosted_rows.ReplicaRows(MemoryStore(), 1)
    rows.set_meta(name, b"the program's")
    rows.set_applied(7, 1, 0)
    assert (rows.meta(name), rows.applied(), rows.conf()) == (b"the program's", (7, 1, 0), None)


def test_frozen_rows_have_the_same_keys():
    rows = hosted_rows.ReplicaRows(MemoryStore(), 1)
    rows.put(b"balance", b"1")
    with rows.frozen() as frozen:
        rows.put(b"balance", b"2")
        assert frozen.get(b"balance") == b"1"


def test_stray_rows_are_adopted_once_and_those_of_eraft_stay(tmp_path):
    store = RocksStore(str(tmp_path))
    old = ReplicaRows(store, 2)
    write_all_kinds(old)
    old.put(b"\xde\xad\xbe\xef\x03like a DATA row", b"5")
    old.set_applied(9, 1, 0)
    old.write()
    own = {layout.meta_key(0, b"users"): b"u", layout.prefix(7, layout.DATA) + b"orphan": b"o"}
    own[layout.applied_key(7)] = layout.encode_applied(1, 1, 0, 0)
    store.write({**own})
    assert [stray_rows.adopt(store, {1, 2}, [2]) for _ in range(2)] == [3, 0]
    rows = hosted_rows.ReplicaRows(store, 2)
    assert dict(rows.scan(b"", END)) == {
        bytes(8): b"3",
        rows.data_prefix + b"named": b"1",
        b"balance": b"2",
        b"\xde\xad\xbe\xef\x03like a DATA row": b"5",
    }
    assert (rows.meta(b"count"), rows.digest) == (b"4", old.digest)
    assert {key: store.get(key) for key in own} == own
    store.close()


def rows_of(store, generation):
    return dict(hosted_rows.ReplicaRows(store, generation).scan(b"", END))


def test_a_new_directory_never_adopts():
    store = MemoryStore()
    stray_rows.adopt(store, set(), [])
    store.write({layout.meta_key(3, b"accounts"): b"the first row of a snapshot"})
    assert stray_rows.adopt(store, {2}, [2]) == 0
    assert rows_of(store, 2) == {}


def test_the_beginning_of_a_snapshot_that_an_earlier_release_left_is_not_adopted():
    store, stray = MemoryStore(), layout.meta_key(4, b"a program's")
    half = bytes(limits.SNAPSHOT_CHUNK_BYTES // 2)
    store.write({layout.meta_key(3, b"a"): half, layout.meta_key(3, b"ab"): half, stray: b"1"})
    stray_rows.adopt(store, {2}, [2])
    assert rows_of(store, 2) == {stray: b"1"}


@pytest.mark.parametrize("seed", range(12))
def test_rows_from_a_snapshot_are_not_overwritten_and_a_crash_loses_no_stray(seed):
    store = MemoryStore()
    strays = {b"row %d" % it: bytes(limits.SLICE_BYTES) for it in range(3)}
    store.write({**strays, layout.prefix(3, layout.PLAIN) + b"row 0": b"the leader's"})
    store.flush()
    stray_rows.adopt(store, {2, 3}, [2, 3])
    store.crash(Random(seed))
    stray_rows.adopt(store, {2, 3}, [2, 3])
    assert rows_of(store, 3) == {b"row 0": b"the leader's"}
    assert rows_of(store, 2) == strays
    assert stray_rows.mixed(store) == {3}
    stray_rows.adopt(store, {2}, [2])  # the number may be used again
    assert stray_rows.mixed(store) == set()
