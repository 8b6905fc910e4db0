"""Pacing of a group's entries while other groups write to the node's log too.

Several groups divide the clients between them. Without pacing, each group would make as many
entries as a single group does, with fewer commands in each, and the node would sync more often.

So an entry lingers until it has its group's share of the clients, or until it can join the log
record of another group. That brings the groups into step. The first entry that is complete makes
the other nodes log it, and the entries of the groups that they lead go into the same record.
`Proposing` asks `lingers` before it makes an entry.

A *waiter* receives the replies to consecutive commands of one client, so waiters stand for clients.
"""

from __future__ import annotations

from math import inf
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.node.disk.journal import Journal
from eraft.node.replica.proposals import Waiter
from eraft.node.turn import LocalReplica, Turn

# An entry lingers at most this long for its group's share of the clients.
SHARE_LINGER_S = 0.004
# An entry with this many commands does not linger for the share.
SHARE_COMMANDS = 64
# The share is averaged over about this period.
SHARE_WINDOW_S = 0.050
_HEADROOM: Final = 1.4
"""The share is this many times the mean number of waiters at the group. Clients spend some of their
time elsewhere. So with the mean itself, entries would leave early, and the groups would drift
apart."""


class Pacing:
    """The share of a group that this node leads, and the linger of its next entry."""

    def __init__(self, replica: LocalReplica, turn: Turn, journal: Journal) -> None:
        self._replica = replica
        self._turn = turn
        self._journal = journal
        self.share = 0.0
        """How many waiters an entry lingers for. With a single client or group, it stays 0."""
        self._proposed_s = -inf
        self._appends = 0
        """The journal's count of appends before this group's last entry."""
        self._until_s = inf
        """When the linger of the next entry ends, inf until it has begun."""

    def lingers(self, batch: resp.WriteBatch, in_flight: bool) -> bool:
        """Return whether the batch lingers; `in_flight` if earlier entries are not applied yet."""
        turn = self._turn
        journal = self._journal
        waiters = len(batch.waiters)
        # The last condition ends the linger early: the entry can join a log record that is being
        # filled, and has at least half of its share.
        if (
            waiters >= self.share
            or batch.count >= SHARE_COMMANDS
            or batch.full
            or turn.now_s >= min(self._until_s, self._proposed_s + limits.BATCH_COMMIT_S)
            or (journal.next.items and not in_flight and 2 * waiters >= self.share)
        ):
            return False
        self._until_s = min(self._until_s, turn.now_s + SHARE_LINGER_S)
        # The next waiter that joins the batch has the replica drained, which asks here again.
        batch.rearm(0)
        turn.linger(self._replica, self._until_s)
        journal.want_record[self._replica.gid] = self._replica
        return True

    def on_entry(self, batch: resp.WriteBatch, commit_s: float) -> None:
        """Called before the batch becomes an entry, with the time that the last one took."""
        journal = self._journal
        now_s = self._turn.now_s
        period_s = now_s - self._proposed_s
        # The linger has run out. So there are fewer clients now, or they wait for other groups.
        if now_s >= self._until_s:
            self.share /= 2
        if period_s > 0:
            # One of the appends since then is this group's own entry. Any more are those of others.
            is_shared = journal.appends > self._appends + 1
            seen = self._measure(batch.waiters, commit_s, period_s) if is_shared else 0.0
            self.share += (seen - self.share) * min(1.0, period_s / SHARE_WINDOW_S)
        self._proposed_s = now_s
        self._appends = journal.appends
        self._until_s = inf
        journal.want_record.pop(self._replica.gid, None)

    def _measure(self, waiters: list[Waiter], commit_s: float, period_s: float) -> float:
        """Estimate the share from one entry, by Little's law: from how long its waiters stay."""
        count = len(waiters)
        if count < 2:
            return 0.0
        # Each deadline is the same time after its arrival, so this is the span of the arrivals.
        arrival_s = waiters[-1].deadline_s - waiters[0].deadline_s
        # The waiters came together, perhaps in one pipeline. So lingering has gained nothing.
        if arrival_s <= 0:
            return min(self.share, count)
        return _HEADROOM * (count - 1) * min(1.0, (commit_s + arrival_s / 2) / period_s)
