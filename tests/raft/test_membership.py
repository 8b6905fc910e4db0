"""Changes of the members through the log: when they are accepted, and their effects."""

import pytest

from eraft._impl import entry_log as entries
from eraft.errors import ConfChangeRefused, InvariantViolation, ProtocolError
from eraft.raft import RaftReplica, Role
from eraft.raft.confchange import LEAVE_JOINT, Transition, encode
from eraft.types import ConfState, EntryKind, HardState, MessageKind
from tests.raft.changes import change
from tests.raft.network import Network
from tests.raft.solo import Solo, blob

CONF_CHANGE = EntryKind.CONF_CHANGE


def test_a_change_takes_effect_when_it_is_applied() -> None:
    solo = Solo().lead()
    raft = solo.raft
    index = raft.propose_conf_change(change("v4"))
    assert raft.conf == ConfState((1, 2, 3))
    assert raft.log.kind(index) == CONF_CHANGE
    solo.settle()
    assert raft.conf == ConfState((1, 2, 3))
    solo.acknowledge(2, index)
    ready = solo.take_apply()
    assert ready.apply == (index, index)
    assert raft.conf == ConfState((1, 2, 3))
    assert raft.apply_conf_change(index, raft.log.payload(index)) == ConfState((1, 2, 3, 4))
    raft.on_applied(index)
    assert [m.to for m in solo.take().messages if m.kind == MessageKind.APPEND] == [4]
    # Two of four replicas are no majority.
    index = raft.propose(b"x")
    solo.settle()
    solo.acknowledge(2, index)
    assert raft.commit == index - 1
    solo.acknowledge(4, index)
    assert raft.commit == index


def test_one_change_at_a_time() -> None:
    solo = Solo().lead()
    index = solo.raft.propose_conf_change(change("l4"))
    with pytest.raises(ConfChangeRefused, match=f"index {index} may be under way, applied is 1"):
        solo.raft.propose_conf_change(change("l5"))
    solo.settle()
    solo.acknowledge(2, index)
    ready = solo.take_apply()
    with pytest.raises(ConfChangeRefused, match="may be under way"):
        solo.raft.propose_conf_change(change("l5"))
    assert ready.apply
    solo.apply(*ready.apply)
    solo.raft.propose_conf_change(change("l5"))


def test_no_change_before_the_first_entry_of_the_term_is_committed() -> None:
    """Pitfall: an earlier leader's change may still be open (dissertation, 4.1, erratum)."""
    solo = Solo(terms=[1, 1], applied=2).win(2)
    solo.settle()
    raft = solo.raft
    with pytest.raises(ConfChangeRefused, match="no entry of term 2 is committed"):
        raft.propose_conf_change(change("v4"))
    solo.acknowledge(2, 3)
    raft.propose_conf_change(change("v4"))


def test_a_joint_configuration_needs_both_halves_and_is_left_automatically() -> None:
    solo = Solo().lead()
    raft = solo.raft
    solo.make_change(change("r3 v4"), 2)
    assert raft.conf == ConfState((1, 2, 4), (), (1, 2, 3), auto_leave=True)
    leave = raft.last_index
    assert raft.log.kind(leave) == CONF_CHANGE
    assert raft.log.payload(leave) == encode(LEAVE_JOINT)
    for peer in (3, 4):
        solo.acknowledge(peer, leave)
        solo.settle()
    assert raft.conf == ConfState((1, 2, 4))
    assert raft.last_index == leave


def test_one_half_alone_commits_nothing() -> None:
    solo = Solo().lead()
    raft = solo.raft
    solo.make_change(change("v4 v5 r2 r3", Transition.JOINT_EXPLICIT), 2, 3)
    assert raft.conf == ConfState((1, 4, 5), (), (1, 2, 3))
    index = raft.propose(b"x")
    solo.settle()
    solo.acknowledge(4, index)
    solo.acknowledge(5, index)
    assert raft.commit == index - 1
    solo.acknowledge(2, index)
    assert raft.commit == index
    assert raft.last_index == index, "left only by an explicit change"
    raft.propose_conf_change(LEAVE_JOINT)


