"""The format of an archive. It is stored data: every later release has to read it.

    log/SEQUENCE                    a `Header`, and the new entries of all groups
    base/SEQUENCE-GID-ID-NUMBER     a piece of a snapshot: u32 size and chunk, again and again
    probe/                          what a starting archiver writes for a moment; no data

Each object is a line of `MAGIC`, a line of JSON, its body in zstd, and the SHA-256 of all that. The
body of a log object has the entries of each track as a Raft log has them, and then perhaps the
users. The chunks are those of `eraft.storage.snapshots`. Times are Unix ms by the wall clocks.

Each header has the whole state of the archive. So a moment is found by binary search, and an
archiver goes on from the last object alone.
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
    """The first log object that can have entries behind it."""
    index: int = 0
    time_ms: int = 0
    snapshot_id: int = 0
    pieces: int = 0
    size_bytes: int = 0
    """Of its chunks."""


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
    """Up to when the earlier histories are restorable."""
    since_ms: int = 0
    """The time of the history's first base."""
    base: Annotated[Base | None, optional(schema.Codec(Base).read)] = None
    """The newest complete one of the history."""
    logged_bytes: int = 0
    """Of the entries since then."""
    index: int = 0
    """The last entry."""
    time_ms: int = 0
    """The entries have all writes that were acknowledged before."""
    offset_ms: _Offset = 0
    """How far the stamps of the entries are ahead of the wall clocks."""
    digest: Annotated[int | None, optional(whole(0, U32))] = None
    """Of the state behind the last entry, if a replica has told it."""
    anchor: int = 0
    """The last entry that no other log can have too, or else an earlier one; 0 for none."""
    anchored_crc: int = 0
    """The CRC-32 of the entries from there on."""
    is_empty: bool = False
    """Whether the group is known to serve no bucket behind the last entry."""
    is_removed: bool = False
    count: int = 0
    """How many of the entries are in this object."""
    size_bytes: int = 0
    skips: Annotated[tuple[Skip, ...], array(schema.Codec(Skip).read_array, U32)] = ()
    """Those in these entries."""
    replica_id: Annotated[int, schema.Since(features.ARCHIVED_REPLICAS)] = 0
    """The replica that was read last, or 0. A later recovery makes one with a higher id."""

    @property
    def covered_ms(self) -> int:
        """The newest moment that is restorable. It never falls."""
        return max(self.earlier_ms, 0 if self.base is None else max(self.time_ms, self.since_ms))

    def predates(self, group: Group) -> bool:
        """Return whether the group was recovered since it was read; True if `replica_id` is 0."""
        return self.replica_id < min(group.founders)


class Gap(NamedTuple):
    """Two restorable moments of a group, between which there is no other."""

    gid: int
    before_ms: int
    after_ms: int


@dataclass(frozen=True, slots=True)
class Header:
    """The state of the archive behind a log object."""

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
    """The last KEPT_GAPS ones, and all that no earlier header has."""
    users: int = 0
    """The last object with the users, the functions and the settings; 0 if none has them."""

    def track(self, gid: int) -> Track:
        """Return the track of a group, an empty one if the group is not known yet."""
        return next((it for it in self.tracks if it.gid == gid), None) or Track(gid)


_HEADER: Final = schema.Codec(Header)


class LogObject(NamedTuple):
    """A log object that has passed its checks."""

    header: Header
    sha256: str
    packed: bytes

    def sections(self) -> tuple[dict[int, bytes], bytes]:
        """Return the entries by group, and the JSON of the users."""
        body, start, entries = zstd.decompress(self.packed), 0, {}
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
    body, start = zstd.decompress(_unseal(data, name, f"{url}/{name}")[1]), 0
    while start < len(body):
        end = start + _SIZE.size + _SIZE.unpack_from(body, start)[0]
        yield body[start + _SIZE.size : end]
        start = end


def _seal(name: str, fields: dict[str, Any], body: bytes) -> bytes:
    line = orjson.dumps({"format": FORMAT, "eraft": __version__, "name": name} | fields)
    data = b"".join((MAGIC, line, b"\n", zstd.compress(body)))
    return data + hashlib.sha256(data).digest()


def _unseal(data: bytes, name: str, where: str) -> tuple[dict[str, Any], bytes]:
    sealed, digest = data[:-HASH_BYTES], data[-HASH_BYTES:]
    if not sealed.startswith(MAGIC) or hashlib.sha256(sealed).digest() != digest:
        raise Damaged(f"{where} is damaged: it is cut off, or does not match its checksum")
    line, _, packed = sealed.removeprefix(MAGIC).partition(b"\n")
    fields: dict[str, Any] = orjson.loads(line)
    version, own_name = fields.pop("eraft"), fields.pop("name")
    if fields.pop("format") > FORMAT or fields.get("protocol", 0) > PROTOCOL:
        raise TooNew(f"{where} is from a newer cluster than this eraft knows: use eraft {version}")
    if own_name != name:
        raise Damaged(f"{where} is in the wrong place: it was written as {own_name}")
    return fields, packed
