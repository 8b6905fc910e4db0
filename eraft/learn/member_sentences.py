"""Sentences about changes of the voters. `story.Event` explains the patterns."""

from collections.abc import Sequence

from eraft.learn.entries import label_of
from eraft.learn.sentences import NODES, copies, writes
from eraft.learn.story import names
from eraft.raft import RaftReplica
from eraft.raft.quorum import commit_index
from eraft.types import ConfState

NO_CHANGE = "Nothing changes."
NO_LEADER = "No node leads, so nobody can change the voters."
TOO_EARLY = "Node {} refuses: an earlier change may still be under way."


def wanted(voters: Sequence[int], rest: str) -> str:
    """Return the wish of an operator, and what comes of it."""
    return f"An operator wants {names(voters)} as the voters. {rest}"


def changed(conf: ConfState) -> str:
    """Return what it means that a node has applied a change, and now has this configuration."""
    if conf.outgoing:
        return NODES + (
            "[learns|learn] that the change is committed, and [enters|enter] the joint"
            f" configuration: each decision needs a majority of {names(conf.outgoing)}, and also"
            f" one of {names(conf.voters)}."
        )
    return NODES + (
        "[learns|learn] that the change is committed: each decision now needs only a majority of"
        f" {names(conf.voters)}."
    )


def half_agrees(raft: RaftReplica) -> str:
    """Return why a leader does not commit writes that most of the new voters have, if so."""
    if not raft.conf.outgoing:
        return ""
    have = {peer.replica_id: peer.match_index for peer in raft.status().peers}
    index = commit_index(raft.conf.voters, have | {raft.replica_id: raft.last_index})
    indexes = [it for it in range(raft.commit + 1, index + 1) if raft.log.term(it) == raft.term]
    if not (texts := writes(raft.log, indexes)):
        return ""
    return (
        f"{texts[-1]} is on {copies(raft, index)}. Node {{}} does not commit it, because it needs"
        " both majorities."
    )


def disagree(index: int, *replicas: RaftReplica) -> str:
    """Return what two replicas have committed at the same index."""
    entries = [
        f"{label_of(it.log, index) or 'the empty entry'} of term {it.log.term(index)} on node"
        f" {it.replica_id}"
        for it in replicas
    ]
    return f"Two majorities have decided. Entry {index} is committed twice: as {names(entries)}."


def contradicted(leader_id: int) -> str:
    """Return what a node does whose leader has committed other entries."""
    return NODES + (
        f"cannot take the log of node {leader_id}: it contradicts what [it has|they have]"
        " committed. No rule of Raft repairs this."
    )
