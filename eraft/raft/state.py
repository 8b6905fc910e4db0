"""The state of a replica (Raft paper, figure 2: "State"), and how its role changes.

`ReplicaState` is the lowest layer of `RaftReplica`: `rules.py` extends it, and `raft_replica.py`
extends that. It also has the calls that a host makes for each write and read, such as `propose`,
`read_index` and `take_committed`.

To *hand out* is to give work to the host, in a `Ready` or through `fast_path.py`. The fields
`_handed_...` record how far that has gone, so that nothing is handed out twice.

The *host* is the code that owns the replica and does its I/O. The *hard state* is the term, the
vote and the commit index, and a *token* is the sequence number of a disk write. The *context* of a
message is the number of a round of reads, which the reply echoes (`read_index.py`).
"""

from eraft._impl import entry_log as entries
from eraft._impl import raft_message
from eraft.errors import LogCorrupt, NotLeader, Overloaded, TransferUnderWay
from eraft.raft.config import Config, Role
from eraft.raft.durability import Durability
from eraft.raft.kinds import COMMANDS, CONF_CHANGE, REPLY_TO
from eraft.raft.leader import Leadership
from eraft.raft.lease import Promise
from eraft.raft.quorum import VoteTally
from eraft.raft.read_index import FollowerReads
from eraft.raft.ready import RoleChange, SnapshotOffer, Status
from eraft.raft.reasons import Reason, Refusal
from eraft.types import HardState, Message

FOLLOWER = Role.FOLLOWER
PRE_CANDIDATE = Role.PRE_CANDIDATE
CANDIDATE = Role.CANDIDATE
LEADER = Role.LEADER


def check_restart(
    config: Config, hard_state: HardState, log: entries.EntryLog, applied: int
) -> None:
    """Check that what was read from disk fits together.

    Raises:
        LogCorrupt: it does not, so the replica has lost something that it had promised.
    """
    where = f"group {config.gid}, replica {config.replica_id}"
    if applied < log.base_index:
        raise LogCorrupt(f"{where}: applied {applied}, but the log begins at {log.first_index}")
    if max(hard_state.commit, applied) > log.last_index:
        raise LogCorrupt(
            f"{where}: applied {applied} and committed {hard_state.commit}, but the log ends at"
            f" {log.last_index}"
        )
    if log.last_term > hard_state.term:
        raise LogCorrupt(
            f"{where}: the last entry is of term {log.last_term}, but the hard state is of term"
            f" {hard_state.term}"
        )


