"""Group commit: the log records of all groups of a node, and what waits until they are durable.

Replicas add their items to the `next` batch. The node or the shell turns that batch into one
record, and gives it to the *log writer*, the thread that writes and syncs the log. Only one record
is in `flight` at a time; meanwhile the next batch collects items.

A message that promises durability, such as a vote or an acknowledgement, is kept with the record
that it waits for. `on_durable` releases it. This file is compiled (`journal.pxd`).

An *item* is one change of a group's logged state, such as new entries or a vote. To *drain* a
replica is to let it propose, send and log what it has. The *fast path* handles the common Raft
messages without a turn.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from eraft.errors import InvariantViolation
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import LocalReplica, Turn
from eraft.storage.items import Item
from eraft.storage.write_ahead_log import WriteAheadLog, WriteRequest
from eraft.types import Message


class Batch:
    """The items of one log record, and what waits until it is durable."""

    def __init__(self) -> None:
        self.items: list[Item] = []
        self.tokens: list[tuple[LocalReplica, int]] = []
        """Replicas whose Raft core waits for a write, with its sequence number."""
        self.after: list[tuple[LocalReplica, Sequence[Message]]] = []
        """Replicas with messages that promise durability."""
        self.calls: list[Callable[[], None]] = []
        """Callbacks to call once the record is durable."""
        self.promises: list[tuple[LocalReplica, int, bytes]] = []
        """Acknowledgements of the fast path: replica, node of its leader, and frame."""
        self.answers: dict[int, list[bytes]] = {}
        """Ack frames by node, once the record is made. The log writer may take them out, to send
        them itself."""

    def only_acknowledges(self) -> bool:
        """Return whether only acknowledgements of the fast path wait for the record."""
        return 0 < len(self.promises) == len(self.tokens) and not (self.after or self.calls)

    def seal(self) -> None:
        """Called when the record is made: nothing more is added to it.

        A replica that has left its group meanwhile answers nothing: this record deletes its log.
        """
        for replica, node_id, frame in self.promises:
            if not replica.retired:
                self.answers.setdefault(node_id, []).append(frame)


class Journal:
    """The write-ahead log of one node, with the next record and the one at the log writer."""

    def __init__(self, log: WriteAheadLog | None, corrupt: str, turn: Turn, outbox: Outbox) -> None:
        self.next = Batch()
        """The batch that collects the items of the next record."""
        self.flight: Batch | None = None
        """The record at the log writer, None while that is idle. It takes one record at a time."""
        self.quarantined = corrupt
        """Why none of this node's replicas takes part and nothing is logged, "" if they do."""
        self.since_s = 0.0
        """When the log writer got its last record."""
        self.want_idle: dict[int, LocalReplica] = {}
        """By group: replicas that have something to propose once the log writer is idle."""
        self.want_record: dict[int, LocalReplica] = {}
        """By group: replicas whose next entry lingers until it can share a record."""
        self.appends = 0
        """How often the fast path has logged entries, of any group."""
        self._log = log
        self._turn = turn
        self._outbox = outbox
        self._syncs = turn.timings.log_syncs

    @property
    def log(self) -> WriteAheadLog:
        """The write-ahead log; InvariantViolation on a quarantined node, which must not use it."""
        return self._usable_log()

    def _usable_log(self) -> WriteAheadLog:
        if self._log is None or self.quarantined:
            raise InvariantViolation(
                f"a quarantined node does not touch its log: {self.quarantined}"
            )
        return self._log

    @property
    def logged_bytes(self) -> int:
        """How much was logged since the start."""
        return 0 if self._log is None else self._log.appended_bytes

    def quarantine(self, why: str) -> None:
        """Log nothing more, and drop the next record."""
        self.quarantined = why
        self.next = Batch()

    @property
    def busy_s(self) -> float:
        """For how long the record at the log writer has been there, 0 if there is none."""
        return 0.0 if self.flight is None else self._turn.now_s - self.since_s

    def persist(self, item: Item) -> None:
        """Put an item into the next record."""
        self.next.items.append(item)

    def tell_durable(self, replica: LocalReplica, token: int) -> None:
        """Give the replica's Raft core its write sequence number once the items are durable."""
        self.next.tokens.append((replica, token))

    def call_durable(self, call: Callable[[], None]) -> None:
        """Call back when the items so far are durable. There must be at least one item."""
        self.next.calls.append(call)

    def send_after(self, replica: LocalReplica, messages: Sequence[Message]) -> None:
        """Send these once everything handed out for the log so far is durable."""
        if self.next.items:
            self.next.after.append((replica, messages))
        elif self.flight is not None:
            self.flight.after.append((replica, messages))
        else:
            replica.send_released(messages)

    def touch_idle(self, replica: LocalReplica) -> None:
        """Drain the replica as soon as the log writer is idle: it has something to propose."""
        waiting = self._turn.to_drain if self.flight is None else self.want_idle
        waiting[replica.gid] = replica

    def on_appended(self) -> None:
        """Called when the fast path has added entries to the next record.

        The replicas in `want_record` can now stop lingering, and share that record.
        """
        self.appends += 1
        while self.want_record:
            self.touch_idle(self.want_record.popitem()[1])

    def next_record(self) -> WriteRequest | None:
        """Return the next record, if there is something to log and the log writer is idle."""
        if self.flight is not None or not self.next.items:
            return None
        record = self._usable_log().append(self.next.items)
        self.next.seal()
        self.flight, self.next = self.next, Batch()
        self.since_s = self._turn.now_s
        return record

    def on_durable(self, position: int, late_s: float = 0.0) -> bool:
        """Called when the record at the log writer is durable, which it became `late_s` ago.

        Return whether messages or calls of the slow path have waited for it. Those need a turn.
        """
        flight, self.flight = self.flight, None
        if flight is None:
            return False
        self._syncs.add(self._turn.now_s - late_s - self.since_s)
        log = self._usable_log()
        if position != log.position:
            raise InvariantViolation(
                f"log: record {position} is reported durable, but {log.position} is written"
            )
        log.on_durable(position)
        for replica, token in flight.tokens:
            replica.on_logged(token)
        for node_id, answers in flight.answers.items():
            self._outbox.frames.setdefault(node_id, []).extend(answers)
        if self.want_idle:
            self._turn.to_drain.update(self.want_idle)
            self.want_idle.clear()
            # Between two turns, `scripts_s` is at its limit, so that scripts wait for the next
            # turn. That turn would find the log writer busy again, so let them run at once.
            self._turn.scripts_s = 0.0
        if not (flight.after or flight.calls):
            return False
        for replica, messages in flight.after:
            replica.send_released(messages)
        for call in flight.calls:
            call()
        return True
