"""The ring of a replica's latest events, from which nodes fetch them by their index in the log.

An event, such as a published message, arises when an entry is applied. `ShardReplica` then calls
`collect`. The nodes that have subscribers fetch the events behind the last index that they know
(`eraft.node.events`). The ring is only in memory, and drops events by age and by size.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import takewhile

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.events import BOUNDARY
from eraft.storage.replica_rows import ReplicaRows

_ENTRY_BYTES = 160
"""The memory of an entry in the ring besides its events."""


class EventRing:
    """The encoded events of the entries behind `base_index`, for one generation of rows.

    Followers keep one too, so that a new leader has what the old one has not delivered.
    """

    def __init__(self, rows: ReplicaRows) -> None:
        self.base_index = rows.applied()[0]
        """The ring has all events of the entries behind this index."""
        self.size_bytes = 0
        self.on_added: Callable[[], object] = lambda: None
        """Called when there are new events."""
        self._new = rows.events
        """By index: the events that applying has made, and that are not collected yet."""
        self._collected_index = 0
        self._entries: deque[tuple[int, float, bytes]] = deque()
        """Index, time and events of each entry that has any."""

    @property
    def last_index(self) -> int:
        """The index of the last entry with events, even if it is applied in part; 0 if none."""
        return next(reversed(self._new)) if self._new else self._collected_index

    def collect(self, applied: int, now_s: float) -> None:
        """Take the events of the applied entries from the rows."""
        done = [index for index in self._new if index <= applied]
        for index in done:
            events = self._new.pop(index)
            encoded = resp.encode(events, 0, len(events), 2)
            self._entries.append((index, now_s, encoded))
            self.size_bytes += len(encoded) + _ENTRY_BYTES
            self._collected_index = index
        if done:
            self.on_added()
            self.trim(limits.EVENT_RINGS_BYTES, now_s)

    def read(self, after: int, applied: int, boundaries: bool) -> tuple[int, bytes]:
        """Return the events behind `after` that fit in a frame, and the index up to which they go.

        The index comes first. With `boundaries`, a BOUNDARY separates the events of two entries.
        """
        newer = list(takewhile(lambda entry: entry[0] > after, reversed(self._entries)))
        taken: list[bytes] = []
        left_bytes = limits.EVENTS_FRAME_BYTES
        for index, _, encoded in reversed(newer):
            left_bytes -= len(encoded)
            if left_bytes < 0 and taken:
                # This entry does not fit, so the events are complete up to the entry before it.
                return index - 1, b"".join(taken)
            if taken and boundaries:
                taken.append(resp.encode_command([BOUNDARY, b"%d" % (index - 1)]))
            taken.append(encoded)
        return max(after, applied), b"".join(taken)

    def trim(self, limit_bytes: int, now_s: float) -> None:
        """Drop the oldest events, if they are too old or beyond the limit."""
        entries = self._entries
        oldest_s = now_s - limits.EVENT_RING_S
        while entries and (self.size_bytes > limit_bytes or entries[0][1] < oldest_s):
            index, _, encoded = entries.popleft()
            self.base_index = max(self.base_index, index)
            self.size_bytes -= len(encoded) + _ENTRY_BYTES
