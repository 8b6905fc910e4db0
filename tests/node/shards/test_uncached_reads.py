"""Fast-path reads of rows that are not in memory."""

import pytest

from eraft import limits
from eraft.node.clients.shard_reads import FastPathReads
from eraft.storage.memory_store import MemoryStore
from tests.sim.opening import opened


@pytest.mark.parametrize(
    ("commands", "replies", "fetched", "slow"),
    [
        (b"GET a\r\nGET none\r\nGET b\r\n", b"$1\r\n1\r\n$-1\r\n$1\r\n2\r\n", [b"a", b"b"], False),
        (b"EXISTS large\r\n", b":1\r\n", [], True),
    ],
)
def test_only_small_rows_that_exist_are_fetched_on_the_fast_path(
    monkeypatch: pytest.MonkeyPatch,
    commands: bytes,
    replies: bytes,
    fetched: list[bytes],
    slow: bool,
) -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    client.send("SET a 1", "SET b 2", "SET large " + "x" * limits.CACHED_ROW_BYTES)
    world.settle()
    client.send("GET a")  # a connection's first read counts as a large one
    world.settle()
    world.nodes[1].writing.write_all()
    keys, slow_reads = [], []
    get, serve = MemoryStore.get, FastPathReads.serve
    monkeypatch.setattr(MemoryStore, "cached", {})
    monkeypatch.setattr(MemoryStore, "get", lambda it, key: keys.append(key[11:]) or get(it, key))
    monkeypatch.setattr(FastPathReads, "serve", lambda *it: slow_reads.append(it) or serve(*it))
    client.received = b""
    client.send(commands)
    world.settle()
    assert (client.received, keys, bool(slow_reads)) == (replies, fetched, slow)
