"""The format of an archive. It is stored data: every later release has to read it.

    log/SEQUENCE                    a `Header`, and the new entries of all groups
    base/SEQUENCE-GID-ID-NUMBER     a piece of a snapshot: u32 size and chunk, again and again
    probe/                          what a starting archiver writes for a moment; no data

Each object consists of the line `MAGIC`, a line of JSON, a body in zstd, and the SHA-256 of all
that. The body of a log object has the new entries of each group, encoded as in a Raft log. The
users follow if they have changed, or if a base was completed. A *base* is a snapshot of a group,
in the chunks of `eraft.storage.snapshots`. Times are Unix ms by the wall clocks.

Each header has the whole state of the archive, with one `Track` for each group. So a reader finds a
moment by binary search, and an archiver needs only the last object to resume.
"""

from __future__ import annotations

import hashlib
import struct
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any, Final, NamedTuple

import orjson

from eraft import __version__, features, schema
from eraft.errors import EraftError, ProtocolError
from eraft.metaserver.parts import Group
from eraft.schema import U32, U63, array, optional, whole
from eraft.tools.failures import restated
from eraft.types import PROTOCOL

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

FORMAT: Final = 1
MAGIC: Final = b"eraft archive\n"
LOG: Final = "log"
BASE: Final = "base"
PROBE: Final = "probe"
KEPT_GAPS: Final = 32
"""How many of the latest gaps each header repeats."""
HASH_BYTES: Final = 32

_SIZE: Final = struct.Struct("<I")
_Offset = Annotated[int, whole(-U63, U63)]


class Damaged(EraftError):
    """An object of an archive is missing, or is not what it should be."""


class Missing(Damaged):
    """The store has lost an object."""


class Expired(Damaged):
    """Retention has deleted an object since the archive was opened."""


class TooNew(Damaged):
    """An object is sound, but needs a later eraft."""


@dataclass(frozen=True, slots=True)
class Base:
    """A snapshot of a group. Without pieces, it is the empty state before the first entry."""

    sequence: int
    """The first log object that can have entries which follow this base."""
    index: int = 0
    time_ms: int = 0
    snapshot_id: int = 0
    pieces: int = 0
    size_bytes: int = 0
    """The size of its chunks, before compression."""


class Skip(NamedTuple):
    """A command that the replicas have not executed: see `eraft.node.replica.skipping`."""

    entry_index: int
    number: int


@dataclass(frozen=True, slots=True)
class Track:
    """How far a group is archived.

    A *history* is a run of consecutive entries. The next one begins if entries were compacted
    before they were fetched, or if a recovery has replaced them. It is restorable from its first
    base on.
    """

    gid: schema.Gid
    history: int = 0
    """0 before the first one."""
    start: int = 0
    """The first log object of the history."""
    earlier_ms: int = 0
    """The last moment that the earlier histories can restore."""
    since_ms: int = 0
    """The time of the history's first base."""
    base: Annotated[Base | None, optional(schema.Codec(Base).read)] = None
    """The newest complete base of the history."""
    logged_bytes: int = 0
    """The size of the entries that were archived since that base."""
    index: int = 0
    """The index of the last archived entry."""
    time_ms: int = 0
    """The archived entries have all writes that were acknowledged before this time."""
    offset_ms: _Offset = 0
    """How far the stamps of the entries are ahead of the wall clocks."""
    digest: Annotated[int | None, optional(whole(0, U32))] = None
    """The digest of the state after the last entry, if a replica has reported it."""
    anchor: int = 0
    """The index from which a replica's log is compared with the archive; 0 for none.

    It is the last entry with a time or a digest, which no other log can have too. If the history
    has no such entry yet, it is an earlier one.
    """
    anchored_crc: int = 0
    """The CRC-32 of the entries from the anchor on."""
    is_empty: bool = False
    """Whether the group is known to serve no bucket after the last entry."""
    is_removed: bool = False
    count: int = 0
    """How many of the entries are in this object."""
    size_bytes: int = 0
    skips: Annotated[tuple[Skip, ...], array(schema.Codec(Skip).read_array, U32)] = ()
    """The skipped commands among the entries in this object."""
    replica_id: Annotated[int, schema.Since(features.ARCHIVED_REPLICAS)] = 0
    """The replica that was read last, or 0. A later recovery makes one with a higher id."""

    @property
    def covered_ms(self) -> int:
        """The newest moment that is restorable. It never falls."""
        return max(self.earlier_ms, 0 if self.base is None else max(self.time_ms, self.since_ms))

    def predates(self, group: Group) -> bool:
        """Return whether the group was recovered since it was read; True if `replica_id` is 0."""
        # A recovery gives the group a new first configuration, whose replica ids are `founders`.
        return self.replica_id < min(group.founders)


class Gap(NamedTuple):
    """A period of a group that cannot be restored, between two moments that can."""

    gid: int
    before_ms: int
    after_ms: int


