"""Events: the effects of an applied entry that subscribers on any node have to learn of.

An event is a list of byte strings. The first is its kind, and the docstring of each kind below
lists the others. A command appends its events to `ReplicaRows.events` while it is executed, so a
command without effect has no event. `node/events/` carries them to the subscribers.
"""

from typing import Final, TypeAlias

Event: TypeAlias = list[bytes]

MESSAGE: Final = b"message"
"""`channel message`"""
SHARD_MESSAGE: Final = b"smessage"
"""`channel message`"""
BOUNDARY: Final = b"boundary"
"""`index`: separates the events of two entries in a frame. The events of all entries up to `index`
come before it."""
FROZEN: Final = b"frozen"
"""`epoch start end`: a move has frozen these buckets, so they have no more events in this log.
Frozen buckets are not served, while the target group copies their last changes."""
ACTIVATED: Final = b"activated"
"""`epoch source source_index index`: the entry at `index` has activated the buckets of a move.
Their earlier events are in the log of the group `source`, up to `source_index`. To *activate*
buckets is to begin to serve them in the target group."""
