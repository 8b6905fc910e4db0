"""What all commands that a script calls may do together."""

from math import inf

import pytest

import eraft
from eraft import limits
from eraft._impl import resp
from eraft.node.shards.script_calls import ScriptCalls, TooLong
from eraft.shardkv.errors import Aborted
from eraft.shardkv.write_set import new_write_set
from eraft.storage.memory_store import MemoryStore
from tests.shardkv.calling import ANYBODY, BUCKET, calls_on
from tests.shardkv.group import START_MS, Group

KEY = b"{k}1"


@pytest.fixture
def calls() -> ScriptCalls:
    return calls_on(Group().rows, 2, START_MS, is_fast=True)


def test_what_a_script_copies_has_a_limit(calls: ScriptCalls) -> None:
    """The leader makes no other entry meanwhile."""
    assert calls([b"SET", KEY, bytes(8 * limits.MIB - 100)]) == resp.OK
    assert calls([b"APPEND", KEY, b"x"]) == 8 * limits.MIB - 99
    with pytest.raises(TooLong, match="copies too much"):
        for _ in range(20):
            calls([b"APPEND", KEY, b"x"])


def test_what_a_script_reads_from_the_store_has_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    rows = Group().rows
    calls = calls_on(rows, 2, START_MS, is_fast=False)

    def get(store: MemoryStore, key: bytes) -> None:
        store.copied_bytes += limits.TRANSACTION_WORK_BYTES + 1  # as RocksDB counts them

    monkeypatch.setattr(MemoryStore, "get", get)
    assert calls([b"GET", KEY]) is None
    with pytest.raises(Aborted, match="copies too much"):
        calls([b"GET", KEY])


@pytest.mark.slow
def test_what_a_script_writes_fits_into_an_entry() -> None:
    """Also if the last write alone is beyond what an entry has left."""
    value = bytes(limits.LARGEST_VALUE_BYTES)
    for last in (value[: limits.MIB], value):
        data = new_write_set(Group().rows, 2, START_MS)
        calls = ScriptCalls(data, BUCKET, int)
        calls.caller = ANYBODY
        data.limit_work(inf)
        assert [calls([b"SET", KEY, value]) for _ in range(2)] == [resp.OK] * 2
        with pytest.raises(Aborted, match=f"too much .{limits.TRANSACTION_BYTES} bytes"):
            calls([b"SET", KEY, last])


def test_the_writes_of_compiled_handlers_count_too(
    calls: ScriptCalls, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TRANSACTION_BYTES", 100)
    for _ in range(4):
        calls([b"INCR", KEY])
    with pytest.raises(Aborted, match="too much"):
        calls([b"COPY", KEY, b"{k}2", b"REPLACE"])


def test_replicas_that_apply_a_script_in_one_turn_get_fewer_writes(
    calls: ScriptCalls, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ONE_TURN_COMMANDS", 1)
    for _ in range(2):
        calls([b"COPY", KEY, b"{k}2", b"REPLACE"])
    calls.protocol = 2
    with pytest.raises(Aborted, match="too often"):
        calls([b"COPY", KEY, b"{k}2", b"REPLACE"])


JOB = """
hincrby {k}meta id 1 | hmset {k}job name a data b | rpush {k}wait 1 2 | zadd {k}marker 0 0
xadd {k}events MAXLEN ~ 10000 * event added | rpoplpush {k}wait {k}active | set {k}lock t PX 30000
hmget {k}meta paused max | hexists {k}meta paused | hget {k}job name | hgetall {k}job
llen {k}wait | zcard {k}marker | zscore {k}marker 0 | zrem {k}marker 0 | scard {k}deps
srem {k}stalled 1 | get {k}lock | del {k}lock | exists {k}job | rpop {k}wait
lrem {k}active -1 2 | xtrim {k}events MAXLEN ~ 10000 | zrangebyscore {k}delayed 0 17 LIMIT 0 1000
del {k}logs {k}job {k}job {k}deps"""
"""Commands as BullMQ's scripts call them."""


@pytest.mark.skipif(eraft.IMPL != "cython", reason="only compiled code has handlers")
def test_compiled_handlers_serve_the_script_of_a_job_queue() -> None:
    group = Group()
    group.execute("RPUSH", "{k}active", *["element"] * 1000)
    fast, declared = (calls_on(group.rows, 9, START_MS, is_fast=it) for it in (True, False))
    for command in 3 * JOB.strip().replace("\n", "|").split("|"):
        args = command.encode().split()
        assert fast(args) == declared(args)
        assert fast.fast.left_bytes < limits.FAST_CALLS_BYTES and not fast.work_bytes, command
    assert fast.writes.commands == declared.writes.commands


def test_compiled_handlers_keep_to_the_bucket_and_the_permissions(calls: ScriptCalls) -> None:
    calls([b"RPUSH", KEY, b"a"])
    assert calls([b"RPOPLPUSH", KEY, b"{k}2"]) == b"a"
    assert b"non local key" in calls([b"RPOPLPUSH", b"{k}2", b"other"])
    assert b"non local key" in calls([b"DEL", b"{k}2", b"other"])
    calls.reads_only = True
    assert calls([b"ZRANGEBYSCORE", b"{k}z", b"0", b"1"]) == []
    assert b"read-only" in calls([b"XTRIM", b"{k}x", b"MAXLEN", b"~", b"1"])
    assert b"read-only" in calls([b"RPOPLPUSH", b"{k}2", KEY])
