"""Applying commands: an entry of SETs, other commands, and the replies to GETs."""

from typing import Any

import pytest

from bench.conftest import BATCH, Hot, Measure
from eraft._impl import apply
from eraft._shared.pending_replies import Counts
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.types import Form

PREFIX = b"\0\0\0\1\3"
OWNED = bytearray(b"\1" * 16384)
VALUE = b"v" * 64


@pytest.fixture
def payload(hot: Hot, keys: list[bytes]) -> bytes:
    batch = hot.resp.WriteBatch(PREFIX, 1 << 20)
    for key in keys:
        batch.add([b"SET", key, VALUE])
    taken: bytes = batch.take(1)
    return taken


def test_apply(hot: Hot, measure: Measure, payload: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apply, "apply_fast_path", hot.apply.apply_fast_path)
    rows = ReplicaRows(MemoryStore(), 1)
    machine = ShardStateMachine(rows)
    machine.ownership.open[:] = OWNED

    def run() -> list[Any]:
        replies: list[Any] = []
        machine.apply(rows, 1, 1, payload, replies)
        return replies

    assert len(measure("apply: SETs into rows", run)) == len(rows.rows) == BATCH


def test_read_commands(hot: Hot, measure: Measure, payload: bytes) -> None:
    read_command = hot.apply.read_command

    def run() -> int:
        offset, count = 8, 0
        while offset < len(payload):
            _, offset = read_command(payload, offset)
            count += 1
        return count

    assert measure("apply: commands read", run) == BATCH


def test_encode_replies(hot: Hot, measure: Measure) -> None:
    row = hot.row_codec.encode_row(7, 0, VALUE)
    rows = [row, row, row, None] * (BATCH // 4)
    encode, counts = hot.fast_reads.encode, Counts()
    data = measure("forms: replies to GETs", encode, rows, 0, BATCH, Form.VALUE, 1, 2, 2, counts)
    assert data.count(VALUE) == BATCH * 3 // 4


def test_data_keys(hot: Hot, measure: Measure, keys: list[bytes]) -> None:
    data_key = hot.row_codec.data_key
    found = measure("rows: keys made", lambda: [data_key(PREFIX, key) for key in keys])
    assert len(set(found)) == BATCH


def test_rows(hot: Hot, measure: Measure) -> None:
    encode_row, decode_row = hot.row_codec.encode_row, hot.row_codec.decode_row

    def run() -> list[Any]:
        return [decode_row(encode_row(version, 0, VALUE)) for version in range(BATCH)]

    assert len(measure("rows: made and read", run)) == BATCH