def test_a_new_leader_leaves_the_joint_configuration() -> None:
    conf = ConfState((1, 2, 4), (), (1, 2, 3), auto_leave=True)
    solo = Solo(terms=[1], applied=1, conf=conf).lead()
    assert solo.raft.conf == ConfState((1, 2, 4)) or solo.raft.last_index == 3
    for peer in (2, 3):
        solo.acknowledge(peer, 3)
    solo.settle()
    assert solo.raft.conf == ConfState((1, 2, 4))


def test_a_learner_that_becomes_a_voter_keeps_its_progress() -> None:
    solo = Solo(conf=ConfState((1, 2), (4,))).lead()
    raft = solo.raft
    solo.acknowledge(4, raft.last_index)
    solo.make_change(change("v4"), 2)
    index = raft.propose(b"x")
    solo.settle()
    solo.acknowledge(4, index)
    assert raft.commit == index


def test_a_committed_change_is_announced_once_the_leader_s_disk_has_its_commit_index() -> None:
    """One of two voters is removed and goes. The other one must not need it again."""
    solo = Solo(2).lead()
    raft = solo.raft
    index = raft.propose_conf_change(change("r2"))
    solo.settle()
    before = HardState(raft.term, raft.vote, raft.commit)
    solo.acknowledge(2, index)
    assert raft.commit == index
    ready = solo.take()
    assert ready.hard_state == HardState(raft.term, raft.vote, index)
    assert ready.apply is None
    raft.read_index()
    for _ in range(4):
        raft.tick()
    raft.broadcast_commit()
    solo.hear(MessageKind.PRE_VOTE, 2, term=raft.term, index=1, log_term=1)
    told = [*ready.messages, *solo.take().messages]
    assert {m.kind for m in told} == {MessageKind.HEARTBEAT, MessageKind.PRE_VOTE_REPLY}
    assert all(m.commit < index for m in told), "a crash now leads back to both voters"
    for state, leads in ((before, False), (ready.hard_state, True)):
        again = RaftReplica(solo.config, state, copy_of(raft.log), 1)
        first, last = again.ready().apply or (0, -1)
        for at in range(first, last + 1):
            if again.log.kind(at) == CONF_CHANGE:
                again.apply_conf_change(at, again.log.payload(at))
        again.on_applied(max(last, 1))
        again.campaign()
        while again.has_ready():
            token = again.ready().token
            if token:
                again.on_persisted(token)
        assert (again.role is Role.LEADER) is leads
    raft.on_persisted(ready.token)
    ready = solo.take()
    assert ready.apply == (index, index)
    raft.broadcast_commit()
    assert {m.commit for m in solo.take().messages} == {index}


def test_a_leader_that_steps_down_does_not_announce_a_change_earlier_either() -> None:
    """A leader steps down because its disk stalls, with the commit index not yet durable."""
    solo = Solo(2).lead()
    raft = solo.raft
    index = raft.propose_conf_change(change("r2"))
    solo.settle()
    raft.propose(b"longer than what the other one has")
    solo.acknowledge(2, index)
    assert raft.commit == index
    tokens = [solo.take().token]
    raft.step_down("the disk does not answer")
    solo.hear(MessageKind.PRE_VOTE, 2, term=raft.term + 1, index=index, log_term=1)
    ready = solo.take()
    assert ready.apply is None
    (refusal,) = ready.messages
    assert refusal.reject and refusal.commit < index, "a crash now leads back to both voters"
    raft.on_persisted(max(*tokens, ready.token))
    assert solo.take().apply == (index, index)
    solo.hear(MessageKind.PRE_VOTE, 2, term=raft.term + 1, index=index, log_term=1)
    assert {m.commit for m in solo.take().messages} == {index}


def test_a_follower_persists_soon_that_a_change_is_committed() -> None:
    """Otherwise all could lose power and need the old members again, which may be gone."""
    solo = Solo()
    entry = entries.encode_entry(1, CONF_CHANGE, encode(change("v4")))
    solo.hear(MessageKind.APPEND, term=1, entries=entry)
    solo.settle()
    solo.hear(MessageKind.HEARTBEAT, commit=1)
    *_, last = solo.settle()
    assert last.token
    assert last.hard_state == HardState(term=1, commit=1)


