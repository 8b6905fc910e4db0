"""A read needs no round if a witness and the leader are a quorum in the leader's term."""

import pytest

from eraft.raft.confchange import Change, ChangeKind, ConfChange
from eraft.types import ConfState, MessageKind
from tests.raft.solo import Solo


def witnesses(solo: Solo) -> list[int]:
    raft = solo.raft
    return [it for it in range(1, 7) if raft.witnessed_index(it, raft.term)]


@pytest.mark.parametrize(
    ("conf", "expected"),
    [
        (ConfState((1, 2)), [2]),
        (ConfState((1, 2, 3)), [2, 3]),
        (ConfState((1, 2, 3), learners=(4,)), [2, 3]),
        (ConfState((1, 2, 3, 4)), []),
        (ConfState((1, 2, 3, 4, 5)), []),
        (ConfState((1, 2, 4), outgoing=(1, 2, 3)), [2]),
        (ConfState((1, 2, 3), outgoing=(1, 4, 5)), []),
    ],
)
def test_a_witness_and_the_leader_have_to_be_a_quorum(conf: ConfState, expected: list[int]) -> None:
    assert witnesses(Solo(conf=conf).lead()) == expected


def test_the_witnesses_follow_a_change_of_the_members() -> None:
    solo = Solo().lead()
    solo.make_change(ConfChange((Change(ChangeKind.REMOVE, 3),)), 2)
    assert witnesses(solo) == [2]


@pytest.mark.parametrize("difference", [-1, 1])
def test_a_witness_of_another_term_confirms_nothing(difference: int) -> None:
    raft = Solo(terms=[1]).lead().raft
    assert raft.witnessed_index(2, raft.term) == raft.commit
    assert raft.witnessed_index(2, raft.term + difference) == 0


def test_a_leader_takes_no_witness_before_its_first_commit() -> None:
    solo = Solo(terms=[1, 1], applied=1).win(2)
    solo.settle()
    assert solo.raft.commit == 1
    assert witnesses(solo) == []


def test_a_follower_takes_no_witness() -> None:
    assert witnesses(Solo(terms=[1], applied=1)) == []


def test_a_replica_is_no_witness_until_its_new_term_is_durable() -> None:
    solo = Solo(terms=[1])
    assert solo.raft.witness_term() == 1
    solo.hear(MessageKind.HEARTBEAT, term=2)
    assert solo.raft.witness_term() == 0
    solo.settle()
    assert solo.raft.witness_term() == 2
