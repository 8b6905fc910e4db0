"""Whichever path a frame takes, the fast or the slow one, the outcome is the same.

Real nodes get the same frames from two peers, which say anything. The nodes differ only in what
takes the frames first. Then they have work at different moments, so they are compared at rest.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from eraft import limits
from eraft._impl import entry_log, frames
from eraft.errors import InvariantViolation
from eraft.node.assembly import assemble
from eraft.node.disk.journal import Batch
from eraft.node.inbound import Inbound
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.replica.replica import Replica
from eraft.raft import RaftReplica
from eraft.raft.confchange import LEAVE_JOINT, Change, ChangeKind, ConfChange, Transition, encode
from eraft.storage.items import Item
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import (
    EntryKind,
    Message,
    MessageKind,
    NodeAddress,
    ReplicaAddress,
)
from tests.hot.differential import outcome
from tests.sim.conditions import Conditions
from tests.sim.opening import ALL, disks_of_opened

OWN, PEERS = 2, (1, 3)
GROUP, JOINING = 1, 2
"""A group with data, and one whose replica here has no configuration yet."""
KINDS = (MessageKind.APPEND,) * 200 + (MessageKind.HEARTBEAT,) * 60 + tuple(MessageKind)
NUMBERS = ("sender", "to", "term", "index", "log_term", "commit", "context", "hint")
HUGE = (1 << 62, (1 << 63) - 1, 1 << 63, (1 << 64) - 1)
PATHS = [False, True]
"""Whether the fast path takes frames first."""
COMMANDS = (b"SET key 1\r\n", b"INCR key\r\n", b"GET key\r\n")
NOOP = (EntryKind.NOOP, b"")
SEEDS = 40
STEPS = 60


class Driven:
    """A node that has just started. The test is its network, its disk and its clock."""

    def __init__(self, fast: bool) -> None:
        disk = disks_of_opened(1, 3, ALL, 0)[OWN].copy(Conditions())
        address = NodeAddress(OWN, disk.identity.store_id, "a:1", "a:2", "a:3")
        self.node = assemble(
            NodeOptions(data_dir="node", insecure=True),
            disk.identity,
            address,
            WriteAheadLog.open(disk.files, disk.options),
            "",
            disk.store,
            Random(1),
            pid=1,
            wall_ms=1_700_000_000_000,
            now_s=1000.0,
            clock_s=lambda: 1000.0,
        )
        members = [ReplicaAddress(20 + it, it, f"{it:032x}") for it in (OWN, *PEERS)]
        self.node.placement.join(JOINING, members[0], tuple(members))
        self._disk = disk
        self._inbound = Inbound(self.node)
        self._fast = fast
        self._writing = 0
        """The position of the record that is being written, 0 for none."""
        self.taken = 0
        """How often the fast path has taken something."""
        self.sent: Counter[str] = Counter()
        """The Raft messages that have left."""
        self.records: list[list[Item]] = []
        """The items of each record that was handed to the disk."""
        for peer in PEERS:
            self.node.on_peer_up(peer)

        self.client = self.node.connect("a:4", "a:1", lambda: None, lambda why, at_once: None)
        self.replies = b""

    def lead(self) -> None:
        """Win an election in the group with data."""
        replica = self.node.replicas[GROUP]
        replica.raft.campaign()
        self.node.turn.touch(replica)
        self.rest()
        (sender,) = (it for it, node_id in replica.members.nodes.items() if node_id == PEERS[0])
        for kind, ahead in ((MessageKind.PRE_VOTE_REPLY, 1), (MessageKind.VOTE_REPLY, 0)):
            raft = replica.raft
            vote = Message(kind, GROUP, sender, raft.replica_id, raft.term + ahead)
            self.receive(PEERS[0], [(frames.RAFT, _body(0, [vote]))])
            self.rest()
        assert replica.leading

    def receive(self, node_id: int, arrived: list[tuple[int, bytes]]) -> list[Any]:
        """Take the frames that have arrived. Return the errors, which end the connection."""
        if self._fast:
            rest = self._inbound.fast_path(node_id).take(arrived)
            self.taken += rest != arrived
            arrived = rest
        ended = [outcome(self._inbound.take, node_id, *frame)[0] for frame in arrived]
        return [kind for kind in ended if kind != "returned"]

    def flush(self) -> None:
        """Flush the frames and the log record that are ready, without a turn."""
        self._leave(self.node.outbox.take_frames(), self.node.journal.next_record())

    def propose(self, payload: bytes) -> None:
        """Append an entry as leader, and let this node's own fast path replicate it."""
        node = self.node
        replica = node.replicas[GROUP]
        replica.raft.propose(payload, EntryKind.NOOP)
        node.turn.touch(replica)
        if self._fast:
            replica.replicate(node.journal)

    def work(self) -> None:
        """Do everything that there is to do, but end no write."""
        node = self.node
        if self._fast:
            for replica in node.turn.to_apply.values():
                replica.applying.answer_next()
        node.at(node.turn.wall_ms + 20, node.turn.now_s + 0.02)
        self._end_linger()
        while node.has_work:
            self.turn()
            self._end_linger()

    def _end_linger(self) -> None:
        """Drain all that linger. No time passes for that, or it would differ between the paths."""
        turn = self.node.turn
        turn.to_drain |= turn.lingering

    def turn(self) -> None:
        if not self._fast:
            for replica in self.node.turn.to_drain.values():
                replica.raft._dirty = True  # keeps a leader off the fast path
        outputs = self.node.drain()
        self._leave(outputs.frames, outputs.record)
        self._leave(outputs.bulk, None)
        self.node.apply()
        self.replies += self.client.replies.take()

    def sync(self) -> None:
        """End the write that is in progress."""
        position, self._writing = self._writing, 0
        if position:
            self.node.journal.on_durable(position)

    def rest(self) -> None:
        """Do everything that there is to do, after all waiting for more commands."""
        node = self.node
        node.at(node.turn.wall_ms + 20, node.turn.now_s + 0.02)
        self._end_linger()
        while node.has_work or self._writing:
            self.turn()
            self.sync()
            self._end_linger()

    def _leave(self, leaving: dict[int, list[bytes]], record: Any) -> None:
        for node_id, pieces in leaving.items():
            for kind, body in frames.FrameReader(limits.PEER_FRAME_BYTES).feed(b"".join(pieces)):
                if kind == frames.RAFT:
                    self.sent.update(f"{node_id}: {it}" for it in frames.decode_messages(body)[1])
        if record is not None:
            self.records.append(self.node.journal.flight.items)
            self._disk.write(record)
            self._writing = record.position
            for preparation in self.node.log.preparations():
                preparation.run(self._disk.files)
                self.node.log.on_prepared(preparation)

    def state(self) -> dict[int, Any]:
        """Return what each replica is, in memory and by its log, which it would start from."""
        return {gid: self._state(replica) for gid, replica in self.node.replicas.items()}

    def _state(self, replica: Replica) -> Any:
        raft, durability = replica.raft, replica.raft._durability
        on_disk = self.node.log.groups[replica.gid]
        from_disk = self.node.log.load(replica.gid, raft.log.base_index, raft.log.base_term)
        return (
            raft.status(),
            (raft.leader_node, raft._elapsed, raft._timeout, raft._pending_change),
            (durability.durable_index, durability.durable_term, durability.handed_index),
            (on_disk.hard_state.term, on_disk.hard_state.vote, on_disk.last_index),
            [it.slice(it.first_index, it.last_index, 1 << 40) for it in (raft.log, from_disk)],
        )


