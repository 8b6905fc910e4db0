"""`RaftReplica`, the interface of the Raft core for its host.

The class has three layers. `state.py` has the state, `rules.py` reacts to ticks and messages, and
this file adds the host's further calls: membership changes, leadership transfer, snapshots, and
`ready`. The hosts are `node/replica/replica.py` in a node, and `learn/scene_node.py` in a lesson.

The *host* is the code that owns the replica and does its I/O. The replica *hands out* work to it in
a `Ready`, and the fields `_handed_...` record how far that has gone. A *token* is the sequence
number of a disk write. `_dirty` says that the next `Ready` may have more than entries to log and to
apply.
"""

from eraft._impl import entry_log as entries
from eraft.errors import (
    ConfChangeRefused,
    InvariantViolation,
    NotLeader,
    ProtocolError,
)
from eraft.raft import confchange, fast_path
from eraft.raft.config import Config
from eraft.raft.kinds import APPEND_REPLY, INDEX_LIMIT, READ_INDEX
from eraft.raft.leader import NO_RUN, Leadership, Run
from eraft.raft.read_index import FollowerReads
from eraft.raft.ready import Fetch, Ready, Restored
from eraft.raft.reasons import Cause
from eraft.raft.rules import ReplicaRules
from eraft.raft.state import FOLLOWER, LEADER
from eraft.types import ConfState, HardState, Message

NO_LIMIT = 1 << 62
"""A size in bytes that no slice of the log reaches."""


