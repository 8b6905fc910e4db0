"""ReadIndex (dissertation, section 6.4; pitfalls 7 and 8 of the design)."""

from typing import Any

import pytest

from eraft.raft import RaftReplica
from eraft.raft.read_index import ReadRounds
from eraft.types import ConfState, HardState, Message, MessageKind
from tests.raft.changes import change
from tests.raft.network import Network
from tests.raft.solo import Solo, blob

HEARTBEAT = MessageKind.HEARTBEAT
HEARTBEAT_REPLY = MessageKind.HEARTBEAT_REPLY


def contexts(messages: object) -> set[int]:
    assert isinstance(messages, list | tuple)
    return {m.context for m in messages if isinstance(m, Message) and m.kind == HEARTBEAT}


def test_a_read_needs_replies_of_a_quorum_to_a_later_message() -> None:
    solo = Solo(size=5).lead()
    read_id = solo.raft.read_index()
    assert contexts(solo.take().messages) == {1}
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    assert not solo.take().reads
    solo.hear(HEARTBEAT_REPLY, 3, context=1)
    assert solo.take().reads == [(read_id, 1)]
    solo.hear(HEARTBEAT_REPLY, 4, context=1)
    assert not solo.take().reads


def test_one_round_is_in_progress_while_the_next_one_collects() -> None:
    solo = Solo().lead()
    first = [solo.raft.read_index(), solo.raft.read_index()]
    assert contexts(solo.take().messages) == {1}
    second = [solo.raft.read_index(), solo.raft.read_index()]
    assert not contexts(solo.take().messages)
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    ready = solo.take()
    assert [read_id for read_id, _ in ready.reads] == first
    assert contexts(ready.messages) == {2}
    solo.hear(HEARTBEAT_REPLY, 3, context=1)
    assert not solo.take().reads, "an old reply confirms no newer read"
    solo.hear(HEARTBEAT_REPLY, 3, context=2)
    assert [read_id for read_id, _ in solo.take().reads] == second
    assert sorted(first + second) == first + second


def test_a_round_that_does_not_wait_for_the_one_before() -> None:
    solo = Solo().lead()
    first = solo.raft.read_index()
    assert contexts(solo.take().messages) == {1}
    assert not solo.raft.hurry_reads()
    second, third = solo.raft.read_index(), solo.raft.read_index()
    assert not contexts(solo.take().messages)
    assert solo.raft.hurry_reads()
    assert contexts(solo.take().messages) == {2}
    fourth = solo.raft.read_index()
    assert not contexts(solo.take().messages)
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    assert [read_id for read_id, _ in solo.take().reads] == [first]
    fifth = solo.raft.read_index()
    assert solo.raft.hurry_reads()
    assert contexts(solo.take().messages) == {3}
    solo.hear(HEARTBEAT_REPLY, 2, context=3)
    assert [read_id for read_id, _ in solo.take().reads] == [second, third, fourth, fifth]


def asked(solo: Solo) -> set[int]:
    """Return the replicas that are asked to confirm a new read."""
    solo.raft.read_index()
    return {m.to for m in solo.take().messages if m.kind == HEARTBEAT}


def test_the_replicas_that_answered_first_are_asked_again() -> None:
    solo = Solo(size=5, heartbeat_ticks=1).lead()
    assert asked(solo) == {2, 3, 4, 5}
    for peer in (4, 2, 3):
        solo.hear(HEARTBEAT_REPLY, peer, context=1)
    assert asked(solo) == {2, 4}
    solo.hear(HEARTBEAT_REPLY, 4, context=2)
    solo.raft.tick()
    heartbeats = [m for m in solo.take().messages if m.kind == HEARTBEAT]
    assert {(m.to, m.context) for m in heartbeats} == {(peer, 2) for peer in (2, 3, 4, 5)}
    solo.hear(HEARTBEAT_REPLY, 5, context=2)
    assert len(solo.take().reads) == 1
    assert asked(solo) == {4, 5}
    for peer in (4, 5):
        solo.hear(HEARTBEAT_REPLY, peer, context=3)
    solo.raft.tick()
    solo.take()
    assert asked(solo) == {2, 3, 4, 5}, "others may be faster by now"


def test_a_follower_that_asks_learns_the_commit_index() -> None:
    solo = Solo().lead()
    asked(solo)
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    solo.hear(MessageKind.READ_INDEX, 3, context=77)
    assert {m.to for m in solo.take().messages if m.kind == HEARTBEAT} == {2, 3}


def test_all_replicas_are_asked_when_the_link_to_one_of_the_quorum_is_lost() -> None:
    solo = Solo().lead()
    asked(solo)
    solo.hear(HEARTBEAT_REPLY, 3, context=1)
    assert asked(solo) == {3}
    solo.raft.on_unreachable(2)
    assert not solo.take().messages
    solo.raft.on_unreachable(3)
    assert {(m.to, m.context) for m in solo.take().messages} == {(2, 2), (3, 2)}
    solo.hear(HEARTBEAT_REPLY, 2, context=2)
    solo.raft.on_unreachable(2)
    solo.take()
    assert asked(solo) == {2, 3}, "also if no read waits when the link is lost"