@dataclass(frozen=True, slots=True)
class Header:
    """The state of the whole archive, up to and including one log object."""

    archive: str
    """A random name."""
    cluster: str
    mode: str
    sequence: int = 0
    previous: str = ""
    """The SHA-256 of the object before."""
    protocol: int = 0
    stores: Annotated[tuple[str, ...], array(schema.name, U32)] = ()
    """The store ids of the nodes. They tell clusters of the same name apart."""
    archived_ms: int = 0
    """The newest moment at which all groups with buckets are restorable."""
    tracks: Annotated[tuple[Track, ...], array(schema.Codec(Track).read, U32)] = ()
    gaps: Annotated[tuple[Gap, ...], array(schema.Codec(Gap).read_array, U32)] = ()
    """The last KEPT_GAPS gaps, and all gaps that no earlier header has."""
    users: int = 0
    """The last object with the users, the functions and the settings; 0 if none has them."""

    def track(self, gid: int) -> Track:
        """Return the track of a group, an empty one if the group is not known yet."""
        return next((it for it in self.tracks if it.gid == gid), None) or Track(gid)


_HEADER: Final = schema.Codec(Header)


class LogObject(NamedTuple):
    """A log object that has passed its checks. `packed` is its compressed body."""

    header: Header
    sha256: str
    packed: bytes

    def sections(self) -> tuple[dict[int, bytes], bytes]:
        """Return the entries by group, and the JSON of the users."""
        body = zstd.decompress(self.packed)
        start = 0
        entries = {}
        for track in self.header.tracks:
            entries[track.gid] = body[start : start + track.size_bytes]
            start += track.size_bytes
        return entries, body[start:]


def log_name(sequence: int) -> str:
    """Return the name of a log object."""
    return f"{LOG}/{sequence:016}"


def piece_name(gid: int, base: Base, number: int) -> str:
    """Return the name of a piece of a base."""
    return f"{BASE}/{base.sequence:016}-{gid}-{base.snapshot_id:016x}-{number:08}"


def piece_names(gid: int, base: Base) -> list[str]:
    """Return the names of all pieces of a base."""
    return [piece_name(gid, base, it) for it in range(base.pieces)]


def knock_name(last: Header) -> str:
    """Return the name of the object that asks a running archiver for its next log object."""
    return f"{PROBE}/knock-{last.sequence}"


def sequence_in(name: str) -> int | None:
    """Return the sequence with which a name within a folder begins, None for foreign files."""
    digits = name.partition("-")[0]
    return int(digits) if len(digits) == 16 and digits.isascii() and digits.isdigit() else None


def encode_log(header: Header, body: bytes) -> tuple[bytes, str]:
    """Return a log object and its SHA-256."""
    fields = orjson.loads(schema.dumps(header))
    data = _seal(log_name(header.sequence), fields, body)
    return data, data[-HASH_BYTES:].hex()


def decode_log(data: bytes, sequence: int, url: str) -> LogObject:
    """Return a log object of the store at a URL; raises Damaged."""
    where = f"{url}/{log_name(sequence)}"
    fields, packed = _unseal(data, log_name(sequence), where)
    with restated(ProtocolError, Damaged, f"{where} is damaged"):
        header = _HEADER.read(fields, "header")
    return LogObject(header, data[-HASH_BYTES:].hex(), packed)


def writer_of(data: bytes) -> str:
    """Return the version of the eraft that has written an object which has passed its checks."""
    line = data.removeprefix(MAGIC).partition(b"\n")[0]
    return str(orjson.loads(line)["eraft"])


def encode_piece(name: str, chunks: list[bytes]) -> bytes:
    """Return a piece of a base."""
    return _seal(name, {}, b"".join(_SIZE.pack(len(it)) + it for it in chunks))


def decode_piece(data: bytes, name: str, url: str) -> Iterator[bytes]:
    """Yield the chunks of a piece; raises Damaged."""
    body = zstd.decompress(_unseal(data, name, f"{url}/{name}")[1])
    start = 0
    while start < len(body):
        end = start + _SIZE.size + _SIZE.unpack_from(body, start)[0]
        yield body[start + _SIZE.size : end]
        start = end


def _seal(name: str, fields: dict[str, Any], body: bytes) -> bytes:
    line = orjson.dumps({"format": FORMAT, "eraft": __version__, "name": name} | fields)
    data = b"".join((MAGIC, line, b"\n", zstd.compress(body)))
    return data + hashlib.sha256(data).digest()


def _unseal(data: bytes, name: str, where: str) -> tuple[dict[str, Any], bytes]:
    sealed = data[:-HASH_BYTES]
    digest = data[-HASH_BYTES:]
    if not sealed.startswith(MAGIC) or hashlib.sha256(sealed).digest() != digest:
        raise Damaged(f"{where} is damaged: it is cut off, or does not match its checksum")
    line, _, packed = sealed.removeprefix(MAGIC).partition(b"\n")
    fields: dict[str, Any] = orjson.loads(line)
    version = fields.pop("eraft")
    own_name = fields.pop("name")
    if fields.pop("format") > FORMAT or fields.get("protocol", 0) > PROTOCOL:
        raise TooNew(f"{where} is from a newer cluster than this eraft knows: use eraft {version}")
    if own_name != name:
        raise Damaged(f"{where} is in the wrong place: it was written as {own_name}")
    return fields, packed
