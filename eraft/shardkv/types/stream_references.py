"""The options KEEPREF, DELREF and ACKED of the commands that remove entries from a stream.

A consumer group *refers* to an entry that is pending in it, or that it has not read yet. The option
says what a removal does about such references. `commands/streams.py` uses this module for trimming,
and `commands/stream_deletions.py` for deletions by id.
"""

from collections.abc import Iterator
from enum import Enum
from typing import Final

from eraft import limits
from eraft.shardkv.types.collection import count_steps, gather
from eraft.shardkv.types.stream_groups import ConsumerGroup
from eraft.shardkv.types.streams import MAX_ID, Stream


class Policy(Enum):
    """The treatment of references to a removed entry. Each value is the option's name."""

    KEEPREF = b"KEEPREF"
    """A removed entry stays pending."""
    DELREF = b"DELREF"
    """A removed entry is also removed from the pending entries of all groups."""
    ACKED = b"ACKED"
    """An entry is removed only if each group has read and acknowledged it."""


POLICIES: Final = {it.value: it for it in Policy}


class References:
    """The groups of a stream, for one command that removes entries."""

    def __init__(self, stream: Stream, policy: Policy) -> None:
        self._stream = stream
        self._policy = policy
        self._groups: list[ConsumerGroup] = []
        for group in () if policy is Policy.KEEPREF else ConsumerGroup.all_of(stream):
            gather(stream.view, len(group.name))
            self._groups.append(group)
        self._last_id = MAX_ID
        """No entry with a higher id may be removed."""
        if policy is Policy.ACKED:
            self._last_id = min((it.last_id for it in self._groups), default=MAX_ID)

    def release(self, entry_id: int) -> bool:
        """Apply the policy to an entry; return whether that may be removed."""
        count_steps(self._stream.view, limits.LOOKUP_STEPS * len(self._groups))
        if self._policy is Policy.ACKED:
            is_read = entry_id <= self._last_id
            return is_read and not any(it.find_pending(entry_id) for it in self._groups)
        for group in self._groups:
            group.acknowledge(entry_id)
        return True

    def trim(self, max_count: int, last_id: int) -> int:
        """Remove the oldest entries that may be removed, up to an id; return their number.

        The caller has made sure that the stream has `max_count` entries up to `last_id`.
        """
        # With KEEPREF or without groups, no reference matters, so remove all entries at once.
        if not self._groups:
            self._stream.trim(max_count)
            return max_count
        count = 0
        for entry_id in self._ids(min(last_id, self._last_id)):
            if count == max_count:
                break
            if self.release(entry_id):
                self._stream.remove(entry_id)
                count += 1
        return count

    def _ids(self, last_id: int) -> Iterator[int]:
        entry_id = self._stream.id_behind(0)
        while 0 < entry_id <= last_id:
            yield entry_id
            entry_id = self._stream.id_behind(entry_id)
