"""A reply that is encoded in pieces has the bytes of one that is encoded at once."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.errors import CommandError
from eraft.shardkv.reply_encoder import ReplyEncoder

SCALARS = st.sampled_from([None, resp.OK, resp.NO_ARRAY, resp.ReplyError(b"ERR x"), 7, 1.5, True])


def containers(items):
    pairs = st.lists(st.tuples(st.binary(max_size=3), items), max_size=4)
    lists = st.lists(items, max_size=4)
    kinds = (pairs.map(it) for it in (dict, resp.Pairs, resp.NamedPairs))
    return st.one_of(lists, lists.map(tuple), lists.map(resp.Set), *kinds)


def run(steps):
    """Return the result of a generator, and how often it has paused."""
    pauses = 0
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value, pauses
        pauses += 1


@pytest.mark.ci
@settings(derandomize=True, max_examples=150)
@given(containers(st.recursive(SCALARS | st.binary(max_size=80), containers, max_leaves=8)))
@pytest.mark.parametrize("protocol", [2, 3])
def test_pieces_make_the_same_bytes(protocol, reply):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "ENCODED_AT_ONCE_BYTES", 70)
        patch.setattr(limits, "REPLY_SLICE_BYTES", 9)
        encoded = run(ReplyEncoder(protocol, bool).finish(reply))[0]
        whole = resp.encode([reply], 0, 1, protocol)
        for start in range(0, len(whole), 9):
            assert encoded.size_bytes == len(whole) - start
            assert encoded.take() == whole[start : start + 9]
        assert encoded.size_bytes == 0


def test_a_long_list_within_a_reply_is_encoded_with_pauses():
    reply = resp.NamedPairs([(b"stream", [b"x"] * limits.ENCODED_AT_ONCE_BYTES)])
    assert run(ReplyEncoder(2, bool).finish(reply))[1] >= 16


def test_a_reply_without_room_leaves_it_to_the_next_one():
    encoder = ReplyEncoder(2, lambda size_bytes: size_bytes < limits.MIB)
    with pytest.raises(CommandError, match="client_memory_bytes"):
        run(encoder.finish([bytes(300_000)] * 4))
    assert run(encoder.finish([bytes(300_000)] * 3))[0].size_bytes > 900_000
