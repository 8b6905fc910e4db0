"""Rows become the same replies as the commands' functions give, in compiled and in pure code."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._core.client import fast_reads as compiled
from eraft._impl import resp
from eraft._pure.client import fast_reads as pure
from eraft._pure.kv.row_codec import data_key, encode_row
from eraft._shared import pending_replies
from eraft.fast_syntax import ReplyShape, range_shape
from eraft.shardkv.shard_state_machine import ClockBehind, ShardStateMachine
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests.hot.differential import thorough

pytestmark = pytest.mark.ci


KEYS = [b"a", b"b", b"c", b"d"]
SINGLE = {
    b"GET": ReplyShape.VALUE,
    b"EXISTS": ReplyShape.EXISTS,
    b"STRLEN": ReplyShape.LENGTH,
    b"TYPE": ReplyShape.TYPE,
    b"TTL": ReplyShape.TTL,
    b"PTTL": ReplyShape.PTTL,
    b"EXPIRETIME": ReplyShape.EXPIRETIME,
    b"PEXPIRETIME": ReplyShape.PEXPIRETIME,
}
JOINED = {b"MGET": ReplyShape.VALUES, b"EXISTS": ReplyShape.COUNT, b"TOUCH": ReplyShape.COUNT}

times = st.one_of(st.integers(0, 4), st.integers(0, 5000), st.integers(0, 2**62))
expiries = st.one_of(st.just(0), times)
rows = st.one_of(
    st.none(),
    st.builds(encode_row, st.integers(0, 9), expiries, st.binary(max_size=12)),
    st.builds(encode_row, st.integers(0, 9), expiries, st.binary(min_size=200, max_size=900)),
)
ends = st.one_of(
    st.integers(-15, 15), st.integers(-1000, 1000), st.sampled_from([-(2**23), 2**23 - 1])
)
reads = st.one_of(
    st.sampled_from(
        [([[name, key] for key in KEYS], shape) for name, shape in SINGLE.items()]
        + [([[name, *KEYS]], shape) for name, shape in JOINED.items()]
    ),
    st.builds(
        lambda start, end: (
            [[b"GETRANGE", key, b"%d" % start, b"%d" % end] for key in KEYS],
            range_shape(start, end),
        ),
        ends,
        ends,
    ),
)


@thorough
@given(st.lists(rows, min_size=4, max_size=4), reads, times, times, st.integers(2, 3))
def test_replies(
    found: list[bytes | None],
    read: tuple[list[list[bytes]], int],
    clock_ms: int,
    now_ms: int,
    protocol: int,
) -> None:
    stored = ReplicaRows(MemoryStore(), 1)
    stored.rows.update(
        (data_key(stored.data_prefix, key), row) for key, row in zip(KEYS, found, strict=True)
    )
    state_machine = ShardStateMachine(stored)
    commands, shape = read
    expected: bytes | None
    counts = pending_replies.Counts()
    try:
        replies = [state_machine.read(args, clock_ms, now_ms, counts) for args in commands]
        expected = resp.encode(replies, 0, len(replies), protocol)
        hits_misses = counts.hits, counts.misses
    except ClockBehind:
        expected, hits_misses = None, (0, 0)
    for twin in (compiled, pure):
        counts = pending_replies.Counts()
        data = twin.encode(found, 0, len(found), shape, clock_ms, now_ms, protocol, counts)
        assert data == expected
        assert (counts.hits, counts.misses) == hits_misses
        assert twin.count_replies(shape, len(KEYS)) == len(commands)
