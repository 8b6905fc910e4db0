"""What an event leaves to be sent and logged leaves at once; the rest of the work is asked for."""

from __future__ import annotations

import asyncio
import errno
import os
import select
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from eraft import limits
from eraft._impl import frames, wal_writer
from eraft.errors import InvariantViolation, ProtocolError, StorageError
from eraft.net.clock import Clock
from eraft.net.peers.peer_receiver import PeerReceiver
from eraft.net.shell import Shell
from eraft.node.disk.journal import Journal
from eraft.node.disk.residency import Residencies
from eraft.node.disk.writing import Writing
from eraft.node.node import Node as ServedNode
from eraft.node.peers.known import Peers
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import Turn
from eraft.storage.write_ahead_log import LogOptions, WriteAheadLog
from tests.cli.local import wait_until
from tests.hot.held_syncs import HeldSyncs

NODE_ITEM = (0, 4, 0, b"item")


class Peer:
    """A connection to another node; its transport has nothing to send, or so many bytes."""

    def __init__(self) -> None:
        self.near, self.far = socket.socketpair()
        self.near.setblocking(False)
        self.unsent_bytes = 0
        self.wire = wal_writer.Wire(self.near.fileno(), self, self)

    def get_write_buffer_size(self) -> int:
        return self.unsent_bytes

    @property
    def has_received(self) -> bool:
        return bool(select.select([self.far], [], [], 0)[0])

    def close(self) -> None:
        self.wire.close()
        self.near.close()
        self.far.close()


class Node(ServedNode):
    """A real shell, turn and journal; `told` has what the shell asks of the rest of the server."""

    needs_cleanup = False
    log = None

    def __init__(self, path: Path) -> None:
        told = self.told = []

        class Telling(Shell):
            def schedule(self) -> None:
                told.append("schedule")

            def schedule_if_needed(self) -> None:
                told.append("schedule_if_needed")

            def answer(self) -> None:
                told.append("answer")

            def _set_linger_timer(self) -> None:
                told.append("linger")

            def fail(self, error: BaseException) -> None:
                told.append(type(error))
                self.ended.set_result(False)

        async def make_shell() -> Shell:
            clients = SimpleNamespace(flush=lambda: told.append("replies"), unflushed={})
            traffic = SimpleNamespace(sockets=clients, full_buffers=0, waiting_to_read=())
            clock = Clock()
            clock.slept_s = 1000.0
            return Telling(self, clock, traffic)

        self.file = path.open("w+b", buffering=0)
        segment = SimpleNamespace(
            sequence=1, end=0, size_bytes=1 << 20, salt=1, file=self.file, first_position=1
        )
        index = SimpleNamespace(groups={}, add=lambda *_: None)
        oldest = {"oldest_sequence": 1, "oldest_position": 1, "spare": None, "retired": []}
        recovered = SimpleNamespace(position=0, index=index, segments=[segment], **oldest)
        self.log = WriteAheadLog(None, LogOptions("store"), recovered)
        self.log._upkeep_due = False
        self.turn = Turn(0, 0.0)
        self.outbox = Outbox(Peers(1))
        self.journal = Journal(self.log, "", self.turn, self.outbox)
        self.shell = asyncio.run(make_shell())
        self.shell.links = SimpleNamespace(
            send=lambda _, frames: told.extend((to, *them) for to, them in frames.items())
        )
        self.shell.disk_work = SimpleNamespace(prepare_segments=lambda: told.append("segment"))
        self.writer, self.ended = self.shell.log_writer, self.shell.ended
        self.peers = {node_id: Peer() for node_id in (2, 3)}
        self.shell.wires.update({node_id: peer.wire for node_id, peer in self.peers.items()})

    def sync(self) -> None:
        """Wait until the log writer is done with a record, and look at it."""
        assert select.select([self.writer], [], [], 10)[0]
        self.shell.poll_log_writer()

    def close(self) -> None:
        self.writer.close()
        os.close(self.writer.fileno())
        self.file.close()
        for peer in self.peers.values():
            peer.close()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    node = Node(tmp_path / "log")
    yield node
    node.close()


def held_in_sync(node: Node, syncs: HeldSyncs) -> Iterator[tuple[Node, HeldSyncs]]:
    """Yield once the log writer is held in the sync of the next record; then close both."""
    try:
        node.shell.flush()
        syncs.wait()
        yield node, syncs
    finally:
        syncs.close()
        node.close()


@pytest.fixture
def syncing(tmp_path: Path) -> Iterator[tuple[Node, HeldSyncs]]:
    """A node whose log writer is held in the sync of a record with two acknowledgements.

    The log writer has the one for node 2, and the event loop the one for node 3.
    """
    syncs = HeldSyncs()
    node = syncs.start(lambda: Node(tmp_path / "log"))
    replica = SimpleNamespace(retired=False)
    node.peers[3].unsent_bytes = 1
    node.journal.next.items.append(NODE_ITEM)
    node.journal.next.promises += [(replica, 2, b"two"), (replica, 3, b"three")]
    yield from held_in_sync(node, syncs)


