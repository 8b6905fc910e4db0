"""The signs that a file has the keys of only one master of a Redis Cluster.

A user who imports only that file would miss the other masters' keys, so `file_import.py` fails.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

from eraft._impl import hashing
from eraft.tools.importer.rdb import records
from eraft.types import BUCKETS

_ENOUGH_SLOTS: Final = 65
"""A gap among the slots counts only if this many slots have keys. With fewer, similar names may
leave half of the slots empty by chance.
"""
_CREATING: Final = frozenset(b"SET LPUSH RPUSH SADD ZADD HSET HMSET XADD".split())
"""Writes whose first argument is a key."""


class Shard:
    """Collects the signs while a file is read. Before 7.4, Redis does not mark such a file."""

    def __init__(self) -> None:
        self._slots: set[int] = set()
        self._is_marked = False

    def add_key(self, key: bytes) -> None:
        """Called for each key of a snapshot."""
        self._slots.add(hashing.bucket_of(key))

    def add_write(self, args: Sequence[bytes]) -> None:
        """Called for each command of an append-only file."""
        if len(args) > 1 and args[0].upper() in _CREATING:
            self.add_key(args[1])

    def add_fields(self, fields: Mapping[bytes, bytes]) -> None:
        """Called with the fields that describe a snapshot."""
        self._is_marked |= records.SLOT_INFO in fields

    def evidence(self, homes: Sequence[Path]) -> str:
        """Return the sign, "" if there is none. Redis's `dir` may be one of `homes`."""
        if self._is_marked:
            return "it lists hash slots"
        for path in (it for home in homes for it in home.glob("nodes*.conf")):
            with suppress(OSError):
                if b"myself" in path.read_bytes():
                    return f"there is {path}"
        slots = sorted(self._slots)
        if len(slots) >= _ENOUGH_SLOTS:
            gap = max(b - a for a, b in pairwise([*slots, slots[0] + BUCKETS]))
            if gap > BUCKETS // 2:
                return f"it has no key in {gap - 1} adjacent hash slots"
        return ""
