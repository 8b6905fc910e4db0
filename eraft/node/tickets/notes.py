"""The *notes* by which Celery's workers record the jobs that they have popped.

Until its note is stored, a job exists only in its ticket and in the worker's memory, so `Verdicts`
waits for the note. That comes on another connection, and is matched by the tag of the job.

Some programs write no notes. So a verdict waits only if an earlier job of the connection got one,
or if it pops as a worker does. A connection's first job is at risk after a failover: kombu
replaces the connection that pops, and may still send the note to the failed node.

After a failover, a worker's connections can be at different nodes. So a node tells all others of
the notes that it did not expect. A NOTED frame has a u8 database, and then a line for each note:
its tag and its key. If a frame is lost, its jobs may run twice.

A requeued job keeps its tag, so late news of its earlier note must not confirm it. Only a command
that began after its delivery counts. A frame cannot prove that, so the front reads the note itself.

`Graces` calls `expect` for each such job, and the relay shows its answered writes to `on_written`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from math import inf
from typing import Any, Final

from eraft import databases, features, limits
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.jobs.libraries import celery
from eraft.node.relay.relay_frames import READS
from eraft.node.relay.relays import Relays
from eraft.node.routing.router import Router
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.turn import Turn
from eraft.shardkv.transactions import split

logger = logging.getLogger("eraft.node")

NOTE_READS = 16  # for one delivery, however many frames name its tag
RETURNED_JOBS = 4096  # whose returns for a presumed note are counted
JOB_START: Final = celery.MESSAGE_START
_NOTE_START: Final = celery.NOTE_START
_find_notes: Final = celery.NOTE.findall
_PROPERTIES_BYTES: Final = celery.PROPERTIES_BYTES


class Note:
    """The note that may follow the delivery of a job."""

    def __init__(
        self, client: ConnectedClient, tag: bytes, key: bytes, job: bytes, now_s: float
    ) -> None:
        self.client, self.name, self.key = client, (client.session.database, tag), key
        self.delivered_s, self.properties = now_s, job[-_PROPERTIES_BYTES:]
        self.is_stored, self.reads = False, 0
        self.is_presumed = False
        """Whether it is awaited though its connection has had none yet."""
        self.returns = 0
        """How often its job has returned because a presumed note may have failed."""
        self.may_have_failed = False
        """Whether its job returns for that reason now."""

    @property
    def is_missing(self) -> bool:
        """Whether the worker is taken to write notes, and has not stored this one yet."""
        return (self.is_presumed or self.client.session.notes_jobs) and not self.is_stored

    @property
    def is_requeued(self) -> bool:
        """Whether Celery has put its job back, which by default it does from an earlier note."""
        return celery.REQUEUED in self.properties


class _Read:
    """The waiter for the HEXISTS by which a front looks for a note."""

    count = 1

    def __init__(self, notes: Notes, note: Note, turn: Turn) -> None:
        self.queue, self.deadline_s = note.client.replies, turn.now_s + turn.answer_s
        self._notes, self._name, self._began_s = notes, note.name, turn.now_s

    def resolve(self, replies: list[Any], start: int) -> None:
        if replies[start] == 1:
            self._notes.on_stored(self._name, self._began_s)

    def fail(self, _error: resp.ReplyError) -> None:
        """Leave the note missing, as after a lost frame."""


class Notes:
    """The notes for the unconfirmed jobs of this node's clients.

    `confirms_first` returns whether `redeliver` is `never`: then no node waits for a note.
    """

    def __init__(self, router: Router, relays: Relays, confirms_first: Callable[[], bool]) -> None:
        self.awaited: dict[tuple[int, bytes], list[Note]] = {}
        """By database and tag. An exchange puts the same tag into each of its queues."""
        self._returns: dict[tuple[tuple[int, bytes], bytes], int] = {}
        """`Note.returns` since a job's last note here, by name and key; the newest comes last."""
        self._router, self._relays, self._confirms_first = router, relays, confirms_first
        self._turn = relays.turn
        relays.on_written = self.on_written
        relays.channel.handlers[frames.NOTED] = self._on_frame

    def expect(
        self, client: ConnectedClient, command: Sequence[bytes], key: bytes, job: bytes
    ) -> Note | None:
        """Return the note for an element that begins with `JOB_START`, None if it gets none."""
        session = client.session
        if not (session.standalone and (tag := celery.delivery_tag(key, job))):
            return None
        note = Note(client, tag, key, job, self._turn.now_s)
        self.awaited.setdefault(note.name, []).append(note)
        if not session.notes_jobs and celery.is_workers_pop(command, job):
            note.returns = self._returns.get((note.name, key), 0)
            note.is_presumed = note.returns < limits.PRESUMED_RETURNS
            if not note.is_presumed:
                logger.warning(
                    "database %d: no worker notes Celery's job %r; this is its last try", *note.name
                )
        return note

    def forget(self, note: Note) -> None:
        """Called when a job's ticket ends."""
        if not note.is_stored:
            self._remove(note)
        if note.may_have_failed:
            job = note.name, note.key
            self._returns[job] = self._returns.pop(job, 0) + 1
            if len(self._returns) > RETURNED_JOBS:
                del self._returns[next(iter(self._returns))]

    def on_written(
        self, database: int, commands: bytes, count: int, replies: list[Any], began_s: float
    ) -> None:
        """Called with a batch of `count` writes, and the replies to those that were executed."""
        if commands.find(_NOTE_START) < 0:  # `in` first tries it as a number, and drops an error
            return
        if len(replies) < count or resp.ReplyError in [type(it) for it in replies]:
            executed = zip(split(commands), replies, strict=False)
            stored = (args for args, reply in executed if type(reply) is not resp.ReplyError)
            commands = b"".join(map(resp.encode_command, stored))
        unexpected = [
            tag + key
            for key, tag in _find_notes(commands)
            if not self.on_stored((database, tag), began_s)
        ]
        if unexpected:
            self._share(bytes([database]) + b"\n".join(unexpected))

    def _share(self, body: bytes) -> None:
        router = self._router
        if router.protocol >= features.SHARED_NOTES and not self._confirms_first():
            for node_id in router.table.nodes:
                if node_id != router.node_id:
                    self._relays.channel.send(node_id, frames.NOTED, body)

    def _on_frame(self, _node_id: int, body: bytes) -> None:
        for line in body[1:].split(b"\n"):
            if not 0 <= len(line) - celery.TAG_BYTES <= celery.NOTE_KEY_BYTES:
                raise ProtocolError(f"a line in a frame of notes cannot have {len(line)} bytes")
            name = body[0], line[: celery.TAG_BYTES]
            if name in self.awaited and not self.on_stored(name, -inf):
                self._read(self.awaited[name][0], line[celery.TAG_BYTES :])

    def _read(self, note: Note, key: bytes) -> None:
        note.client.session.notes_jobs = True  # its next pop may come before the answer
        note.reads += 1
        if note.reads <= NOTE_READS:
            database, tag = note.name
            prefix = databases.TAGS[database]  # text in a value can look like a note of any key
            command = [b"HEXISTS", prefix + key.removeprefix(prefix), tag]
            self._relays.queue(database, READS).add(command, _Read(self, note, self._turn))

    def on_stored(self, name: tuple[int, bytes], since_s: float) -> bool:
        """Take a note that existed at `since_s` or later; return whether a job here awaited it."""
        for note in self.awaited.get(name, ()):
            if note.delivered_s <= since_s or not note.is_requeued:
                note.is_stored = note.client.session.notes_jobs = True
                self._returns.pop((name, note.key), None)
                self._remove(note)
                return True
        return False

    def _remove(self, note: Note) -> None:
        notes = self.awaited[note.name]
        notes.remove(note)
        if not notes:
            del self.awaited[note.name]
