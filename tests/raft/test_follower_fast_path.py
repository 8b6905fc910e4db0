"""Messages that a follower's fast path has to leave to the slow path, without any effect."""

from eraft.raft import fast_path
from eraft.types import Message, MessageKind
from tests.raft.solo import GID, Solo, blob

LEADER, LEADER_NODE, TERM = 2, 20, 3


def follower() -> Solo:
    """Return a follower with two entries of term 1, which has just heard of a new leader."""
    solo = Solo(terms=[1, 1])
    solo.hear(MessageKind.HEARTBEAT, LEADER, term=TERM)
    fast_path.enable_fast_path(solo.raft, LEADER_NODE)
    return solo


def test_no_heartbeat_is_answered_before_the_term_is_durable() -> None:
    solo = follower()
    ready = solo.take()
    heartbeat = Message(MessageKind.HEARTBEAT, GID, LEADER, 1, TERM)
    assert fast_path.step_follower(solo.raft, LEADER_NODE, heartbeat) is None
    solo.raft.on_persisted(ready.token)
    solo.settle()
    assert fast_path.step_follower(solo.raft, LEADER_NODE, heartbeat) is not None


def test_an_append_that_does_not_match_the_log_commits_nothing() -> None:
    solo = follower()
    solo.settle()
    append = Message(
        MessageKind.APPEND, GID, LEADER, 1, TERM, index=2, log_term=2, commit=2, entries=blob(TERM)
    )
    assert fast_path.step_follower(solo.raft, LEADER_NODE, append) is None
    assert solo.raft.commit == 0
