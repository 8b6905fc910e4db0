"""Random commands on collections, as `tests.linear.collection_model` knows them."""

from __future__ import annotations

from collections.abc import Callable

from eraft import limits
from tests.linear.collection_model import Command
from tests.sim.portable_random import PortableRandom

WHOLE = {
    "hash": ("HGETALL key",),
    "list": ("LRANGE key 0 -1",),
    "set": ("SMEMBERS key",),
    "zset": ("ZRANGE key 0 -1 WITHSCORES",),
    "stream": ("XRANGE key - +", "XPENDING key group"),
    "string": ("GET key",),
    "sketch": ("PFCOUNT key",),
}
"""By type: the reads that show all of a key. Some lower-case words stand for random arguments."""
TYPES = tuple(WHOLE)
STRAY_TYPES = TYPES[:-2]
"""The model does not know the bytes of a sketch, so commands on strings must not meet one."""
READS = {
    "hash": ("HMGET key name...", "HLEN key", "HTTL key FIELDS 2 name name"),
    "list": ("LRANGE key rank -rank", "LLEN key"),
    "set": ("SISMEMBER key name", "SINTER key other"),
    "zset": (
        "ZRANK key name",
        "ZRANGE key rank -rank WITHSCORES",
        "GEOSEARCH key FROMLONLAT count 7 BYRADIUS 10 km",
    ),
    "stream": ("XLEN key",),
    "string": ("STRLEN key", "GETRANGE key rank offset", "BITCOUNT key", "GETBIT key bit"),
    "sketch": ("PFCOUNT key other",),
}
ADDITIONS = {
    "hash": ("HSET key name,value...",),
    "list": ("LPUSH key value...", "RPUSH key value..."),
    "set": ("SADD key name...",),
    "zset": ("ZADD key rank,name...",),
    "stream": ("XADD key 1-* field value",),
    "string": ("APPEND key value", "SETRANGE key offset value"),
    "sketch": ("PFADD key name...",),
}
CHANGES = {
    "hash": (
        "HDEL key name...",
        "HSET key name value",
        "HGETDEL key FIELDS 2 name name",
        "HPEXPIRE key ages FIELDS 4 name name name name",
        "HPERSIST key FIELDS 4 name name name name",
        *[f"HSETEX key PX ttl FIELDS 5 {' '.join(f'brief{it} value' for it in range(5))}"] * 2,
    ),
    "list": (
        "LPOP key count",
        "RPOP key",
        "RPOPLPUSH key other",
        "LSET key rank value",
        "LINSERT key BEFORE value value",
        "LREM key 0 value",
        "LTRIM key rank -rank",
    ),
    "set": ("SREM key name...", "SMOVE key other name", "SUNIONSTORE key key other"),
    "zset": (
        "ZREM key name...",
        "ZINCRBY key count name",
        "ZPOPMIN key count",
        "ZREMRANGEBYSCORE key rank rank",
        "ZRANGESTORE other key rank -rank",
        "GEOADD key count 7 name count 7 name",
    ),
    "stream": (
        "XGROUP CREATE key group 0 MKSTREAM",
        "XREADGROUP GROUP group consumer COUNT count STREAMS key >",
        "XACK key group id...",
        "XDEL key id id",
        "XTRIM key MAXLEN rank",
        "XACKDEL key group IDS 1 id",
        "XDELEX key DELREF IDS 1 id",
    ),
    "string": ("SETBIT key bit 1", "SETBIT key bit 0", "DELEX key IFNE value"),
    "sketch": ("PFMERGE key other",),
}
ON_KEYS = (
    "DEL key",
    "SET key value",
    "SET key value PX ttl",
    "RENAME key other",
    "COPY key other REPLACE",
    "COPY key other REPLACE",
    "PEXPIRE key ttl",
    "PERSIST key",
)
REPEATS = (1, 3, 8, 20)
NAMES = 80
STRAYS = 0.03
"""The share of commands for another type than that of the keys."""


def gathers(command: Command) -> bool:
    """Return whether a command can exceed the memory budget, however few pages it changes."""
    return command[0] == b"COPY" or command[0].endswith(b"STORE")


class CollectionCommands:
    """Draws commands on a few keys, which mostly have one type."""

    def __init__(self, rng: PortableRandom, keys: list[bytes], kind: str) -> None:
        self._rng = rng
        self._keys = keys
        self._kind = kind
        self._pair = keys[:2]
        self._arguments: dict[str, Callable[[], bytes]] = {
            "key": lambda: self._pair[0],
            "other": lambda: self._pair[1],
            "name": self._name,
            "value": lambda: b"v%d" % rng.randrange(NAMES) + b"-" * rng.choice((0, 5, 10, 10, 50)),
            "count": lambda: b"%d" % rng.randint(1, 8),
            "rank": lambda: b"%d" % rng.randrange(20),
            "-rank": lambda: b"%d" % -rng.randint(1, 20),
            "id": lambda: b"1-%d" % rng.randrange(20),
            "offset": lambda: b"%d" % rng.randrange(rng.choice((50, 500))),
            "bit": lambda: b"%d" % rng.randrange(rng.choice((400, 4000))),
            "ages": lambda: b"%d" % 10**12,
            "ttl": lambda: b"%d" % rng.choice((20, 300)),
        }

    def read(self) -> Command:
        """Return a command that only reads."""
        return self._draw(self._rng.choice((WHOLE, WHOLE, READS)))

    def write(self) -> Command:
        """Return a command that may write."""
        if self._rng.random() < 0.25:
            return self.fill_in(self._rng.choice(ON_KEYS))
        return self._draw(self._rng.choice((ADDITIONS, CHANGES)))

    def gathering(self) -> Command:
        """Return a write that the memory budget may refuse."""
        stores = [it for it in CHANGES[self._kind] if "STORE" in it]
        return self.fill_in(self._rng.choice(("COPY key other REPLACE", *stores)))

    def growth(self) -> list[Command]:
        """Return commands that add many elements."""
        return [self._draw(ADDITIONS) for _ in range(12 if self._kind == "stream" else 3)]

    def last(self) -> list[Command]:
        """Return commands that read all of all keys, and delete them."""
        forms = ("TYPE key", *(form for forms in WHOLE.values() for form in forms))
        reads = [self.fill_in(form, key) for key in self._keys for form in forms]
        return [*reads, (b"DEL", *self._keys)]

    def fill_in(self, form: str, key: bytes = b"") -> Command:
        """Return a command of this form. Words before `...` are repeated."""
        self._pair = [key] if key else self._rng.sample(self._keys, 2)
        words = form.removesuffix("...").split()
        if form.endswith("..."):
            words[-1:] = words[-1].split(",") * self._rng.choice(REPEATS)
        return tuple(self._arguments.get(word, word.encode)() for word in words)

    def _draw(self, forms: dict[str, tuple[str, ...]]) -> Command:
        kind = self._rng.choice(STRAY_TYPES) if self._rng.random() < STRAYS else self._kind
        return self.fill_in(self._rng.choice(forms[kind]))

    def _name(self) -> bytes:
        number = self._rng.randrange(NAMES)
        return b"name%d" % number if number else b"n" * (limits.ITEM_NAME_BYTES + 1)
