"""The rules that every replica follows (Raft paper, figure 2: "Rules for Servers").

Elections follow sections 5.2 and 5.4.1 of the paper, and section 9.6 of the
dissertation. `leader` and `follower` have the two sides of log replication.

`ReplicaRules` extends the state in `state.py`, and `RaftReplica` extends it in turn. The host
enters through `tick`, `step`, `on_persisted` and `on_applied`. The field `hint` of a message has
another meaning in each kind: `types.MessageKind` lists them.

The *host* is the code that owns the replica and does its I/O. Setting `_dirty` tells it that the
next `Ready` has work. `_refuse` only records a reason for people, and sends nothing. A *promise* is
a follower's part of a lease: it votes for nobody for a while (`lease.py`). Setting `leader_node` to
0 ends the fast path (`fast_path.py`).
"""

from collections.abc import Iterable

from eraft.errors import InvariantViolation, LogCorrupt, ProtocolError
from eraft.raft import confchange, follower
from eraft.raft.confchange import describe
from eraft.raft.kinds import (
    APPEND,
    APPEND_REPLY,
    CONF_CHANGE,
    FROM_LEADER,
    FROM_NON_MEMBER,
    HEARTBEAT,
    HEARTBEAT_REPLY,
    INDEX_LIMIT,
    KINDS,
    PRE_VOTE,
    PRE_VOTE_REPLY,
    READ_INDEX,
    READ_INDEX_REPLY,
    REPLY_TO,
    SNAPSHOT,
    TERM_LIMIT,
    TIMEOUT_NOW,
    VOTE,
    VOTE_REPLY,
)
from eraft.raft.leader import Leadership
from eraft.raft.lease import NO_STAMP
from eraft.raft.quorum import VoteResult, VoteTally, commit_index
from eraft.raft.ready import SnapshotOffer
from eraft.raft.reasons import Cause, Reason
from eraft.raft.state import CANDIDATE, FOLLOWER, LEADER, PRE_CANDIDATE, ReplicaState
from eraft.types import ConfState, Message


