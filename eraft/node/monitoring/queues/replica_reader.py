"""The `Reader` through which the declarations of job libraries read one replica.

It calls the handlers of read commands directly on the applied rows, without a connection or a read
index. So it works on followers too, and may see a stale state. The work of each read is bounded.
`QueueSampler` creates the readers for each sample.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable
from copy import copy
from itertools import islice
from typing import Any, Final, TypeAlias, TypeVar

from eraft import databases, limits
from eraft._impl import resp
from eraft._impl import row_codec as codec
from eraft.jobs.reader import GroupPosition, Reader, Unreadable, first_element
from eraft.node.events.subscriber_counts import SubscriberCounts
from eraft.shardkv.errors import CommandError
from eraft.shardkv.handlers import READS
from eraft.shardkv.ownership import SERVED, State
from eraft.shardkv.pubsub import Scope
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types.keyspace import TurnOver, View
from eraft.shardkv.types.stream_groups import ConsumerGroup
from eraft.shardkv.types.streams import SEQUENCES, Stream
from eraft.shardkv.types.value_types import STREAM
from eraft.shardkv.waits import Entries
from eraft.storage import rows as layout

_T = TypeVar("_T")
_WORK_BYTES: Final = 4 * limits.JOB_PARSED_BYTES + limits.QUEUE_UNACKED * limits.ELEMENT_WORK_BYTES
"""The max work of one read. A read that needs more raises `Unreadable`."""
_COUNTS: Final = frozenset((b"LLEN", b"ZCARD", b"HLEN", b"SCARD", b"EXISTS"))
"""The commands that reply 0 for a missing key. Most keys of a queue are missing, so the key index
answers these commands."""
_HERE: Final = SERVED | {State.FROZEN}
"""The states of a bucket that is read here. A frozen bucket counts: its move may be aborted."""


def split_row_key(row_key: bytes, standalone: bool) -> tuple[int, bytes]:
    """Return the database of a row key, and the key as clients know it."""
    stored = row_key[layout.NAME_OFFSET :]
    return (databases.split_key(stored) if standalone else None) or (0, stored)


class ReplicaReader:
    """A `Reader` of one database, for one sample. Its reads count for no client's statistics."""

    def __init__(
        self,
        shard: ShardStateMachine,
        database: int | None,
        now_ms: int,
        subscribers: SubscriberCounts,
        keys_of: Callable[[int, str, bytes], Iterable[bytes]],
    ) -> None:
        """`database` is None in cluster mode.

        `keys_of` returns the first key of each known queue of a database, a library and a prefix.
        """
        self.now_ms = now_ms
        self.database = database or 0
        self._tag = b"" if database is None else databases.TAGS[database]
        self._shard = shard
        self._rows = shard.rows
        self._subscribers = subscribers
        self._keys_of = keys_of
        self._results: dict[tuple[object, bytes], Any] = {}
        self._groups: dict[tuple[bytes, bytes, int], GroupPosition] = {}

    def stored_key(self, key: bytes) -> bytes:
        """Return a client's key as logged commands name it."""
        return self._tag + key

    def row_key(self, key: bytes) -> bytes:
        """Return the row key under which a client's key is stored."""
        return codec.data_key(self._rows.data_prefix, self.stored_key(key))

    def serves(self, key: bytes) -> bool:
        """Return whether a key belongs to the replica's group."""
        return self._shard.ownership.states[layout.bucket_in(self.row_key(key))] in _HERE

    def is_fenced(self, key: bytes) -> bool:
        """Return whether a key's database is being restored."""
        return layout.bucket_in(self.row_key(key)) in self._shard.ownership.fenced

    def _served(self, key: bytes) -> bytes:
        """Return the row key of a client's key, or raise `Unreadable` if it cannot be read here."""
        row_key = self.row_key(key)
        ownership = self._shard.ownership
        bucket = layout.bucket_in(row_key)
        if ownership.states[bucket] not in _HERE or bucket in ownership.fenced:
            raise Unreadable("the key is in another group, or is being restored")
        return row_key

    def _view(self) -> View:
        return View(self._rows, self.now_ms, self.now_ms, _WORK_BYTES)

    def call(self, name: bytes, key: bytes, *more: bytes) -> Any:
        if self._rows.key_index.lacks(self._served(key)) and name in _COUNTS:
            return 0
        try:
            reply = READS[name](self._view(), [name, self.stored_key(key), *more])
        except TurnOver as error:  # the read needs more work than `_WORK_BYTES`
            raise Unreadable(str(error)) from None
        if type(reply) is resp.ReplyError:
            raise Unreadable(reply.decode(errors="replace"))
        return reply

    def arrivals(self, key: bytes) -> int:
        # The first call creates the counter, and from then on the replica's writes raise it.
        return self._rows.arrivals.setdefault(self._served(key), array("q", [0]))[0]

    def blocked(self, key: bytes, group: bytes | None = None) -> int:
        """Count the tickets at a key. They wait in one *line* for each condition."""
        return sum(
            len(line)
            for condition, line in self._rows.awaited.get(self.row_key(key), {}).items()
            if group is None or (isinstance(condition, Entries) and condition.group == group)
        )

    def blocked_in(self, library: str, prefix: bytes) -> int:
        row_keys = map(self.row_key, self._keys_of(self.database, library, prefix))
        lines = (line for it in row_keys for line in self._rows.awaited.get(it, {}).values())
        # A command that waits at several keys is in several lines, and counts once.
        return len({it for line in lines for it in islice(line, limits.QUEUE_WORKERS)})

    def subscribers(self, pattern: bytes) -> int:
        return self._subscribers.count(Scope.PATTERN, pattern)

    def groups(self, key: bytes) -> list[bytes]:
        groups = ConsumerGroup.all_of(self._stream(key))
        return [it.name for it in islice(groups, limits.QUEUES_REGISTERED)]

    def group(self, key: bytes, name: bytes) -> GroupPosition:
        at = key, name, self._rows.applied()[0]
        if at not in self._groups:
            self._groups[at] = self._position(self._stream(key), name)
        return self._groups[at]

    def _stream(self, key: bytes) -> Stream:
        view = self._view()
        try:
            return Stream(view, view.open_root(self._served(key), STREAM))
        except CommandError as error:
            raise Unreadable(str(error)) from None

    def _position(self, stream: Stream, name: bytes) -> GroupPosition:
        if (group := ConsumerGroup.find(stream, name)) is None:
            raise Unreadable("the stream has no such group")
        return GroupPosition(
            len(stream) - stream.count_between(0, group.last_id),
            group.count_pending(),
            stream.state.entries_added,
            group.last_id,
            # An id is its milliseconds times SEQUENCES, plus its sequence number.
            stream.id_behind(group.last_id) // SEQUENCES,
            [it.delivered_ms for it in group.pending(count=limits.QUEUE_WORKERS)],
        )

    def with_first_element(self, key: bytes, element: bytes) -> ReplicaReader:
        """Return a copy of this reader for which `element` is the first element of `key`.

        With it, the libraries can recognize an empty queue by one of its dead jobs.
        """
        other = copy(self)
        other._results = self._results | {(first_element, key): element}
        return other

    def once(self, function: Callable[[Reader, bytes], _T], argument: bytes) -> _T:
        if (function, argument) not in self._results:
            self._results[function, argument] = function(self, argument)
        result: _T = self._results[function, argument]
        return result


Readers: TypeAlias = Callable[[int], ReplicaReader]
"""Returns the reader of a database."""
