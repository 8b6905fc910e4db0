"""Elections as in figure 2 of the Raft paper, for the lessons that come before the pre-vote."""

from eraft.raft import RaftReplica, Role


class ReplicaWithoutPreVote(RaftReplica):
    """The real core, without the pre-vote and without leader stickiness."""

    def campaign(self) -> None:
        """Become a candidate at once."""
        if self.role is not Role.LEADER and self._can_campaign():
            self._become_candidate()

    def _has_live_leader(self) -> bool:
        """Answer every RequestVote, even while the leader's heartbeats arrive."""
        return False