class RaftReplica(ReplicaRules):
    """One replica of one Raft group, without I/O.

    The host calls `tick`, `step` and the methods below, and then does what
    `ready` hands out. The replica never waits. It takes random numbers only
    from `Config.random`, and the time only from `Config.leasing`.
    """

    def __init__(
        self, config: Config, hard_state: HardState, log: entries.EntryLog, applied: int = 0
    ) -> None:
        """Start as a follower from what is on disk.

        Args:
            config: The settings; `Config.conf` belongs to `applied`.
            hard_state: The last one that was written. If several membership changes
                follow its commit index, all but the last one count as committed.
            log: At least the entries after `applied`, all of them durable.
            applied: The last entry whose effects the state machine has durably.

        Raises:
            LogCorrupt: these do not fit together. The replica has lost what it
                had promised and must not take part.
        """
        super().__init__(config, hard_state, log, applied)
        self._changed_at = 0
        """The index of the last membership change or snapshot that was applied since the start."""
        self._restored: Restored | None = None

    # Proposals

    def propose_conf_change(self, change: confchange.ConfChange) -> int:
        """Append a change of the members as leader. Return its index.

        It takes effect on each replica when its host applies that entry (see
        `apply_conf_change`).

        Raises:
            NotLeader: this replica does not lead.
            TransferUnderWay: it is transferring its leadership.
            ConfChangeRefused: the change is illegal, an earlier one is not
                applied yet, or no entry of this term is committed yet. Only
                such an entry makes sure that no change of an earlier leader is
                still open (dissertation, section 4.1, and the erratum to it).
        """
        leadership = self._leadership
        if leadership is None or leadership.transferee:
            raise self._no_proposals()
        if self.commit < leadership.first_index:
            raise ConfChangeRefused(
                f"group {self.gid}: no entry of term {self.term} is committed yet"
            )
        if self.applied < self._pending_change:
            raise ConfChangeRefused(
                f"group {self.gid}: a change up to index {self._pending_change} may be under"
                f" way, applied is {self.applied}"
            )
        # The result is not needed: this raises ConfChangeRefused for an illegal change.
        confchange.changed(self.conf, change)
        return self._append_change(confchange.encode(change))

    # Leading and reading

    def transfer_leadership(self, replica_id: int) -> None:
        """Start to transfer leadership to a voter (dissertation, section 3.10).

        Meanwhile `transferee` names that voter and proposals are refused. The
        transfer ends when this replica steps down. It fails, and this replica
        continues to lead, after `Config.election_ticks` or when the target is
        unreachable. A transfer to this replica itself does nothing.

        Raises:
            NotLeader: this replica does not lead.
            TransferRefused: the target is no voter, or its log is too far behind.
        """
        leadership = self._leadership
        if leadership is None:
            raise NotLeader(f"group {self.gid}: replica {self.replica_id} is {self.role.value}")
        if replica_id != self.replica_id:
            leadership.transfer(replica_id)
            self._dirty = True

    def broadcast_commit(self) -> None:
        """As leader, send every peer the commit index now.

        Otherwise the next append or heartbeat does that.
        """
        if self._leadership is not None:
            self._leadership.send_heartbeats(self._effective_commit(), self._messages)
            self._dirty = True

    def hurry_reads(self) -> bool:
        """As leader, start the next round of reads although an earlier one is still in progress.

        Return False if no reads wait for the next round.
        """
        if self._leadership is None or not self._leadership.reads.hurry():
            return False
        self._dirty = True
        return True

    def on_unreachable(self, replica_id: int) -> None:
        """Called when the link to a peer was lost, and with it perhaps messages."""
        # If rounds of reads have relied on that peer, heartbeats let the others confirm them.
        if self._leadership is not None and self._leadership.on_unreachable(replica_id):
            self.broadcast_commit()

    def follow_shortly(self, node_id: int) -> None:
        """Call `fast_path.enable_fast_path`. This is the name that it had in the third release."""
        fast_path.enable_fast_path(self, node_id)

    # Applying

    def apply_conf_change(self, index: int, payload: bytes) -> ConfState:
        """Apply an entry of kind CONF_CHANGE. Return the configuration after it.

        The host calls this for each such entry of a range that was handed out,
        in order, and before `on_applied` passes it. The returned configuration
        belongs to the applied index: the host makes both durable together and
        gives it to `Config` at the next start. A leader that is no longer a
        voter steps down.

        A malformed payload or an impossible change has no effect, on all
        replicas alike. No leader of this implementation appends one.
        """
        if not self._changed_at < index <= self._handed_apply or index <= self.applied:
            raise InvariantViolation(
                f"changes are applied in order, once: {index} after {self._changed_at},"
                f" applied {self.applied}, handed out {self._handed_apply}"
            )
        self._changed_at = index
        try:
            conf = confchange.changed(self.conf, confchange.decode(payload))
        except (ProtocolError, ConfChangeRefused):
            return self.conf
        self._reconfigure(conf)
        return conf

    def compact(self, index: int) -> None:
        """Drop entries up to `index`, which must be applied, from memory.

        The host decides what stays on its disk.
        """
        if index > self.applied:
            raise InvariantViolation(
                f"only what is applied is compacted: {index}, applied is {self.applied}"
            )
        self.log.compact(index)

    # Entries and snapshots for peers

    def on_fetched(self, replica_id: int, first_index: int, prev_term: int, blob: bytes) -> None:
        """Called with the entries of a `Fetch`, and the term of the entry before them.

        Raises:
            ProtocolError: the entries are malformed.
        """
        if self._leadership is not None:
            message = self._leadership.on_fetched(
                replica_id, first_index, prev_term, blob, self._effective_commit()
            )
            if message is not None:
                self._messages.append(message)
            self._dirty = True

    def on_fetch_failed(self, replica_id: int, compacted: bool = False) -> None:
        """Called when the entries of a `Fetch` cannot be read. It is repeated after a while.

        `compacted`: they are gone for good. The peer then needs a snapshot,
        and `Ready.snapshots` names it.
        """
        if self._leadership is not None:
            self._leadership.on_fetch_failed(replica_id, compacted)
            self._dirty = True

    def offer_snapshot(
        self, replica_id: int, index: int, log_term: int, metadata: bytes = b""
    ) -> bool:
        """Offer a snapshot as of the applied entry `index` to a peer in `Ready.snapshots`.

        The host keeps that state, and the configuration that belongs to `index`. When the peer's
        host asks for them, it sends them in its own way. At the end it calls
        `on_snapshot_installed` or `on_snapshot_failed`. It also calls the latter if the peer is
        silent for too long. The offer can get lost, so the host may repeat it.

        Return False, without an offer, if this replica does not lead, or the peer is gone or does
        not need a snapshot. A host whose replica no longer leads stops sending.
        """
        if not 0 < index <= self.applied:
            raise InvariantViolation(
                f"a snapshot holds what is applied: {index}, applied is {self.applied}"
            )
        if self._leadership is None:
            return False
        message = self._leadership.offer_snapshot(replica_id, index, log_term, metadata)
        if message is None:
            return False
        self._messages.append(message)
        self._dirty = True
        return True

    def on_snapshot_installed(self, replica_id: int, index: int) -> None:
        """Called when a peer's host says that it has installed a snapshot up to `index`.

        Replication continues after `index`. Only what the peer's replica
        acknowledges counts as durable there; the next append shows what it has.
        """
        if self._leadership is not None:
            self._leadership.on_snapshot_installed(replica_id, index)
            self._dirty = True

    def on_snapshot_failed(self, replica_id: int) -> None:
        """Called when a peer did not get its snapshot. If it still needs one, it is named again."""
        if self._leadership is not None:
            self._leadership.on_snapshot_failed(replica_id)

    # Snapshots for this replica

    def restore(self, index: int, term: int, conf: ConfState) -> bool:
        """Continue from a snapshot up to entry `index` of `term`. Return whether it is needed.

        The host of a replica that got a `Ready.offer` does this, in order:

        1. Fill a new generation of the state machine beside the one in use,
           verify it, and make it durable. Meanwhile the replica votes, follows
           its leader, and may catch up from the leader's log.
        2. Call `restore`. False: the replica has caught up by itself, so delete
           the new generation. (The leader gets an answer in both cases.)
        3. True: `log` is now another, empty object, and `commit`, `applied` and
           `conf` are those of the snapshot. Forget ranges that were handed out
           and not applied yet, and switch to the new generation. The outcome of
           pending proposals up to `index` is unknown.
        4. Persist the next Ready, which has `restored`, as it says. Only when
           its token is durable does the leader get its answer and is anything
           applied. Only then delete the old generation.

        After a crash before that, the replica restarts from the old generation
        and log; after a later one, from the new ones.

        Raises:
            ProtocolError: no group can have the configuration `conf`, or this
                replica has never seen `term`. Both come from another node.
        """
        try:
            confchange.check(conf)
        except ConfChangeRefused as error:
            raise ProtocolError(f"group {self.gid}: snapshot up to {index}: {error}") from None
        if not conf.voters or not 0 < term <= self.term or not 0 < index < INDEX_LIMIT:
            raise ProtocolError(
                f"group {self.gid}, replica {self.replica_id} in term {self.term}: no snapshot can"
                f" end with entry {index} of term {term} and {confchange.describe(conf)}"
            )
        needed = self.role is not LEADER and not self._covers_snapshot(index, term)
        if needed:
            self._reset(index, term, conf)
        self._dirty = True
        if self.leader_id not in (0, self.replica_id):
            self._persisted_messages.append(
                Message(
                    kind=APPEND_REPLY,
                    gid=self.gid,
                    sender=self.replica_id,
                    to=self.leader_id,
                    term=self.term,
                    index=self.commit,
                    commit=self.commit,
                )
            )
        return needed

    def _reset(self, index: int, term: int, conf: ConfState) -> None:
        """Replace log and configuration by those of a snapshot; the next Ready persists that."""
        if self.role is not FOLLOWER:
            self._become_follower(self.term, 0, Cause.SNAPSHOT)
        self.log = entries.EntryLog(index, term)
        self._durability.reset(index)
        self._commit_to(index)
        self.applied = index
        self._handed_apply = self._changed_at = index
        self._reconfigure(conf)
        self._restored = Restored(index, term, conf)
        if self._offer is not None and self._offer.index <= index:
            self._offer = None

    # What the host has to do

    def ready(self) -> Ready:
        """Hand out everything that the host has to do, and that was not handed out before."""
        ready = Ready()
        if self._restored is not None:
            ready.restored, self._restored = self._restored, None
            # The snapshot replaces all that is on disk, so the hard state is handed out again.
            self._handed_term = -1
        run = self._persist(ready)
        leadership = self._leadership
        if leadership is not None:
            self._lead(leadership, run, ready)
        elif self._follower_reads.collecting or self._follower_reads.confirmed:
            self._ask_reads(self._follower_reads, ready)
        first = self._handed_apply + 1
        last = self.take_committed()
        if last:
            ready.apply = (first, last)
        if self._messages:
            ready.messages, self._messages = self._messages, []
        if self._persisted_messages:
            ready.persisted_messages, self._persisted_messages = self._persisted_messages, []
        if self._offer is not None:
            ready.offer, self._offer = self._offer, None
        if self._role_changes:
            ready.role_changes, self._role_changes = self._role_changes, []
        if self._refusals:
            ready.refusals, self._refusals = self._refusals, []
        if self._lost_reads:
            ready.lost_reads, self._lost_reads = self._lost_reads, []
        self._dirty = False
        return ready

    def _persist(self, ready: Ready) -> Run:
        """Add what has to be persisted to `ready`. Return the run of entries in it."""
        durability = self._durability
        last = self.log.last_index
        run = NO_RUN
        if durability.handed_index < last:
            first = durability.handed_index + 1
            blob, last = self.log.slice(first, last, NO_LIMIT)
            run = (first, blob, last)
            ready.first_index = first
            ready.entries = blob
        elif not self._has_new_vote() and not self._commit_is_due:
            return run
        if self._hand_out():
            ready.hard_state = HardState(self.term, self.vote, self.commit)
        ready.token = durability.token
        return run

    @property
    def _commit_is_due(self) -> bool:
        """Whether the commit index alone is a reason to persist the hard state.

        It is if a change of the members is committed, also on a follower. Otherwise all replicas
        could lose power and come back with the old members, long after some of those are gone.
        """
        logged = self._handed_commit
        if logged < self._changed_at:
            return True
        # A leader holds a committed change back until its disk has the commit index.
        holds_change_back = self._effective_commit() != self.commit
        return holds_change_back and self.commit != logged

    def _lead(self, leadership: Leadership, run: Run, ready: Ready) -> None:
        """Send appends and, once an entry of this term is committed, confirm reads."""
        reads = leadership.reads
        if self.commit >= leadership.first_index and reads.begin(self.replica_id, self.commit):
            leadership.ask_quorum(self._effective_commit(), self._messages)
        if reads.confirmed:
            ready.reads, reads.confirmed = reads.confirmed, []
            if leadership.remote_reads:
                commit = self._effective_commit()
                ready.reads = leadership.answer_reads(ready.reads, commit, self._messages)
        fetches: list[Fetch] = []
        leadership.send_appends(self._effective_commit(), run, self._messages, fetches)
        if fetches:
            ready.fetches = fetches
        if leadership.snapshots:
            ready.snapshots, leadership.snapshots = leadership.snapshots, []

    def _ask_reads(self, reads: FollowerReads, ready: Ready) -> None:
        """Ask the leader for read indexes, and hand out those that it has confirmed."""
        context = reads.begin(self.config.random)
        if context:
            self._messages.append(
                Message(
                    kind=READ_INDEX,
                    gid=self.gid,
                    sender=self.replica_id,
                    to=self.leader_id,
                    term=self.term,
                    context=context,
                )
            )
        if reads.confirmed:
            ready.reads, reads.confirmed = reads.confirmed, []
