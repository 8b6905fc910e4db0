"""The state and the rules of a leader (Raft paper, figure 2: "Volatile state on leaders").

A replica creates a `Leadership` when it wins an election, and drops it when it steps down. The
leadership replicates the log, finds the commit index, confirms reads, and transfers the lead.
`rules.py`, `raft_replica.py` and `fast_path.py` call it. It sends nothing itself: it appends to the
list `messages` that its caller passes in.

A *peer* is another member of the group. The leader *probes* a peer while it searches for the index
up to which their logs match. A *round* of heartbeats confirms the reads that wait, and its number
is the `context` that messages carry and replies echo (`read_index.py`). In heartbeats and their
replies, `hint` is the *stamp* by which the leader renews its lease (`lease.py`).
"""

from collections.abc import Collection, Iterable, Sequence

from eraft._impl import commit as quorum
from eraft._impl import entry_log as entries
from eraft._impl import raft_message
from eraft.errors import ProtocolError, TransferRefused
from eraft.raft.confchange import describe
from eraft.raft.config import Config
from eraft.raft.kinds import APPEND, HEARTBEAT, NOOP, READ_INDEX_REPLY, SNAPSHOT, TIMEOUT_NOW
from eraft.raft.lease import Lease
from eraft.raft.progress import LONG_AGO, Progress
from eraft.raft.quorum import VoteResult, vote_result
from eraft.raft.read_index import ReadRounds, sufficient_witnesses
from eraft.raft.ready import Fetch, PeerStatus
from eraft.types import ConfState, Message

Run = tuple[int, bytes, int]
"""A run of entries: its first index, the encoded entries, its last index."""
READS_OPEN = 2
"""The maximum number of open read requests of one follower. That leaves room for its newest
request, and for an earlier one that it has given up."""
NO_RUN: Run = (0, b"", 0)


