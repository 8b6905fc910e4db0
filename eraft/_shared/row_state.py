"""The fields of a replica's rows that compiled handlers read and change for each entry.

`_core` lies below `eraft.storage`, so it cannot know the class `Overlay`. It knows this base class,
whose `.pxd` makes each field a C field. So a handler needs no lookup by name.
"""

from __future__ import annotations

from array import array
from typing import Any

from eraft._shared.shadow_pages import ShadowPages


class RowState:
    """The base of `Overlay` and `ReplicaRows`, whose constructors give the fields their values.

    Two more fields have types that this layer cannot import. `key_index` has the keys that exist.
    `notifier` takes the keyspace notifications, and is None while they are off.
    """

    # The rows

    data_prefix: bytes
    """The beginning of the keys of this replica's DATA rows."""
    expiry_prefix: bytes
    """The beginning of the keys of its expiry index entries."""
    rows: dict[bytes, bytes | None]
    """The unwritten rows by their full keys; None for a row that is deleted."""
    shadows: ShadowPages
    """The new pages among those rows."""

    # Code that changes `rows` directly has to keep these up to date.

    size_hint: int
    """The approximate size of the unwritten rows, without `shadows`."""
    replaced: int
    """How many changes have replaced an unwritten row."""
    large: set[bytes]
    """The keys of the DATA rows that may be too large for the row cache."""
    digest: int
    """The checksum of all changes, which the replicas of a group compare."""
    _work_bytes: int
    """The work that commands have done, for the budget of a turn."""

    # Pages

    has_pages: bool
    """Whether the group has ever had PAGE rows."""
    has_garbage: bool
    """Whether pages of deleted collections may wait for a sweep."""
    new_pages: int
    """How many pages were added since the leader looked last."""

    # Tickets

    awaited: dict[bytes, Any]
    """By row key: the lines of the tickets that wait for that key."""
    signalled: dict[bytes, None]
    """The awaited keys that were written, until their tickets are served."""
    unnoted: dict[bytes, list[Any]]
    """By delivery tag: the tickets that await a note of Celery."""
    noted: list[list[Any]]
    """The tickets whose notes the present command has written, until the notes are taken."""

    # Observers of changes

    changed: list[bytes | int] | None
    """The keys that have changed, for clients that cache them; None without such clients."""
    arrivals: dict[bytes, array[int]]
    """By the row key of a watched queue: the counter of its new elements."""

    # The rules under which an entry is applied

    protocol: int
    """The version of formats and protocols that the group has logged."""
    max_returns: int
    """How often a job may return before it is set aside; 0 if returns are not counted."""
    late_expiries: bool
    """Whether an expiry index entry may stay when its key's TTL is extended."""
    importing: bool
    """Whether the present entry has rows that another group has sent."""
