"""Paged strings: large strings that are stored as trees of pieces, to be changed in part.

A SETBIT or SETRANGE on a plain string rewrites its whole row. So `strings.py` converts a large one
to this form. All integers are big-endian:

    state       u32 length of the string
    u32 number  -> the piece from the offset number * limits.STRING_PIECE_BYTES on

Zeros stand for a piece that is missing, and for the rest of a short one. The last piece is always
there, and ends with the string. Pieces lie in the leaves, so a small change writes one page.
"""

from collections.abc import Iterator

from eraft import limits
from eraft._impl import tree

_NUMBER_BYTES = 4


def length_in(state: bytes) -> int:
    """Return the length of a string from the state of its tree."""
    return int.from_bytes(state, "big")


def read(pieces: tree.Tree, start: int, end: int) -> bytes:
    """Return `value[start:end]`."""
    end = min(end, length_in(pieces.state))
    width = limits.STRING_PIECE_BYTES
    if start >= end:
        return b""
    first = start // width
    last = (end - 1) // width
    start -= first * width
    end -= first * width
    if first == last:
        return (pieces.get(_name(first)) or b"")[start:end].ljust(end - start, b"\0")
    value = bytearray((last + 1 - first) * width)
    ranks = range(pieces.rank_of(_name(first)), pieces.rank_of(_name(last + 1)))
    for offset, piece in stored(pieces, ranks):
        offset -= first * width
        value[offset : offset + len(piece)] = piece
    return bytes(memoryview(value)[start:end])


def stored(pieces: tree.Tree, ranks: range) -> Iterator[tuple[int, bytes]]:
    """Yield the pieces at these ranks, each with its offset."""
    while ranks:
        items = pieces.items(ranks.start, len(ranks))
        for name, piece in items:
            yield int.from_bytes(name, "big") * limits.STRING_PIECE_BYTES, piece
        ranks = ranks[len(items) :]


def write(pieces: tree.Tree, offset: int, part: bytes) -> None:
    """Overwrite a part of a string, which grows if it has to."""
    width = limits.STRING_PIECE_BYTES
    end = offset + len(part)
    length = length_in(pieces.state)
    first = offset - offset % width
    behind = max(first, length + -length % width)  # no piece is stored from here on
    # First change the pieces within the old length. Then append the pieces beyond it.
    for start in range(first, min(end, behind), width) if part else ():
        name = _name(start // width)
        at = max(offset - start, 0)
        new = part[start + at - offset : start + width - offset]
        # A piece that is overwritten whole need not be read. A missing piece is stored only if it
        # gets a byte other than zero, or if it becomes the last one.
        has_ones = new.count(0) < len(new)
        old = None if has_ones and len(new) == width else pieces.get(name)
        if old is not None:
            pieces.put(name, old[:at].ljust(at, b"\0") + new + old[at + len(new) :])
        elif start + width >= end > length or has_ones:
            pieces.put(name, bytes(at) + new)
    if part and end > behind:
        rest = bytes(offset - behind) + part if offset > behind else part[behind - offset :]
        added = cut(rest, behind, is_last=True)
        pieces.extend((_name(start // width), piece) for start, piece in added)
    pieces.state = max(length, end).to_bytes(_NUMBER_BYTES, "big")


def cut(part: bytes, offset: int, *, is_last: bool) -> Iterator[tuple[int, bytes]]:
    """Cut a part into pieces, and yield each with its offset. `offset` is at the start of a piece.

    A piece of zeros is left out, unless it is the end of the string (`is_last`).
    """
    width = limits.STRING_PIECE_BYTES
    zeros = bytes(width)
    for start in range(0, len(part), width):
        piece = part[start : start + width]
        if not zeros.startswith(piece) or (is_last and start + width >= len(part)):
            yield offset + start, piece


def _name(number: int) -> bytes:
    return number.to_bytes(_NUMBER_BYTES, "big")
