"""Events: what an applied entry has done that subscribers on any node have to learn.

An event is a list of byte strings, of which the first is its kind. Commands append them to
`ReplicaRows.events` when they are executed, so one that has no effect has no event.
"""

from typing import Final, TypeAlias

Event: TypeAlias = list[bytes]

MESSAGE: Final = b"message"
"""`channel message`"""
SHARD_MESSAGE: Final = b"smessage"
"""`channel message`"""
BOUNDARY: Final = b"boundary"
"""`index`: stands between the events of two entries in a frame. Those up to `index` are before."""
FROZEN: Final = b"frozen"
"""`epoch start end`: a move has frozen these buckets, so they have no more events in this log."""
ACTIVATED: Final = b"activated"
"""`epoch source source_index index`: the entry at `index` has activated the buckets of a move.
Their earlier events are in the log of the group `source`, up to `source_index`."""
