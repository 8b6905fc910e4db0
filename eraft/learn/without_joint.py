"""A world whose nodes skip joint consensus, to show what that rule prevents.

`playback.py` uses it for a lesson with `joint_consensus=False`. It is unsafe on purpose: two
majorities can commit different entries. The world describes that in the story, and catches the
errors that the core then raises.
"""

from functools import cached_property

from eraft.errors import LogCorrupt, ProtocolError
from eraft.learn import member_sentences
from eraft.learn.network import Frame
from eraft.learn.without_pre_vote import ReplicaWithoutPreVote
from eraft.learn.world import World
from eraft.raft import RaftReplica, confchange
from eraft.types import ConfState, Message


class _Replica(RaftReplica):
    """The real core, except that it goes from the old voters straight to the new ones."""

    def _reconfigure(self, conf: ConfState) -> None:
        super()._reconfigure(confchange.leave_joint(conf) if conf.outgoing else conf)


class _ReplicaWithoutPreVote(_Replica, ReplicaWithoutPreVote):
    """A replica that has neither joint consensus nor the pre-vote."""


class WorldWithoutJoint(World):
    """A world that reports when nodes commit different entries, and when the core notices that."""

    core = _Replica
    core_without_pre_vote = _ReplicaWithoutPreVote
    _has_disagreed = False

    @cached_property
    def _contradicted(self) -> set[int]:
        """The nodes whose conflict was reported. Their leader retries, but one report is enough."""
        return set()

    def _deliver(self, message: Message | Frame) -> None:
        try:
            super()._deliver(message)
        except (ProtocolError, LogCorrupt):
            if message.to not in self._contradicted:
                self._contradicted.add(message.to)
                self._tell(member_sentences.contradicted(message.sender), message.to)
        if not self._has_disagreed and (text := self._disagreement()):
            self._has_disagreed = True
            self._tell(text)

    def _disagreement(self) -> str:
        """Describe an index that two nodes have committed in different terms, or return ""."""
        first: dict[int, RaftReplica] = {}
        for raft in (node.raft for node in self.nodes.values() if node.raft is not None):
            for index in range(raft.log.first_index, raft.commit + 1):
                other = first.setdefault(index, raft)
                if other.log.term(index) != raft.log.term(index):
                    return member_sentences.disagree(index, other, raft)
        return ""
