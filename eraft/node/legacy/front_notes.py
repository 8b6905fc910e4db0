"""The search for Celery's notes at the fronts, while a cluster is being upgraded.

A *note* is the HSET by which a Celery worker records a popped task in the hash `unacked`. The
*front*, which is the worker's node, must not confirm the pop until the note is stored. Once a group
has logged features.COUNTED_RETURNS, it sees the notes itself (`eraft.shardkv.tickets.notes`), and
this module is idle. Before that, the front searches the writes that it relays, and matches notes to
tasks by their delivery tags. The `Grace` of a pop asks `Note.judge` for its verdict.

A worker's connections can be at different nodes. So a node tells all others of the notes that it
did not expect. A NOTED frame has a u8 database, and then a line for each note, with its tag and its
key. If a frame is lost, its tasks may run twice.

A requeued task keeps its tag, so late news of its earlier note must not confirm it. Only a write
that began after the new delivery counts. A frame cannot prove that, so the front then reads the
note itself.

Some consumers write no notes. So a front expects a note only if an earlier task of the connection
got one. It also *presumes* a note if the connection pops as a Celery worker does. But if a presumed
note is missing, the task returns to its queue only if the note may have failed at another node.

A verdict is DONE to confirm the pop, BACK to return the task to its queue, or WAIT to be asked
again. In this module, a *tag* is Celery's delivery tag, and not the prefix of a database.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from math import inf
from typing import Any, Final

from eraft import databases, features, limits
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.relay.relay_frames import READS
from eraft.node.relay.relays import Relays
from eraft.node.routing.availability import Availability
from eraft.node.routing.router import Router
from eraft.node.tickets.graces import Grace, Verdict
from eraft.node.turn import Turn
from eraft.shardkv.transactions import split

PRESUMED_RETURNS = 10
"""The max number of times that one front returns a task because a presumed note is missing."""
RETURNED_TASKS = 4096
"""The max number of tasks for which a front remembers how often it has returned them."""
NOTE_READS = 16
"""The max number of times that a front reads the note of one delivery."""
LINGER_S = 10.0
"""For this long after the upgrade, a node still looks for the notes of earlier tasks."""
NOTE_KEY_BYTES: Final = 4096
"""The longest key of `unacked`, with its prefix."""
TAG_BYTES: Final = 36

_MESSAGE_START: Final = b'{"body": "'
_NOTE_START: Final = b"\r\n[" + _MESSAGE_START
_NOTE: Final = re.compile(
    rb"HSET\r\n\$\d+\r\n(.{0,%d})\r\n\$%d\r\n(.{%d})\r\n\$\d+%b"
    % (NOTE_KEY_BYTES, TAG_BYTES, TAG_BYTES, re.escape(_NOTE_START))
)
"""Finds the key and the tag of each note in RESP. Parsing all commands would cost far more."""
_REQUEUED: Final = b'"redelivered": true'
_PROPERTIES_BYTES: Final = 4096  # the end of a message that is searched for `_REQUEUED`


class Note:
    """The note that may follow the delivery of a task."""

    def __init__(self, notes: FrontNotes, grace: Grace, tag: bytes, reply: list[bytes]) -> None:
        self._notes = notes
        self.grace = grace
        self.replies = grace.connection().replies
        """The worker's pending replies. The relay counts a read of the note as its command."""
        self.name = grace.database, tag
        self.task = self.name, reply[0]
        """The note's name and the queue, as an exchange puts the same tag into several queues."""
        self.delivered_s = grace.began_s
        self.is_requeued = _REQUEUED in reply[1][-_PROPERTIES_BYTES:]
        """Whether Celery has put the task back from an earlier note, which had the same tag."""
        self.returns = 0
        """How often the task had returned for a presumed note when it was delivered."""
        self.is_presumed = False
        self.is_stored = False
        self.reads = 0

    def judge(self) -> Verdict:
        """Return the verdict on a task that has arrived, and whose worker was not turned away."""
        return self._notes.judge(self)

    def forget(self) -> None:
        """Called when the grace of the task ends."""
        if not self.is_stored:
            self._notes.remove(self)