def test_the_node_gets_both_clocks(node: Node) -> None:
    before = time.time_ns() // 1_000_000, time.monotonic() + 1000
    node.shell.set_time()
    after = time.time_ns() // 1_000_000, time.monotonic() + 1000
    assert before[0] <= node.turn.wall_ms <= after[0]
    assert before[1] - 1e-6 <= node.turn.now_s <= after[1] + 1e-6


def test_frames_leave_at_once_where_they_can(node: Node) -> None:
    node.peers[3].unsent_bytes = 1
    node.outbox.frames.update({2: [b"two"], 3: [b"three"], 4: [b"four"]})
    node.shell.flush()
    assert node.peers[2].far.recv(100) == b"two"
    assert node.told == [(3, b"three"), (4, b"four")]
    assert not node.outbox.frames


def test_the_frames_of_several_groups_leave_together(node: Node) -> None:
    large = bytes(limits.SHARED_ENTRIES_BYTES)
    node.outbox.frames.update({2: [b"one", b"two"], 3: [b"head", large]})
    node.shell.flush()
    assert node.peers[2].far.recv(100) == b"onetwo"
    assert node.told == [(3, b"head", large)]


def test_an_entry_that_waits_for_the_log_writer_is_in_its_next_record(node: Node) -> None:
    journal, own = node.journal, (0, 4, 0, b"own")
    node.writing = Writing(node.turn, {}, Residencies({}, int), None, None)
    journal.persist(NODE_ITEM)
    node.shell.flush()
    journal.persist(NODE_ITEM)
    journal.touch_idle(SimpleNamespace(gid=1, drain=lambda: journal.persist(own)))
    node.sync()
    assert journal.flight.items == [NODE_ITEM, own]
    assert node.told == ["segment", "schedule_if_needed"]


def test_records_are_written_one_after_the_other(node: Node) -> None:
    node.journal.next.items.append(NODE_ITEM)
    node.shell.flush()
    assert node.told == ["segment"]
    node.journal.next.items.append(NODE_ITEM)
    node.shell.flush()
    assert node.log.position == 1
    node.sync()
    assert (node.log.durable_position, node.log.position) == (1, 2)
    node.sync()
    assert node.log.durable_position == 2
    node.shell.poll_log_writer()  # the log writer has done nothing since
    assert node.told == ["segment"]


def test_answers_leave_with_their_record_or_when_it_is_known_to_be_durable(node: Node) -> None:
    replica = SimpleNamespace(retired=False)
    node.peers[3].unsent_bytes = 1
    node.journal.next.items.append(NODE_ITEM)
    node.journal.next.promises += [(replica, 2, b"a"), (replica, 3, b"c"), (replica, 2, b"b")]
    node.shell.flush()
    assert node.peers[2].far.recv(100) == b"ab"
    node.sync()
    assert node.told == ["segment", (3, b"c")]


def test_no_acknowledgement_leaves_before_its_sync_has_ended(
    syncing: tuple[Node, HeldSyncs],
) -> None:
    node, syncs = syncing
    assert NODE_ITEM[3] in os.pread(node.file.fileno(), 1000, 0), "the write precedes the sync"
    node.shell.poll_log_writer()
    node.shell.flush()
    assert not node.peers[2].has_received
    assert (node.told, node.writer.durable, node.log.durable_position) == (["segment"], 0, 0)
    syncs.release()
    assert node.peers[2].far.recv(100) == b"two"
    node.sync()
    assert (node.told, node.log.durable_position) == (["segment", (3, b"three")], 1)


@pytest.fixture
def following(tmp_path: Path) -> Iterator[tuple[Node, HeldSyncs]]:
    """A node whose log writer is held in the sync of a record that only its leader waits for."""
    syncs = HeldSyncs()
    node = syncs.start(lambda: Node(tmp_path / "log"))
    replica = SimpleNamespace(retired=False, on_logged=node.told.append)
    node.journal.next.items.append(NODE_ITEM)
    node.journal.next.tokens.append((replica, 7))
    node.journal.next.promises.append((replica, 2, b"two"))
    yield from held_in_sync(node, syncs)


def rings(node: Node) -> bool:
    """Let the log writer end, and return whether it has woken the event loop."""
    node.writer.close()
    return bool(select.select([node.writer], [], [], 0)[0])


@pytest.mark.parametrize("event", ["flush", "on_requests", "poll_log_writer"])
def test_the_next_event_hears_of_a_quiet_record(following, event: str) -> None:
    node, syncs = following
    syncs.release()
    assert node.peers[2].far.recv(100) == b"two"
    assert not rings(node)
    getattr(node.shell, event)()
    assert node.told[:2] == ["segment", 7]
    assert node.journal.flight is None


def test_a_record_wakes_the_loop_if_an_event_comes_during_its_sync(following) -> None:
    node, syncs = following
    node.shell.flush()
    assert node.log.durable_position == 0
    syncs.release()
    assert rings(node)
    node.shell.poll_log_writer()
    assert node.told == ["segment", 7]


