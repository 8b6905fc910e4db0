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
}
"""By type: the reads that show all of a key. Some lower-case words stand for random arguments."""
TYPES = tuple(WHOLE)
READS = {
    "hash": ("HMGET key name...", "HLEN key"),
    "list": ("LRANGE key rank -rank", "LLEN key"),
    "set": ("SISMEMBER key name", "SINTER key other"),
    "zset": ("ZRANK key name", "ZRANGE key rank -rank WITHSCORES"),
    "stream": ("XLEN key",),
}
ADDITIONS = {
    "hash": ("HSET key name,value...",),
    "list": ("LPUSH key value...", "RPUSH key value..."),
    "set": ("SADD key name...",),
    "zset": ("ZADD key rank,name...",),
    "stream": ("XADD key 1-* field value",),
}
CHANGES = {
    "hash": ("HDEL key name...", "HSET key name value"),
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
    ),
    "stream": (
        "XGROUP CREATE key group 0 MKSTREAM",
        "XREADGROUP GROUP group consumer COUNT count STREAMS key >",
        "XACK key group id...",
        "XDEL key id id",
        "XTRIM key MAXLEN rank",
    ),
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
        forms = ("TYPE key", "GET key", *(form for forms in WHOLE.values() for form in forms))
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
        kind = self._rng.choice(TYPES) if self._rng.random() < STRAYS else self._kind
        return self.fill_in(self._rng.choice(forms[kind]))

    def _name(self) -> bytes:
        number = self._rng.randrange(NAMES)
        return b"name%d" % number if number else b"n" * (limits.ITEM_NAME_BYTES + 1)
