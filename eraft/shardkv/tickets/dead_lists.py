"""Dead lists, which keep the jobs that were set aside after too many returns.

They are ordinary keys in the bucket of their queue, so moves and backups need no code for them.

    eraft:dead:QUEUE       a list of the elements, the newest at the left
    eraft:reasons:QUEUE    a hash with a `Record` for each element, by its SHA-1 in hex

In cluster mode, a hash tag and a colon come before QUEUE. All names here are as clients know them,
without the tag of a database. Logs depend on the names and on the encoding of a record.
"""

from __future__ import annotations

import hashlib
import json
from enum import StrEnum
from functools import cache
from itertools import count
from typing import Final, NamedTuple

from eraft._impl import hashing
from eraft.types import BUCKETS

DEAD: Final = b"eraft:dead:"
REASONS: Final = b"eraft:reasons:"
COMMANDS: Final = ("LPUSH", "RPUSH", "SADD", "ZADD")
"""The commands that put an element back where it came from."""
_TAG_BYTES: Final = 1024
"""A number replaces a longer hash tag, so that the keys with it stay within their limit."""


class Reason(StrEnum):
    """Why a job was set aside."""

    UNREAD = "unread"
    """Its workers died or hung up while they read it."""
    UNNOTED = "unnoted"
    """Celery's workers popped it, and did not write it to `unacked`."""
    CRASHED = "crashed"
    """It killed the processes that ran it. eraft's file for Celery writes this reason."""


class Record(NamedTuple):
    """Why and when an element was set aside, and how to put it back."""

    reason: Reason
    returns: int
    at_ms: int
    command: str
    """One of `COMMANDS`."""
    score: str | None = None
    """The score for ZADD."""

    def encode(self) -> bytes:
        """Return the record as JSON."""
        fields = {name: it for name, it in self._asdict().items() if it is not None}
        return json.dumps(fields).encode()


def field_of(element: bytes) -> bytes:
    """Return the field of an element's record. A script gets the same from `redis.sha1hex`."""
    return hashlib.sha1(element, usedforsecurity=False).hexdigest().encode()


def dead_key(queue: bytes, *, standalone: bool) -> bytes:
    """Return the key of a queue's dead list."""
    return DEAD + _in_bucket(queue, standalone)


def reasons_key(queue: bytes, *, standalone: bool) -> bytes:
    """Return the key of the records for a queue's dead list."""
    return REASONS + _in_bucket(queue, standalone)


def queue_of(key: bytes, *, standalone: bool) -> bytes | None:
    """Return the queue whose dead list a key is, or None for any other key."""
    rest = key.removeprefix(DEAD)
    queue = rest if standalone else rest.partition(b"}:")[2]
    return queue if dead_key(queue, standalone=standalone) == key else None


def _in_bucket(queue: bytes, standalone: bool) -> bytes:
    return queue if standalone else b"{%b}:%b" % (hash_tag(queue), queue)


def hash_tag(key: bytes) -> bytes:
    """Return a text that, put in braces, gives any name the bucket of a key."""
    tag, is_closed, _ = key.partition(b"{")[2].partition(b"}")
    hashed = tag if tag and is_closed else key
    if 0 < len(hashed) <= _TAG_BYTES and b"}" not in hashed:
        return hashed
    return b"%d" % _lowest_numbers()[hashing.bucket_of(key)]


@cache
def _lowest_numbers() -> dict[int, int]:
    """Return the lowest number that hashes to each bucket. The last one is below 110,000."""
    numbers: dict[int, int] = {}
    for number in count():
        numbers.setdefault(hashing.bucket_of(b"%d" % number), number)
        if len(numbers) == BUCKETS:
            break
    return numbers