class ReplicaState:
    """The state of one replica. The host sets only `may_campaign` and `applies_soon`.

    role, term, vote, leader_id (0 if unknown): Raft paper, figure 2.
    commit: the last index that is known to be committed.
    applied: the last index that the host has reported as applied.
    conf: the configuration as of the last applied change.
    may_campaign: False keeps the replica from campaigning. The host clears it
    while the replica could not lead well, for example while its disk stalls.
    """

    config: Config

    def __init__(
        self, config: Config, hard_state: HardState, log: entries.EntryLog, applied: int
    ) -> None:
        check_restart(config, hard_state, log, applied)
        self.config = config
        self.gid = config.gid
        self.replica_id = config.replica_id
        self.log = log
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.leader_id = 0
        self.commit = max(hard_state.commit, applied)
        self.applied = applied
        self.leader_node = 0
        """The node whose messages take the fast path, 0 for none: see `fast_path`."""
        self._leadership: Leadership | None = None
        self._elapsed = 0
        """The ticks since the election timer was reset, or since a leader's last quorum check."""
        self._dirty = True
        """Whether the next Ready may have other work besides entries to log and to apply."""
        self._pending_change = 0
        """The last entry that may change the configuration, as of when this replica last led.
        Until that entry is applied, no other change may be proposed. A new leader assumes that
        it is the last entry of the log that it inherits."""
        self._durability = Durability(log.last_index, hard_state.term, self.commit)
        # The hard state that was handed out last.
        self._handed_term = hard_state.term
        self._handed_vote = hard_state.vote
        self._handed_commit = hard_state.commit
        # The last entry that was handed out to be applied.
        self._handed_apply = applied
        self.applies_soon = False
        """Whether the host has scheduled a turn to apply the committed entries. Only the host sets
        and reads this flag."""
        self.role = FOLLOWER
        self.may_campaign = True
        self.conf = config.conf
        self._peer_ids = tuple(i for i in config.conf.members if i != config.replica_id)
        self._listened_to: frozenset[int] = frozenset()
        """The replicas whose requests are answered even if they are not in `conf`: see `listen_to`.
        """
        self._removed: set[int] = set()
        """Former members, which are refused even if the host still names them to `listen_to`.
        Those that it no longer names are forgotten."""
        self._votes: VoteTally | None = None
        self._promise = Promise(config.leasing)
        self._timeout = 0
        self._draw_timeout()
        # The contents of the next Ready; `_dirty` says that there may be some.
        self._messages: list[Message] = []
        self._persisted_messages: list[Message] = []
        self._offer: SnapshotOffer | None = None
        self._follower_reads = FollowerReads()
        self._read_id = 0
        self._lost_reads: list[int] = []
        self._role_changes: list[RoleChange] = []
        self._refusals: list[Refusal] = []
        self._told_index = 0
        """The last index that this leadership has reported with `Reason.EARLIER_TERM`."""
        self._infer_commit()

    @property
    def durable_index(self) -> int:
        """The last entry of the log that is known to be on this replica's disk."""
        return self._durability.durable_index

    @property
    def last_index(self) -> int:
        """The last entry of the log."""
        return self.log.last_index

    @property
    def transferee(self) -> int:
        """The replica to which leadership is being transferred, 0 for none."""
        return self._leadership.transferee if self._leadership is not None else 0

    @property
    def has_lease(self) -> bool:
        """Whether this replica leads, and knows at this moment that no other one does."""
        return self._leadership is not None and self._leadership.lease.is_valid()

    def status(self) -> Status:
        """Return the replica's status, and as leader that of its peers."""
        leadership = self._leadership
        return Status(
            gid=self.gid,
            replica_id=self.replica_id,
            role=self.role.value,
            term=self.term,
            vote=self.vote,
            leader_id=self.leader_id,
            commit=self.commit,
            applied=self.applied,
            durable_index=self.durable_index,
            first_index=self.log.first_index,
            last_index=self.log.last_index,
            log_size_bytes=self.log.size_bytes,
            conf=self.conf,
            transferee=self.transferee,
            peers=tuple(leadership.peers()) if leadership is not None else (),
            waited_ticks=self._elapsed,
            timeout_ticks=self._timeout,
            votes=0 if self._votes is None else self._votes.granted,
        )

    @property
    def takes_proposals(self) -> bool:
        """Whether this replica leads, and is not transferring its leadership."""
        return self._leadership is not None and not self._leadership.transferee

    @property
    def overloaded(self) -> bool:
        """Whether more than `Config.uncommitted_bytes` of the log are not committed."""
        log = self.log
        limit = self.config.uncommitted_bytes
        # The first comparison only saves the second one while the whole log is small.
        return log.size_bytes > limit and log.size_from(self.commit + 1) > limit

    def propose(self, payload: bytes, kind: int = COMMANDS) -> int:
        """Append an entry as leader. Return its index, which together with `term` names it.

        Raises:
            NotLeader: this replica does not lead.
            TransferUnderWay: it is transferring its leadership.
            Overloaded: more than `Config.uncommitted_bytes` are not committed.
        """
        if not self.takes_proposals:
            raise self._no_proposals()
        if self.overloaded:
            raise Overloaded(
                f"group {self.gid}: more than {self.config.uncommitted_bytes} bytes of the log"
                " are not committed"
            )
        return self.log.append(self.term, kind, payload)

    def read_index(self) -> int:
        """Request a read index. Return a read id, which comes back in a `Ready`.

        `Ready.reads` has the read index, or `Ready.lost_reads` the read id alone. A
        follower asks its leader. The read id is lost when the leader or the term
        changes, or without an answer within `Config.election_ticks`. Read ids
        grow and are never used again.

        Raises:
            NotLeader: no leader is known.
        """
        leadership = self._leadership
        if leadership is None and not self.leader_id:
            raise NotLeader(f"group {self.gid}: replica {self.replica_id} knows no leader")
        self._read_id += 1
        if leadership is not None:
            leadership.read(self._read_id, self.commit)
        else:
            self._dirty = True
            self._follower_reads.collecting.append(self._read_id)
        return self._read_id

    def witness_term(self) -> int:
        """Return the term with which this replica is a witness for the reads so far, or 0.

        `read_index.py` explains witnesses. The result is 0 while the term is not durable, because
        this replica's reply in a round of reads would wait for the disk too.
        """
        return self.term if self._durability.durable_term == self.term else 0

    def witnessed_index(self, replica_id: int, term: int) -> int:
        """Return a read index at once, or 0 if the read has to ask `read_index`.

        `term` is what `witness_term` has returned at that peer, after the read was requested.
        """
        leadership = self._leadership
        if leadership is None or not leadership.is_witnessed(self.commit, replica_id, term):
            return 0
        return self.commit

    def _no_proposals(self) -> NotLeader | TransferUnderWay:
        where = f"group {self.gid}: replica {self.replica_id}"
        if self._leadership is None:
            return NotLeader(f"{where} is {self.role.value}")
        return TransferUnderWay(
            f"{where} is transferring leadership to replica {self._leadership.transferee}"
        )

    @property
    def quiet(self) -> bool:
        """Whether the next Ready has nothing, or nothing but entries to apply."""
        return self._is_quiet()

    def _is_quiet(self) -> bool:
        leadership = self._leadership
        return (
            not self._dirty
            and self._durability.handed_index >= self.log.last_index
            and (
                leadership is None
                or not (
                    leadership.reads.confirmed
                    or (leadership.reads.is_due() and self.commit >= leadership.first_index)
                )
            )
        )

    def _effective_commit(self) -> int:
        """Return the commit index up to which this replica applies, and which it announces.

        A leader stops before a configuration change until its own disk has
        recorded that the change is committed, even after it has stepped down.
        Otherwise it could lose power, come back with the old configuration and
        need the vote of a replica that was removed and is gone: of two voters,
        the one that stays would be stuck forever.
        """
        change = self._pending_change
        if self.applied < change <= self.commit and self._durability.durable_commit < change:
            return change - 1
        return self.commit

    def has_committed(self) -> bool:
        """Return whether `take_committed` would hand out entries."""
        return min(self._effective_commit(), self._durability.durable_index) > self._handed_apply

    def take_committed(self) -> int:
        """Hand out the entries to apply next. Return the index of the last one, 0 for none."""
        last = min(self._effective_commit(), self._durability.durable_index)
        if last <= self._handed_apply:
            return 0
        self._handed_apply = last
        return last

    def take_reads(self) -> list[tuple[int, int]]:
        """Hand out the confirmed reads of a leader, as `Ready.reads` would.

        If followers have asked too, `ready` answers them all.
        """
        leadership = self._leadership
        if leadership is None or leadership.remote_reads:
            return []
        reads, leadership.reads.confirmed = leadership.reads.confirmed, []
        return reads

    def has_ready(self) -> bool:
        """Return False if `ready` would be empty."""
        return not self._is_quiet() or self.has_committed()

    def _hand_out(self) -> bool:
        """Count the log and the hard state as handed to the disk, under a new token.

        Return whether the hard state has changed. If so, the host has to log it in one record with
        the new entries, so that the commit index on disk does not lag behind them. Otherwise a
        replica could restart with two membership changes above its commit index. It would then
        campaign with voters whose majorities no longer overlap with those of the group.
        """
        changed = self._has_new_vote() or self._handed_commit != self.commit
        self._handed_term = self.term
        self._handed_vote = self.vote
        self._handed_commit = self.commit
        self._durability.hand_out(self.log.last_index, self.term, self.commit)
        return changed

    def _has_new_vote(self) -> bool:
        """Return whether the term or the vote has changed since it was handed out."""
        return self._handed_term != self.term or self._handed_vote != self.vote

    def step_down(self, why: str) -> None:
        """Stop leading or campaigning, in the same term; `why` is for people."""
        if self.role is not FOLLOWER:
            self._become_follower(self.term, 0, why)

    def _commit_to(self, index: int) -> None:
        """Raise the commit index to `index`; it never goes back."""
        before = self.commit
        if index <= before:
            return
        self.commit = index
        leadership = self._leadership
        if self.applied < self._pending_change or (
            leadership is not None and before < leadership.first_index
        ):
            # The commit of a membership change has to be logged, and a leader's first commit lets
            # its reads begin. Both need a Ready.
            self._dirty = True

    def _infer_commit(self) -> None:
        """Commit all membership changes in the log but the last one.

        A leader appends a change only after it has applied the one before. So a change proves that
        the earlier ones are committed, whatever the commit index says. This matters for logs of the
        third release, which could store a commit index that was too low, and pass it on as leader.
        """
        uncommitted = range(self.commit + 1, self.log.last_index + 1)
        changes = [index for index in uncommitted if self.log.kind(index) == CONF_CHANGE]
        if len(changes) > 1:
            self._commit_to(changes[-2])

    def _has_live_leader(self) -> bool:
        """Whether the leader was heard from recently, so that there is no reason to vote.

        Without this rule a replica that was cut off could depose a leader that
        works (dissertation, section 4.2.3).
        """
        return self.leader_id != 0 and self._elapsed < self.config.election_ticks

    def _become(self, role: Role, leader_id: int, why: str) -> None:
        was, self.role = self.role, role
        self.leader_id = leader_id
        self.leader_node = 0
        self._dirty = True
        self._role_changes.append(RoleChange(role, self.term, leader_id, why, was))
        self._lost_reads += self._follower_reads.drop()

    def _become_follower(self, term: int, leader_id: int, why: str) -> None:
        if self._leadership is not None:
            self._lost_reads += self._leadership.lost_reads()
            self._leadership = None
        self._votes = None
        changed = (self.role, self.term, self.leader_id) != (FOLLOWER, term, leader_id)
        if term > self.term:
            self.term = term
            self.vote = 0
        self._draw_timeout()
        if changed:
            self._become(FOLLOWER, leader_id, why)

    def _draw_timeout(self) -> None:
        """Start a new election timeout, random so that split votes are rare (paper, 5.2)."""
        ticks = self.config.election_ticks
        self._elapsed = 0
        self._timeout = self.config.random.randrange(ticks, 2 * ticks)

    def _refuse(self, peer: int, why: Reason, term: int, index: int = 0) -> None:
        """Record a refusal for `Ready.refusals`. This sends no reply."""
        self._refusals.append(Refusal(peer, why, term, index))
        self._dirty = True

    def _reply(
        self,
        message: Message,
        *,
        term: int = 0,
        index: int = 0,
        log_term: int = 0,
        hint: int = 0,
        reject: bool = False,
        durable: bool = False,
    ) -> None:
        """Answer a request, in this replica's term unless another one is given."""
        reply = self._acknowledge(message, index, durable)
        reply.term = term or self.term
        reply.log_term = log_term
        reply.hint = hint
        reply.reject = reject

    def _acknowledge(self, message: Message, index: int, durable: bool) -> Message:
        """Queue a positive reply to a request, and return it.

        With `durable` the reply waits until everything handed out so far is
        durable. So does a reply that confirms reads in a term that is not
        durable yet. A request from an earlier term does not get its context
        back: its sender may lead this term by now, and use the same context
        for other reads.
        """
        context = message.context if message.term == self.term else 0
        kind = REPLY_TO[message.kind]
        commit = self._effective_commit()
        gid = self.gid
        sender = self.replica_id
        to = message.sender
        reply = raft_message.new_message(
            kind, gid, sender, to, self.term, index, 0, commit, context, 0, False, b""
        )
        durable = durable or (context != 0 and self._durability.durable_term != self.term)
        (self._persisted_messages if durable else self._messages).append(reply)
        return reply
