"""The *notes* by which Celery's workers record the jobs that they have popped.

Until its note is stored, a job exists only in its ticket and in the worker's memory, so `Verdicts`
waits for the note. That comes on another connection, and is matched by the tag of the job.

A verdict waits only if the connection's previous job got a note. Any other connection may belong to
a program that writes no notes, or that sends them to another node.

`Graces` calls `expect` for each such job, and the relay shows its answered writes to `on_written`.
"""

from __future__ import annotations

from typing import Any, Final

from eraft._impl import resp
from eraft.jobs.libraries import celery
from eraft.node.session.session import Session
from eraft.shardkv.transactions import split

JOB_START: Final = celery.MESSAGE_START


class Note:
    """The note that may follow the delivery of a job."""

    def __init__(self, client: Session, tag: bytes) -> None:
        self.client, self.name, self.is_stored = client, (client.database, tag), False

    @property
    def is_missing(self) -> bool:
        """Whether the worker is known to write notes, and has not stored this one yet."""
        return self.client.notes_jobs and not self.is_stored


class Notes:
    """The notes for the unconfirmed jobs of this node's clients."""

    def __init__(self) -> None:
        self.awaited: dict[tuple[int, bytes], list[Note]] = {}
        """By database and tag. An exchange puts the same tag into each of its queues."""

    def expect(self, client: Session, key: bytes, job: bytes) -> Note | None:
        """Return the note for an element that begins with `JOB_START`, None if it gets none."""
        if not (client.standalone and (tag := celery.delivery_tag(key, job))):
            return None
        note = Note(client, tag)
        self.awaited.setdefault(note.name, []).append(note)
        return note

    def forget(self, note: Note, is_done: bool) -> None:
        """Called when a job's ticket ends. A confirmed job shows if its worker writes notes."""
        if not note.is_stored:
            self._remove(note)
        if is_done:
            note.client.notes_jobs = note.is_stored

    def on_written(self, database: int, commands: bytes, count: int, replies: list[Any]) -> None:
        """Called with a batch of `count` writes, and the replies to those that were executed."""
        if len(replies) < count or resp.ReplyError in map(type, replies):
            executed = zip(split(commands), replies, strict=False)
            stored = (args for args, reply in executed if type(reply) is not resp.ReplyError)
            commands = b"".join(map(resp.encode_command, stored))
        for tag in celery.noted_tags(commands):
            self._on_stored((database, tag))

    def _on_stored(self, name: tuple[int, bytes]) -> None:
        notes = self.awaited.get(name)
        if notes is not None:
            note = notes[0]
            note.is_stored = note.client.notes_jobs = True
            self._remove(note)

    def _remove(self, note: Note) -> None:
        notes = self.awaited[note.name]
        notes.remove(note)
        if not notes:
            del self.awaited[note.name]
