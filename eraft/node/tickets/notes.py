"""The *notes* by which Celery's workers record the jobs that they have popped.

Until its note is stored, a job exists only in its ticket and in the worker's memory, so `Verdicts`
waits for the note. That comes on another connection, and is matched by the tag of the job.

A verdict waits only if an earlier job of the connection got a note. Any other connection may belong
to a program that writes no notes.

After a failover, a worker's connections can be at different nodes. So a node tells all others of
the notes that it did not expect. A NOTED frame has a u8 database, and then the tags. If one is
lost, its job may run twice.

`Graces` calls `expect` for each such job, and the relay shows its answered writes to `on_written`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from eraft import features
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.jobs.libraries import celery
from eraft.node.peers.channel import Channel
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.shardkv.transactions import split

JOB_START: Final = celery.MESSAGE_START
_NOTE_START: Final = celery.NOTE_START


class Note:
    """The note that may follow the delivery of a job."""

    def __init__(self, client: Session, tag: bytes) -> None:
        self.client, self.name, self.is_stored = client, (client.database, tag), False

    @property
    def is_missing(self) -> bool:
        """Whether the worker is known to write notes, and has not stored this one yet."""
        return self.client.notes_jobs and not self.is_stored


class Notes:
    """The notes for the unconfirmed jobs of this node's clients.

    `confirms_first` returns whether `redeliver` is `never`: then no node waits for a note.
    """

    def __init__(
        self, router: Router, channel: Channel, confirms_first: Callable[[], bool]
    ) -> None:
        self.awaited: dict[tuple[int, bytes], list[Note]] = {}
        """By database and tag. An exchange puts the same tag into each of its queues."""
        self._router, self._channel, self._confirms_first = router, channel, confirms_first
        channel.handlers[frames.NOTED] = self._on_frame

    def expect(self, client: Session, key: bytes, job: bytes) -> Note | None:
        """Return the note for an element that begins with `JOB_START`, None if it gets none."""
        if not (client.standalone and (tag := celery.delivery_tag(key, job))):
            return None
        note = Note(client, tag)
        self.awaited.setdefault(note.name, []).append(note)
        return note

    def forget(self, note: Note) -> None:
        """Called when a job's ticket ends."""
        if not note.is_stored:
            self._remove(note)

    def on_written(self, database: int, commands: bytes, count: int, replies: list[Any]) -> None:
        """Called with a batch of `count` writes, and the replies to those that were executed."""
        if _NOTE_START not in commands:
            return
        if len(replies) < count or resp.ReplyError in map(type, replies):
            executed = zip(split(commands), replies, strict=False)
            stored = (args for args, reply in executed if type(reply) is not resp.ReplyError)
            commands = b"".join(map(resp.encode_command, stored))
        tags = celery.noted_tags(commands)
        if unexpected := [it for it in tags if not self._on_stored((database, it))]:
            self._share(bytes([database]) + b"".join(unexpected))

    def _share(self, body: bytes) -> None:
        router = self._router
        if router.protocol >= features.SHARED_NOTES and not self._confirms_first():
            for node_id in router.table.nodes:
                if node_id != router.node_id:
                    self._channel.send(node_id, frames.NOTED, body)

    def _on_frame(self, _node_id: int, body: bytes) -> None:
        if len(body) <= 1 or (len(body) - 1) % celery.TAG_BYTES:
            raise ProtocolError(f"a frame of notes cannot have {len(body)} bytes")
        for start in range(1, len(body), celery.TAG_BYTES):
            self._on_stored((body[0], body[start : start + celery.TAG_BYTES]))

    def _on_stored(self, name: tuple[int, bytes]) -> bool:
        """Take a note that is stored; return whether an unconfirmed job here has waited for it."""
        notes = self.awaited.get(name)
        if notes is not None:
            note = notes[0]
            note.is_stored = note.client.notes_jobs = True
            self._remove(note)
        return notes is not None

    def _remove(self, note: Note) -> None:
        notes = self.awaited[note.name]
        notes.remove(note)
        if not notes:
            del self.awaited[note.name]