class Leadership:
    """One replica's leadership of one term.

    It starts with an empty entry of that term, `first_index`. Until that entry
    is committed, the leader does not know which of the entries that it
    inherited are committed, and may not count replicas for them (paper,
    sections 5.4.2 and 8).

    `transferee` is the replica to which leadership is being transferred, 0 for none.
    """

    def __init__(
        self,
        config: Config,
        conf: ConfState,
        term: int,
        log: entries.EntryLog,
        durable_index: int,
    ) -> None:
        self.term = term
        self.first_index = log.append(term, NOOP, b"")
        self.reads = ReadRounds(conf)
        self._witnesses = sufficient_witnesses(conf, config.replica_id)
        self.lease = Lease(config.leasing, conf)
        self.snapshots: list[int] = []
        """The peers that need a snapshot, and that no `Ready` has named yet."""
        self.transferee = 0
        self.remote_reads: dict[int, Message] = {}
        """The open READ_INDEX requests of followers, by read id."""
        self._transfer_ends = 0
        """The tick at which the current transfer is given up."""
        self._timeout_now_sent = False
        self._config = config
        self._gid = config.gid
        self._replica_id = config.replica_id
        self._conf = conf
        self._log = log
        self._tick = 0
        self._peers = {
            replica_id: Progress(replica_id, self.first_index, config.appends_in_flight)
            for replica_id in conf.members
            if replica_id != config.replica_id
        }
        self._match = quorum.MatchTable(conf.voters, conf.outgoing)
        self.on_persisted(durable_index)

    def reconfigure(self, conf: ConfState) -> int:
        """Replicate to the members of `conf`, and count its voters from now on.

        Return the highest index that may be committed now, 0 if no entry of this
        term may be. The progress of earlier members stays. New ones count as
        active until the next check for a quorum.
        """
        config = self._config
        peers = self._peers
        own_match = self._match.match(config.replica_id)
        self._conf = conf
        self._match = quorum.MatchTable(conf.voters, conf.outgoing)
        self._peers = {}
        for replica_id in conf.members:
            if replica_id == config.replica_id:
                continue
            peer = peers.get(replica_id)
            if peer is None:
                # This leaves one entry to send, so the new peer is probed at once.
                peer = Progress(replica_id, self._log.last_index, config.appends_in_flight)
                peer.active = True
            self._peers[replica_id] = peer
            self._match.record(replica_id, peer.match)
        if self.transferee and self.transferee not in conf.voters:
            self.transferee = 0
        self.lease.reconfigure(conf)
        self.reads.reconfigure(conf)
        self._witnesses = sufficient_witnesses(conf, config.replica_id)
        return self.on_persisted(own_match)

    # Commitment

    def on_persisted(self, index: int) -> int:
        """Called when the leader's own disk has everything up to `index`.

        Return the highest index that may be committed now, 0 if no entry of this
        term may be. Only now does the leader count itself: it sends entries to
        its followers before its own disk has them (dissertation, section 10.2.1).
        """
        return self._committable(self._match.record(self._replica_id, index))

    def _committable(self, index: int) -> int:
        """Return `index`, which a quorum has, if its entry is of this term; 0 otherwise.

        Counting replicas commits only entries of the leader's own term, and
        earlier ones with them. By themselves those could still be replaced,
        although a majority has them (paper, section 5.4.2 and figure 8).
        """
        return index if index >= self.first_index else 0

    def on_append_reply(self, message: Message) -> int:
        """Handle a peer's reply to an append.

        Return the highest index that may be committed now, 0 if no entry of this
        term may be.

        Raises:
            ProtocolError: the peer acknowledges an entry that was never sent.
        """
        index = message.index
        if not message.reject and index > self._log.last_index:
            raise ProtocolError(
                f"replica {message.sender} acknowledges entry {index}, but the log of its leader"
                f" ends at {self._log.last_index}"
            )
        peer = self._on_reply(message)
        if not message.reject:
            peer.on_accepted(index, self._tick)
            return self._committable(self._match.record(peer.replica_id, index))
        if index:
            peer.on_rejected(index, self._next_probe(message))
        elif message.hint and not peer.match and not peer.snapshotting:
            # A rejection with index 0 and a hint comes from a replica that has no configuration
            # yet. Without a hint, it only rejects a message of an earlier term.
            self._need_snapshot(peer)
        return 0

    def _next_probe(self, message: Message) -> int:
        """Return the next index to send after a rejection, from the hint in it.

        The entries that the follower knows to be committed certainly match.
        They also bound the search where this log is no longer in memory.
        """
        log = self._log
        index, _ = log.find_conflict_by_term(min(message.hint, log.last_index), message.log_term)
        if index >= log.base_index:
            return max(index, message.commit) + 1
        return message.commit + 1

    # Replication

    def has_work_for(self, replica_id: int) -> bool:
        """Return whether a peer's reply leaves work: entries to send, a snapshot or a transfer."""
        return bool(
            self._peers[replica_id].next <= self._log.last_index
            or self.snapshots
            or self.transferee
        )

    def needs_only(self, first_index: int, size_bytes: int) -> bool:
        """Return whether one append with the entries from `first_index` on serves all peers.

        `size_bytes` is the size of these entries. A peer that takes no append now does not count.
        """
        if self.transferee or size_bytes > self._config.append_limit_bytes:
            return False
        max_bytes = self._config.bytes_in_flight
        for peer in self._peers.values():
            if peer.next != first_index and peer.takes_appends(max_bytes):
                return False
        return True

    def send_appends(
        self, commit: int, run: Run, messages: list[Message], fetches: list[Fetch]
    ) -> None:
        """Add to `messages` the entries that each peer lacks, as far as its window allows.

        Entries that are no longer in memory are added to `fetches` instead.
        `run` goes to the leader's own disk now. Usually the peers need exactly
        these entries, and then the bytes are shared.
        """
        log = self._log
        config = self._config
        term = self.term
        last = log.last_index
        if self.transferee:
            self._send_timeout_now(last, messages)
        limit = config.append_limit_bytes
        max_bytes = config.bytes_in_flight
        context = self.reads.context
        # A run is (first index, encoded entries, last index).
        if len(run[1]) > limit:
            run = NO_RUN
        for peer in self._peers.values():
            while peer.next <= last and peer.takes_appends(max_bytes):
                first = peer.next
                if first <= log.base_index:
                    peer.fetching = first
                    fetches.append(Fetch(peer.replica_id, first, limit))
                    break
                if first != run[0]:
                    run = (first, *log.slice(first, last, limit))
                messages.append(
                    raft_message.new_message(
                        APPEND,
                        self._gid,
                        self._replica_id,
                        peer.replica_id,
                        term,
                        first - 1,
                        log.term(first - 1),
                        commit,
                        context,
                        0,
                        False,
                        run[1],
                    )
                )
                peer.on_sent(run[2], len(run[1]), self._tick)

    def on_fetched(
        self, replica_id: int, first_index: int, prev_term: int, blob: bytes, commit: int
    ) -> Message | None:
        """Called with entries from disk. Return the append for the peer, None if not needed.

        Entries that are not in memory are applied, and so committed: they still
        belong to the leader's log, whatever has happened since the fetch began.
        """
        peer = self._peers.get(replica_id)
        if peer is None or peer.fetching != first_index:
            return None
        peer.fetching = 0
        if peer.next != first_index:
            return None
        count = entries.check_entries(blob)
        if not count:
            peer.pause(self._tick)
            return None
        peer.on_sent(first_index + count - 1, len(blob), self._tick)
        return Message(
            kind=APPEND,
            gid=self._gid,
            sender=self._replica_id,
            to=replica_id,
            term=self.term,
            index=first_index - 1,
            log_term=prev_term,
            commit=commit,
            context=self.reads.context,
            entries=blob,
        )

    def on_fetch_failed(self, replica_id: int, compacted: bool) -> None:
        """Called when a fetch has failed. `compacted` says that its entries are gone for good."""
        peer = self._peers.get(replica_id)
        if peer is None or not peer.fetching:
            return
        if compacted:
            self._need_snapshot(peer)
        else:
            peer.pause(self._tick)

    def on_unreachable(self, replica_id: int) -> bool:
        """Called when messages to a peer may be lost: pause until it answers a heartbeat.

        A leadership transfer to that peer ends. The peer may not know of it, and
        waiting would refuse proposals for an election timeout.

        Return True if rounds of reads have relied on that peer. The caller then has to send
        heartbeats to all peers.
        """
        peer = self._peers.get(replica_id)
        if peer is not None:
            # The pause counts as old, so it ends with the peer's very next heartbeat reply.
            peer.pause(LONG_AGO)
        if replica_id == self.transferee:
            self.transferee = 0
        asked = replica_id in self.reads.quorum
        if asked:
            self.reads.quorum = set()
        return asked

    # Reads

    def read(self, read_id: int, commit: int) -> None:
        """Confirm a read at once if the lease allows that, otherwise by the next round."""
        self.reads.add(read_id)
        if self.is_leased(commit):
            self.reads.confirm_all(commit)

    def is_leased(self, commit: int) -> bool:
        """Return whether the lease makes the commit index a read index at this moment."""
        return commit >= self.first_index and self.lease.is_valid()

    def is_witnessed(self, commit: int, replica_id: int, term: int) -> bool:
        """Return whether a witness makes the commit index a read index: see `read_index.py`."""
        return commit >= self.first_index and term == self.term and replica_id in self._witnesses

    def on_read_index(self, message: Message, read_id: int, commit: int) -> None:
        """Handle a follower's request for a read index; ignore it beyond `READS_OPEN`."""
        open_reads = [m for m in self.remote_reads.values() if m.sender == message.sender]
        if len(open_reads) < READS_OPEN:
            self.remote_reads[read_id] = message
            self.read(read_id, commit)

    def ask_quorum(self, commit: int, messages: list[Message]) -> None:
        """Add heartbeats to `messages` that let a new round of reads be confirmed.

        A follower that has asked for a read index gets one too: it has to learn the commit index.
        """
        asked = self.reads.quorum
        if asked and self.remote_reads:
            asked = asked | {request.sender for request in self.remote_reads.values()}
        self.send_heartbeats(commit, messages, asked)

    def answer_reads(
        self, confirmed: Sequence[tuple[int, int]], commit: int, messages: list[Message]
    ) -> list[tuple[int, int]]:
        """Send followers the read indexes that they requested. Return those of this replica."""
        own = []
        for read_id, index in confirmed:
            request = self.remote_reads.pop(read_id, None)
            if request is None:
                own.append((read_id, index))
                continue
            messages.append(
                Message(
                    kind=READ_INDEX_REPLY,
                    gid=self._gid,
                    sender=self._replica_id,
                    to=request.sender,
                    term=self.term,
                    index=index,
                    commit=commit,
                    context=request.context,
                )
            )
        return own

    def lost_reads(self) -> list[int]:
        """Return the ids of this replica's own open reads, which are lost as it steps down."""
        return [read_id for read_id in self.reads.drop() if read_id not in self.remote_reads]

    # Snapshots

    def _need_snapshot(self, peer: Progress) -> None:
        peer.begin_snapshot()
        self.snapshots.append(peer.replica_id)

    def offer_snapshot(
        self, replica_id: int, index: int, log_term: int, metadata: bytes
    ) -> Message | None:
        """Return the offer of a snapshot up to `index`, None if the peer no longer needs one."""
        peer = self._peers.get(replica_id)
        if peer is None or not peer.snapshotting:
            return None
        peer.snapshot_index = index
        return Message(
            kind=SNAPSHOT,
            gid=self._gid,
            sender=self._replica_id,
            to=replica_id,
            term=self.term,
            index=index,
            log_term=log_term,
            entries=metadata,
        )

    def on_snapshot_installed(self, replica_id: int, index: int) -> None:
        """Called when a peer reports a snapshot up to `index`. Probe the entries after it."""
        peer = self._peers.get(replica_id)
        if peer is not None and peer.snapshotting:
            # Leave at least one entry to send, because only an append can probe the peer.
            peer.end_snapshot(min(index + 1, self._log.last_index))

    def on_snapshot_failed(self, replica_id: int) -> None:
        """Called when a peer did not get its snapshot: probe it again once it is alive."""
        peer = self._peers.get(replica_id)
        if peer is not None and peer.snapshotting:
            peer.end_snapshot(0)
            peer.pause(self._tick)

    # Leadership transfer

    def transfer(self, replica_id: int) -> None:
        """Start to transfer leadership to a voter, within an election timeout or not at all.

        The target first gets the entries that it lacks, and then a TIMEOUT_NOW.
        As the leader asked for that election, it needs no pre-vote, and voters
        that hear from the leader take part (dissertation, section 3.10).

        Raises:
            TransferRefused: the target is no voter, or its log is too far behind.
        """
        if replica_id not in self._conf.voters:
            raise TransferRefused(f"replica {replica_id} is no voter: {describe(self._conf)}")
        peer = self._peers[replica_id]
        if peer.probing or peer.match < self._log.base_index:
            raise TransferRefused(
                f"replica {replica_id} is too far behind: it has {peer.match} of"
                f" {self._log.last_index}"
            )
        if replica_id != self.transferee:
            self.lease.release()
            self.transferee = replica_id
            self._transfer_ends = self._tick + self._config.election_ticks
            self._timeout_now_sent = False

    def _send_timeout_now(self, last: int, messages: list[Message]) -> None:
        """Tell the target to campaign, once, as soon as it has everything up to `last`."""
        if self._timeout_now_sent or self._peers[self.transferee].match < last:
            return
        self._timeout_now_sent = True
        gid = self._gid
        sender = self._replica_id
        released = self.lease.released
        messages.append(
            Message(TIMEOUT_NOW, gid, sender, self.transferee, self.term, hint=released)
        )

    # Heartbeats

    def tick(self, commit: int, messages: list[Message]) -> None:
        """Advance the clock by one tick. A heartbeat is due every `heartbeat_ticks`."""
        self._tick += 1
        if self.transferee and self._tick >= self._transfer_ends:
            self.transferee = 0
        if self._tick % self._config.heartbeat_ticks == 0:
            # The next round of reads asks all peers, and so finds the fastest quorum anew.
            self.reads.quorum = set()
            self.send_heartbeats(commit, messages)

    def send_heartbeats(
        self, commit: int, messages: list[Message], to: Collection[int] = ()
    ) -> None:
        """Add a heartbeat for every peer to `messages`, with the commit index up to its `match`.

        If `to` is not empty, only the peers in it get one.
        A heartbeat does not check where the logs agree, so it must not name a
        higher commit index: beyond `match` the peer may have other entries.
        """
        gid = self._gid
        sender = self._replica_id
        term = self.term
        context = self.reads.context
        # A stamp asks the peers to vote for nobody, which would block a transfer's election.
        stamp = 0 if self.transferee else self.lease.stamp(sender)
        for peer in self._peers.values():
            receiver = peer.replica_id
            if not to or receiver in to:
                known = min(commit, peer.match)
                heartbeat = raft_message.new_message(
                    HEARTBEAT, gid, sender, receiver, term, 0, 0, known, context, stamp, False, b""
                )
                messages.append(heartbeat)

    def on_heartbeat_reply(self, message: Message) -> None:
        """Handle a peer's reply to a heartbeat.

        A peer that lacks nothing gets no append, so this reply has to end its probe state.
        Otherwise leadership could not be transferred to any peer while the group is idle.

        If the peer answers heartbeats, but has not acknowledged an append for an election timeout,
        that append counts as lost, and the leader probes again.
        """
        peer = self._on_reply(message)
        if message.hint:
            self.lease.on_echo(message.sender, message.hint)
        if peer.probing and peer.match == self._log.last_index:
            peer.on_accepted(peer.match, self._tick)
        elif peer.in_flight and self._tick - peer.waiting_since >= self._config.election_ticks:
            peer.begin_probe()

    def _on_reply(self, message: Message) -> Progress:
        """Note that a peer is alive and follows this leader, which may confirm reads."""
        peer = self._peers[message.sender]
        peer.active = True
        self.reads.on_reply(message.sender, message.context)
        return peer

    def quorum_active(self) -> bool:
        """Return whether a quorum was active since the last call (check-quorum).

        A leader that is cut off must step down. Otherwise its clients would
        wait for it forever (dissertation, section 6.2).
        """
        votes = {replica_id: peer.active for replica_id, peer in self._peers.items()}
        votes[self._replica_id] = True
        for peer in self._peers.values():
            peer.active = False
        conf = self._conf
        return vote_result(conf.voters, votes, conf.outgoing) is VoteResult.WON

    def peers(self) -> Iterable[PeerStatus]:
        """Yield the progress of each peer."""
        for peer in self._peers.values():
            yield PeerStatus(
                replica_id=peer.replica_id,
                match_index=peer.match,
                next_index=peer.next,
                state=peer.state,
                appends_in_flight=len(peer.in_flight),
                bytes_in_flight=peer.bytes_in_flight,
                active=peer.active,
            )