class _Read:
    """The waiter for the HEXISTS by which a front looks for the note of a requeued task."""

    count = 1

    def __init__(self, notes: FrontNotes, note: Note, turn: Turn) -> None:
        self.queue = note.replies
        self.deadline_s = turn.now_s + turn.answer_s
        self._notes = notes
        self._name = note.name
        self._began_s = turn.now_s

    def resolve(self, replies: list[Any], start: int) -> None:
        if replies[start] == 1:
            self._notes.on_stored(self._name, self._began_s)

    def fail(self, _error: resp.ReplyError) -> None:
        """Leave the note missing, as after a lost frame."""


class FrontNotes:
    """The notes for the unconfirmed tasks of this node's clients.

    `confirms_first` returns whether `redeliver` is `never`: then no node waits for a note.
    """

    def __init__(
        self,
        router: Router,
        relays: Relays,
        availability: Availability,
        confirms_first: Callable[[], bool],
    ) -> None:
        self.awaited: dict[tuple[int, bytes], list[Note]] = {}
        """The notes that have not been seen yet, by database and tag."""
        self._returns: dict[tuple[tuple[int, bytes], bytes], int] = {}
        """By `Note.task`, the newest last: how often it has returned for a presumed note."""
        self._router = router
        self._relays = relays
        self._turn = relays.turn
        self._availability = availability
        self._confirms_first = confirms_first
        self._down: set[int] = set()
        """The nodes that were not up at the last tick."""
        self._changed_s = self._turn.now_s
        """When a node last went down or came up."""
        self._outdated_s = -inf
        """When the cluster was last seen with an older protocol."""
        relays.on_written = self._on_written
        relays.channel.handlers[frames.NOTED] = self._on_frame

    def tick(self) -> None:
        """Watch the other nodes. Stop searching the relayed writes once the upgrade is over."""
        router = self._router
        now_s = self._turn.now_s
        if router.protocol < features.COUNTED_RETURNS:
            if router.table.opened:
                self._outdated_s = now_s
        elif not self.awaited and now_s - self._outdated_s >= LINGER_S:
            self._relays.on_written = None
            return
        down = {it for it in router.table.nodes if not self._availability.is_up(it)}
        if down != self._down:
            self._down = down
            self._changed_s = now_s

    def expect(
        self, grace: Grace, command: Sequence[bytes], tag: bytes, reply: list[bytes]
    ) -> Note | None:
        """Return the note for a popped message with this tag, or None if no front would find it."""
        if len(tag) != TAG_BYTES or not reply[1].startswith(_MESSAGE_START):
            return None
        note = Note(self, grace, tag, reply)
        self.awaited.setdefault(note.name, []).append(note)
        self._relays.on_written = self._on_written
        if not grace.client.notes_jobs and _is_workers_pop(command, reply[1]):
            note.returns = self._returns.get(note.task, 0)
            note.is_presumed = note.returns < PRESUMED_RETURNS
        return note

    def judge(self, note: Note) -> Verdict:
        """Return the verdict on a task: see `Note.judge`.

        `notes_jobs` is True if an earlier task of the worker's connection got a note.
        """
        grace = note.grace
        if note.is_stored or not (note.is_presumed or grace.client.notes_jobs):
            return Verdict.DONE
        if self._availability.stopping:
            return Verdict.BACK
        if grace.hung_up_s == -inf:
            # The worker has not hung up, so its note may still come.
            until_s = grace.began_s + limits.TICKET_NOTE_S
        elif grace.client.notes_jobs:
            return Verdict.BACK
        elif self._may_have_failed_elsewhere(note):
            self._returns[note.task] = self._returns.pop(note.task, 0) + 1
            if len(self._returns) > RETURNED_TASKS:
                del self._returns[next(iter(self._returns))]
            return Verdict.BACK
        else:
            # Wait, as news of a failure can be late.
            until_s = grace.hung_up_s + limits.TICKET_STALL_S
        return Verdict.WAIT if self._turn.now_s < until_s else Verdict.DONE

    def _may_have_failed_elsewhere(self, note: Note) -> bool:
        """Return whether the note of a worker that has hung up may have failed at another node.

        A node breaks connections when it goes down or comes up, so such a change since the delivery
        is enough. While a node stays down, a note there mostly fails by a timeout. A worker that
        hangs up sooner than that may simply write no notes, so its task returns only once. That
        limit does not apply to a requeued task, as another front may have seen its note since the
        one return.
        """
        grace = note.grace
        if self._changed_s >= grace.began_s:
            return True
        may_have_timed_out = grace.hung_up_s - grace.began_s >= limits.TICKET_STALL_S
        may_return = may_have_timed_out or note.returns == 0 or note.is_requeued
        return bool(self._down) and may_return

    def _on_written(
        self, database: int, commands: bytes, count: int, replies: list[Any], began_s: float
    ) -> None:
        """Called with a batch of `count` writes, and the replies to those that were executed."""
        # `find` is faster than `in`, which first tries its operand as a number, and discards an
        # error.
        if commands.find(_NOTE_START) < 0:
            return
        if len(replies) < count or resp.ReplyError in [type(it) for it in replies]:
            # A note counts only if its write was executed and has succeeded.
            executed = zip(split(commands), replies, strict=False)
            stored = (args for args, reply in executed if type(reply) is not resp.ReplyError)
            commands = b"".join(map(resp.encode_command, stored))
        unexpected = [
            tag + key
            for key, tag in _NOTE.findall(commands)
            if not self.on_stored((database, tag), began_s)
        ]
        if unexpected:
            self._share(bytes([database]) + b"\n".join(unexpected))

    def _share(self, body: bytes) -> None:
        """Tell the other nodes of notes that no task here has awaited."""
        router = self._router
        if router.protocol >= features.SHARED_NOTES and not self._confirms_first():
            for node_id in router.table.nodes:
                if node_id != router.node_id:
                    self._relays.channel.send(node_id, frames.NOTED, body)

    def _on_frame(self, _node_id: int, body: bytes) -> None:
        for line in body[1:].split(b"\n"):
            if not 0 <= len(line) - TAG_BYTES <= NOTE_KEY_BYTES:
                raise ProtocolError(f"a line in a frame of notes cannot have {len(line)} bytes")
            name = body[0], line[:TAG_BYTES]
            # The frame does not say when the note was written. So `on_stored` refuses it for a
            # requeued task, and this front reads the note.
            if name in self.awaited and not self.on_stored(name, -inf):
                self._read(self.awaited[name][0], line[TAG_BYTES:])

    def _read(self, note: Note, key: bytes) -> None:
        note.reads += 1
        if note.reads <= NOTE_READS:
            database, tag = note.name
            # Text in a value can look like a note of any key, so the read is confined to this
            # database.
            prefix = databases.TAGS[database]
            command = [b"HEXISTS", prefix + key.removeprefix(prefix), tag]
            self._relays.queue(database, READS).add(command, _Read(self, note, self._turn))

    def on_stored(self, name: tuple[int, bytes], since_s: float) -> bool:
        """Take a note that existed at `since_s` or later; return whether a task here awaited it."""
        for note in self.awaited.get(name, ()):
            note.grace.client.notes_jobs = True
            if note.delivered_s <= since_s or not note.is_requeued:
                note.is_stored = True
                self._returns.pop(note.task, None)
                self.remove(note)
                return True
        return False

    def remove(self, note: Note) -> None:
        """Stop waiting for a note."""
        notes = self.awaited[note.name]
        notes.remove(note)
        if not notes:
            del self.awaited[note.name]


def _is_workers_pop(command: Sequence[bytes], message: bytes) -> bool:
    """Return whether kombu has popped a task. It also names each queue's keys for priorities."""
    if command[0].upper() != b"BRPOP" or b'"task": "' not in message:
        return False
    # The key for a priority is the queue's name, a separator, and a digit.
    queue, *others = command[1:-1]
    return any(it[:-2].startswith(queue) and it[-1:].isdigit() for it in others)
