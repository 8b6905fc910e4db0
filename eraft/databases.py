"""The databases of standalone mode: each is one bucket, and its keys are stored behind its tag."""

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
"""By database. Only the first hash tag of a key counts, so a client's own tag changes nothing."""
BUCKET_OF: Final = tuple(crc_hqx(tag[1:-1], 0) % BUCKETS for tag in TAGS)
"""By database."""
BY_BUCKET: Final = {bucket: number for number, bucket in enumerate(BUCKET_OF)}
_BY_TAG: Final = {tag: number for number, tag in enumerate(TAGS)}


def parts_of(mode: str) -> str:
    """Return what the users of a mode call that which groups own."""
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
