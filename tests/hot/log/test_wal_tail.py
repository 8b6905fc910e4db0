"""The ends of the groups' logs: both implementations, and that they agree."""

import random
from typing import Any

import pytest

from eraft._impl import wal
from eraft._pure.log.entry_log import encode_entry
from eraft.errors import ProtocolError
from tests.hot.twin import Twin

pytestmark = pytest.mark.slow


ENTRY = encode_entry(1, 0, b"payload")
HARD_STATE = bytes(range(24))
SEGMENT = 3
OFFSET = 2 << 20


def group(module: Any, **changes: int) -> Any:
    """The end of a log of 10 entries; the next ones belong to its last row, without changes."""
    row = {"sequence": SEGMENT, "offset": OFFSET - (1 << 20) + 1, "size_bytes": (64 << 10) - 1}
    end = module.LogEnd(10, bytes(24))
    end.rows = [module.Row(first_index=5, last_index=10, item=0, **{"copied": 0} | row | changes)]
    return end


def state(end: Any) -> tuple[Any, ...]:
    names = ("first_index", "last_index", "sequence", "offset", "item", "size_bytes", "copied")
    rows = [tuple(getattr(row, name) for name in names) for row in end.rows]
    return end.last_index, end.hard_state_payload, rows


def test_entries_that_continue_belong_to_the_last_row(twin: Any) -> None:
    ends = {1: group(twin.wal_tail, size_bytes=0), 2: group(twin.wal_tail)}
    items = [
        (1, wal.HARD_STATE, 0, HARD_STATE),
        (1, wal.ENTRIES, 11, ENTRY * 2),
        (2, wal.ENTRIES, 11, ENTRY),
        (1, wal.ENTRIES, 13, ENTRY),
    ]
    assert twin.wal_tail.continue_logs(ends, items, 0, SEGMENT, OFFSET) == 4
    row = ends[1].rows[0]
    assert (ends[1].last_index, row.last_index, row.size_bytes) == (13, 13, 3 * len(ENTRY))
    assert (ends[2].last_index, ends[2].rows[0].last_index) == (11, 11)
    assert (ends[1].hard_state_payload, ends[2].hard_state_payload) == (HARD_STATE, bytes(24))


@pytest.mark.parametrize(
    "changes",
    [{"copied": 1}, {"sequence": SEGMENT - 1}, {"size_bytes": 64 << 10}, {"offset": 1 << 20}],
)
def test_rows_that_do_not_continue(twin: Any, changes: dict[str, int]) -> None:
    end = group(twin.wal_tail, **changes)
    before = state(end)
    items = [(1, wal.ENTRIES, 11, ENTRY)]
    assert twin.wal_tail.continue_logs({1: end}, items, 0, SEGMENT, OFFSET) == 0
    assert state(end) == before


@pytest.mark.parametrize("seed", range(20))
def test_both_implementations_agree_on_random_records(seed: int) -> None:
    rng = random.Random(seed)
    compiled, pure = Twin("cython").wal_tail, Twin("python").wal_tail
    twins = [{gid: group(module, size_bytes=0) for gid in (1, 2)} for module in (compiled, pure)]
    for _ in range(200):
        items = [random_item(rng, twins[1]) for _ in range(rng.randrange(4))]
        found: list[object] = []
        for module, ends in zip((compiled, pure), twins, strict=True):
            try:
                found.append(module.continue_logs(ends, items, 0, SEGMENT, OFFSET))
            except ProtocolError as error:
                found.append(str(error))
        assert found[0] == found[1]
        assert [state(twins[0][gid]) for gid in (1, 2)] == [state(twins[1][gid]) for gid in (1, 2)]


def random_item(rng: random.Random, ends: dict[int, Any]) -> tuple[int, int, int, bytes]:
    gid = rng.choice((1, 1, 1, 2, 2, 3))
    if rng.random() < 0.3:
        return gid, wal.HARD_STATE, 0, rng.randbytes(rng.choice((24, 24, 24, 23)))
    kind = rng.choice((wal.ENTRIES,) * 9 + (1,))
    first_index = (ends[gid].last_index if gid in ends else 0) + rng.choice((0, 1, 1, 1, 1, 2))
    return gid, kind, first_index, (ENTRY * rng.randrange(4))[rng.random() < 0.05 :]