def _body(version: int, messages: list[Message]) -> bytes:
    """Return the body of a frame."""
    return frames.encode_messages(version, messages)[frames.FRAME_HEADER_BYTES + 1 :]


class Peer:
    """Makes messages that fit the state of a replica, or nearly."""

    def __init__(self, rng: Random, node: Node, changes: bool) -> None:
        self._rng = rng
        self._node = node
        self._changes = changes
        """Whether there may be changes of the members."""

    def single_message(self, node_id: int) -> tuple[int, bytes]:
        """Return a well-formed frame with one message."""
        return frames.RAFT, _body(0, [self._message(node_id)])

    def frame(self, node_id: int) -> tuple[int, bytes]:
        rng = self._rng
        if rng.random() < 0.01:
            return rng.randrange(2, 15), rng.randbytes(rng.choice((0, 3, 12, 90)))
        messages = [self._message(node_id) for _ in range(rng.choice((1, 1, 1, 1, 2, 3)))]
        version = rng.choice((0,) * 20 + HUGE[:1])
        body = bytearray(_body(version, messages))
        if rng.random() < 0.01:
            body[rng.randrange(len(body))] = rng.randrange(256)
        if rng.random() < 0.005:
            del body[rng.randrange(len(body)) :]
        if rng.random() < 0.005:
            body += rng.randbytes(3)
        return frames.RAFT, bytes(body)

    def _message(self, node_id: int) -> Message:
        rng = self._rng
        gid = rng.choice((GROUP,) * 8 + (JOINING,) * 2 + (0, 9))
        replica = self._node.replicas.get(gid)
        if replica is None:
            return Message(MessageKind.APPEND, gid, 1, 1, 1)
        raft, entries = replica.raft, replica.raft.log
        senders = [it for it, its_node in replica.members.nodes.items() if its_node == node_id]
        term = raft.term + rng.choice((0,) * 30 + (1, 1, -1))
        index = entries.last_index + rng.choice((0,) * 12 + (-1, -2, 1))
        if raft._leadership is not None and rng.random() < 0.95:
            return self._answer(rng.choice(senders) if senders else 1, raft)
        kind = rng.choice(KINDS)
        ahead = 0 if kind == MessageKind.HEARTBEAT and rng.random() < 0.98 else 2
        known = entries.base_index <= index <= entries.last_index
        message = Message(
            kind,
            gid,
            rng.choice(senders) if senders else 1,
            raft.replica_id,
            max(0, term),
            max(0, index),
            max(0, (entries.term(index) if known else 1) - (rng.random() < 0.05)),
            max(0, entries.last_index + rng.randint(-2, ahead)),
            rng.choice((0, 0, 5)),
        )
        if message.kind == MessageKind.APPEND:
            message.entries = self._entries(message.log_term, message.term)
        if rng.random() < 0.01:
            setattr(message, rng.choice(NUMBERS), rng.choice(HUGE))
        return message

    def _answer(self, sender: int, raft: RaftReplica) -> Message:
        """Return an answer to the leader, perhaps an old one."""
        rng = self._rng
        return Message(
            rng.choice(
                (MessageKind.APPEND_REPLY, MessageKind.APPEND_REPLY, MessageKind.HEARTBEAT_REPLY)
            ),
            raft.gid,
            sender,
            raft.replica_id,
            raft.term - (rng.random() < 0.03),
            max(
                0, raft.last_index + rng.choice((0, 0, 0, 0, 0, -1, -2, -3)) + (rng.random() < 0.02)
            ),
            commit=raft.commit,
            context=max(0, raft._leadership.reads.context - rng.choice((0, 0, 1))),
            reject=rng.random() < 0.02,
        )

    def _entries(self, first_term: int, last_term: int) -> bytes:
        rng = self._rng
        blob = b""
        term = max(1, rng.choice((first_term, last_term)))
        for _ in range(rng.choice((0, 1, 1, 1, 2, 3))):
            term = rng.choice((term, term, max(term, last_term), term + (rng.random() < 0.05)))
            if self._changes and rng.random() < 0.1:
                kind = rng.choice((ChangeKind.ADD_LEARNER, ChangeKind.REMOVE))
                change = encode(ConfChange((Change(kind, rng.choice((4, 6, 30))),)))
                blob += entry_log.encode_entry(term, EntryKind.CONF_CHANGE, change)
            else:
                blob += entry_log.encode_entry(
                    term, EntryKind.NOOP, rng.randbytes(rng.choice((0, 9)))
                )
        return blob


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.slow
def test_the_path_of_a_frame_makes_no_difference(seed: int) -> None:
    rng = Random(seed)
    paths = [Driven(path) for path in PATHS]
    at_once = seed % 2 == 0
    """Whether all is done after each arrival. Only then the members stay the same in between."""
    peer = Peer(rng, paths[0].node, changes=at_once)
    if seed % 4 == 0:
        for path in paths:
            path.lead()
    for _ in range(STEPS):
        step = rng.random()
        if step < 0.7:
            node_id = rng.choice(PEERS[:1] * 20 + PEERS)
            arrived = [peer.frame(node_id) for _ in range(rng.choice((1, 1, 1, 2)))]
            errors = [path.receive(node_id, arrived) for path in paths]
            assert errors == errors[:1] * len(paths), arrived
            if errors[0]:
                # The connection ends. The fast path may have taken what came before the error.
                return
        elif step < 0.75:
            for path in paths:
                path.node.tick()
        elif step < 0.9 and paths[0].node.leader_of(GROUP) == OWN:
            commands = b"".join(rng.choice(COMMANDS) for _ in range(rng.choice((1, 2, 5))))
            for path in paths:
                path.client.receive(commands)
        else:
            act = rng.choice((Driven.flush, Driven.turn, Driven.sync, Driven.rest))
            for path in paths:
                act(path)
        if at_once or step > 0.97:
            _compare(paths)
    _compare(paths)