def test_a_quiet_record_wakes_the_loop_if_its_acknowledgement_cannot_leave(following) -> None:
    node, syncs = following
    node.peers[2].wire.hold()
    node.peers[2].send = node.told.append
    syncs.release()
    assert rings(node)
    node.shell.poll_log_writer()
    assert node.told == ["segment", 7, [b"two"]]


def test_a_quiet_record_wakes_the_loop_if_its_sync_fails(following) -> None:
    node, syncs = following
    syncs.release(errno.EIO)
    assert rings(node)
    node.shell.poll_log_writer()
    assert node.told == ["segment", StorageError]


def test_the_time_until_a_quiet_record_is_heard_is_not_that_of_its_sync(following) -> None:
    node, syncs = following
    syncs.release()
    assert not rings(node)
    ended_s = time.monotonic()
    flushed_s = ended_s + 0.05
    wait_until(lambda: time.monotonic() > flushed_s, "time passes")
    node.shell.flush()
    assert node.turn.timings.log_syncs.sum_s < ended_s + 1000 - node.journal.since_s + 0.025


def test_no_acknowledgement_leaves_after_a_sync_that_fails(syncing: tuple[Node, HeldSyncs]) -> None:
    node, syncs = syncing
    syncs.release(errno.EIO)
    node.sync()
    node.writer.close()
    assert not node.peers[2].has_received
    assert node.told == ["segment", StorageError]


def test_the_position_of_an_earlier_record_releases_no_acknowledgement(node: Node) -> None:
    node.journal.next.items.append(NODE_ITEM)
    node.journal.next.promises.append((SimpleNamespace(retired=False), 2, b"two"))
    record = node.journal.next_record()
    with pytest.raises(InvariantViolation, match="record 0 is reported durable"):
        node.journal.on_durable(record.position - 1)
    assert not node.outbox.frames


@pytest.mark.parametrize(
    ("scheduled", "work", "asked"),
    [
        (False, {}, []),
        (True, {"to_drain": {1: None}}, ["schedule"]),
        (True, {"to_apply": {1: None}}, ["schedule"]),
        (False, {"linger_until_s": 5.0}, ["linger"]),
    ],
)
def test_the_rest_of_the_work_is_asked_for(
    node: Node, scheduled: bool, work: dict[str, Any], asked: list[str]
) -> None:
    node.shell._scheduled = scheduled
    for name, value in work.items():
        setattr(node.turn, name, value)
    node.shell.flush()
    assert node.told == asked


def test_replies_leave_before_the_second_half_of_a_turn(node: Node) -> None:
    node.turn.to_apply[1] = SimpleNamespace(answer_next=lambda: node.told.append("answer next"))
    node.shell.flush()
    assert node.told == ["answer next", "replies", "answer"]


def test_a_node_that_fails_to_answer_does_not_go_on(node: Node) -> None:
    def answer_next() -> None:
        raise StorageError("the disk is full")

    node.turn.to_apply[1] = SimpleNamespace(answer_next=answer_next)
    node.shell.flush()
    assert node.told == [StorageError]


def test_who_waits_for_a_record_gets_a_turn(node: Node) -> None:
    node.journal.next.items.append(NODE_ITEM)
    node.journal.next.calls.append(lambda: node.told.append("called"))
    node.shell.flush()
    node.sync()
    assert node.told == ["segment", "called", "schedule"]


def test_a_disk_that_fails_ends_the_node(node: Node) -> None:
    node.writer.submit(os.open("/dev/null", os.O_WRONLY), 0, b"x", 1)
    node.sync()
    assert node.told == [StorageError]


def test_nothing_leaves_after_the_end(node: Node) -> None:
    node.ended.set_result(True)
    node.outbox.frames[4] = [b"four"]
    node.shell.flush()
    assert node.told == []


def test_a_receiver_leaves_to_the_slow_path_what_does_not_take_the_fast_path() -> None:
    told: list[Any] = []

    class Receiver(PeerReceiver):
        def _take_handshake(self, data: bytes) -> None:
            told.append(data)

        def take(self, arrived: Any) -> None:
            told.append(arrived)

        def close_on_error(self, error: Exception) -> None:
            told.append(type(error))

    node = SimpleNamespace(turn=SimpleNamespace(now_s=0.0))
    receiver = Receiver(SimpleNamespace(node=node, flush=lambda: told.append("flush")), None, None)
    receiver.data_received(b"hello")
    receiver._fast_path = SimpleNamespace(take=lambda arrived: arrived[1:])
    two = [frames.encode_frame(frames.LEADS, body) for body in (b"a", b"b")]
    receiver.data_received(b"".join(two))
    receiver.data_received(two[0])
    receiver.data_received(b"nonsense" * 10)
    assert told[:3] == [b"hello", [(frames.LEADS, b"b")], "flush"]
    assert issubclass(told[3], ProtocolError)
