"""The notes of Celery, and the marks that say which queues get them.

A Celery worker records each task that it has popped in the hash `unacked`. Until that *note* is
stored, the task exists only in its ticket and in the worker's memory. So such a ticket is UNNOTED
at first, and its front is told to *hold* it: time does not confirm it. The group sees the note in
its own log, and makes the ticket NOTED in the same entry. The front never learns of that. It
reports `back` when the worker hangs up, which returns nothing from a NOTED ticket.

Some consumers write no notes, and send the same commands as a worker whose note has failed. So each
database has a hash with a *mark* for each queue:

    1       A task of the queue has had a note. Its messages are held. This mark stays.
    none    Nothing is known. Its tasks are held, but return only once.
    0       A task has ended without a note before any had one. Its messages are not held.

A 1 at any key of a pop counts, because each priority of a queue has a key of its own.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from eraft._impl import celery_messages
from eraft._impl import row_codec as codec
from eraft._shared import ticket_index
from eraft.shardkv.errors import CommandError
from eraft.shardkv.fiber import Steps
from eraft.shardkv.types.hashes import Hash
from eraft.shardkv.types.keyspace import Data, View
from eraft.storage.replica_rows import ReplicaRows

Call: TypeAlias = ticket_index.Call
Ticket: TypeAlias = ticket_index.Ticket

MARKS: Final = b"eraft:notes"
WITH_NOTES: Final = b"1"
WITHOUT_NOTES: Final = b"0"
MAX_MARKS = 10_000
"""Beyond so many marks in a database, a new one replaces another. Logs depend on it."""
TRIAL_RETURNS: Final = 1
"""How often a task returns for a missing note if its queue has never had one."""
_CACHED_CALLS: Final = 512


class _Cached(NamedTuple):
    """The marks of a pop's keys. They are valid while the row of the hash stays the same."""

    row_key: bytes
    row: bytes | None
    """The root row of the hash. It has the version, so it changes with each mark."""
    by_queue: dict[bytes, bytes | None]
    has_had_notes: bool


class Marks:
    """The marks of the queues in a group. `run` executes a command on stored keys."""

    def __init__(
        self,
        rows: ReplicaRows,
        data: Data,
        index: ticket_index.TicketIndex,
        run: Callable[[list[bytes]], Steps],
    ) -> None:
        self._rows = rows
        self._data = data
        self._index = index
        self._run = run
        self._cached: dict[Call, _Cached] = {}
        """For the leader's deliveries, which would otherwise open the hash for each task."""

    def is_held(self, ticket: Ticket) -> bool:
        """Return whether the front of an UNNOTED ticket has to wait for a receipt."""
        cached = self._cached.get(ticket.call)
        if cached is None or self._rows.get(cached.row_key) != cached.row:
            cached = self._read_and_cache(ticket.call)
        if cached.has_had_notes:
            return True
        return cached.by_queue.get(ticket.queue) != WITHOUT_NOTES and self._is_task(ticket)

    def _read_and_cache(self, call: Call) -> _Cached:
        row_key = codec.data_key(self._data.prefix, call.marks_key)
        marks = self._of_pop(call)
        found = _Cached(row_key, self._rows.get(row_key), marks, WITH_NOTES in marks.values())
        if len(self._cached) >= _CACHED_CALLS:
            self._cached.clear()
        if not self._rows.partial:  # the rest of an entry could change a mark, but not the version
            self._cached[call] = found
        return found

    def has_had_notes(self, ticket: Ticket) -> bool:
        """Return whether any queue of a ticket's pop has had a note."""
        return WITH_NOTES in self._of_pop(ticket.call).values()

    def on_note(self, ticket: Ticket) -> Steps:
        """Called when a note has the tag of a ticket."""
        if self._of_queue(ticket) != WITH_NOTES:
            yield from self._set(ticket, WITH_NOTES)

    def on_ended_unnoted(self, ticket: Ticket) -> Steps:
        """Called when an UNNOTED ticket is confirmed, or its task is set aside for that reason."""
        is_unknown = self._is_task(ticket) and self._of_queue(ticket) is None
        if is_unknown and not self.has_had_notes(ticket):
            yield from self._set(ticket, WITHOUT_NOTES)

    def _is_task(self, ticket: Ticket) -> bool:
        return celery_messages.is_task(self._index.reply(ticket))

    def _open(self, call: Call) -> Hash | None:
        """Return the marks of a call's database, or None if a client has stored another type."""
        view = View(self._rows, self._data.clock_ms, self._data.clock_ms)
        try:
            return Hash.open(view, codec.data_key(self._data.prefix, call.marks_key))
        except CommandError:
            return None

    def _of_queue(self, ticket: Ticket) -> bytes | None:
        marks = self._open(ticket.call)
        return None if marks is None else marks.get(ticket.queue)

    def _of_pop(self, call: Call) -> dict[bytes, bytes | None]:
        marks = self._open(call)
        # The keys of BLPOP and BRPOP stand between the name and the timeout.
        queues = (it.removeprefix(call.tag) for it in call.args[1:-1])
        return {} if marks is None else {it: marks.get(it) for it in queues}

    def _set(self, ticket: Ticket, mark: bytes) -> Steps:
        key = ticket.call.marks_key
        marks = self._open(ticket.call)
        if marks is not None and len(marks) >= MAX_MARKS and ticket.queue not in marks:
            # Most marks are then those of abandoned queues. A queue in use is marked again by its
            # next note.
            other, _ = marks.at(self._data.version % len(marks))
            yield from self._run([b"HDEL", key, other])
        yield from self._run([b"HSET", key, ticket.queue, mark])
