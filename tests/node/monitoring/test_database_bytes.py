"""The estimate of a database's size."""

from random import Random

import pytest

from eraft.node.monitoring.usage import database_bytes
from eraft.storage import rows as layout
from eraft.storage.memory_store import MemoryStore
from eraft.storage.replica_rows import ReplicaRows


@pytest.mark.parametrize(("count", "error"), [(1, 0.001), (20, 0.001), (2000, 0.3)])
def test_rows_that_fill_a_probe_count_with_their_size(count, error):
    store, random, row = MemoryStore(), Random(1), bytes(200_000)
    prefix, _ = layout.bucket_range(1, layout.DATA, 0, 0)
    store.write({prefix + random.randbytes(4) + b"key": row for _ in range(count)})

    def steps():
        yield (yield from database_bytes.estimate(ReplicaRows(store, 1), 0))

    *_, size_bytes = steps()
    assert size_bytes == pytest.approx(count * len(row), rel=error)
