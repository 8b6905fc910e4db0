"""The threads that prefetch rows from a real database."""

import sys
import threading
from itertools import count
from pathlib import Path

import pytest

from eraft.storage.rocks import RocksStore
from tests.cluster.nodes import Node
from tests.net.serving import Stream, open_cluster, serving


def threads() -> list[threading.Thread]:
    return [it for it in threading.enumerate() if it.name.startswith("eraft-prefetch")]


@pytest.mark.slow
async def test_threads_start_when_reads_are_slow_and_end_with_the_node(node: Node) -> None:
    async with serving(node.options()) as server:
        await open_cluster(server)
        stream = await Stream.to(server.options.client)
        for key in range(10):
            await stream.ask("SET", key, key)
        server.node.writing.write_all()
        assert await stream.ask("INCR", 0) == b":1\r\n"
        assert not threads()
        times = server.node.store.read_times
        times.clock = count().__next__  # each read takes a second
        for key in range(10, 20):
            assert server.node.store.get(b"%d" % key) is None
        assert not times.slow, "the kernel knows that they were from memory"
        times.count_waits = count().__next__
        for key in range(1, 9):
            assert await stream.ask("INCR", key) == b":%d\r\n" % (key + 1)
        assert await stream.ask("STRLEN", 9) == b":1\r\n"
        assert threads()
        stream.reset()
    assert not threads()


def test_a_prefetch_releases_the_gil(tmp_path: Path) -> None:
    store, keys = RocksStore(str(tmp_path)), [b"%d" % number for number in range(1000)]
    seen = threading.Event()

    def prefetch() -> None:
        for _ in range(2000):
            if seen.is_set():
                return
            store.prefetch(keys)
        keys.clear()

    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1000)  # so only a thread that releases the GIL lets this one go on
    try:
        thread = threading.Thread(target=prefetch)
        thread.start()
        seen.set()
        thread.join()
    finally:
        sys.setswitchinterval(interval_s)
    store.close()
    assert keys
