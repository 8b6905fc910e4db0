"""The disk space of deleted rows is freed while the node serves."""

import pytest

from eraft.storage.rocks import RocksStore
from tests.cluster.nodes import Node
from tests.net.serving import serving, until


@pytest.mark.slow
async def test_the_space_of_deleted_ranges_is_freed(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.net.ticker.MEASURE_INTERVAL_S", 0.05)
    monkeypatch.setattr("eraft.net.compactor.COMPACT_INTERVAL_S", 0.05)
    compacted: list[list[tuple[bytes, bytes]]] = []
    compact = RocksStore.compact

    def noted(store: RocksStore) -> None:
        compacted.append(store.deleted)
        compact(store)

    monkeypatch.setattr(RocksStore, "compact", noted)
    async with serving(node.options()) as server:
        for number in range(2):
            server.node.store.write({}, [(b"\xf0%d" % number, b"\xf1")])
            await until(lambda number=number: len(compacted) > number)
    assert compacted[:2] == [[(b"\xf00", b"\xf1")], [(b"\xf01", b"\xf1")]]
