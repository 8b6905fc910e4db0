"""Digests of collections, by which an import tells whether two readings have the same elements.

`new_keys.py` compares a key of the source with one of the cluster, and `soundness/readings.py`
compares it with itself at a later time. The digests rest on `hash`, so they are valid only within
one process.
"""

from __future__ import annotations

from typing import Final

from eraft.shardkv.types.elements import CONSUMER, PENDING, Element
from eraft.shardkv.types.value_types import LIST, STREAM, TreeType

_TIME_AT: Final = {CONSUMER: 3, PENDING: 4}
"""The index of the time in an element of a stream. The time is computed from an idle time, so it
differs between two readings."""
_MODULUS: Final = 2**63


class Digest:
    """The digest of one collection. Only the elements of a list count with their position."""

    def __init__(self, value_type: TreeType) -> None:
        self.value = 0
        self.elements = 0
        self._type = value_type

    def add(self, element: Element) -> None:
        """Take the next element."""
        if self._type is STREAM and (at := _TIME_AT.get(element[0])):
            element = (*element[:at], *element[at + 1 :])
        position = self.elements if self._type is LIST else 0
        self.value = (self.value + hash(repr((self._type.name, position, element)))) % _MODULUS
        self.elements += 1
