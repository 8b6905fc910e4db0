"""Compiled objects that hold a buffer release it when they are collected in a reference cycle."""

import gc
from collections.abc import Callable

import pytest

from eraft._core.client.resp import CommandTable, Parser
from eraft._core.kv.key_cursor import Key
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.types import BUCKETS
from tests.hot.twin import Twin

pytestmark = pytest.mark.slow


def parser(buffer: bytearray) -> None:
    it = Parser(CommandTable(()), buffer, [], 99, 99, 9, 99)
    it.redirects = {0: it}


def key(buffer: bytearray) -> None:
    rows = ReplicaRows(MemoryStore(), 1)
    rows.in_memory[0][b""] = Key(rows, buffer)


def sockets(buffer: bytearray | memoryview) -> None:
    it = Twin("cython").sockets.Sockets(buffer)
    it.unflushed[it] = None


def sockets_with_a_memoryview(buffer: bytearray) -> None:
    sockets(memoryview(buffer))


@pytest.mark.parametrize("make_cycle", [parser, key, sockets, sockets_with_a_memoryview])
def test_a_collected_cycle_releases_its_buffer(make_cycle: Callable[[bytearray], None]) -> None:
    buffer = bytearray(BUCKETS)
    make_cycle(buffer)
    gc.collect()
    buffer.clear()  # BufferError while a view of it is held