def test_all_replicas_are_asked_in_a_new_configuration() -> None:
    rounds = ReadRounds(ConfState((1, 2, 3)))
    rounds.add(1)
    rounds.begin(1, 8)
    rounds.on_reply(2, 1)
    assert rounds.quorum == {1, 2}
    rounds.reconfigure(ConfState((1, 3, 4)))
    assert not rounds.quorum


def test_contexts_that_were_never_issued_confirm_nothing() -> None:
    solo = Solo().lead()
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    solo.hear(HEARTBEAT_REPLY, 2, context=7)
    read_id = solo.raft.read_index()
    solo.take()
    for context in (0, 2, 7, 2**63):
        solo.hear(HEARTBEAT_REPLY, 2, context=context)
        assert not solo.take().reads
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    assert solo.take().reads == [(read_id, 1)]


def test_the_position_is_the_commit_index_at_the_start_of_the_round() -> None:
    solo = Solo().lead()
    read_id = solo.raft.read_index()
    solo.take()
    index = solo.raft.propose(b"x")
    solo.settle()
    solo.acknowledge(2, index)
    solo.settle()
    solo.hear(HEARTBEAT_REPLY, 3, context=1)
    assert solo.take().reads == [(read_id, index - 1)]


def test_acknowledged_appends_confirm_reads() -> None:
    solo = Solo().lead()
    read_id = solo.raft.read_index()
    index = solo.raft.propose(b"x")
    ready = solo.take()
    assert {m.context for m in ready.messages} == {1}
    solo.acknowledge(2, index, context=1)
    assert solo.take().reads == [(read_id, 1)]


def test_a_rejected_append_confirms_reads_too() -> None:
    """A rejection also shows that the peer has no newer leader."""
    solo = Solo().lead()
    read_id = solo.raft.read_index()
    solo.take()
    solo.acknowledge(2, 1, context=1, reject=True)
    assert solo.take().reads == [(read_id, 1)]


def test_replies_from_another_term_confirm_nothing() -> None:
    solo = Solo().lead()
    old = solo.raft.read_index()
    solo.take()
    solo.raft.step_down("test")
    assert solo.take().lost_reads == [old]
    solo.win(2).settle()
    solo.acknowledge(2, 2)
    solo.settle()
    new = solo.raft.read_index()
    assert new > old
    assert contexts(solo.take().messages) == {1}
    solo.hear(HEARTBEAT_REPLY, 2, term=1, context=1)
    assert not solo.take().reads
    solo.hear(HEARTBEAT_REPLY, 2, term=2, context=1)
    assert solo.take().reads == [(new, 2)]


def test_a_message_from_an_earlier_leadership_confirms_nothing_in_a_later_one() -> None:
    """The message arrives when its sender leads again, so the reply must have no context."""
    solo = Solo(hard_state=HardState(5))
    for kind in (HEARTBEAT, MessageKind.APPEND):
        solo.hear(kind, 2, term=4, context=3)
        [reply] = solo.take().messages
        assert (reply.term, reply.reject, reply.context) == (5, True, 0)


def test_a_read_that_was_confirmed_when_leadership_ended_is_reported_lost() -> None:
    solo = Solo().lead()
    read_id = solo.raft.read_index()
    solo.take()
    solo.hear(HEARTBEAT_REPLY, 2, context=1)
    solo.raft.step_down("test")
    assert solo.take().lost_reads == [read_id]


def test_a_single_voter_confirms_its_reads_alone() -> None:
    net = Network(1, seed=1)
    leader = net.leader()
    leader.read()
    net.run_until(lambda: net.oracle.reads_confirmed, 10, "a read")
    net.agree(1)
    before = net.oracle.reads_confirmed
    leader.read()
    assert net.oracle.reads_confirmed == before + 1, "at once"


def test_rounds_alone() -> None:
    rounds = ReadRounds(ConfState((1, 2, 3)))
    for read_id in (1, 2, 3):
        rounds.add(read_id)
    assert rounds.begin(1, 8)
    assert not rounds.begin(1, 8)
    rounds.add(4)
    assert rounds.drop() == [1, 2, 3, 4]
    rounds.on_reply(9, 1)
    assert not rounds.confirmed, "not a voter"
    rounds.on_reply(3, 1)
    assert rounds.confirmed == [(1, 8), (2, 8), (3, 8)]
    assert rounds.drop() == [1, 2, 3, 4]


# Reads of followers


def following(**settings: Any) -> Solo:
    solo = Solo(terms=[1], **settings)
    solo.hear(MessageKind.HEARTBEAT, 2, term=1)
    solo.settle()
    return solo


def question(solo: Solo) -> Message:
    [message] = [m for r in solo.settle() for m in r.messages]
    assert message.kind == MessageKind.READ_INDEX
    return message


