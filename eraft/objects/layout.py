"""The layout of the rows in which a replica stores its objects and sessions.

OBJECT is the tuple of an object's class name and its own name, encoded as a key.

    "i" OBJECT KEY   an item of the object's state: the list [key, value]
    "l" OBJECT       the number of these items; there is no row for 0
    "n"              the last number that `new_id` has returned
    "s" SESSION      the list [sequence number of its last batch, time of its last use in ms]
    "r" SESSION      the outcomes of that batch, which the digest does not cover
    "e"              the time in ms of the next search for expired sessions

`keys.py` encodes the keys, and `encoding.py` the rows.

A *session* belongs to one member, and lets the group apply each batch of that member's calls only
once: see `stored_sessions.py`.
"""

from functools import lru_cache
from typing import Final

from eraft.objects import keys

ITEMS: Final = b"i"
LENGTHS: Final = b"l"
LAST_ID: Final = b"n"
SESSIONS: Final = b"s"
RESULTS: Final = b"r"
NEXT_EXPIRY: Final = b"e"


@lru_cache(maxsize=1024)
def object_id(class_name: str, name: str) -> bytes:
    """Return the part of the row keys that names an object."""
    return keys.encode((class_name, name))
