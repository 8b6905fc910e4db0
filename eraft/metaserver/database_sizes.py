"""The sizes and policies that operators have given to databases.

This file parses the two cluster settings that declare them, and `node/sizes/` enforces them. Each
setting has one word for each database:

    database-sizes     0=10737418240:noeviction 1=2147483648:allkeys
    cache-databases    3=16777216

CONFIG SET also takes units, as in `1=2gb`, and commas between the words. If both settings name the
same database, `database-sizes` counts.
"""

from collections.abc import Iterator
from enum import StrEnum
from functools import lru_cache
from typing import Final, NamedTuple

from eraft import limits
from eraft.databases import DATABASES
from eraft.metaserver.setting_values import InvalidValue, number


class Policy(StrEnum):
    """The keys that a database may evict to keep its size."""

    NOEVICTION = "noeviction"
    """No key is evicted. The size is a quota."""
    VOLATILE = "volatile"
    """Any key with a TTL."""
    ALLKEYS = "allkeys"
    """Any key."""
    CACHE_DATABASES = "cache-databases"
    """Any key that does not look like a part of a job queue. Only the setting `cache-databases`
    gives a database this policy."""

    @property
    def evicts(self) -> bool:
        """Whether a database with this policy is a cache."""
        return self is not Policy.NOEVICTION


class Size(NamedTuple):
    """The declaration of one database."""

    size_bytes: int
    policy: Policy


REDIS_NAMES: Final = {
    Policy.NOEVICTION: b"noeviction",
    Policy.VOLATILE: b"volatile-lru",
    Policy.ALLKEYS: b"allkeys-lru",
}
"""The policies of `database-sizes`, as Redis's `maxmemory-policy` calls them."""

_POLICIES: Final = {name: it for it, of in REDIS_NAMES.items() for name in (it.encode(), of)}
"""Maps both eraft's and Redis's name of each policy to that policy."""
_NUMBERS: Final = {b"%d" % it: it for it in range(DATABASES)}
_read_number: Final = number(memory=True)


@lru_cache(4)
def declared(database_sizes: str, cache_databases: str = "") -> dict[int, Size]:
    """Return the sizes by database, from the values of both settings. Do not change the result."""
    return _parse_caches(cache_databases.encode()) | _parse(database_sizes.encode())


def read(value: bytes) -> bytes:
    """Return a value of `database-sizes` as CONFIG GET shows it; raise InvalidValue."""
    sizes = sorted(_parse(value).items())
    return b" ".join(b"%d=%d:%b" % (at, it.size_bytes, it.policy.encode()) for at, it in sizes)


def read_caches(value: bytes) -> bytes:
    """Return a value of `cache-databases` as CONFIG GET shows it; raise InvalidValue."""
    sizes = sorted(_parse_caches(value).items())
    return b" ".join(b"%d=%d" % (at, it.size_bytes) for at, it in sizes)


def _parse(value: bytes) -> dict[int, Size]:
    malformed = b"each word must be DATABASE=SIZE:POLICY, from 0 to 15, as in 1=2gb:allkeys"
    found = {}
    for database, text in _words(value, malformed):
        size, has_policy, name = text.partition(b":")
        policy = _POLICIES.get(name.lower()) if has_policy else Policy.NOEVICTION
        if policy is None:
            raise InvalidValue(b"a policy is allkeys, volatile or noeviction")
        found[database] = Size(_read_size(size), policy)
    return found


def _parse_caches(value: bytes) -> dict[int, Size]:
    malformed = b"each cache must be DATABASE=SIZE, from 0 to 15, as in 1=2gb"
    words = _words(value, malformed)
    return {at: Size(_read_size(it), Policy.CACHE_DATABASES) for at, it in words}


def _words(value: bytes, malformed: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield each database of a setting, with the text behind its equals sign."""
    seen = set()
    for word in value.replace(b",", b" ").split():
        name, _, text = word.partition(b"=")
        if name not in _NUMBERS or not text:
            raise InvalidValue(malformed)
        if name in seen:
            raise InvalidValue(b"database %b is named twice" % name)
        seen.add(name)
        yield _NUMBERS[name], text


def _read_size(text: bytes) -> int:
    try:
        size_bytes = int(_read_number(text))
    except InvalidValue:
        raise InvalidValue(b"a size is a whole number of bytes, kb, mb or gb") from None
    if size_bytes < limits.MIN_DATABASE_BYTES:
        least = b"%dmb" % (limits.MIN_DATABASE_BYTES // limits.MIB)
        raise InvalidValue(
            b"a size must be at least %b, and %d bytes are less" % (least, size_bytes)
        )
    return size_bytes