def test_a_follower_asks_its_leader() -> None:
    solo = following()
    first, second = solo.raft.read_index(), solo.raft.read_index()
    asked = question(solo)
    assert (asked.to, asked.term) == (2, 1)
    third = solo.raft.read_index()
    assert not [m for r in solo.settle() for m in r.messages], "one request at a time"
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=7, context=asked.context)
    ready = solo.take()
    assert ready.reads == [(first, 7), (second, 7)]
    [again] = ready.messages
    assert again.context != asked.context
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=7, context=asked.context)
    assert not solo.take().reads, "a reply to an earlier request"
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=9, context=again.context)
    assert solo.take().reads == [(third, 9)]


def test_a_follower_learns_from_the_position_what_is_committed() -> None:
    solo = following()
    solo.hear(MessageKind.APPEND, 2, index=1, log_term=1, entries=blob(1, 1))
    solo.settle()
    read_id = solo.raft.read_index()
    asked = question(solo)
    assert solo.raft.commit == 0
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=2, commit=1, context=asked.context)
    assert solo.raft.commit == 1, "more than that the leader does not announce yet"
    assert solo.take().reads == [(read_id, 2)]
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=2, commit=2, context=asked.context)
    assert solo.raft.commit == 2
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=9, commit=9, context=asked.context)
    assert solo.raft.commit == 2, "an entry that is still to come"


def test_a_position_says_nothing_about_entries_of_earlier_terms() -> None:
    solo = following()
    solo.hear(MessageKind.HEARTBEAT, 2, term=2)
    solo.settle()
    solo.raft.read_index()
    asked = question(solo)
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=1, commit=1, context=asked.context)
    assert solo.raft.commit == 0, "the leader may have another entry there"


def test_a_reply_from_before_a_restart_confirms_nothing() -> None:
    solo = following()
    solo.raft.read_index()
    old = question(solo)
    again = RaftReplica(solo.config, HardState(1), solo.raft.log, 0)
    solo.raft = again
    solo.hear(MessageKind.HEARTBEAT, 2, term=1)
    solo.settle()
    again.read_index()
    solo.settle()
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=7, context=old.context)
    assert not solo.take().reads


def test_no_answer_before_the_leaders_first_commit() -> None:
    """Pitfall: ReadIndex served before the leader's first commit in its term."""
    solo = Solo().win(2)
    solo.settle()
    solo.hear(MessageKind.READ_INDEX, 3, context=77)
    assert not [m for r in solo.settle() for m in r.messages]
    solo.acknowledge(2, 1)
    assert [m.context for r in solo.settle() for m in r.messages if m.to == 3][-1] == 1


def test_a_replica_that_does_not_lead_rejects_read_requests() -> None:
    solo = following()
    solo.hear(MessageKind.READ_INDEX, 3, context=77)
    [reply] = [m for r in solo.settle() for m in (*r.messages, *r.persisted_messages)]
    assert (reply.kind, reply.reject) == (MessageKind.READ_INDEX_REPLY, True)
    solo.hear(MessageKind.READ_INDEX, 3, term=0, context=77)
    [reply] = [m for r in solo.settle() for m in (*r.messages, *r.persisted_messages)]
    assert (reply.term, reply.reject, reply.context) == (1, True, 0)


@pytest.mark.parametrize(
    ("kind", "sender"),
    [
        (MessageKind.HEARTBEAT, 3),
        (MessageKind.HEARTBEAT, 2),
        (MessageKind.VOTE_REPLY, 3),
    ],
)
def test_follower_reads_are_lost_with_the_leader_or_the_term(
    kind: MessageKind, sender: int
) -> None:
    solo = following()
    read_ids = [solo.raft.read_index()]
    asked = question(solo)
    read_ids.append(solo.raft.read_index())
    solo.hear(kind, sender, term=2)
    assert solo.take().lost_reads == read_ids
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, index=7, context=asked.context)
    assert not solo.take().reads


def test_follower_reads_are_lost_by_a_rejection_or_a_timeout() -> None:
    solo = following()
    read_id = solo.raft.read_index()
    asked = question(solo)
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, reject=True, context=asked.context + 1)
    assert not solo.take().lost_reads
    solo.hear(MessageKind.READ_INDEX_REPLY, 2, reject=True, context=asked.context)
    assert solo.take().lost_reads == [read_id]
    read_id = solo.raft.read_index()
    solo.settle()
    lost: list[int] = []
    for _ in range(solo.config.election_ticks):
        assert not lost
        solo.raft.tick()
        solo.hear(MessageKind.HEARTBEAT, 2)
        lost += solo.take().lost_reads
    assert lost == [read_id]


def test_a_follower_cannot_flood_its_leader() -> None:
    solo = Solo().lead()
    for context in range(100):
        solo.hear(MessageKind.READ_INDEX, 3, context=context)
    leadership = solo.raft._leadership
    assert leadership is not None
    assert len(leadership.remote_reads) == 2
    solo.raft.step_down("test")
    assert not solo.take().lost_reads, "they belong to a follower"


def test_learners_read_too() -> None:
    net = Network(3, seed=8)
    net.agree(3)
    learner = net.add_host(net.initial_conf)
    net.leaders()[-1].change(change(f"l{learner.replica_id}"))
    net.agree(4)
    confirmed = net.oracle.reads_confirmed
    learner.read()
    net.run_until(lambda: net.oracle.reads_confirmed > confirmed, 5, "a read")