def copy_of(log: entries.EntryLog) -> entries.EntryLog:
    """Return a copy of the log, as a restart finds it."""
    copy = entries.EntryLog()
    copy.extend(1, log.slice(1, log.last_index, 1 << 30)[0])
    return copy


def test_removed_replicas_are_remembered_for_as_long_as_they_are_named() -> None:
    solo = Solo().lead()
    for replica_id in range(4, 40):
        solo.raft.listen_to([2, 3, replica_id])
        solo.make_change(change(f"l{replica_id}"), 2)
        solo.make_change(change(f"r{replica_id}"), 2)
        with pytest.raises(ProtocolError, match=f"from {replica_id} to 1"):
            solo.hear(MessageKind.VOTE, replica_id, term=9)
        assert solo.raft._removed == {replica_id}


def test_a_replica_that_was_issued_but_is_not_known_yet_may_lead_and_request_votes() -> None:
    solo = Solo(terms=[1])
    for kind in (MessageKind.APPEND, MessageKind.VOTE, MessageKind.HEARTBEAT):
        with pytest.raises(ProtocolError, match="from 4 to 1"):
            solo.hear(kind, 4, term=2)
    solo.raft.listen_to([1, 2, 3, 4])
    solo.hear(MessageKind.APPEND, 4, term=2, index=1, log_term=1, entries=blob(2))
    assert solo.raft.leader_id == 4
    assert [m.to for m in solo.take().persisted_messages] == [4]
    for kind in (MessageKind.APPEND_REPLY, MessageKind.VOTE_REPLY, MessageKind.HEARTBEAT_REPLY):
        with pytest.raises(ProtocolError, match="from 4 to 1"):
            solo.hear(kind, 4)


def test_no_campaign_with_a_committed_change_that_is_not_applied() -> None:
    """A majority of the old configuration need not overlap with one of the newest."""
    solo = Solo(terms=[1])
    raft = solo.raft
    encoded = entries.encode_entry(1, CONF_CHANGE, encode(change("v4")))
    solo.hear(MessageKind.APPEND, 2, term=1, index=1, log_term=1, entries=encoded)
    ready = solo.take()
    raft.on_persisted(ready.token)
    raft.campaign()
    assert raft.role is Role.PRE_CANDIDATE, "not committed yet"
    solo.hear(MessageKind.HEARTBEAT, 2, commit=2)
    ready = solo.take()
    assert ready.apply == (1, 2)
    raft.campaign()
    assert raft.role is Role.FOLLOWER
    solo.apply(1, 2)
    raft.campaign()
    assert raft.role is Role.PRE_CANDIDATE


def replacing_3_by_4() -> list[bytes]:
    """Return the three entries of term 1 by which replica 4 takes the place of replica 3."""
    steps = (change("l4"), change("v4 r3"), LEAVE_JOINT)
    return [entries.encode_entry(1, CONF_CHANGE, encode(step)) for step in steps]


@pytest.mark.parametrize(("changes", "commit"), [(1, 0), (2, 1), (3, 3)])
def test_a_later_change_on_disk_proves_that_the_earlier_ones_are_committed(
    changes: int, commit: int
) -> None:
    """Commit fe358ae has left disks with several changes above the commit index."""
    log = entries.EntryLog()
    log.extend(1, b"".join(step + blob(1) for step in replacing_3_by_4()[:changes]))
    raft = RaftReplica(Solo().config, HardState(1), log)
    assert raft.commit == commit
    assert raft.ready().apply == ((1, commit) if commit else None)