def _compare(paths: list[Driven]) -> None:
    for path in paths:
        path.rest()
    first, *others = paths
    for path in others:
        assert path.state() == first.state()
        assert path.replies == first.replies
        # A replica that is taken out keeps the answers that wait for its turn.
        assert path.sent == first.sent or first.node.quarantines


@pytest.mark.parametrize("seed", range(SEEDS // 2))
@pytest.mark.slow
def test_both_paths_write_the_same_records_and_send_the_same_messages_at_each_step(
    seed: int,
) -> None:
    """A sync is a step of its own, so this also compares which messages wait for it."""
    rng = Random(seed)
    slow, *fast = paths = [Driven(path) for path in PATHS]
    changes = seed % 4 == 1
    """The fast path applies a change only after the next sync, so then each step has one."""
    peer = Peer(rng, slow.node, changes)
    for path in paths:
        path.rest()
        if seed % 2 == 0:
            path.lead()
    for _ in range(STEPS):
        act = _draw_step(rng, peer, slow.node)
        for path in paths:
            act(path)
            path.work()
            if changes:
                path.rest()
        if slow.node.quarantines:
            break
        for path in fast:
            assert path.records == slow.records
            assert path.sent == slow.sent
            assert path.replies == slow.replies


def _draw_step(rng: Random, peer: Peer, node: Node) -> Callable[[Driven], object]:
    """Return a message, a request, a proposal, a tick or the end of a sync."""
    step = rng.random()
    if step < 0.25:
        return Driven.sync
    if step < 0.3:
        return lambda path: path.node.tick()
    if step < 0.45 and node.leader_of(GROUP) == OWN:
        command = rng.choice(COMMANDS)
        return lambda path: path.client.receive(command)
    if step < 0.55 and node.replicas[GROUP].proposes:
        payload = rng.randbytes(9)
        return lambda path: path.propose(payload)
    node_id = rng.choice(PEERS[:1] * 20 + PEERS)
    frame = peer.single_message(node_id)
    return lambda path: path.receive(node_id, [frame])


def test_a_replica_without_configuration_takes_no_entries() -> None:
    """Also where the leader still has the first entry, after a snapshot that has failed."""
    entries = entry_log.encode_entry(1, EntryKind.NOOP, b"")
    append = Message(MessageKind.APPEND, JOINING, 21, 22, 1, entries=entries)
    body = frames.encode_messages(0, [append])[frames.FRAME_HEADER_BYTES + 1 :]
    for path in map(Driven, PATHS):
        for _ in range(3):
            path.receive(1, [(frames.RAFT, body)])
            path.rest()
        assert path.node.replicas[JOINING].raft.last_index == 0
        assert all("reject=True" in message for message in path.sent)


def test_a_replica_that_has_left_its_group_answers_nothing() -> None:
    """The record with its last entries also deletes them."""
    gone, here = SimpleNamespace(retired=True), SimpleNamespace(retired=False)
    batch = Batch()
    batch.promises += [(gone, 1, b"a"), (here, 1, b"b"), (here, 3, b"c"), (here, 1, b"d")]
    batch.seal()
    assert batch.answers == {1: [b"b", b"d"], 3: [b"c"]}


class Follower(Driven):
    """A node whose replica has logged the first append of its leader."""

    def __init__(self, fast: bool) -> None:
        super().__init__(fast)
        replica = self.node.replicas[GROUP]
        self.raft = replica.raft
        (self._leader,) = (
            it for it, node_id in replica.members.nodes.items() if node_id == PEERS[0]
        )
        self._term = self.raft.term + 1
        self.append(NOOP)
        self.rest()

    def append(self, *entries: tuple[EntryKind, bytes]) -> list[Any]:
        """Take an append which says that all entries but its last one are committed."""
        raft, term = self.raft, self._term
        message = Message(MessageKind.APPEND, GROUP, self._leader, raft.replica_id, term)
        message.index, message.log_term = raft.last_index, raft.log.last_term
        message.commit = raft.last_index + len(entries) - 1
        message.entries = b"".join(entry_log.encode_entry(term, *entry) for entry in entries)
        return self.receive(PEERS[0], [(frames.RAFT, _body(0, [message]))])

    def after_torn_writes(self) -> set[tuple[int, int]]:
        """Return the last index and commit index that a crash within the next record can leave."""
        record = self.node.journal.next_record()
        data, found = bytes(record.data), set()
        for cut in range(len(data) + 1):
            for kept in (data[:cut].ljust(len(data), b"\0"), data[cut:].rjust(len(data), b"\0")):
                record.file.pwrite(kept, record.offset)
                recovered = WriteAheadLog.open(self._disk.files, self._disk.options)
                group = recovered.groups[GROUP]
                found.add((group.last_index, group.hard_state.commit))
        return found


every_path = pytest.mark.parametrize("path", PATHS, ids=["slow", "fast"])


@every_path
def test_entries_are_logged_with_the_commit_index_that_came_with_them(
    path: bool,
) -> None:
    """Otherwise a disk has both steps of a membership change, and its replica the old voters."""
    follower = Follower(path)
    follower.append(NOOP)
    follower.append(NOOP)
    follower.rest()
    assert follower.taken == (2 if path else 0)
    assert follower.node.log.groups[GROUP].hard_state.commit == follower.raft.last_index - 1


@pytest.mark.slow
@every_path
def test_no_torn_record_leaves_both_steps_of_a_change_without_their_commit_index(
    path: bool,
) -> None:
    follower = Follower(path)
    last = follower.raft.last_index
    enter = ConfChange((Change(ChangeKind.ADD_LEARNER, 30),), Transition.JOINT_AUTO)
    follower.append(*((EntryKind.CONF_CHANGE, encode(step)) for step in (enter, LEAVE_JOINT)))
    follower.node.turn.drain_replicas()
    assert follower.after_torn_writes() == {(last, last - 1), (last + 2, last + 1)}


@pytest.mark.parametrize("field", ["_handed_term", "_handed_vote", "handed_index"])
def test_the_fast_path_logs_nothing_ahead_of_the_slow_path(field: str) -> None:
    follower = Follower(fast=True)
    owner = follower.raft._durability if field == "handed_index" else follower.raft
    setattr(owner, field, getattr(owner, field) ^ 1)
    with pytest.raises(InvariantViolation, match="would be logged before"):
        follower.append(NOOP)
    assert not follower.node.journal.next.items


@every_path
def test_an_empty_entry_does_not_let_later_ones_onto_a_full_disk(path: bool) -> None:
    follower = Follower(path)
    last = follower.raft.last_index
    follower.node.on_free_disk(1)
    for entry in (NOOP, (EntryKind.NOOP, b"data")):
        follower.append(entry)
        follower.rest()
    assert follower.raft.last_index == last + 1


class Leader(Driven):
    """A node whose replica leads, and has committed an entry together with its first peer."""

    def __init__(self, fast: bool) -> None:
        super().__init__(fast)
        self.lead()
        self.replica = self.node.replicas[GROUP]
        self.acknowledge(PEERS[0])

    def acknowledge(self, node_id: int) -> None:
        """Take from this node an acknowledgement of all entries, in the name of the first peer."""
        raft = self.replica.raft
        (sender,) = (
            it for it, its_node in self.replica.members.nodes.items() if its_node == PEERS[0]
        )
        reply = Message(MessageKind.APPEND_REPLY, GROUP, sender, raft.replica_id, raft.term)
        reply.index = raft.last_index
        self.receive(node_id, [(frames.RAFT, _body(0, [reply]))])
        self.rest()


@every_path
def test_an_acknowledgement_counts_only_from_the_node_of_its_sender(path: bool) -> None:
    leader = Leader(path)
    raft = leader.replica.raft
    leader.propose(b"")
    leader.rest()
    leader.acknowledge(PEERS[1])
    assert raft.commit < raft.last_index
    leader.acknowledge(PEERS[0])
    assert raft.commit == raft.last_index


def test_an_append_of_the_fast_path_does_not_overtake_one_of_the_slow_path() -> None:
    leader = Leader(fast=True)
    last = leader.replica.raft.propose(b"", EntryKind.NOOP)
    leader.replica.process_ready()
    leader.propose(b"")
    reader = frames.FrameReader(limits.PEER_FRAME_BYTES)
    sent = reader.feed(b"".join(leader.node.drain().frames[PEERS[0]]))
    bodies = [body for kind, body in sent if kind == frames.RAFT]
    assert [it.index for body in bodies for it in frames.decode_messages(body)[1]] == [
        last - 1,
        last,
    ]
