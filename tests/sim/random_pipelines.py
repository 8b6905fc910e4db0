"""Random pipelines in which every kind of request follows every other.

A request is one operation on one key. Its command is sent as it is, or called by a script or a
function. That may be in a transaction, and may have an idempotency token. Other requests only
change the state of the connection. The simulator and `tests/chaos` both send these pipelines.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Final

from eraft.shardkv.rdb import dump_format
from tests.linear.checker import Operation

Words = list[bytes]
Template = tuple[str, str]
"""The name of an operation, and a command for it. Words in lower case are placeholders."""

GETS: Final = (("GET", "GET key"), ("GET", "DUMP key"))
READS: Final = (*GETS, ("GETRANGE", "GETRANGE key 0 -1"))
EXPIRING: Final = (("SETPX", "SET key value PX ttl"), ("SETPX", "RESTORE key ttl dump REPLACE"))
SETS: Final = (
    *EXPIRING,
    ("SET", "SET key value"),
    ("SET", "RESTORE key 0 dump REPLACE"),
    ("GETSET", "GETSET key value"),
    ("APPEND", "APPEND key value"),
)
DELETES: Final = (("DEL", "DEL key"), ("DEL", "PEXPIRE key 0"))
WRITES: Final = (
    *SETS,
    *DELETES,
    ("SETNX", "SETNX key value"),
    ("PERSIST", "PERSIST key"),
    ("GET", "GETEX key"),
)
"""RESTORE takes the slow path. DUMP and PEXPIRE with 0 are inspected."""

UNWATCHES: Final = (
    ("UNWATCH",),
    ("RESET",),
    ("MULTI", "SET key discarded", "DISCARD"),
    ("MULTI", "SET key discarded", "EXEC now"),
)
"""The ways to end a WATCH without executing a transaction."""

CALLERS: Final = ("", "", "", "", "EVAL", "EVAL", "EVAL without keys")
SCRIPT: Final = b"return redis.call(unpack(ARGV))"
LIBRARY: Final = b"""#!lua name=pipelines
redis.register_function('call', function(_, args) return {%d, redis.call(unpack(args))} end)
"""
"""The function returns the version of its library, and the reply to a command."""

TRANSACTION_SHARE: Final = 0.2
TOKEN_SHARE: Final = 0.12
WATCH_SHARE: Final = 0.35
"""The share of pipelines that lead from a WATCH to a transaction."""
FLUSH_SHARE: Final = 0.3
"""The share of the other pipelines that are built around a FLUSHALL, if there are flushes."""
LENGTHS: Final = (2, 3, 4, 6)


@dataclass(slots=True)
class Request:
    """Commands that belong together. The reply to the last one is that of the request."""

    commands: list[Words]
    key: bytes = b""
    """Empty for FLUSHALL, and for requests without an operation."""
    operation: Operation | None = None
    ttl_ms: int = 0
    caller: str = ""
    """The command that runs a script or a function for the operation, if any."""
    transaction: bool = False
    token: bool = False
    dumps: bool = False
    """Whether the reply has the value in the format of DUMP."""
    unwatches: bool = False
    min_version: int = 0
    """The oldest version of the library whose function may run for this request."""


class RandomPipelines:
    """The source of one client's requests. No value and no token is used twice."""

    def __init__(
        self,
        rng: Random,
        client_id: int,
        ttls_ms: Sequence[int],
        flush: str = "",
        paddings: Sequence[int] = (0,),
        standalone: bool = False,
    ) -> None:
        """`flush` is the operation that a FLUSHALL is; without it none is sent."""
        self._callers: Sequence[str] = CALLERS
        self._rng = rng
        self._client_id = client_id
        self._ttls_ms = ttls_ms
        self._flush = flush
        self._paddings = paddings
        self._count = 0
        self._switches = ("SELECT 0",) if standalone else ("READONLY", "READWRITE")
        """Commands that set the state of a connection. The first lets any node serve reads."""

    def call_functions(self) -> None:
        """Use FCALL too from now on: `LIBRARY` is loaded."""
        self._callers = (*CALLERS, "FCALL")

    def pipeline(self, key: bytes, other_key: bytes) -> list[Request]:
        """Return a pipeline, most of which is about `key`."""
        rng = self._rng
        if rng.random() < WATCH_SHARE:
            return self._watching(key)
        if self._flush and rng.random() < FLUSH_SHARE:
            middle = self.request(key, rng.choice((READS, SETS, SETS)), rng.choice(("EVAL", None)))
            return [self.request(key, READS), self._flush_all(), middle, self.request(key, GETS)]
        keys = (*[key] * 7, other_key)
        return [self._any(rng.choice(keys)) for _ in range(rng.choice(LENGTHS))]

    def behind_write(self, key: bytes) -> list[Request]:
        """Return a pipeline that begins with a write that a move may have to route again."""
        return [self.request(key, SETS, caller=""), self._any(key), self.request(key, GETS)]

    def in_one_entry(self, key: bytes) -> list[Request]:
        """Return two scripts. The second reads the first one's changes from the write set."""
        commands = (("SET", "SET key value"), ("GET", "GET key"))
        return [self.request(key, [it], "EVAL", transaction=False, token=False) for it in commands]

    def after_expiry(self, key: bytes) -> Request:
        """Return a read for a key that has just expired. Most are scripts: they log nothing."""
        return self.request(key, GETS, self._rng.choice(("EVAL", None)), token=False)

    def for_follower(self, key: bytes) -> list[Request]:
        """Return a pipeline that a follower can serve."""
        rng = self._rng
        reads = [self.request(key, READS, "", token=False) for _ in range(rng.choice((1, 1, 2)))]
        watches = [self._watch(key)] * (rng.random() < 0.2)
        return [Request([_filled(self._switches[0])]), *watches, *reads]

    def request(
        self,
        key: bytes,
        templates: Sequence[Template],
        caller: str | None = None,
        transaction: bool | None = None,
        token: bool | None = None,
    ) -> Request:
        """Return a request for one of these operations. Arguments that are None are drawn."""
        rng = self._rng
        caller = rng.choice(self._callers) if caller is None else caller
        transaction = rng.random() < TRANSACTION_SHARE if transaction is None else transaction
        token = rng.random() < TOKEN_SHARE if token is None else token
        if transaction and caller == "EVAL without keys":  # a watched key would choose the bucket
            caller = "EVAL"
        name, text = template = rng.choice(templates)
        self._count += 1
        unique = b"%d.%d" % (self._client_id, self._count)
        writes_value = "value" in text or "dump" in text
        value = b"<%b%b>" % (unique, b"-" * rng.choice(self._paddings)) if writes_value else b""
        ttl_ms = rng.choice(self._ttls_ms) if name == "SETPX" else 0
        words = _filled(
            text, key=key, value=value, ttl=b"%d" % ttl_ms, dump=dump_format.dump(value)
        )
        words = _called(caller, key, words, reads=template in READS and rng.random() < 0.5)
        once = [b"ERAFT.ONCE", key, unique] * token
        commands = [[*once, *words]]
        if transaction:
            commands = [[b"MULTI"], *[once] * token, words, [b"EXEC"]]
        return Request(
            commands,
            key,
            Operation(name, value, inf),
            ttl_ms=ttl_ms,
            caller=caller,
            transaction=transaction,
            token=token,
            dumps=text.startswith("DUMP"),
            unwatches=transaction,
        )

    def _any(self, key: bytes) -> Request:
        rng = self._rng
        draw = rng.random()
        if self._flush and draw > 0.95:
            return self._flush_all()
        if draw < 0.07:
            return self._watch(key)
        if draw < 0.11:
            return self._unwatch(key)
        if draw < 0.14:
            return Request([_filled(rng.choice(self._switches))])
        return self.request(key, READS if draw < 0.52 else WRITES)

    def _watching(self, key: bytes) -> list[Request]:
        """Return a WATCH, a transaction, and requests around them that may change the key.

        The transaction may be missing: then a later one finds the key watched.
        """
        rng = self._rng

        def write(templates: Sequence[Template]) -> Request:
            return self.request(key, templates, transaction=False)

        def transaction() -> Request:
            return self.request(key, rng.choice((READS, WRITES)), transaction=True)

        watch = self._watch(key)
        match rng.randrange(6):
            case 0:
                return [write(DELETES), watch, write(SETS), write(DELETES), transaction()]
            case 1:
                return [write(DELETES), watch, write(EXPIRING)]
            case 2:
                return [write(EXPIRING), watch]
            case 3:
                return [watch, self._unwatch(key), write(SETS), transaction()]
            case 4:
                return [watch, transaction(), write(SETS), transaction()]
        return [self._any(key), watch, self._any(key), transaction()]

    def _flush_all(self) -> Request:
        command = b"FLUSHDB" if self._flush == "FLUSHDB" else b"FLUSHALL"
        return Request([[command]], b"", Operation(self._flush, b"", inf))

    def _watch(self, key: bytes) -> Request:
        return Request([[b"WATCH", key]], key, Operation("WATCH", b"", inf))

    def _unwatch(self, key: bytes) -> Request:
        commands = [_filled(text, key=key) for text in self._rng.choice(UNWATCHES)]
        return Request(commands, unwatches=True)


def _filled(text: str, **placeholders: bytes) -> Words:
    return [placeholders.get(word, word.encode()) for word in text.split()]


def _called(caller: str, key: bytes, words: Words, reads: bool) -> Words:
    """Return the command by which a script or a function calls `words`."""
    match caller:
        case "EVAL":
            return [b"EVAL_RO" if reads else b"EVAL", SCRIPT, b"1", key, *words]
        case "EVAL without keys":
            return [b"EVAL", SCRIPT, b"0", *words]
        case "FCALL":
            return [b"FCALL", b"call", b"1", key, *words]
    return words
