"""Argument parsers of META commands: numbers, names and bucket ranges."""

from collections.abc import Sequence

from eraft import limits, schema
from eraft.databases import BUCKET_OF, DATABASES
from eraft.errors import ProtocolError
from eraft.metaserver.bucket_ranges import coalesced
from eraft.metaserver.parts import Ranges
from eraft.types import BUCKETS


def number(word: bytes, name: str, minimum: int, maximum: int = schema.U32) -> int:
    """Return a whole number; `name` appears in error messages."""
    return schema.number_key(word.decode("latin-1"), name, minimum, maximum)


def texts(words: Sequence[bytes]) -> tuple[str, ...]:
    """Return the names of users, at least one."""
    if not words or not all(words):
        raise ProtocolError("needs a user, and no empty word")
    return tuple(word.decode("latin-1") for word in words)


def parse_ranges(words: Sequence[bytes]) -> Ranges:
    """Return the ranges of buckets that the words name, sorted, with neighbours merged."""
    if len(words) > limits.MOVE_RANGES:
        raise ProtocolError(f"{len(words)} ranges, must be 1 to {limits.MOVE_RANGES}")
    return coalesced(map(_parse_range, words))


def _parse_range(word: bytes) -> tuple[int, int]:
    """Return the first and the last bucket of a word such as `7`, `0-99` or `db3`."""
    if word.lower().startswith(b"db"):
        bucket = BUCKET_OF[number(word[2:], "database", 0, DATABASES - 1)]
        return bucket, bucket
    first, dash, last = word.partition(b"-")
    start = number(first, "bucket", 0, BUCKETS - 1)
    return start, number(last, "last bucket", start, BUCKETS - 1) if dash else start
