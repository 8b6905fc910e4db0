"""The records of a node's usage: its longest keys, its databases and its disk.

The samplers in `node/monitoring/usage/` fill these records. Each node sends them to the others in
its report, as JSON arrays. So the order of their fields is part of the protocol.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, NamedTuple
from zlib import crc32

from eraft import limits, schema
from eraft.databases import DATABASES
from eraft.errors import ProtocolError
from eraft.metaserver.database_sizes import Policy
from eraft.schema import U63, array, optional, whole

_TYPES: Final = ("list", "zset", "stream")
_NAME_CHARS: Final = limits.QUEUE_NAME_BYTES + len("...12345678")
"""The length of a name that `encode_name` has cut, with its dots and its checksum."""


def read_name(value: object, where: str) -> str:
    """Return a name that `encode_name` has written. Raise ProtocolError for any other value."""
    is_short = isinstance(value, str) and len(value) <= _NAME_CHARS
    if not (is_short and isinstance(value, str) and max(value, default="") <= "\xff"):
        raise ProtocolError(f"{where}: must be a name in Latin-1, not {schema.short(value)}")
    return value


def _read_type(value: object, where: str) -> str:
    if not isinstance(value, str) or value not in _TYPES:
        raise ProtocolError(f"{where}: must be one of {_TYPES}, not {schema.short(value)}")
    return value


def encode_name(name: bytes) -> str:
    """Return a name as Latin-1 text for JSON. A long name is cut, and ends with its checksum."""
    cut = b"...%08x" % crc32(name) if len(name) > limits.QUEUE_NAME_BYTES else b""
    return (name[: limits.QUEUE_NAME_BYTES] + cut).decode("latin-1")


Name = Annotated[str, read_name]
DatabaseNumber = Annotated[int, whole(0, DATABASES - 1)]
Number = Annotated[int | None, optional(whole(0, U63))]


class Group(NamedTuple):
    """A consumer group of a stream. `workers` and `stuck_s` have the same meaning as in `Queue`."""

    name: Name
    lag: int
    """The number of entries that it has yet to read."""
    pending: int
    """The number of entries that it has read, and not acknowledged."""
    workers: int
    stuck_s: Number


class Queue(NamedTuple):
    """A list, a sorted set or a stream: with waiting jobs, or among the longest ones."""

    database: DatabaseNumber
    """0 in cluster mode."""
    name: Name
    type: Annotated[str, _read_type]
    length: int
    per_minute: Annotated[int, whole(-U63, U63)]
    """The change of its length in the last minute."""
    workers: int
    """The number of clients that wait for its elements in a blocking command."""
    stuck_s: Number
    """For how long nothing was taken, None unless it is stuck."""
    groups: Annotated[
        tuple[Group, ...], array(schema.Codec(Group).read_array, limits.QUEUE_GROUPS)
    ] = ()


class Database(NamedTuple):
    """The figures that one node contributes to the usage of a database."""

    database: DatabaseNumber
    clients: int
    """The number of connections to this node that have selected the database."""
    stuck: int
    """The number of stuck queues, shown or not, in the groups that are led here."""
    keys: Number
    """The number of keys. None unless this node leads the database, in standalone mode."""
    size_bytes: Number
    """The estimated size of keys and values. None if `keys` is, and until the first estimate."""


class CacheUsage(NamedTuple):
    """The usage of a cache database, as its leader reports it."""

    database: DatabaseNumber
    size_bytes: int
    declared_bytes: int
    allowed_bytes: int
    """Less than the declared size while the disks lack the room."""
    has_queue: bool


class SizedUsage(NamedTuple):
    """The usage of a database with a size limit. Released nodes know only `CacheUsage`."""

    database: DatabaseNumber
    policy: str
    used_bytes: int
    declared_bytes: int
    allowed_bytes: int
    has_queue: bool
    refuses: bool
    """Whether it has refused writes, or would have, within limits.REFUSAL_SHOWN_S."""
    refuses_workers: bool
    """Whether that includes the writes with which workers finish or retry their jobs."""
    refused_writes: int


def caches_among(sized: Iterable[SizedUsage]) -> tuple[CacheUsage, ...]:
    """Return the databases whose policy evicts."""
    return tuple(
        CacheUsage(it.database, it.used_bytes, it.declared_bytes, it.allowed_bytes, it.has_queue)
        for it in sized
        if Policy(it.policy).evicts
    )


class StoppedScript(NamedTuple):
    """A key whose scripts or transactions keep failing, because the leader stops them."""

    database: DatabaseNumber
    name: Name
    reason: Name
    stops: int
    """How often they have been stopped recently."""


class Disk(NamedTuple):
    """The disk of a node."""

    log_bytes: int
    data_bytes: int
    full_in_s: Number
    """The time until it has no room for pushes, None unless it is known to fill."""


class Usage(NamedTuple):
    """One sample of a node."""

    queues: Annotated[
        tuple[Queue, ...], array(schema.Codec(Queue).read_array, limits.KEYS_REPORTED)
    ]
    """The reported keys of the groups that this node leads."""
    more_queues: bool
    """Whether there may be further keys that are not reported."""
    databases: Annotated[tuple[Database, ...], array(schema.Codec(Database).read_array, DATABASES)]
    disk: Annotated[Disk, schema.Codec(Disk).read_array]


USAGE: Final = schema.Codec(Usage)
