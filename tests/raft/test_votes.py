"""Terms and votes, message by message."""

from typing import Any

import pytest

from eraft.errors import ConfigError, NotLeader, ProtocolError
from eraft.raft import Role
from eraft.types import ConfState, HardState, MessageKind
from tests.raft.solo import Solo, blob

PRE_VOTE = MessageKind.PRE_VOTE
PRE_VOTE_REPLY = MessageKind.PRE_VOTE_REPLY
VOTE = MessageKind.VOTE
VOTE_REPLY = MessageKind.VOTE_REPLY
APPEND = MessageKind.APPEND
HEARTBEAT = MessageKind.HEARTBEAT


@pytest.mark.parametrize(
    ("log_term", "index", "granted"),
    [(2, 3, True), (2, 4, True), (3, 1, True), (2, 2, False), (1, 9, False), (0, 0, False)],
)
@pytest.mark.parametrize("kind", [PRE_VOTE, VOTE])
def test_no_vote_for_a_log_that_lacks_entries(
    kind: MessageKind, log_term: int, index: int, granted: bool
) -> None:
    """The election restriction (paper, 5.4.1)."""
    solo = Solo(terms=[1, 2, 2])
    solo.hear(kind, 3, term=5, log_term=log_term, index=index)
    ready = solo.take()
    [reply] = [*ready.messages, *ready.persisted_messages]
    assert reply.reject is not granted
    assert reply.to == 3


def test_one_vote_per_term() -> None:
    solo = Solo(size=5)
    solo.hear(VOTE, 2, term=1)
    solo.hear(VOTE, 3, term=1)
    solo.hear(VOTE, 2, term=1)
    assert [(m.to, m.reject) for m in solo.take().persisted_messages] == [
        (2, False),
        (3, True),
        (2, False),
    ]
    solo.hear(VOTE, 3, term=2)
    assert [(m.to, m.term, m.reject) for m in solo.take().persisted_messages] == [(3, 2, False)]


def test_a_replica_that_grants_a_vote_gives_the_candidate_time() -> None:
    solo = Solo(hard_state=HardState(1), election_ticks=10)
    for _ in range(9):
        solo.raft.tick()
    solo.hear(VOTE, 2, term=1)
    for _ in range(9):
        solo.raft.tick()
    assert solo.raft.role is Role.FOLLOWER


def test_a_pre_vote_changes_nothing() -> None:
    solo = Solo(hard_state=HardState(3, 2))
    solo.hear(PRE_VOTE, 3, term=4)
    ready = solo.take()
    assert [(m.term, m.reject) for m in ready.messages] == [(4, False)]
    assert ready.token == 0
    assert (solo.raft.term, solo.raft.vote) == (3, 2)


def test_a_pre_vote_for_an_old_term_is_rejected_with_the_voter_s_term() -> None:
    solo = Solo(hard_state=HardState(3))
    for term in (2, 3):
        solo.hear(PRE_VOTE, 3, term=term)
        assert [(m.term, m.reject) for m in solo.take().messages] == [(3, True)]


def test_a_pre_candidate_adopts_a_newer_term() -> None:
    solo = Solo()
    solo.raft.campaign()
    solo.hear(PRE_VOTE_REPLY, 2, term=6, reject=True)
    assert (solo.raft.role, solo.raft.term) == (Role.FOLLOWER, 6)


def test_a_pre_candidate_needs_a_majority_and_gives_up_without_one() -> None:
    solo = Solo(size=5)
    solo.raft.campaign()
    solo.hear(PRE_VOTE_REPLY, 2, term=1)
    solo.hear(PRE_VOTE_REPLY, 2, term=1)
    assert solo.raft.role is Role.PRE_CANDIDATE, "the same replica twice"
    for peer in (3, 4, 5):
        solo.hear(PRE_VOTE_REPLY, peer, term=0, reject=True)
    assert (solo.raft.role, solo.raft.term) == (Role.FOLLOWER, 0)


def test_pre_votes_for_another_term_do_not_count() -> None:
    solo = Solo(hard_state=HardState(3))
    solo.raft.campaign()
    for term in (3, 5):  # 3: a late reply to the campaign that led to this term
        solo.hear(PRE_VOTE_REPLY, 2, term=term)
        assert (solo.raft.role, solo.raft.term) == (Role.PRE_CANDIDATE, 3)
    solo.hear(PRE_VOTE_REPLY, 2, term=4)
    assert (solo.raft.role, solo.raft.term) == (Role.CANDIDATE, 4)


def test_votes_from_an_earlier_term_do_not_count() -> None:
    solo = Solo(hard_state=HardState(3))
    solo.raft.campaign()
    solo.hear(PRE_VOTE_REPLY, 2, term=4)
    solo.settle()
    solo.hear(VOTE_REPLY, 2, term=3)
    assert solo.raft.role is Role.CANDIDATE
    solo.hear(VOTE_REPLY, 2, term=4)
    assert solo.raft.role is Role.LEADER


def test_a_candidate_that_has_lost_becomes_a_follower() -> None:
    solo = Solo()
    solo.raft.campaign()
    solo.hear(PRE_VOTE_REPLY, 2, term=1)
    solo.hear(VOTE_REPLY, 2, reject=True)
    solo.hear(VOTE_REPLY, 3, reject=True)
    assert (solo.raft.role, solo.raft.term) == (Role.FOLLOWER, 1)


@pytest.mark.parametrize("kind", [APPEND, HEARTBEAT])
def test_a_candidate_follows_the_leader_of_its_term(kind: MessageKind) -> None:
    solo = Solo()
    solo.raft.campaign()
    solo.hear(PRE_VOTE_REPLY, 2, term=1)
    solo.hear(kind, 3)
    assert (solo.raft.role, solo.raft.leader_id) == (Role.FOLLOWER, 3)
    assert [c.role for c in solo.take().role_changes] == [
        Role.PRE_CANDIDATE,
        Role.CANDIDATE,
        Role.FOLLOWER,
    ]


