"""A staged write has the effect of one batch, wherever it is interrupted."""

from itertools import count

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage import rows as layout
from eraft.storage import staging
from eraft.storage.replica_rows import MemoryStore, ReplicaRows, StateStore
from tests.sim.disk import FaultyStore


@pytest.fixture(autouse=True)
def small_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "STAGED_ROWS", 8)
    monkeypatch.setattr(limits, "SLICE_ROWS", 3)


def key(rows: ReplicaRows, number: int, kind: int = layout.PAGE) -> bytes:
    return layout.prefix(rows.generation, kind) + bytes((0, number))


def changed(store: StateStore, generation: int = 1) -> ReplicaRows:
    """Return rows whose overlay has each sort of change, above older rows."""
    rows = ReplicaRows(store, generation)
    for number in range(20):
        rows.put(key(rows, number), b"old")
    rows.set_applied(1, 1, 0)
    rows.write()
    rows.may_stage = True
    rows.marked = [(key(rows, 6), key(rows, 12))]
    rows.discard(key(rows, 11, layout.DIRTY_MARKS[layout.PAGE]))
    rows.delete_range(key(rows, 0), key(rows, 5))
    for number in range(3, 14):
        rows.put(key(rows, number), b"new" * (number % 3) * limits.CACHED_ROW_BYTES)
    rows.delete(key(rows, 7))
    rows.set_applied(2, 1, 0)
    return rows


def content(source: ReplicaRows | StateStore, generation: int = 1) -> dict[bytes, bytes]:
    scan = source.scan(*layout.generation_range(generation))
    return {key[layout.GENERATION_BYTES :]: row for key, row in scan}


def finish(rows: ReplicaRows) -> None:
    while rows.needs_steps:
        rows.write_step()


def before_and_after() -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
    """Return the store before and after the changes are written in one batch."""
    rows = changed(MemoryStore())
    before = content(rows.store)
    rows.may_stage = False
    rows.write()
    return before, content(rows.store)


def test_a_crash_after_any_step_leaves_all_changes_or_none(store: StateStore) -> None:
    outcomes, seen = before_and_after(), []
    for steps in count(1):
        rows = changed(store, steps)
        for _ in range(steps):
            rows.write_step()
        restarted = ReplicaRows(store, steps)
        restarted.recover()
        index = restarted.applied()[0]
        seen.append(index)
        assert (restarted.digest == rows.digest) == (index == 2)
        for number in range(20):
            name = key(rows, number)
            assert restarted.get(name) == outcomes[index - 1].get(name[layout.GENERATION_BYTES :])
        finish(restarted)
        assert not restarted.pending
        assert content(store, steps) == outcomes[index - 1]
        if rows.staging is None:
            break
    assert seen == sorted(seen)
    assert seen.count(1) > 3 < seen.count(2)


def test_between_steps_rows_are_readable_and_count_as_stalled(store: StateStore) -> None:
    rows = changed(store)
    pages = layout.kind_range(1, layout.PAGE)
    expected = dict(rows.scan(*pages))
    while rows.pending:
        with pytest.raises(StoreStalled):
            rows.write()
        rows.write_step()
        assert dict(rows.scan(*pages)) == expected
    assert content(store) == before_and_after()[1]


def test_a_refused_step_is_repeated_and_a_refused_first_one_begins_nothing() -> None:
    store = FaultyStore()
    rows = changed(store)
    while rows.needs_steps:
        before, store.stalls = rows.staging, True
        with pytest.raises(StoreStalled):
            rows.write_step()
        assert rows.staging is before
        store.stalls = False
        rows.write_step()
    assert content(store) == before_and_after()[1]


def test_a_row_that_is_discarded_meanwhile_is_deleted_by_the_next_write() -> None:
    rows = changed(MemoryStore())
    rows.write_step()
    rows.discard(key(rows, 13))
    finish(rows)
    rows.write()
    assert rows.store.get(key(rows, 13)) is None


def test_one_large_value_is_not_staged_but_two_are() -> None:
    rows = ReplicaRows(MemoryStore(), 1)
    rows.may_stage = True
    rows.put(key(rows, 1), bytes(limits.STAGED_BYTES))
    assert not rows.needs_steps
    rows.put(key(rows, 2), bytes(limits.STAGED_BYTES))
    assert rows.needs_steps


def test_a_few_large_rows_fill_a_slice() -> None:
    rows: staging.Rows = dict.fromkeys((b"a", b"b", b"c"), bytes(limits.SLICE_BYTES // 2))
    assert [list(part) for part in staging.cut(rows)] == [[b"a", b"b"], [b"c"]]
