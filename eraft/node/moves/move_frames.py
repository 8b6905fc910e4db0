"""The frames of a move of buckets: PULL, PAGE and WORD.

The target group copies the rows in *passes*. The first pass copies all rows, and each later one the
rows that have changed meanwhile. The target asks for the next rows with a PULL, and the source
answers with a PAGE. A page consists of *chunks*, each of which becomes one entry in the target's
log. At the end, the target sends the outcome of the move in a WORD.

PULL and WORD are a JSON array of the fields of `Pull` or `MoveOutcome`, in their order, with bytes
in hexadecimal. A PAGE consists of the size of its head (u32, little-endian), the head, and the
commands of all chunks. The head is a JSON array of the fields of `PageHead`, followed by a list
with `[cursor after the chunk, size, rows]` for each chunk.

A *cursor* is the position in the source's rows at which a pass continues. Before the last pass, the
source *freezes* the buckets, which means that it stops serving them.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import astuple, dataclass
from typing import Annotated, TypeAlias

import orjson

from eraft import limits, schema
from eraft._impl import frames
from eraft.errors import ProtocolError

_SIZE = struct.Struct("<I")
_CURSOR_CHARS = 2 * (limits.KEY_SIZE_BYTES + 16)


def _cursor(value: object, where: str) -> bytes:
    if not isinstance(value, str) or len(value) > _CURSOR_CHARS:
        raise ProtocolError(f"{where}: must be a key in hexadecimal, not {schema.short(value)}")
    try:
        return bytes.fromhex(value)
    except ValueError:
        raise ProtocolError(f"{where}: must be hexadecimal, not {schema.short(value)}") from None


_Count = Annotated[int, schema.whole(0, limits.COUNT_LIMIT - 1)]


@dataclass(slots=True, frozen=True)
class Pull:
    """The target's request for the rows after `cursor`; see `bucket_transfer.Import`."""

    epoch: _Count
    source: _Count
    target: _Count
    """The gids of both groups."""
    term: _Count
    """The term of the target's leader.

    The leader ignores answers to pulls of another term: chunks of the same number may have had
    other rows then.
    """
    number: _Count
    """The number of the next chunk."""
    copied: bool
    """Whether the first pass is complete."""
    upto: _Count
    """The index in the source's log up to which all changes are copied."""
    pass_start: _Count
    """The index in the source's log at which this pass began, 0 for a new pass."""
    cursor: Annotated[bytes, _cursor]
    index: _Count
    """The source may answer only once it has applied this index of its log, because the target
    already has rows that are that new. So a replica that is behind never answers.
    """
    freeze: bool
    """Whether the source has to stop serving the buckets before the pass begins."""
    served: _Count
    """The number of client commands that the target has executed: see `Pace`."""

    def encode(self) -> bytes:
        """Return the frame."""
        return frames.encode_frame(frames.MOVE_PULL, _json(self))

    @staticmethod
    def decode(body: bytes) -> Pull:
        """Return the pull in a frame; ProtocolError if the frame is malformed."""
        return _PULL.read_array(schema.document(body, "pull"), "pull")


_PULL = schema.Codec(Pull)


@dataclass(slots=True, frozen=True)
class Chunk:
    """A part of a page that becomes one entry of the target: its rows as commands of the log."""

    until: bytes
    """The cursor after the chunk."""
    commands: bytes
    rows: int
    """The number of commands."""


@dataclass(slots=True, frozen=True)
class PageHead:
    """The head of a page; see `eraft.shardkv.moves.bucket_transfer.Import`."""

    epoch: _Count
    target: _Count
    term: _Count
    """The term of the pull."""
    number: _Count
    """The number of the first chunk."""
    pass_start: _Count
    index: _Count
    """The last entry that the source had applied when it read the page."""
    flushed: _Count
    """The index of the source's last FLUSHALL during the move, 0 if there was none."""
    frozen: bool
    """Whether the source has stopped serving the buckets."""
    last: bool
    """Whether the pass ends with this page."""
    clock_ms: _Count
    """The clock of the source."""


_HEAD = schema.Codec(PageHead)


@dataclass(slots=True, frozen=True)
class Page:
    """The next rows of a pass."""

    head: PageHead
    chunks: tuple[Chunk, ...]
    """A page has at least one chunk, which may have no rows."""

    @property
    def work_bytes(self) -> int:
        """The cost of making or checking the page: a row counts limits.COMMAND_WORK_BYTES."""
        return sum(len(it.commands) + it.rows * limits.COMMAND_WORK_BYTES for it in self.chunks)

    def encode(self) -> bytes:
        """Return the frame."""
        sizes = [[it.until.hex(), len(it.commands), it.rows] for it in self.chunks]
        head = orjson.dumps([*astuple(self.head), sizes])
        body = b"".join((_SIZE.pack(len(head)), head, *(it.commands for it in self.chunks)))
        return frames.encode_frame(frames.MOVE_PAGE, body)

    @staticmethod
    def decode(body: bytes) -> Page:
        """Return the page in a frame; ProtocolError if the frame is malformed."""
        offset = _SIZE.size + schema.unpack(_SIZE, body, "page", is_head=True)[0]
        fields = schema.sequence(schema.document(body[_SIZE.size : offset], "page"), "page", 16)
        head = _HEAD.read_array(fields[:-1], "page")
        chunks = []
        for item in schema.sequence(fields[-1], "page: chunks", limits.MOVE_PAGE_ROWS):
            parts = schema.sequence(item, "page: chunk", 3)
            if len(parts) != 3:
                raise ProtocolError("page: a chunk must be [cursor, size, rows]")
            end = offset + schema.integer(parts[1], "page: size of a chunk", 0, len(body) - offset)
            rows = schema.integer(parts[2], "page: rows", 0, limits.MOVE_PAGE_ROWS)
            chunks.append(Chunk(_cursor(parts[0], "page: cursor"), body[offset:end], rows))
            offset = end
        if not chunks or offset != len(body):
            raise ProtocolError(f"page: {len(body) - offset} bytes behind {len(chunks)} chunks")
        return Page(head, tuple(chunks))


@dataclass(slots=True, frozen=True)
class MoveOutcome:
    """The final outcome of a move, which the target sends to the source.

    `activated`: the target serves the buckets. Otherwise it has given up the move.
    """

    epoch: _Count
    source: _Count
    target: _Count
    activated: bool

    def encode(self) -> bytes:
        """Return the frame."""
        return frames.encode_frame(frames.MOVE_WORD, _json(self))

    @staticmethod
    def decode(body: bytes) -> MoveOutcome:
        """Return the outcome in a frame; ProtocolError if the frame is malformed."""
        return _OUTCOME.read_array(schema.document(body, "word"), "word")


_OUTCOME = schema.Codec(MoveOutcome)


Send: TypeAlias = Callable[[int, Pull | Page | MoveOutcome], None]
"""Sends a message to the leader on a node."""


def _json(fields: Pull | MoveOutcome) -> bytes:
    return orjson.dumps([it.hex() if isinstance(it, bytes) else it for it in astuple(fields)])