@pytest.mark.parametrize("kind", [VOTE, PRE_VOTE])
def test_a_replica_that_hears_from_a_leader_does_not_vote(kind: MessageKind) -> None:
    solo = Solo(election_ticks=10)
    solo.hear(HEARTBEAT, 2, term=1)
    solo.settle()
    solo.hear(kind, 3, term=9)
    assert not solo.take().messages
    assert solo.raft.term == 1
    for _ in range(9):
        solo.raft.tick()
    solo.hear(kind, 3, term=9)
    assert solo.raft.term == 1
    solo.raft.tick()
    solo.settle()
    solo.hear(kind, 3, term=9)
    ready = solo.take()
    assert [m.reject for m in [*ready.messages, *ready.persisted_messages]] == [False]


def test_a_leader_does_not_vote_for_another() -> None:
    solo = Solo().lead()
    solo.hear(VOTE, 3, term=9, log_term=9, index=9)
    assert (solo.raft.role, solo.raft.term) == (Role.LEADER, 1)


@pytest.mark.parametrize("kind", [APPEND, HEARTBEAT, VOTE, PRE_VOTE])
def test_a_sender_with_an_old_term_is_told_the_newer_one(kind: MessageKind) -> None:
    solo = Solo(hard_state=HardState(5))
    solo.hear(kind, 2, term=4, entries=blob(4) if kind == APPEND else b"")
    [reply] = solo.take().messages
    assert (reply.term, reply.reject, reply.kind) == (5, True, kind + 1)
    assert solo.raft.last_index == 0
    assert solo.raft.leader_id == 0


def test_a_leader_with_an_old_term_becomes_a_follower() -> None:
    solo = Solo().lead()
    solo.raft.propose(b"x")
    read_ids = [solo.raft.read_index()]
    solo.acknowledge(2, 0, term=2, reject=True)
    assert (solo.raft.role, solo.raft.term) == (Role.FOLLOWER, 2)
    ready = solo.take()
    assert ready.lost_reads == read_ids
    assert [(c.role, c.term, c.leader_id) for c in ready.role_changes] == [(Role.FOLLOWER, 2, 0)]
    for ask in (solo.raft.read_index, lambda: solo.raft.propose(b"y")):
        with pytest.raises(NotLeader):
            ask()


def test_election_timeouts_are_random_and_in_range() -> None:
    seen = set()
    solo = Solo(election_ticks=10)
    for _ in range(200):
        ticks = 1
        solo.raft.tick()
        while solo.raft.role is Role.FOLLOWER:
            solo.raft.tick()
            ticks += 1
        seen.add(ticks)
        solo.hear(HEARTBEAT, 2, term=1)
    assert seen == set(range(10, 20))


def test_a_replica_that_may_not_campaign_does_not() -> None:
    solo = Solo()
    solo.raft.may_campaign = False
    for _ in range(100):
        solo.raft.tick()
    solo.raft.campaign()
    solo.hear(MessageKind.TIMEOUT_NOW, 2, term=1)
    assert solo.raft.role is Role.FOLLOWER
    solo.raft.may_campaign = True
    for _ in range(20):
        solo.raft.tick()
    assert solo.raft.role is Role.PRE_CANDIDATE


def test_stepping_down_keeps_term_and_vote() -> None:
    solo = Solo().lead()
    term = solo.raft.term
    read_id = solo.raft.read_index()
    solo.raft.step_down("the disk stalls")
    ready = solo.take()
    assert [(c.role, c.term, c.leader_id, c.why) for c in ready.role_changes] == [
        (Role.FOLLOWER, term, 0, "the disk stalls")
    ]
    assert ready.lost_reads == [read_id]
    assert ready.token == 0
    assert (solo.raft.term, solo.raft.vote) == (term, 1)
    solo.raft.step_down("again")
    assert not solo.take().role_changes


@pytest.mark.slow
@pytest.mark.parametrize(
    "fields", [{"sender": 4}, {"sender": 1}, {"sender": 0}, {"to": 2}, {"gid": 8}]
)
@pytest.mark.parametrize("kind", list(MessageKind))
def test_messages_from_non_members_are_refused(kind: MessageKind, fields: dict[str, int]) -> None:
    solo = Solo()
    with pytest.raises(ProtocolError, match="refused a message of group"):
        solo.hear(kind, **{"sender": 2, "term": 9, **fields})
    assert solo.raft.term == 0
    assert not solo.take().messages


def test_unknown_kinds_are_refused() -> None:
    for term in (1, 2, 3):
        solo = Solo(hard_state=HardState(2))
        with pytest.raises(ProtocolError, match="unknown kind 99"):
            solo.hear(99, term=term)  # type: ignore[arg-type]
        assert solo.raft.term == 2


@pytest.mark.parametrize(
    ("size", "settings"),
    [
        (3, {"heartbeat_ticks": 10, "election_ticks": 10}),
        (3, {"heartbeat_ticks": 0}),
        (3, {"append_limit_bytes": 0}),
        (3, {"appends_in_flight": 0}),
        (3, {"bytes_in_flight": 0}),
        (3, {"uncommitted_bytes": 0}),
        (3, {"conf": ConfState((1, 1))}),
        (3, {"conf": ConfState((1,), (1,))}),
    ],
)
def test_impossible_settings_are_refused(size: int, settings: dict[str, Any]) -> None:
    with pytest.raises(ConfigError, match="group 7"):
        Solo(size=size, **settings)
