"""The client protocol: a pipeline of small commands, and its replies."""

from typing import Any

import pytest

import eraft.shardkv.handlers  # noqa: F401  # declares the commands
from bench.conftest import BATCH, Hot, Measure
from eraft import limits
from eraft.shardkv.command_table.fast_commands import fast_path_commands
from eraft.tools.cluster_client.admin import encode
from eraft.types import Form

VALUE = b"v" * 64
BUCKETS = 16384


@pytest.fixture
def batch(hot: Hot) -> Any:
    return hot.resp.WriteBatch(b"\0\0\0\1\3", limits.ENTRY_TARGET_BYTES)


@pytest.fixture
def parser(hot: Hot, batch: Any) -> Any:
    return hot.resp.Parser(
        hot.resp.CommandTable(fast_path_commands()),
        bytearray(b"\1" * BUCKETS),
        [None, batch],
        limits.VALUE_SIZE_BYTES,
        limits.COMMAND_SIZE_BYTES,
        limits.COMMAND_ARGS,
        limits.INLINE_SIZE_BYTES,
    )


def test_sets(hot: Hot, measure: Measure, parser: Any, batch: Any, keys: list[bytes]) -> None:
    data = b"".join(encode(b"SET", key, VALUE) for key in keys)

    def run() -> Any:
        items = parser.feed_and_parse(data, False)
        return items, batch.take(1)

    items, payload = measure("resp: SETs into the next entry", run)
    assert items == [(hot.resp.WRITES, 1, [b"SET"] * BATCH)]
    assert payload[8:] == data


def test_sets_in_halves(hot: Hot, measure: Measure, parser: Any, batch: Any) -> None:
    data = encode(b"SET", b"key:000000000001", VALUE)
    half = data[: len(data) // 2]
    shifted = data[len(half) :] + data * (BATCH - 1) + half

    def run() -> Any:
        items = parser.feed_and_parse(shifted, False)
        batch.clear()
        return items

    assert parser.feed_and_parse(half, False) == []
    items = measure("resp: SETs, cut by the buffer's end", run)
    assert items == [(hot.resp.WRITES, 1, [b"SET"] * BATCH)]


def test_gets(hot: Hot, measure: Measure, parser: Any, keys: list[bytes]) -> None:
    data = b"".join(encode(b"GET", key) for key in keys)
    items = measure("resp: GETs into row keys", parser.feed_and_parse, data, False)
    assert [item[:2] for item in items] == [(hot.resp.READS, 1 | Form.VALUE << 8)]
    assert len(items[0][2]) == BATCH


def test_general(hot: Hot, measure: Measure, parser: Any, keys: list[bytes]) -> None:
    data = b"".join(encode(b"SETRANGE", key, b"1", VALUE) for key in keys)

    def run() -> int:
        count = 0
        items = parser.feed_and_parse(data, False)
        while items:
            count += len(items)
            items = parser.parse(False)
        return count

    assert measure("resp: commands of the general path", run) == BATCH


def test_encode_oks(hot: Hot, measure: Measure) -> None:
    replies = [hot.resp.OK] * BATCH
    data = measure("resp: replies to SETs", hot.resp.encode, replies, 0, BATCH, 2)
    assert data == b"+OK\r\n" * BATCH


def test_encode_mixed(hot: Hot, measure: Measure) -> None:
    replies = [hot.resp.OK, 12345, VALUE, None] * (BATCH // 4)
    data = measure("resp: replies of all kinds", hot.resp.encode, replies, 0, BATCH, 3)
    assert data.count(b"_\r\n") == BATCH // 4


def test_add(measure: Measure, batch: Any, keys: list[bytes]) -> None:
    commands = [[b"SET", key, VALUE, b"PXAT", b"1700000000000"] for key in keys]

    def run() -> bytes:
        for args in commands:
            batch.add(args)
        payload: bytes = batch.take(1)
        return payload

    assert len(measure("resp: general commands into the next entry", run)) > BATCH * 100
