"""The usage that a node measures. It tells the others in its report, as JSON arrays."""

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


def read_name(value: object, where: str) -> str:
    """Return a name of `encode_name`."""
    is_short = isinstance(value, str) and len(value) <= _NAME_CHARS
    if not (is_short and isinstance(value, str) and max(value, default="") <= "\xff"):
        raise ProtocolError(f"{where}: must be a name in Latin-1, not {schema.short(value)}")
    return value


def _read_type(value: object, where: str) -> str:
    if not isinstance(value, str) or value not in _TYPES:
        raise ProtocolError(f"{where}: must be one of {_TYPES}, not {schema.short(value)}")
    return value


def encode_name(name: bytes) -> str:
    """Return a name for JSON, a character for each byte. A cut one ends with its checksum."""
    cut = b"...%08x" % crc32(name) if len(name) > limits.QUEUE_NAME_BYTES else b""
    return (name[: limits.QUEUE_NAME_BYTES] + cut).decode("latin-1")


Name = Annotated[str, read_name]
DatabaseNumber = Annotated[int, whole(0, DATABASES - 1)]
Number = Annotated[int | None, optional(whole(0, U63))]


class Group(NamedTuple):
    """A consumer group of a stream."""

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
    """The change of its length lately."""
    workers: int
    """The number of clients that wait for its elements in a blocking command."""
    stuck_s: Number
    """For how long nothing was taken, None unless it is stuck."""
    groups: Annotated[
        tuple[Group, ...], array(schema.Codec(Group).read_array, limits.QUEUE_GROUPS)
    ] = ()


class Database(NamedTuple):
    """A node's part in a database."""

    database: DatabaseNumber
    clients: int
    """The number of connections to this node that have selected it."""
    stuck: int
    """The number of stuck queues, shown or not, in the groups that are led here."""
    keys: Number
    """None unless it is led here, in standalone mode."""
    size_bytes: Number
    """An estimate for keys and values; None as for `keys`, and until there is one."""


class CacheUsage(NamedTuple):
    """A cache database, as its leader has it."""

    database: DatabaseNumber
    size_bytes: int
    declared_bytes: int
    allowed_bytes: int
    """Less than the declared size while the disks lack the room."""
    has_queue: bool


class SizedUsage(NamedTuple):
    """A database with a size, as its leader has it. Released nodes know only `CacheUsage`."""

    database: DatabaseNumber
    policy: str
    used_bytes: int
    declared_bytes: int
    allowed_bytes: int
    has_queue: bool
    refuses: bool
    """Whether it has refused writes, or would have, within limits.REFUSAL_SHOWN_S."""
    refuses_workers: bool
    """The same for the writes with which workers finish or retry their jobs."""
    refused_writes: int


def caches_among(sized: Iterable[SizedUsage]) -> tuple[CacheUsage, ...]:
    """Return the databases whose policy evicts."""
    return tuple(
        CacheUsage(it.database, it.used_bytes, it.declared_bytes, it.allowed_bytes, it.has_queue)
        for it in sized
        if Policy(it.policy).evicts
    )


class StoppedScript(NamedTuple):
    """A key whose scripts or transactions a leader keeps stopping."""

    database: DatabaseNumber
    name: Name
    reason: Name
    stops: int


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
    """In the groups that are led here."""
    more_queues: bool
    databases: Annotated[tuple[Database, ...], array(schema.Codec(Database).read_array, DATABASES)]
    disk: Annotated[Disk, schema.Codec(Disk).read_array]


USAGE: Final = schema.Codec(Usage)
