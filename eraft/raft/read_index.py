"""Linearizable reads without writing to the log: ReadIndex (dissertation, section 6.4).

A leader may answer a read from its state once it knows that it still led
after the read was requested: then no other leader can have committed anything
that the read must see, and its own commit index is new enough. It knows that
when a quorum has answered a message that it sent after the request.

Reads are confirmed in rounds. Every round has a context, a number that grows
within a leadership and is never used twice in it. Messages to the peers carry
the newest context, and replies in the same term echo it. So a delayed reply
confirms no later read, and a reply to an earlier leadership carries another
term or no context. While one round is in progress, the next one collects reads:
they batch by themselves, without a timer. Where messages take long, the host
can let it begin earlier.

To save messages, a round asks only the replicas that have confirmed the round before. These are a
quorum. The periodic heartbeats go to all peers, and the next round then chooses its quorum anew,
from the peers that answer first.

A read needs no round if it comes with a *witness*. That is a peer which has checked its own term
after the read was requested, and has found it equal to the leader's. The peer's answer in a round
would prove no more than that. So the read is confirmed if the witness and the leader are a quorum
(`sufficient_witnesses`).

A follower asks its leader for a read index, and serves the read itself once it
has applied that far (`FollowerReads`). For the leader that is a read like any
other.
"""

from random import Random

from eraft._impl import commit as commit_index
from eraft.raft.quorum import VoteResult, vote_result
from eraft.types import ConfState


def sufficient_witnesses(conf: ConfState, leader_id: int) -> frozenset[int]:
    """Return each peer that forms a quorum together with the leader alone."""

    def suffices(peer_id: int) -> bool:
        votes = {leader_id: True, peer_id: True}
        return vote_result(conf.voters, votes, conf.outgoing) is VoteResult.WON

    return frozenset(it for it in conf.members if it != leader_id and suffices(it))


class ReadRounds:
    """The rounds in which one `Leadership` confirms its reads.

    `_answered` has the newest context that each voter has echoed. It is the table that otherwise
    finds a commit index, so its `record` returns the newest context that a quorum has echoed.
    """

    def __init__(self, conf: ConfState) -> None:
        self.context = 0
        """The context of the newest round, 0 before the first."""
        self.confirmed: list[tuple[int, int]] = []
        """(read id, index) of confirmed reads that were not handed out yet."""
        self.quorum: set[int] = set()
        """The replicas that the next round asks; empty for all."""
        self._members = conf.members
        self._answered = commit_index.MatchTable(conf.voters, conf.outgoing)
        self._rounds: list[tuple[int, int, list[int]]] = []
        """Context, index and read ids of the rounds in progress."""
        self._collecting: list[int] = []
        """The read ids for the next round."""
        self._at_once = False
        """Whether the next round may begin while an earlier one is in progress."""

    def add(self, read_id: int) -> None:
        """Add a read to the next round."""
        self._collecting.append(read_id)

    def hurry(self) -> bool:
        """Let the next round begin while another is in progress. Return whether it has reads."""
        self._at_once = bool(self._collecting)
        return self._at_once

    def is_due(self) -> bool:
        """Return whether a round can begin."""
        return bool(self._collecting) and (not self._rounds or self._at_once)

    def begin(self, replica_id: int, commit: int) -> bool:
        """Start a round with the collected reads, unless there are none or they have to wait.

        The leader, `replica_id`, counts at once. Return whether messages with
        the new context have to be sent.
        """
        if not self.is_due():
            return False
        self.context += 1
        self._rounds.append((self.context, commit, self._collecting))
        self._collecting = []
        self._at_once = False
        self.on_reply(replica_id, self.context)
        # If the leader alone is a quorum, the round is confirmed already.
        return bool(self._rounds)

    def on_reply(self, replica_id: int, context: int) -> None:
        """Called when a replica has answered a message of this leadership with `context`."""
        if self._rounds and context <= self.context:
            self._confirm(self._answered.record(replica_id, context))

    def _confirm(self, context: int) -> None:
        """Confirm the rounds up to `context`, which a quorum has answered."""
        rounds = self._rounds
        if rounds and rounds[0][0] <= context:
            while rounds and rounds[0][0] <= context:
                _, index, read_ids = rounds.pop(0)
                self.confirmed += [(read_id, index) for read_id in read_ids]
            match = self._answered.match
            self.quorum = {member for member in self._members if match(member) >= context}

    def confirm_all(self, commit: int) -> None:
        """Confirm all reads without a round. Those in progress come first, to keep the order."""
        self._confirm(self.context)
        # The replicas that have answered so far need not be a quorum, so the next round asks all.
        self.quorum.clear()
        for read_id in self._collecting:
            self.confirmed.append((read_id, commit))
        self._collecting = []
        self._at_once = False

    def reconfigure(self, conf: ConfState) -> None:
        """Count the voters of `conf` from now on. Replies to the current rounds stay valid.

        A later leader that was elected before a round began had a majority of
        this configuration or of the one before it. These majorities overlap, so
        the replicas that have answered in this term since then cannot be a
        quorum of this configuration.
        """
        before = self._answered
        self.quorum = set()
        self._members = conf.members
        self._answered = commit_index.MatchTable(conf.voters, conf.outgoing)
        for replica_id in conf.members:
            self._answered.record(replica_id, before.match(replica_id))
        self._confirm(self._answered.committed())

    def drop(self) -> list[int]:
        """Called when the leadership ends. Return the read ids not handed out yet, in order."""
        under_way = [read_id for _, _, read_ids in self._rounds for read_id in read_ids]
        return [read_id for read_id, _ in self.confirmed] + under_way + self._collecting


class FollowerReads:
    """The reads for which this replica asks its leader.

    One request is in progress while the next one collects reads, as in the
    leader's rounds. A context must not be used again even after a restart, when
    the reply to an old request may still arrive. So each is a random number of
    62 bits.
    """

    __slots__ = ("_age", "_context", "_round", "collecting", "confirmed")

    def __init__(self) -> None:
        self.collecting: list[int] = []
        """Read ids for the next request."""
        self.confirmed: list[tuple[int, int]] = []
        """(read id, index) of confirmed reads that were not handed out yet."""
        self._context = 0
        self._age = 0
        """The ticks since the request in progress was sent."""
        self._round: list[int] = []
        """The read ids of the request in progress."""

    def begin(self, random: Random) -> int:
        """Start the next request. Return its context, 0 if there is nothing to send now."""
        if self._round or not self.collecting:
            return 0
        # The context is never 0, which stands for none.
        self._context = random.getrandbits(62) + 1
        self._age = 0
        self._round, self.collecting = self.collecting, []
        return self._context

    def on_confirmed(self, context: int, index: int) -> None:
        """Called when the leader has confirmed the read index `index` for a request."""
        if context == self._context:
            self.confirmed += [(read_id, index) for read_id in self._round]
            self._round = []

    def on_rejected(self, context: int) -> list[int]:
        """Called when the leader has rejected a request. Return the read ids that are lost."""
        if context != self._context:
            return []
        lost, self._round = self._round, []
        return lost

    def tick(self, limit: int) -> list[int]:
        """Advance by one tick. Give up a request after `limit` ticks, and return its read ids."""
        if not self._round:
            return []
        self._age += 1
        return self.on_rejected(self._context) if self._age >= limit else []

    def drop(self) -> list[int]:
        """Called when the leader or the term changes. Return the open read ids, in order."""
        lost = [read_id for read_id, _ in self.confirmed] + self._round + self.collecting
        self.confirmed = []
        self._round = []
        self.collecting = []
        return lost
