"""The pace of compactions, with a real store."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.net.compactor import Compactor
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.storage.rocks import RocksStore
from tests.cli.local import WAIT_S
from tests.sim.opening import opened

BUDGET = DiskBudget.of(NodeOptions(""), 64 * limits.MIB)
ROOM = 1 << 40


@asynccontextmanager
async def full_disk(path: Path) -> AsyncIterator[tuple[Compactor, RocksStore, Node]]:
    node = opened(nodes=1).nodes[1]
    node.on_free_disk(BUDGET.reserve_bytes)
    with closing(RocksStore(str(path), BUDGET.unit_bytes)) as store:
        store.write({b"%d" % it: bytes(1000) for it in range(200)} | {b"l": bytes(2 * limits.MIB)})
        store.flush()
        shell = SimpleNamespace(node=node, fail=pytest.fail)
        with closing(Compactor(shell, store, BUDGET)) as compactor:
            yield compactor, store, node


async def compacts(compactor: Compactor) -> bool:
    """Return whether a piece is due, after that piece and the rest behind it."""
    loop = asyncio.get_running_loop()
    compactor.begin_if_due()
    is_due = compactor.is_running
    async with asyncio.timeout(WAIT_S):
        while compactor.is_running or loop.time() < compactor._rested_s:
            await asyncio.sleep(0.001)
    return is_due


@pytest.mark.slow
async def test_a_full_disk_is_not_compacted_while_a_scan_keeps_its_files(tmp_path: Path) -> None:
    async with full_disk(tmp_path) as (compactor, store, node):
        scan = store.sliced_scan(b"", b"z")
        assert not await compacts(compactor)
        node.on_free_disk(ROOM)
        store.request_compaction()
        assert await compacts(compactor)
        node.on_free_disk(BUDGET.reserve_bytes)
        store.request_compaction()
        assert not await compacts(compactor)
        scan.close()
        assert await compacts(compactor)


@pytest.mark.slow
async def test_compactions_on_suspicion_are_rare_unless_the_node_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.net.compactor.URGENT_PASS_SHARE", 1e-9)
    async with full_disk(tmp_path) as (compactor, store, node):
        assert await compacts(compactor)
        store.write({b"heartbeat": b"1"})
        assert not await compacts(compactor)
        node.turn.throttled = True
        assert await compacts(compactor)
        assert not await compacts(compactor)


@pytest.mark.slow
async def test_the_usual_interval_ends_when_writes_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.net.compactor.COMPACT_INTERVAL_S", 1e9)
    async with full_disk(tmp_path) as (compactor, store, node):
        node.on_free_disk(ROOM)
        for is_due in (True, False):
            store.write({}, [(b"1", b"2")])
            assert await compacts(compactor) == is_due
        node.on_free_disk(BUDGET.reserve_bytes)
        assert await compacts(compactor)


async def test_a_piece_without_room_is_not_repeated_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_store: RocksStore) -> None:
        raise StoreStalled("test")

    monkeypatch.setattr("eraft.net.compactor.COMPACT_INTERVAL_S", 1e9)
    monkeypatch.setattr(RocksStore, "compact", refuse)
    async with full_disk(tmp_path) as (compactor, _, node):
        node.turn.throttled = True
        assert await compacts(compactor)
        assert not await compacts(compactor)
