"""The event loop's side of a node: its clock, its turns, and the callbacks of the fast path.

A `Node` only decides, and does no I/O. Connections, timers and threads report their events to the
`Shell`, which tells the node the time and schedules a *turn* if there is work. In a turn, the node
first returns its frames and its next log record, and then applies entries and answers clients. The
most common events skip the turn: `flush` sends their frames and their record at once.

The *log writer* is the thread that writes and syncs records. A *wire* is a connection to a peer on
which that thread can send acknowledgements itself. If nothing else waits for a record, the record
is *quiet*: its end does not wake the event loop, so the next event has to ask for it (`_hear`).
This file is compiled (`shell.pxd`).

To *drain* a replica is to let it propose, send and log what it has. `to_drain` and `to_apply` have
the replicas with work for the first and the second half of a turn. The journal's `next` collects
the next record, and its `flight` is the record at the log writer.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Sized
from contextvars import copy_context
from math import inf
from typing import Final, Protocol

from eraft import limits
from eraft._impl import sockets, wal_writer
from eraft.errors import StorageError
from eraft.net.clock import Clock
from eraft.net.stopping import Stop
from eraft.node.node import Node
from eraft.node.outputs import Outputs
from eraft.node.peers import handshake
from eraft.node.prefetches import PrefetchBatch
from eraft.node.session.reply_queue import ClientMemory
from eraft.storage.write_ahead_log import WriteRequest

logger = logging.getLogger("eraft")

_ANSWERS: Final = wal_writer.ANSWERS
"""The log writer sends the acknowledgements of one record to at most this many nodes."""
_TIMER_RESOLUTION_S: Final = 0.001
"""uvloop rounds its timers to this resolution, and would spin through a shorter wait."""
_POLLED_S: Final = 100e-6
"""For a wait of up to this length, spinning is cheaper than a timer."""


class Clients(Protocol):
    """The connections of clients and operators: `eraft.net.clients.connections.Traffic`."""

    sockets: sockets.Sockets
    full_buffers: int

    @property
    def waiting_to_read(self) -> Sized: ...

    def evict(self, memory: ClientMemory) -> None: ...

    def resume_reading(self) -> None: ...

    def count_unsent(self) -> int: ...


class Links(Protocol):
    """The connections to other nodes: `eraft.net.peers.peer_link.PeerLinks`."""

    def send(self, channel: int, frames_by_node: dict[int, list[bytes]], /) -> None: ...

    def follow_table(self) -> None: ...


class Disk(Protocol):
    """The disk work in threads: `eraft.net.disk_work.DiskWork`."""

    def prepare_segments(self) -> None: ...

    def flush_store(self) -> None: ...

    def prefetch(self, batches: list[PrefetchBatch]) -> None: ...


class Shell:
    """Tells the node the time, gives it its turns, and carries out what they return.

    Connections report their events to it. `links` and `disk_work` need the shell themselves, so the
    server sets them before the first event.
    """

    links: Links
    disk_work: Disk

    def __init__(self, node: Node, clock: Clock, traffic: Clients) -> None:
        self.node = node
        self.traffic = traffic
        self.log_writer = wal_writer.LogWriter(os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC))
        self._loop = asyncio.get_running_loop()
        self._context = copy_context()
        """The context of all turns. A program's state machine must not see the context variables of
        whichever task has asked for the turn, because other members do not see them."""
        self.ended: asyncio.Future[bool] = self._loop.create_future()
        """A future, done when the node has to stop: True after a request, False after an error."""
        self.wires: dict[int, wal_writer.Wire] = {}
        """By node: the connections on which frames can leave at once."""
        self._node_turn = node.turn
        self._journal = node.journal
        self._outbox = node.outbox
        self._clients = traffic.sockets
        self._unflushed = traffic.sockets.unflushed
        self._waiting_to_read = traffic.waiting_to_read
        self._clock = clock
        self._written: object = None
        """The segment of the last record."""
        self._descriptor = -1
        """The file descriptor of that segment."""
        self._scheduled = False
        """Whether the node has a turn once this round of events is through."""
        self._linger_until_s = inf
        """When the linger timer fires. It wakes the replicas that have delayed a batch."""
        self._linger_timer: asyncio.TimerHandle | None = None
        self.stop: Stop | None = None
        """Set once the node has been told to stop."""
        self.on_thaw: Callable[[float], None] | None = None
        """Called with the time for which the process has stood still, once it runs again. It is
        None until the node has started."""
        self._freeze_s = limits.FREEZE_S

    def leave(self) -> None:
        """Begin an orderly stop (see `Stop`); when called again, end at once."""
        if self.ended.done():
            return
        if self.stop is not None:
            self.ended.set_result(True)
            return
        self.set_time()
        self.stop = Stop(self.node, self.traffic.count_unsent)
        self.schedule()

    def fail(self, error: BaseException) -> None:
        """Stop the node at once: it must not go on after this error."""
        if not self.ended.done():
            logger.critical(
                "stopping after a fatal error: %s: %s", type(error).__name__, error, exc_info=error
            )
            self.ended.set_result(False)

    # Events

    def set_time(self) -> None:
        """Tell the node the time, before it is told anything else."""
        turn = self._node_turn
        last_ms = turn.wall_ms
        last_s = turn.now_s
        turn.wall_ms = time.time_ns() // 1_000_000
        turn.now_s = time.monotonic() + self._clock.slept_s
        # The monotonic clock of a paused virtual machine may have stood still as well.
        passed_s = max(turn.now_s - last_s, (turn.wall_ms - last_ms) / 1000)
        if passed_s >= self._freeze_s and self.on_thaw is not None and not self.ended.done():
            self.on_thaw(passed_s)

    def take_requests(self) -> None:
        """Take what clients have sent."""
        self.set_time()
        self._clients.receive()
        self.on_requests()

    def on_requests(self) -> None:
        """Called after input from clients: send the resulting frames and replies at once."""
        if self.log_writer.quiet:
            self._hear()
        if self._scheduled:
            return
        # A command waits for its group. `flush` starts on it, and schedules the work that remains.
        if self._node_turn.to_drain:
            self.flush()
            return
        self._clients.flush()  # a command that is answered already needs no turn
        if self.node.needs_cleanup or self.traffic.full_buffers:
            self.schedule()
        else:
            self.schedule_if_needed()

    def on_relayed(self) -> None:
        """Called after a relayed batch or its replies: send the resulting output at once."""
        self.flush()
        self._clients.flush()
        self.schedule_if_needed()

    def flush(self) -> None:
        """Flush outgoing frames and the next log record, without a turn.

        Replicas are drained first, so that their entries share the record with those of the
        groups that this node follows.
        """
        turn = self._node_turn
        journal = self._journal
        if self.log_writer.quiet:
            self._hear()
        if self.ended.done():
            return
        # If a turn is scheduled, that turn drains the replicas.
        drains = bool(turn.to_drain) and not self._scheduled
        try:
            if drains:
                self.set_time()
                turn.drain_replicas()
                if turn.to_drain:  # entries that have lingered for a record
                    turn.drain_replicas()
            self._send_frames()
            if journal.next.items and journal.flight is None:
                self.set_time()
                self.write(journal.next_record(), not (self._scheduled or drains or turn.to_apply))
                if drains:
                    self.node.writing.write_meanwhile()
        except Exception as error:
            self.fail(error)
            return
        # Replicas that are left to drain need a turn. If there are only entries to apply, and no
        # turn is scheduled, the second half of a turn runs at once.
        if turn.to_drain or (turn.to_apply and self._scheduled):
            self.schedule()
        elif turn.to_apply:
            self.answer_next()
            if not self.ended.done():
                self.answer()
        elif drains:
            self.schedule_if_needed()
        if turn.linger_until_s < self._linger_until_s:
            self._set_linger_timer()

    def answer_next(self) -> None:
        """Answer the clients that wait for a single entry, before the rest of a turn."""
        try:
            self.set_time()
            for replica in self._node_turn.to_apply.values():
                replica.answer_next()
            self._send_frames()
            self._clients.flush()
        except Exception as error:
            self.fail(error)

    def _send_frames(self) -> None:
        frames = self._outbox.frames
        if frames:
            self.send(frames)
            frames.clear()

    def send(self, frames_by_node: dict[int, list[bytes]]) -> None:
        """Send frames to other nodes, on the connections for small ones."""
        for node_id, frames in frames_by_node.items():
            wire = self.wires.get(node_id)
            if wire is None or not wire.post(_joined(frames) if len(frames) > 1 else frames):
                self.links.send(handshake.MAIN, {node_id: frames})

    def write(self, record: WriteRequest | None, is_idle: bool) -> None:
        """Give the log writer the record that the node has just made, if any.

        The log writer also gets the acknowledgements that can leave as soon as the record is
        durable. If nothing else waits for the record and the node `is_idle`, the log writer does
        not wake the event loop. That saves a follower one of its two wake-ups for each entry. The
        node learns of the record's end at its next event.
        """
        flight = self._journal.flight
        if record is None or flight is None:
            return
        answers = []
        for node_id in list(flight.answers)[:_ANSWERS] if flight.answers else ():
            wire = self.wires.get(node_id)
            if wire is not None and wire.lend():
                answers.append((wire, b"".join(flight.answers.pop(node_id))))
        # The first record in a segment has used up the spare one, so the next is prepared below.
        is_first = record.file is not self._written
        if is_first:
            self._written = record.file
            self._descriptor = record.file.fileno()
        quiet = is_idle and flight.only_acknowledges() and not flight.answers
        data = record.data
        position = record.position
        self.log_writer.submit(self._descriptor, record.offset, data, position, answers, quiet)
        if is_first:
            self.disk_work.prepare_segments()

    def poll_log_writer(self) -> None:
        """Let the node go on if the log writer has finished its record."""
        if self._hear():
            self.flush()

    def _hear(self) -> bool:
        """Tell the node what the log writer has finished since the last time.

        Return False if it has finished nothing, or has failed.
        """
        log_writer = self.log_writer
        if not log_writer.heard():
            return False
        self.set_time()
        if log_writer.error:
            why = os.strerror(log_writer.error)
            self.fail(StorageError(f"writing the log: {why}; fsync is not retried"))
            return False
        try:
            if self._journal.on_durable(log_writer.durable, log_writer.late_s):
                self.schedule()
            # The event loop sends the acknowledgements that the log writer could not send.
            for wire, answer in log_writer.take_unsent():
                wire.link.send([answer])
        except Exception as error:
            self.fail(error)
        return True

    # Turns

    def schedule(self) -> None:
        """Let the node have a turn once this round of events is through."""
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._turn, context=self._context)

    def expect_input(self) -> None:
        """Schedule a turn for input that is about to be passed in.

        Only the first input before a turn reads the clocks.
        """
        if not self._scheduled:
            self.set_time()
            self.schedule()

    def schedule_if_needed(self) -> None:
        """Let the node have a turn if there is work for one."""
        if self._scheduled:
            return
        if self._unflushed or self._waiting_to_read or self.log_writer.quiet or self.node.has_work:
            self.schedule()
        if self._node_turn.linger_until_s < self._linger_until_s:
            self._set_linger_timer()

    def _set_linger_timer(self) -> None:
        if self._linger_timer is not None:
            self._linger_timer.cancel()
        turn = self._node_turn
        self._linger_until_s = turn.linger_until_s
        wait_s = turn.linger_until_s - turn.now_s
        wait_s = 0 if wait_s <= _POLLED_S else max(wait_s, _TIMER_RESOLUTION_S)
        self._linger_timer = self._loop.call_later(wait_s, self._on_linger_timer)

    def _turn(self) -> None:
        if self.log_writer.quiet:
            self._hear()
        self._scheduled = False
        if self.ended.done():
            return
        self.set_time()
        traffic = self.traffic
        try:
            self._clients.flush()  # replies that are ready do not wait for the work of this turn
            outputs = self.node.drain()
            self._carry_out(outputs)
            self._apply()
            if self.node.service.memory.full:
                traffic.evict(self.node.service.memory)
            if self._journal.flight is not None:
                self.node.writing.write_meanwhile()
            if traffic.full_buffers or traffic.waiting_to_read:
                traffic.resume_reading()
            if self.stop is not None and self.stop.advance() and not self.ended.done():
                self.ended.set_result(True)
        except Exception as error:
            self.fail(error)
            return
        self.schedule_if_needed()

    def answer(self) -> None:
        """Run only the second half of a turn, at once: apply entries and answer clients."""
        try:
            self._apply()
        except Exception as error:
            self.fail(error)
            return
        self.schedule_if_needed()

    def _apply(self) -> None:
        """Let the node apply and answer, and send the replies."""
        node = self.node
        if self._node_turn.to_apply:
            started_s = time.monotonic()
            node.apply()
            self._node_turn.timings.applies.add(time.monotonic() - started_s)
        else:
            node.apply()
        self._send_frames()  # the replies for other nodes' clients
        self._clients.flush()

    def _carry_out(self, outputs: Outputs) -> None:
        if outputs.frames:
            self.send(outputs.frames)
        self.write(outputs.record, False)
        if outputs.bulk:
            self.links.send(handshake.BULK, outputs.bulk)
        if outputs.peers_changed:
            self.links.follow_table()
        if outputs.flush:
            self.disk_work.flush_store()
        if outputs.prefetches:
            self.disk_work.prefetch(outputs.prefetches)

    def _on_linger_timer(self) -> None:
        self._linger_until_s = inf
        self.set_time()
        self._node_turn.end_linger()
        self.schedule_if_needed()


def _joined(frames: list[bytes]) -> list[bytes]:
    """Return the frames as one piece, unless they are too large to be copied."""
    return [b"".join(frames)] if sum(map(len, frames)) < limits.SHARED_ENTRIES_BYTES else frames
