"""One node of a lesson: the real Raft core with a disk, and a state machine that knows only x.

`Node` is a small but complete host of `RaftReplica`, and `Node.turn` carries out each `Ready`. The
`World` calls the node with ticks, messages and the actions of the scene. To *tell* an event is to
add a sentence about it to the lesson's story.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random

from eraft import limits
from eraft.errors import ConfChangeRefused, NotApplied
from eraft.learn import member_sentences, sentences
from eraft.learn.clients import Outcome, Request
from eraft.learn.entries import change_of, text_of, write_of
from eraft.learn.snapshot import Snapshot
from eraft.raft import Config, EntryLog, RaftReplica, Ready, Role
from eraft.types import ConfState, EntryKind, HardState, Message

ELECTION_TICKS = 20
HEARTBEAT_TICKS = 8


class Node:
    """A host of the core. Its disk is as fast as its memory, and survives a crash.

    `tell` takes a sentence and this node's id, and `send` takes a message for another node. The
    node adds each new request of a client to `requests`, a list that all nodes share.
    """

    def __init__(
        self,
        node_id: int,
        conf: ConfState,
        random: Random,
        *,
        single_entries: bool,
        tell: Callable[[str, int], None],
        send: Callable[[Message], None],
        requests: list[Request],
        gid: int = 1,
        core: type[RaftReplica] = RaftReplica,
    ) -> None:
        self.id = node_id
        self.gid = gid
        """The group to which it belongs."""
        self.raft: RaftReplica | None = None
        """None while the node is stopped."""
        self.hard_state = HardState()
        self.snapshot = Snapshot(conf)
        self.disk = EntryLog()
        """The entries after the snapshot."""
        self.x = ""
        """The whole state machine: the applied value of x, or "" before the first write."""
        self._core = core
        self._config = Config(
            gid=gid,
            replica_id=node_id,
            conf=conf,
            random=random,
            election_ticks=ELECTION_TICKS,
            heartbeat_ticks=HEARTBEAT_TICKS,
            append_limit_bytes=1 if single_entries else limits.APPEND_SIZE_BYTES,
            appends_in_flight=1 if single_entries else limits.APPENDS_IN_FLIGHT,
        )
        self._send = send
        self._tell_all = tell
        self._requests = requests
        self._proposed: dict[Request, tuple[int, int]] = {}
        """The writes that wait, with the index and term of their entries."""
        self._reads: dict[int, Request] = {}
        """The reads that wait, by the core's read id."""
        self._read_indexes: dict[int, int] = {}
        """The read index of each waiting read that is confirmed, by read id."""
        self._offers: dict[int, int] = {}
        """By peer: the ticks until the snapshot that was sent to it counts as lost."""
        self._half_agreed = ""
        """The last sentence of `half_agrees`, which is not told again for each message."""

    def _tell(self, pattern: str) -> None:
        if pattern:
            self._tell_all(pattern, self.id)

    # The actions of scenes and users

    def start(self) -> None:
        """Start with what is on the disk."""
        disk = self.disk
        snapshot = self.snapshot
        log = EntryLog(snapshot.index, snapshot.term)
        if disk.last_index > snapshot.index:
            entries, _ = disk.slice(disk.first_index, disk.last_index, disk.size_bytes)
            log.extend(disk.first_index, entries)
        config = replace(self._config, conf=snapshot.conf)
        self.raft = self._core(config, self.hard_state, log, snapshot.index)
        self.x = snapshot.x

    def stop(self) -> None:
        """Lose everything but the disk."""
        self.raft = None
        self._abandon([*self._proposed, *self._reads.values()])
        self._proposed = {}
        self._reads = {}
        self._read_indexes = {}
        self._offers = {}

    def compact(self) -> None:
        """Replace the applied entries by a snapshot."""
        raft = self.raft
        if raft is None or raft.applied == self.snapshot.index:
            self._tell(sentences.NOTHING_TO_COMPACT)
            return
        self.snapshot = Snapshot(raft.conf, raft.applied, raft.log.term(raft.applied), self.x)
        self.disk.compact(raft.applied)
        raft.compact(raft.applied)
        self._tell(sentences.compacted(self.snapshot))

    def change_voters(self, voters: Sequence[int]) -> None:
        """As leader, propose these voters. All other nodes become learners."""
        assert self.raft is not None, "a leader runs"
        change = change_of(self.raft.conf, voters)
        rest = "Node {} adds the change to its log."
        try:
            if change.changes:
                self.raft.propose_conf_change(change)
            else:
                rest = member_sentences.NO_CHANGE
        except ConfChangeRefused:
            rest = member_sentences.TOO_EARLY
        self._tell(member_sentences.wanted(voters, rest))
        self.turn()

    # Clients

    def write(self, text: str) -> None:
        """Take a write from a new client."""
        self._requests.append(Request(text, self.id))
        self.ask(self._requests[-1])

    def read(self) -> None:
        """Take a read from a new client."""
        self.write("")

    def ask(self, request: Request) -> None:
        """Take a request. The answer comes once the core has committed or confirmed it."""
        request.node = self.id
        if self.raft is None:
            self._tell(sentences.NOBODY)
            request.end(Outcome.UNKNOWN)
        else:
            self._serve(self.raft, request)

    def _serve(self, raft: RaftReplica, request: Request) -> None:
        text = request.text
        leader_id = raft.leader_id
        try:
            if text:
                self._proposed[request] = raft.propose(write_of(text)), raft.term
            else:
                self._reads[raft.read_index()] = request
        except NotApplied:
            self._tell(sentences.redirected(text, leader_id) if text else sentences.NO_READ)
            request.end(Outcome.REFUSED, f"ask node {leader_id}" if leader_id else "no leader")
            return
        self._tell(sentences.asked(text, leads=raft.role is Role.LEADER))
        self.turn()

    def _abandon(self, requests: Sequence[Request]) -> None:
        for request in requests:
            self._tell(sentences.unanswered(request.text))
            request.end(Outcome.UNKNOWN)

    def _take_proposed(self, last: int) -> dict[Request, int]:
        """Remove the writes that wait for entries up to `last`. Return them with their terms."""
        found = {it: term for it, (index, term) in self._proposed.items() if index <= last}
        for request in found:
            del self._proposed[request]
        return found

    def _answer_writes(self, raft: RaftReplica, index: int) -> None:
        for request, term in self._take_proposed(index).items():
            if term != raft.log.term(index):
                self._tell(sentences.not_written(request.text, index))
                request.end(Outcome.REFUSED, "not written")
                continue
            if raft.role is not Role.LEADER or term != raft.term:
                self._tell(sentences.written_after_all(request.text))
            request.end(Outcome.DONE, "OK")

    def _answer_reads(self, raft: RaftReplica, ready: Ready) -> None:
        self._read_indexes.update(ready.reads)
        for read_id in ready.lost_reads:
            if request := self._reads.pop(read_id, None):
                self._tell(sentences.LOST_READ)
                request.end(Outcome.REFUSED, "refused")
        for read_id, request in list(self._reads.items()):
            # A read is answered once it is confirmed and its read index is applied.
            if 0 < self._read_indexes.get(read_id, 0) <= raft.applied:
                del self._reads[read_id], self._read_indexes[read_id]
                self._answer_read(request)

    def _answer_read(self, request: Request) -> None:
        self._tell(sentences.answers(self.x))
        request.end(Outcome.DONE, sentences.value(self.x))

    # Ticks and messages

    def tick(self) -> None:
        """Let time pass."""
        if self.raft is not None:
            self._offers = {peer: left - 1 for peer, left in self._offers.items() if left}
            for peer, left in self._offers.items():
                if not left:
                    self.raft.on_snapshot_failed(peer)  # no effect if the peer has answered
            self.raft.tick()
            self.turn()

    def receive(self, message: Message) -> None:
        """Take a message, which gets lost while the node is stopped."""
        if self.raft is not None:
            self.raft.step(message)
            self.turn()
            why = member_sentences.half_agrees(self.raft)
            if why != self._half_agreed:
                self._half_agreed = why
                self._tell(why)

    def on_disconnected(self, node_id: int) -> None:
        """Called when the connection to another node breaks."""
        if self.raft is not None:
            self.raft.on_unreachable(node_id)
            self.turn()

    def campaign(self) -> None:
        """Start a campaign, as if the election timeout had ended."""
        if self.raft is not None:
            self.raft.campaign()
            self.turn()

    # The duties of a host, in the order that `Ready` demands

    def turn(self) -> None:
        """Carry out the core's Readys until there is none, and tell their events."""
        raft = self.raft
        while raft is not None and raft.has_ready():
            ready = raft.ready()
            self._tell_reasons(raft, ready)
            # A token means that there is something to persist. This disk has done that at once.
            if ready.token:
                self._persist(raft, ready)
                raft.on_persisted(ready.token)
            for message in (*ready.messages, *ready.persisted_messages):
                self._send(message)
            if ready.apply is not None:
                self._apply(raft, *ready.apply)
            self._send_snapshots(raft, ready)
            if ready.offer is not None:
                self._install(raft, Snapshot.offered(ready.offer))
            self._answer_reads(raft, ready)

    def _tell_reasons(self, raft: RaftReplica, ready: Ready) -> None:
        for change in ready.role_changes:
            self._tell(sentences.role_changed(change, raft.conf))
        for refusal in ready.refusals:
            self._tell(sentences.refused(raft, refusal))
        for message in ready.persisted_messages:
            self._tell(sentences.voted(message))

    def _persist(self, raft: RaftReplica, ready: Ready) -> None:
        if ready.restored is not None:
            self.disk = EntryLog(ready.restored.index, ready.restored.term)
        if ready.hard_state is not None:
            self.hard_state = ready.hard_state
        if not ready.entries:
            return
        if ready.first_index <= self.disk.last_index:
            old = range(ready.first_index, self.disk.last_index + 1)
            if gone := sentences.writes(self.disk, old):
                self._tell(sentences.removed(gone, raft.leader_id))
            self.disk.truncate(ready.first_index)
        self.disk.extend(ready.first_index, ready.entries)
        new = range(ready.first_index, self.disk.last_index + 1)
        self._tell(member_sentences.appended(raft, new))

    def _apply(self, raft: RaftReplica, first: int, last: int) -> None:
        entries = range(first, last + 1)
        for pattern in sentences.committed(raft, entries):
            self._tell(pattern)
        for index in entries:
            if raft.log.kind(index) == EntryKind.CONF_CHANGE:
                before = raft.conf
                known = member_sentences.committed(raft, index)
                raft.apply_conf_change(index, raft.log.payload(index))
                self._tell(f"{known} {member_sentences.changed(before, raft.conf)}")
            elif text := text_of(raft.log, index):
                self.x = text.partition("=")[2]
            self._answer_writes(raft, index)
        raft.on_applied(last)

    def _send_snapshots(self, raft: RaftReplica, ready: Ready) -> None:
        # A fetch asks the disk for entries that the core no longer has in memory. This disk is
        # compacted together with the memory, so each fetch fails, and the peer needs a snapshot.
        for fetch in ready.fetches:
            self._tell(sentences.sends_snapshot(fetch))
            raft.on_fetch_failed(fetch.replica_id, compacted=True)
        for peer in ready.snapshots:
            snapshot = self.snapshot
            raft.offer_snapshot(peer, snapshot.index, snapshot.term, snapshot.metadata)
            self._offers[peer] = ELECTION_TICKS

    def _install(self, raft: RaftReplica, snapshot: Snapshot) -> None:
        if raft.restore(snapshot.index, snapshot.term, snapshot.conf):
            self.snapshot = snapshot
            self.x = snapshot.x
            self._tell(sentences.installed(snapshot))
            # A snapshot does not say which writes it contains, so their outcome stays unknown.
            self._abandon([*self._take_proposed(snapshot.index)])
