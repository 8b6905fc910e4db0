"""What an index of keys knows, on both implementations."""

import random
from typing import Any

import pytest

from eraft._core.kv import key_index as compiled
from eraft._pure.kv import key_index as pure
from eraft._pure.kv.row_codec import data_key
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.hot.row_bytes import EXPIRY_PREFIX, PREFIX

LAST = BUCKETS - 1
ALL = b"\1" * BUCKETS


def row_key(name: str) -> bytes:
    return data_key(PREFIX, name.encode())


def bucket(name: str) -> int:
    return int.from_bytes(row_key(name)[5:7], "big")


@pytest.fixture
def index(twin: Any) -> Any:
    """An index that knows that there are no keys yet."""
    index = twin.key_index.KeyIndex(PREFIX)
    index.cursor = None
    return index


def test_it_lacks_a_key_only_once_it_is_loaded_so_far(index: Any) -> None:
    index.put(row_key("a"), 0)
    assert [index.lacks(row_key(name)) for name in "ab"] == [False, True]
    index.cursor = row_key("b")
    assert not index.lacks(row_key("b"))


def test_it_knows_the_expiry_times_of_all_keys(index: Any) -> None:
    index.put(row_key("a"), 500)
    index.put(row_key("b"), 0)
    assert [index.expiry_ms(row_key(name)) for name in "abc"] == [500, 0, 0]
    index.put(row_key("a"), 0)
    index.put(row_key("b"), 2**63 - 1)
    assert [index.expiry_ms(row_key(name)) for name in "abc"] == [0, 2**63 - 1, 0]
    index.remove(row_key("b"))
    index.remove(row_key("c"))
    assert [index.expiry_ms(row_key(name)) for name in "abc"] == [0, 0, 0]
    assert index.count(ALL, 0) == 1


def test_due_keys_do_not_count(index: Any) -> None:
    for n in range(10):
        index.put(row_key(f"{{x}}{n}"), n)
    index.put(row_key("{fv}"), 2)
    assert bucket("{x}") // 128 == bucket("{fv}") // 128 != 0
    one = bytes(position == bucket("{x}") for position in range(BUCKETS))
    assert [index.count(one, clock_ms) for clock_ms in (0, 1, 8, 3, 9)] == [10, 9, 2, 7, 1]
    index.remove(row_key("{fv}"))
    for n in range(1, 4):
        index.remove(row_key(f"{{x}}{n}"))
    assert [index.count(ALL, clock_ms) for clock_ms in (0, 4, 9)] == [7, 6, 1]


@pytest.mark.parametrize("kind", [layout.DATA, layout.EXPIRY])
def test_ranges_of_deleted_rows(index: Any, kind: int) -> None:
    names = [str(n) for n in range(200)]
    for name in names:
        index.put(row_key(name), 7)
    first, last = BUCKETS // 3, BUCKETS // 2
    index.drop(*layout.bucket_range(7, kind, first, last))
    left = names
    if kind == layout.DATA:
        left = [name for name in names if not first <= bucket(name) <= last]
        assert 0 < len(left) < len(names)
    assert index.count(ALL, 0) == index.expiring == len(left)
    assert [name for name in names if index.expiry_ms(row_key(name))] == left
    index.drop(*layout.bucket_range(7, kind, last, LAST))
    index.drop(*layout.kind_range(7, kind))
    assert index.count(ALL, 0) == (0 if kind == layout.DATA else len(left))


