"""ReadIndex in a joint configuration."""

import pytest

from eraft.types import ConfState, MessageKind
from tests.raft.solo import Solo


@pytest.mark.parametrize(("first", "second"), [(2, 4), (4, 2)])
def test_a_read_needs_a_majority_of_both_halves(first: int, second: int) -> None:
    solo = Solo(conf=ConfState((1, 2, 3), outgoing=(1, 4, 5))).lead()
    read_id = solo.raft.read_index()
    solo.take()
    solo.hear(MessageKind.HEARTBEAT_REPLY, first, context=1)
    assert not solo.take().reads
    solo.hear(MessageKind.HEARTBEAT_REPLY, second, context=1)
    assert solo.take().reads == [(read_id, 1)]
