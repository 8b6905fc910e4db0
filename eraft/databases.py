"""The two modes of a cluster, and the mapping of the 16 databases to buckets.

In standalone mode, each key is stored behind the hash tag of its database: key `k` of database 3
becomes `{db3}k`. So all keys of a database are in one bucket, and thus in one group.
"""

from binascii import crc_hqx
from collections.abc import Iterable
from typing import Final

from eraft.types import BUCKETS

CLUSTER: Final = "cluster"
STANDALONE: Final = "standalone"
MODES: Final = (CLUSTER, STANDALONE)
"""How a cluster appears to its clients: as a Redis Cluster, or each node as one whole Redis."""

DATABASES: Final = 16
TAGS: Final = tuple(b"{db%d}" % number for number in range(DATABASES))
"""The hash tag of each database. Only the first tag of a key counts, so a tag in the client's own
key does not change the bucket."""
BUCKET_OF: Final = tuple(crc_hqx(tag[1:-1], 0) % BUCKETS for tag in TAGS)
"""The bucket of each database."""
BY_BUCKET: Final = {bucket: number for number, bucket in enumerate(BUCKET_OF)}
"""The database in each of these buckets."""
_BY_TAG: Final = {tag: number for number, tag in enumerate(TAGS)}


def parts_of(mode: str) -> str:
    """Return the word for the parts that groups own, for messages to the users of a mode."""
    return "databases" if mode == STANDALONE else "buckets"


def split_key(stored: bytes) -> tuple[int, bytes] | None:
    """Return the database of a stored key and the name that clients use; None without a tag."""
    end = stored.find(b"}", 0, len(TAGS[-1])) + 1
    number = _BY_TAG.get(stored[:end])
    return None if number is None else (number, stored[end:])


def buckets_within(first: int, last: int) -> list[int]:
    """Return the buckets of databases in a range, in ascending order."""
    return sorted(bucket for bucket in BUCKET_OF if first <= bucket <= last)


def databases_in(ranges: Iterable[tuple[int, int]]) -> list[int]:
    """Return the databases in ranges of buckets, in ascending order."""
    return sorted({BY_BUCKET[it] for first, last in ranges for it in buckets_within(first, last)})
