"""The subcommands of OBJECT. eraft has no such objects, so it answers as Redis would.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from eraft import features
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.errors import error, limit_error
from eraft.shardkv.types.keyspace import Reply, View

_NO_FREQUENCY = error(
    b"An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when"
    b" switching between policies at runtime LRU and LFU data will take some time to adjust."
)
_NO_IDLE_TIME = limit_error(b"eraft does not track when a key is used, so it knows no idle time")
_SHARED = 2**31 - 1
"""The reference count that Redis reports for a value that all keys share."""

generic = CommandGroup("generic", "keyspace")
generic.container("OBJECT", "2.2.3", "how a value is kept", help_since="6.2.0")
_FACTS = {"use": "RO", "tips": "nondeterministic_output"}


@generic.read(
    "OBJECT ENCODING key",
    "2.2.3",
    "Returns how Redis encodes a value",
    differs="A string has the encoding that it would have after SET. Redis reports `raw` after"
    " APPEND and similar commands.",
    **_FACTS,
)
def encoding(view: View, key: bytes) -> Reply:
    return None if view.head(key) is None else view.encoding_of(key)


@generic.read(
    "OBJECT REFCOUNT key",
    "2.2.3",
    "Returns how many references Redis has to a value",
    differs="eraft keeps no reference counts. It returns the count that Redis would report"
    " for the same value after a SET.",
    **_FACTS,
)
def refcount(view: View, key: bytes) -> Reply:
    """Redis shares one object for each integer from 0 to 9999."""
    head = view.head(key)
    if head is None:
        return None
    shared = head[1] <= len(b"9999") and view.encoding_of(key) == b"int"
    return _SHARED if shared and view.part(key, 0, 1) != b"-" else 1


@generic.read(
    "OBJECT IDLETIME key",
    "2.2.3",
    "Refused, because eraft does not track when a key is used",
    **_FACTS,
)
def idletime(view: View, key: bytes) -> Reply:
    if view.head(key) is None:
        return None
    # Older releases answer 0, and a token may keep that reply.
    return _NO_IDLE_TIME if view.protocol >= features.REFUSAL_CODES else 0


@generic.read(
    "OBJECT FREQ key",
    "4.0.0",
    "Refused, because eraft does not count how often a key is used",
    **_FACTS,
)
def freq(view: View, key: bytes) -> Reply:
    return None if view.head(key) is None else _NO_FREQUENCY