class ReplicaRules(ReplicaState):
    """The reactions of a replica to ticks, to messages, and to finished writes and applies."""

    def tick(self) -> None:
        """Advance the replica's clock by one tick."""
        self._elapsed += 1
        leadership = self._leadership
        if leadership is None:
            lost = self._follower_reads.tick(self.config.election_ticks)
            if lost:
                self._lost_reads += lost
                self._dirty = True
            if self._elapsed >= self._timeout:
                self._become_follower(self.term, 0, Cause.NO_LEADER)
                self.campaign()
            return
        if self._elapsed >= self.config.election_ticks:
            self._elapsed = 0
            if not leadership.quorum_active():
                self._become_follower(self.term, 0, Cause.NO_QUORUM)
                return
        leadership.tick(self._effective_commit(), self._messages)
        self._dirty = self._dirty or bool(self._messages)

    def step(self, message: Message) -> None:
        """Handle a message from a peer.

        Raises:
            ProtocolError: the message is malformed, is not from a peer in this
                group to this replica, or says what no replica can say. It has
                had no effect.
            LogCorrupt: the message and this replica's log contradict each
                other. Either the leader lies or this replica has lost what it
                had acknowledged, so this replica must no longer take part.
        """
        sender = message.sender
        if (
            (sender not in self._peer_ids and not self._listens_to(message))
            or message.gid != self.gid
            or message.to != self.replica_id
        ):
            raise ProtocolError(
                f"group {self.gid}, replica {self.replica_id} ({describe(self.conf)}): refused"
                f" a message of group {message.gid} from {sender} to {message.to}"
            )
        if message.term != self.term:
            self._dirty = True
            if not self._on_other_term(message):
                return
        kind = message.kind
        leadership = self._leadership
        if kind == APPEND_REPLY:
            if leadership is not None:
                self._commit_to(leadership.on_append_reply(message))
                if self.commit < leadership.first_index:
                    self._note_earlier_term(leadership)
                self._dirty = self._dirty or leadership.has_work_for(sender)
            return
        if kind == HEARTBEAT_REPLY:
            if leadership is not None:
                leadership.on_heartbeat_reply(message)
                self._dirty = self._dirty or leadership.has_work_for(sender)
            return
        self._dirty = True
        if kind == APPEND:
            self._follow_sender(message)
            self._on_append(message)
        elif kind == HEARTBEAT:
            self._follow_sender(message)
            self._on_heartbeat(message)
        # In a transfer, `hint` is the stamp up to which the old leader has released the promises.
        # That leader's term is the one before the candidate's.
        elif kind in (PRE_VOTE, VOTE) and self._promise.holds(message.term - 1, message.hint):
            self._refuse(sender, Reason.PROMISED, message.term)
        elif kind == VOTE:
            self._on_vote(message)
        elif kind == PRE_VOTE:
            self._on_pre_vote(message)
        elif kind in (PRE_VOTE_REPLY, VOTE_REPLY):
            self._on_vote_reply(message)
        elif kind == READ_INDEX:
            if leadership is not None:
                self._read_id += 1
                leadership.on_read_index(message, self._read_id, self.commit)
            else:
                self._reply(message, reject=True)
        elif kind == READ_INDEX_REPLY:
            if sender == self.leader_id:
                self._on_read_index_reply(message)
        elif kind == SNAPSHOT:
            self._follow_sender(message)
            self._on_snapshot(message)
        elif kind == TIMEOUT_NOW:
            self._follow_sender(message)
            self._on_timeout_now(message)
        else:
            raise ProtocolError(f"replica {sender} of group {self.gid} sent unknown kind {kind}")

    def on_persisted(self, token: int) -> None:
        """Called when everything handed out up to and including `token` is durable."""
        durability = self._durability
        durability.on_persisted(token)
        if self._leadership is not None:
            self._commit_to(self._leadership.on_persisted(durability.durable_index))
        elif self.role is CANDIDATE and durability.durable_term == self.term:
            # A candidate's own vote is a vote like any other: durable first, then counted.
            self._count_vote(self.replica_id, True)

    def on_applied(self, index: int) -> None:
        """Called when the host has applied everything up to `index` of what was handed out."""
        if not self.applied <= index <= self._handed_apply:
            raise InvariantViolation(
                f"applied in order: {index} is reported, {self.applied} was applied and"
                f" {self._handed_apply} handed out"
            )
        self.applied = index
        if self.conf.auto_leave and self.role is LEADER and index >= self._pending_change:
            # The joint configuration is in effect, so leave it. If the last leader has not done
            # that, a new one does it here, once it has applied the first entry of its term.
            self._append_change(confchange.encode(confchange.LEAVE_JOINT))
        while self.log.size_bytes > self.config.tail_bytes and self.log.base_index < index:
            self.shorten()

    def shorten(self) -> None:
        """Drop the older half of the applied entries from memory."""
        self.log.compact((self.log.base_index + self.applied + 1) // 2)

    def _append_change(self, payload: bytes) -> int:
        self._dirty = True
        self._pending_change = self.log.append(self.term, CONF_CHANGE, payload)
        return self._pending_change

    def _note_earlier_term(self, leadership: Leadership) -> None:
        """Report an entry of an earlier term that a quorum has, but that is not committed yet."""
        have = {peer.replica_id: peer.match_index for peer in leadership.peers()}
        have[self.replica_id] = self._durability.durable_index
        index = commit_index(self.conf.voters, have, self.conf.outgoing)
        if self._told_index < index and self.commit < index < leadership.first_index:
            self._told_index = index
            self._refuse(0, Reason.EARLIER_TERM, self.log.term(index), index)

    # Members

    def listen_to(self, replica_ids: Iterable[int]) -> None:
        """Answer requests from these replicas, even if they are not in `conf`.

        A replica that is behind does not know the newest members yet, but one
        of them may lead it or need its vote (dissertation, section 4.1). The
        host names the replicas that its directory has issued to the group.
        All others, and those that were removed, are refused.
        """
        named = frozenset(replica_ids)
        self._removed &= named
        self._listened_to = named - self._removed - {self.replica_id}
        self.leader_node = 0

    def _listens_to(self, message: Message) -> bool:
        return message.sender in self._listened_to and message.kind in FROM_NON_MEMBER

    def _reconfigure(self, conf: ConfState) -> None:
        """Change the configuration: what is in progress continues under the new one, or ends."""
        self._removed |= {*self.conf.members} - {*conf.members}
        self._removed -= {*conf.members}
        self._listened_to -= self._removed
        self.conf = conf
        self._peer_ids = tuple(i for i in conf.members if i != self.replica_id)
        self.leader_node = 0
        self._dirty = True
        leadership = self._leadership
        if leadership is None:
            if self.role is not FOLLOWER:
                self._become_follower(self.term, 0, Cause.MEMBERS)
            return
        self._commit_to(leadership.reconfigure(conf))
        # A leader that is no longer a voter sends the commit index before it steps down, so that
        # the others learn of the change. A leader that stays needs these heartbeats too, because
        # its reads may now need answers from other replicas.
        leadership.send_heartbeats(self._effective_commit(), self._messages)
        if not conf.votes(self.replica_id):
            self._become_follower(self.term, 0, Cause.NO_VOTER)

    # Terms

    def _on_other_term(self, message: Message) -> bool:
        """Compare terms (paper, section 5.1). Return whether to handle the message further."""
        kind = message.kind
        if kind not in KINDS:
            return True  # `step` refuses it; it must not change the term before
        if not 0 <= message.term < TERM_LIMIT:
            raise ProtocolError(
                f"group {self.gid}: replica {message.sender} claims term {message.term}, which"
                f" cannot exist; this is term {self.term}"
            )
        if message.term < self.term:
            if kind in REPLY_TO:
                self._refuse(message.sender, Reason.OLD_TERM, message.term)
                # This tells the sender, perhaps a leader that was left behind, of the newer term.
                self._reply(message, reject=True)
            return False
        # A request with a `hint` belongs to a leadership transfer, which the leader itself wants.
        if kind in (PRE_VOTE, VOTE) and not message.hint and self._has_live_leader():
            self._refuse(message.sender, Reason.HEARS_LEADER, message.term)
            return False
        # A pre-vote and its grant name a term that has not begun, so they do not change the term.
        if kind == PRE_VOTE:
            return True
        if kind == PRE_VOTE_REPLY and not message.reject:
            return message.term == self.term + 1
        leader_id = message.sender if kind in FROM_LEADER else 0
        self._become_follower(message.term, leader_id, Cause.NEWER_TERM)
        return True

    # Campaigning

    def campaign(self) -> None:
        """Start a campaign with a pre-vote, unless this replica leads or may not campaign.

        The pre-vote keeps a replica that cannot win, because it is cut off or
        its log is behind, from disturbing the others with a new term
        (dissertation, section 9.6).
        """
        if self.role is LEADER or not self._can_campaign() or self._promise.holds():
            return
        self._votes = VoteTally(self.conf)
        self._become(PRE_CANDIDATE, 0, Cause.PRE_VOTE)
        self._request_votes(PRE_VOTE, self.term + 1, self._messages)
        self._count_vote(self.replica_id, True)

    def _on_timeout_now(self, message: Message) -> None:
        """Campaign at the leader's request, unless a later promise to that leader still holds."""
        released = message.hint or NO_STAMP
        if self._promise.holds(self.term, released):
            self._refuse(message.sender, Reason.PROMISED, message.term)
        elif self.role is FOLLOWER and self._can_campaign():
            self._become_candidate(Cause.TAKES_OVER, released)

    def _can_campaign(self) -> bool:
        """Whether this replica is a voter without a committed, unapplied configuration change.

        With such a change its majorities need not overlap with those of the
        newest configuration, which descends from that change. Changes that the
        log proves to be committed are committed first.
        """
        self._infer_commit()
        if not self.may_campaign or not self.conf.votes(self.replica_id):
            return False
        kind = self.log.kind
        return all(kind(i) != CONF_CHANGE for i in range(self.applied + 1, self.commit + 1))

    def _become_candidate(self, why: Cause = Cause.VOTE, released: int = 0) -> None:
        """Start an election (paper, section 5.2).

        The requests for votes wait until this replica's own vote and log are durable. Otherwise it
        could crash, come back with a shorter log, campaign in the same term again and win by the
        old answers.

        `released` is not 0 in a leadership transfer. It is the stamp up to which the leader has
        released the promises of its lease. Voters then answer although they hear from that leader.
        """
        self.term += 1
        self.vote = self.replica_id
        self._votes = VoteTally(self.conf)
        self._draw_timeout()
        self._become(CANDIDATE, 0, why)
        self._request_votes(VOTE, self.term, self._persisted_messages, released)

    def _become_leader(self) -> None:
        self._votes = None
        self._elapsed = 0
        self._pending_change = self.log.last_index
        self._told_index = 0
        self._leadership = Leadership(
            self.config, self.conf, self.term, self.log, self._durability.durable_index
        )
        self._become(LEADER, self.replica_id, Cause.WON)

    def _request_votes(
        self, kind: int, term: int, messages: list[Message], released: int = 0
    ) -> None:
        log = self.log
        conf = self.conf
        messages += [
            Message(
                kind=kind,
                gid=self.gid,
                sender=self.replica_id,
                to=peer_id,
                term=term,
                index=log.last_index,
                log_term=log.last_term,
                hint=released,
            )
            for peer_id in self._peer_ids
            if conf.votes(peer_id)
        ]

    def _count_vote(self, replica_id: int, granted: bool) -> None:
        if self._votes is None:
            return
        result = self._votes.record(replica_id, granted)
        if result is VoteResult.LOST:
            self._become_follower(self.term, 0, Cause.LOST)
        elif result is VoteResult.WON and self.role is PRE_CANDIDATE:
            self._become_candidate()
        elif result is VoteResult.WON:
            self._become_leader()

    def _on_vote_reply(self, message: Message) -> None:
        """Handle a vote or pre-vote, which may answer an earlier campaign."""
        self._learn_commit(message)
        if message.kind == VOTE_REPLY:
            asked = self.role is CANDIDATE
        else:
            # A grant carries the term that was asked about, and a rejection the voter's own term.
            # So this campaign's grants have the next term, and its rejections the current one.
            asked = self.role is PRE_CANDIDATE and message.reject == (message.term == self.term)
        if asked:
            self._count_vote(message.sender, not message.reject)

    def _learn_commit(self, message: Message) -> None:
        """Learn the commit index from a rejected vote, if this log has the entry there.

        Otherwise a group can be stuck: a leader has stepped down because it is
        no longer a voter, and the remaining voters have the entry that removed
        it, but do not know that this entry is committed. Their logs are
        shorter than the old leader's, whose vote they still need. (The idea is
        from raft-rs.) The campaign ends if a configuration change is among the
        entries that turn out to be committed.
        """
        log = self.log
        index = message.commit
        if not message.reject or not self.commit < index <= log.last_index:
            return
        if log.term(index) == message.log_term:
            self._commit_to(index)
            if self.role is not LEADER and not self._can_campaign():
                self.step_down(Cause.CHANGE_FIRST)

    # Voting

    def _is_up_to_date(self, message: Message) -> bool:
        """The election restriction: no vote for a log that lacks entries (paper, 5.4.1)."""
        log = self.log
        return (message.log_term, message.index) >= (log.last_term, log.last_index)

    def _on_pre_vote(self, message: Message) -> None:
        """Answer a pre-vote. A grant carries the term that was asked about; it promises nothing."""
        granted = message.term > self.term and self._is_up_to_date(message)
        if granted:
            self._reply(message, term=message.term)
        else:
            self._reject_vote(message)

    def _on_vote(self, message: Message) -> None:
        """Grant one vote per term; the reply leaves once the vote is durable (paper, 5.2)."""
        granted = self.vote in (0, message.sender) and self._is_up_to_date(message)
        if granted:
            self.vote = message.sender
            self._draw_timeout()
            self._reply(message, durable=True)
        else:
            self._reject_vote(message)

    def _reject_vote(self, message: Message) -> None:
        """Reject a vote. The reply may be the first one in a new term, so it waits for the disk."""
        if message.kind == PRE_VOTE and message.term <= self.term:
            self._refuse(message.sender, Reason.OLD_TERM, message.term)
        elif message.kind == VOTE and self.vote not in (0, message.sender):
            self._refuse(message.sender, Reason.HAS_VOTED, message.term)
        else:
            self._refuse(message.sender, Reason.LOG_BEHIND, message.log_term, message.index)
        # The reply names the last committed entry, for the candidate's `_learn_commit`.
        log_term = self.log.term(self._effective_commit())
        self._reply(message, log_term=log_term, reject=True, durable=message.kind == VOTE)

    # Following

    def _follow_sender(self, message: Message) -> None:
        """Follow the sender, which leads the current term."""
        if self.leader_id == message.sender:
            self._elapsed = 0
            return
        if self.leader_id:
            raise ProtocolError(
                f"one leader per term: in group {self.gid} both {self.leader_id} and"
                f" {message.sender} lead term {self.term}"
            )
        self._become_follower(self.term, message.sender, Cause.LEADER)

    def _on_append(self, message: Message) -> None:
        if not self.conf.voters:
            # Without a configuration, entries are of no use: only a snapshot helps.
            self._reply(message, hint=1, reject=True)
            return
        matched = follower.append_entries(self.log, self._durability, self.commit, message)
        if matched < 0:
            missing = message.index > self.log.last_index
            why = Reason.ENTRY_MISSING if missing else Reason.ENTRY_DIFFERS
            self._refuse(message.sender, why, message.log_term, message.index)
            hint, hint_term = follower.conflict_hint(self.log, message)
            self._reply(message, index=message.index, hint=hint, log_term=hint_term, reject=True)
            return
        self._commit_to(min(message.commit, matched))
        # An acknowledgement means that the entries are durable here, so it waits for the disk.
        self._acknowledge(message, matched, durable=True)

    def _on_heartbeat(self, message: Message) -> None:
        if message.commit > self.log.last_index:
            raise LogCorrupt(
                f"group {self.gid}: an acknowledged entry stays: replica {message.sender} says that"
                f" this one had entry {message.commit}, which is committed, but its log ends at"
                f" {self.log.last_index}"
            )
        self._commit_to(message.commit)
        reply = self._acknowledge(message, 0, durable=False)
        # The hint is the leader's lease stamp. Echoing it makes the promise.
        if message.hint:
            reply.hint = self._promise.renew(self.term, message.hint)

    def _on_read_index_reply(self, message: Message) -> None:
        if message.reject:
            self._lost_reads += self._follower_reads.on_rejected(message.context)
            return
        self._follower_reads.on_confirmed(message.context, message.index)
        # An entry of this term has come from this leader, so both logs match up to it. The commit
        # index can then advance now, and the read need not wait for the next heartbeat. The reply's
        # `commit` counts, not its read index, which can be higher: see `_effective_commit`.
        if self.commit < message.commit <= self.log.last_index and (
            self.log.term(message.commit) == self.term
        ):
            self._commit_to(message.commit)

    def _on_snapshot(self, message: Message) -> None:
        """Handle the offer of a snapshot: the leader no longer has the entries needed here."""
        index, term = message.index, message.log_term
        if not 0 < index < INDEX_LIMIT or not 0 < term <= message.term:
            raise ProtocolError(
                f"group {self.gid}: replica {message.sender} offers a snapshot up to entry {index}"
                f" of term {term} in term {message.term}"
            )
        if self._covers_snapshot(index, term):
            self._reply(message, index=self.commit, durable=True)
        else:
            self._offer = SnapshotOffer(message.sender, message.term, index, term, message.entries)

    def _covers_snapshot(self, index: int, term: int) -> bool:
        """Whether this replica has all that is in a snapshot up to `index`.

        If its log has the last entry of the snapshot, that entry is now known to be committed.
        """
        log = self.log
        if self.commit < index <= log.last_index and log.term(index) == term:
            self._commit_to(index)
        return index <= self.commit