def test_a_database_is_counted_and_dropped_apart_from_all_other_buckets(index: Any) -> None:
    tags = ("{db0}", "{db4}", "{db15}", "{x}")
    for tag in tags:
        for n in range(500):
            index.put(row_key(f"{tag}{n}"), n % 5, paged=n == 7)
    own = bucket("{db0}")
    wanted = bytes(it == own for it in range(BUCKETS))
    assert [index.count(wanted, clock_ms) for clock_ms in (0, 1, 4)] == [500, 400, 100]
    assert (index.count(ALL, 1), index.expiring, index.sizes(own)) == (1600, 1600, (500, 400))
    for neighbour in (own - 1, own + 1):
        index.drop(*layout.bucket_range(7, layout.DATA, neighbour, neighbour))
    assert index.count(ALL, 0) == 2000
    index.drop(*layout.bucket_range(7, layout.DATA, own, own))
    assert (index.count(ALL, 0), index.sizes(own)) == (1500, (0, 0))
    assert [index.may_be_paged(row_key(f"{tag}7")) for tag in tags] == [False, True, True, True]
    for other in (-1, bucket("{x}"), BUCKETS):
        with pytest.raises(ValueError, match="not that of a database"):
            index.sizes(other)


def test_nothing_is_known_from_the_cursor_on(twin: Any) -> None:
    index = twin.key_index.KeyIndex(PREFIX)
    keys = sorted(row_key(str(n)) for n in range(20))
    assert {index.expiry_ms(key) for key in keys} == {-1}
    for cursor, known in ((keys[10], 10), (keys[10] + b"\0", 11), (keys[11][:-1], 11)):
        index.cursor = cursor
        for key in keys:
            index.put(key, 5)
        assert [index.expiry_ms(key) for key in keys] == [5] * known + [-1] * (20 - known)
        assert index.count(ALL, 0) == known
    index.remove(keys[-1])
    index.remove(keys[0])
    assert index.count(ALL, 0) == 10


def test_wrong_keys_and_buckets_are_refused(index: Any) -> None:
    for key in (EXPIRY_PREFIX + bytes(20), PREFIX, row_key("")[:-1]):
        for ask in (lambda key: index.put(key, 0), index.remove, index.expiry_ms):
            with pytest.raises(ValueError, match="not the key of a DATA row"):
                ask(key)
    for wanted in (b"", ALL[1:], ALL + b"\1"):
        with pytest.raises(ValueError, match=f"wanted has {len(wanted)} bytes"):
            index.count(wanted, 0)


@pytest.mark.slow
@pytest.mark.parametrize("keys", [6, 60, 2000])
def test_both_implementations_agree(keys: int) -> None:
    """All keys are in two buckets and a database, so most changes move others in a table."""
    rng = random.Random(keys)
    ours, theirs = compiled.KeyIndex(PREFIX), pure.KeyIndex(PREFIX)
    ours.cursor = theirs.cursor = None
    names = [row_key(("{0}", "{1}", "{db0}")[n % 3] + str(n)) for n in range(keys)]
    for _ in range(100):
        growing = rng.random()
        for key in rng.choices(names, k=rng.randrange(2 * keys)):
            if rng.random() < growing:
                expiry_ms = rng.choice((0, rng.randrange(1, 1000)))
                ours.put(key, expiry_ms)
                theirs.put(key, expiry_ms)
            else:
                ours.remove(key)
                theirs.remove(key)
        assert [*map(ours.expiry_ms, names)] == [*map(theirs.expiry_ms, names)]
        assert ours.expiring == theirs.expiring == sum(map(bool, map(ours.expiry_ms, names)))
        for clock_ms in (0, rng.randrange(1100), 2000):
            assert ours.count(ALL, clock_ms) == theirs.count(ALL, clock_ms)


def test_a_key_that_is_deleted_is_not_absent_any_longer(twin: Any) -> None:
    """Also while the index is still being filled."""
    index = twin.key_index.KeyIndex(PREFIX)
    hashed = {name: row_key(name)[: layout.NAME_OFFSET] for name in "abc"}
    index.absent.update(dict.fromkeys(hashed.values(), 7))
    index.remove(row_key("a"))
    index.drop(
        *layout.bucket_range(int.from_bytes(PREFIX[:4]), layout.DATA, bucket("b"), bucket("b"))
    )
    assert index.absent == {hashed["c"]: 7}
