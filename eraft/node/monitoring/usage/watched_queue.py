"""One list, sorted set or stream over time. Samples tell what was taken, at no cost to commands."""

from __future__ import annotations

from itertools import islice
from typing import Final, NamedTuple
from zlib import crc32

from eraft import limits
from eraft._impl import tree
from eraft.node.monitoring.usage.backlog import Backlog
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.stream_groups import ConsumerGroup
from eraft.shardkv.types.streams import Stream
from eraft.shardkv.types.value_types import LIST, STREAM, TreeType, extent_of
from eraft.storage.replica_rows import ReplicaRows

_COMPARED_BYTES: Final = 64 * limits.KIB
"""Larger elements of a list are not read."""


class _End(NamedTuple):
    """One end of a list. Equal jobs are told apart by how full their page is."""

    element: int
    in_page: int
    """0 if the page has the other end too."""

    def has_moved(self, old: _End) -> bool:
        both_paged = bool(self.in_page and old.in_page)
        return self.element != old.element or (both_paged and self.in_page != old.in_page)


class WatchedGroup(NamedTuple):
    """A consumer group at the last sample."""

    lag: Backlog
    pending: int
    last_id: int


class WatchedQueue:
    """The state of a key at its last sample, and its history."""

    __slots__ = ("_ends", "_names", "backlog", "groups", "is_new", "read_s", "type", "version")

    def __init__(self, queue_type: TreeType, now_s: float, *, is_new: bool) -> None:
        """`is_new` says that the key was empty a moment ago, so that all of it is growth."""
        self.type = queue_type
        self.is_new = is_new
        self.version = 0
        """That of its row at the last sample, 0 before the first one."""
        self.read_s = 0.0
        self.backlog = Backlog(now_s - limits.USAGE_SAMPLE_S, 0)
        self.groups: dict[bytes, WatchedGroup] = {}
        self._ends: list[_End] = []
        self._names: list[bytes] = []
        """The items of a sorted set with its lowest and its highest score."""

    def read(self, rows: ReplicaRows, row_key: bytes, version: int, now_s: float) -> bool:
        """Take a sample; return whether a list has lost elements. CommandError for another type."""
        view = View(rows, 0, 0)
        root = view.open_root(row_key, self.type)
        items, length, taken = root.tree, len(root.tree), False
        if self.type is STREAM:
            stream = Stream(view, root)
            length = len(stream)
            self._read_groups(stream, now_s)
        elif self.type is LIST:
            reads_values = extent_of(rows.head(row_key)).size_bytes <= _COMPARED_BYTES
            taken = self._read_ends(items, reads_values) or length < self.backlog.length
        else:
            length //= 2
            taken = any(items.get(name) is None for name in self._names)
            ranks = (length, 2 * length - 1) if length else ()
            self._names = [items.items(rank, 1, False, False)[0][0] for rank in ranks]
        if not (self.version or self.is_new):
            self.backlog = Backlog(now_s, length)
        self.backlog.note(now_s, length, taken=taken)
        self.version, self.read_s = version, now_s
        return taken and self.type is LIST

    def on_empty(self, now_s: float) -> None:
        """Called while the key does not exist."""
        self.backlog.note(now_s, 0, taken=True)
        self.version, self.is_new = 0, True
        self.groups, self._ends, self._names = {}, [], []

    def _read_ends(self, items: tree.Tree, reads_values: bool) -> bool:
        """Return whether both ends of a list have moved: pushes alone move only one."""
        length, before, self._ends = len(items), self._ends, []
        for rank, backwards in ((0, False), (length - 1, True)) if length else ():
            element = items.items(rank, 1, backwards, reads_values)[0][1]
            in_page = len(items.items(rank, length, backwards, False))
            self._ends.append(_End(crc32(element), in_page % length))
        return bool(before) and all(map(_End.has_moved, self._ends, before))

    def _read_groups(self, stream: Stream, now_s: float) -> None:
        before, self.groups = self.groups, {}
        for group in islice(ConsumerGroup.all_of(stream), limits.QUEUE_GROUPS):
            unread = len(stream) - stream.count_between(0, group.last_id)
            old = before.get(group.name)
            is_growth = self.is_new and not self.version
            lag = old.lag if old else Backlog(now_s, 0 if is_growth else unread)
            lag.note(now_s, unread, taken=old is not None and old.last_id != group.last_id)
            self.groups[group.name] = WatchedGroup(lag, group.count_pending(), group.last_id)
