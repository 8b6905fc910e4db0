"""Flushes and compactions of the store while the node serves."""

import logging
from threading import Event

import pytest

from eraft import limits
from eraft.errors import StoreStalled
from eraft.storage.rocks import RocksStore
from tests.cluster.nodes import Node
from tests.net.serving import open_cluster, serving, until

pytestmark = pytest.mark.slow


async def test_a_first_start_logs_nothing_like_a_fault(
    node: Node, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "eraft")
    async with serving(node.options()) as server:
        await open_cluster(server)
        assert {record.levelno for record in caplog.records} == {logging.INFO}
        assert "opened the Raft log" in caplog.text
        assert "recover" not in caplog.text


async def test_state_counts_as_durable_only_after_a_flush_that_succeeds(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.node.disk.flushing.FLUSH_RETRY_S", 0.05)
    flush, done = RocksStore.flush, []

    def refuse_first(store: RocksStore) -> None:
        done.append(bool(done))
        if not done[-1]:
            raise StoreStalled("test")
        flush(store)

    async with serving(node.options()) as server:
        monkeypatch.setattr(RocksStore, "flush", refuse_first)
        durable: list[bool] = []
        server.node.flushing.call_flushed(lambda: durable.append(done[-1]))
        server.shell.schedule()
        await until(lambda: durable)
    assert durable == [True]


async def test_there_is_one_compaction_at_a_time(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, ends = [], Event()

    def compact(_store: RocksStore) -> None:
        begun.append(True)
        ends.wait()

    monkeypatch.setattr(RocksStore, "compact", compact)
    monkeypatch.setattr(RocksStore, "wants_compaction", True)
    async with serving(node.options()) as server:
        for _ in range(3):
            server.shell.disk_work.measure()
        ends.set()
    assert begun == [True]


async def test_rows_that_are_only_in_memory_take_room(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.net.disk_work.BorrowedSpace.estimate", lambda *_: 0)
    monkeypatch.setattr(RocksStore, "unflushed_bytes", 2 * limits.MIB)
    async with serving(node.options()) as server:
        await open_cluster(server)
        server.node.replicas[1].rows.size_hint += limits.MIB
        server.shell.disk_work.measure()
        space = server.node.disk_space
        assert (space.free_bytes - space.room_bytes) // limits.MIB == 3