@pytest.mark.parametrize("told", [False, True], ids=["timeout", "transfer"])
def test_no_campaign_with_the_voters_of_two_changes_ago(told: bool) -> None:
    """A leader of commit fe358ae can send several changes in one append, without a commit index."""
    solo = Solo()
    raft = solo.raft
    solo.hear(MessageKind.APPEND, 2, term=1, entries=b"".join(replacing_3_by_4()))
    solo.settle()
    if told:
        solo.hear(MessageKind.TIMEOUT_NOW, 2)
    else:
        raft.campaign()
    assert raft.role is Role.FOLLOWER
    logged = [ready.hard_state for ready in solo.settle() if ready.hard_state]
    assert logged == [HardState(1, 0, 2)]
    assert (raft.conf.voters, raft.conf.outgoing) == ((1, 2, 4), (1, 2, 3))
    raft.campaign()
    assert raft.role is Role.PRE_CANDIDATE


def test_changes_are_applied_once_and_in_order() -> None:
    solo = Solo().lead()
    index = solo.raft.propose_conf_change(change("l4"))
    payload = solo.raft.log.payload(index)
    with pytest.raises(InvariantViolation, match="changes are applied in order"):
        solo.raft.apply_conf_change(index, payload)
    solo.settle()
    solo.acknowledge(2, index)
    solo.take_apply()
    solo.raft.apply_conf_change(index, payload)
    with pytest.raises(InvariantViolation, match="changes are applied in order"):
        solo.raft.apply_conf_change(index, payload)


@pytest.mark.parametrize("payload", [b"", b"nonsense", encode(LEAVE_JOINT)])
def test_an_impossible_change_in_the_log_has_no_effect(payload: bytes) -> None:
    solo = Solo()
    encoded = entries.encode_entry(1, CONF_CHANGE, payload)
    solo.hear(MessageKind.APPEND, 2, term=1, commit=1, entries=encoded)
    solo.settle()
    assert solo.raft.applied == 1
    assert solo.raft.conf == ConfState((1, 2, 3))


def test_a_change_that_was_not_applied_durably_is_applied_again_after_a_restart() -> None:
    solo = Solo()
    solo.raft.log.append(1, CONF_CHANGE, encode(change("v4")))
    log = solo.raft.log
    again = type(solo.raft)(solo.config, HardState(1, 0, 1), log, 0)
    ready = again.ready()
    assert ready.apply == (1, 1)
    assert again.apply_conf_change(1, log.payload(1)) == ConfState((1, 2, 3, 4))


def test_a_group_moves_to_other_replicas_while_it_serves() -> None:
    net = Network(3, seed=4)
    net.agree(3)
    for _ in range(3):
        net.add_host(net.initial_conf)
    for replica_id in (4, 5, 6):
        net.leaders()[-1].change(change(f"l{replica_id}"))
        net.agree(1)
    net.leaders()[-1].change(change("v4 v5 v6 r1 r2 r3"))
    net.run(60)
    for replica_id in (1, 2, 3):
        net.hosts[replica_id].crash()
    net.agree(3)
    assert net.leaders()[-1].raft.conf == ConfState((4, 5, 6))  # type: ignore[union-attr]


def test_a_removed_replica_does_not_disturb_the_others() -> None:
    net = Network(3, seed=5)
    net.agree(3)
    leader = net.leader()
    away = next(i for i in net.hosts if i != leader.replica_id)
    net.isolate(away)
    leader.change(change(f"r{away}"))
    net.agree(2)
    net.heal()
    net.run(100)
    term = leader.raft.term  # type: ignore[union-attr]
    assert net.leaders() == [leader]
    net.run(100)
    assert net.leaders() == [leader]
    assert leader.raft.term == term  # type: ignore[union-attr]
    assert net.refused > 0


def test_a_campaign_ends_when_a_rejected_vote_shows_an_unapplied_change() -> None:
    solo = Solo(size=3)
    solo.raft.log.append(1, CONF_CHANGE, encode(change("v4")))
    log = solo.raft.log
    raft = solo.raft = type(solo.raft)(solo.config, HardState(1), log, 0)
    raft.campaign()
    assert raft.role is Role.PRE_CANDIDATE
    solo.hear(MessageKind.PRE_VOTE_REPLY, 2, commit=1, log_term=1, reject=True)
    assert (raft.role, raft.commit) == (Role.FOLLOWER, 1)
    solo.settle()
    assert raft.conf == ConfState((1, 2, 3, 4))
    raft.campaign()
    assert raft.role is Role.PRE_CANDIDATE
