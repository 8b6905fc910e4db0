"""The sentences with which a lesson describes changes of the voters.

`scene_node.py` and the worlds add them to the story. Most are patterns, in which `{}` stands for
the nodes, and `[is|are]` for a word that depends on their number (see `story.Event`). An empty
result means that there is nothing to say.
"""

from collections.abc import Iterable, Sequence

from eraft.learn.entries import LEAVE, label_of
from eraft.learn.sentences import NODES, copies, quorum, writes
from eraft.learn.story import names
from eraft.raft import RaftReplica, Role
from eraft.raft.quorum import commit_index
from eraft.types import ConfState

NO_CHANGE = "Nothing changes."
NO_LEADER = "No node leads, so nobody can change the voters."
TOO_EARLY = "Node {} refuses: an earlier change may still be under way."


def wanted(voters: Sequence[int], rest: str) -> str:
    """Describe an operator's request for these voters. `rest` says what comes of it."""
    return f"An operator wants {names(voters)} as the voters. {rest}"


def committed(raft: RaftReplica, index: int) -> str:
    """Describe how a node learns that a change is committed. Call this before it is applied."""
    change = f"“{label_of(raft.log, index)}”"
    if raft.role is not Role.LEADER:
        return NODES + f"[learns|learn] that {change} is committed."
    if raft.log.term(index) == raft.term:
        return f"{change} is on {quorum(raft, index)}. Node {{}} commits it."
    return (
        f"Entry {raft.commit} of term {raft.term} is on {quorum(raft, raft.commit)}. So node {{}}"
        f" commits it, and {change} with it."
    )


def changed(before: ConfState, conf: ConfState) -> str:
    """Describe which majorities a node needs after it has applied a change."""
    if conf.outgoing:
        return (
            "[It enters|They enter] the joint configuration: from now on each decision needs a"
            f" majority of {names(conf.outgoing)}, and also one of {names(conf.voters)}."
        )
    if before.outgoing:
        return (
            "That ends the joint configuration: from now on a majority of"
            f" {names(conf.voters)} is enough."
        )
    return f"Only now [does it|do they] count {names(conf.voters)} as the voters."


def appended(raft: RaftReplica, indexes: Iterable[int]) -> str:
    """Describe a leader that appends the entry which ends a joint configuration."""
    if raft.role is Role.LEADER and any(label_of(raft.log, it) == LEAVE for it in indexes):
        return f"Node {{}} begins the second step: it adds “{LEAVE}” to its log."
    return ""


def half_agrees(raft: RaftReplica) -> str:
    """Describe a write that has a majority of the new voters, but not of the old ones."""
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
    """Describe the different entries that two replicas have committed at the same index."""
    entries = [
        f"{label_of(it.log, index) or 'the no-op entry'} of term {it.log.term(index)} on node"
        f" {it.replica_id}"
        for it in replicas
    ]
    return f"Two majorities have decided. Entry {index} is committed twice: as {names(entries)}."


def contradicted(leader_id: int) -> str:
    """Describe a node whose committed entries conflict with the log of its leader."""
    return NODES + (
        f"cannot take the log of node {leader_id}: it contradicts what [it has|they have]"
        " committed. No rule of Raft repairs this."
    )
