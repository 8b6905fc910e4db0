"""HyperLogLog sketches in the bytes of Redis: 16384 registers of 6 bits.

    sketch  "HYLL", u8 encoding, 3 unused bytes, u64 cached count (little-endian), registers

The top bit of the count says that it is outdated. Encoding 0 is *dense*: all registers, from the
lowest bit of the first byte on. Encoding 1 is *sparse*: runs of equal registers.

    00xxxxxx            x + 1 zeros
    01xxxxxx yyyyyyyy   xy + 1 zeros
    1vvvvvxx            x + 1 registers that are v + 1

A sparse sketch is changed in place, as Redis does it: to encode it anew could give other runs.
Digests cover the result. Any client can SET such a string, so each function raises ValueError
unless it has exactly all registers.
"""

import re
import struct
from bisect import bisect_right
from collections.abc import Iterable
from itertools import accumulate
from typing import Final

__all__ = ["EMPTY", "HEADER_BYTES", "REGISTERS", "add", "histogram", "merge", "raise_to"]

REGISTERS: Final = 1 << 14
HEADER_BYTES: Final = 16
EMPTY: Final = b"HYLL\1" + bytes(11) + b"\x7f\xff"
"""The sketch of no elements."""

_DENSE_BYTES: Final = HEADER_BYTES + REGISTERS * 6 // 8
_SPARSE_BYTES: Final = 3000
"""A sketch that would grow beyond this becomes dense."""
_ENCODING_AT = 4
_OUTDATED_AT = 15
_MAX_SPARSE_VALUE = 32
_MAX_VALUE_RUN = 4
_MAX_SHORT_RUN = 64
_JOINED_RUNS: Final = 5
"""After a change, this many runs are checked for whether they can merge with the next run."""
_RUN: Final = re.compile(rb"[\x40-\x7f].|.", re.DOTALL)
_SEED = 0xADC83B19
_FACTOR = 0xC6A4A7935BD1E995
_SHIFT = 47
_MASK = 2**64 - 1


def add(sketch: bytes, elements: Iterable[bytes]) -> bytes | None:
    """Return a sketch with further elements, None if they change no register."""
    changed = _Sketch(sketch)
    before = bytes(changed.registers)
    for element in elements:
        rest, index = divmod(_murmur(element), REGISTERS)
        # The value is the position of the lowest 1 in the other 50 bits, or 51 if they have none.
        rest |= 1 << 50
        changed.raise_register(index, (rest & -rest).bit_length())
    return None if changed.registers == before else changed.encode()


def raise_to(sketch: bytes, registers: bytes | bytearray, dense: bool) -> bytes:
    """Return the sketch with each register raised to its byte in `registers`.

    With `dense`, the result has the dense encoding in any case.
    """
    changed = _Sketch(sketch)
    _check(registers)
    if dense:
        changed.runs = []
    for index, value in enumerate(registers):
        changed.raise_register(index, value & 63)
    return changed.encode()


def merge(registers: bytearray, sketch: bytes) -> None:
    """Raise registers, one in each byte, to those of a sketch."""
    _check(registers)
    registers[:] = map(max, registers, _Sketch(sketch).registers)


def histogram(registers: bytes | bytearray) -> list[int]:
    """Return how many registers have each of the values below 64."""
    _check(registers)
    return [registers.count(value) for value in range(64)]


def _check(registers: bytes | bytearray) -> None:
    if len(registers) != REGISTERS:
        raise ValueError(f"{len(registers)} registers")


class _Sketch:
    def __init__(self, sketch: bytes) -> None:
        self._header = bytearray(sketch[:HEADER_BYTES])
        body = sketch[HEADER_BYTES:]
        self.runs: list[bytes] = []
        """Empty for a dense sketch."""
        if sketch[_ENCODING_AT : _ENCODING_AT + 1] == b"\0" and len(sketch) == _DENSE_BYTES:
            words = (int.from_bytes(body[at : at + 3], "little") for at in range(0, len(body), 3))
            self.registers = bytearray(it >> shift & 63 for it in words for shift in (0, 6, 12, 18))
            return
        if sketch[_ENCODING_AT : _ENCODING_AT + 1] == b"\1" and len(body) <= 2 * REGISTERS:
            self.runs = _RUN.findall(body)
        self._lengths = list(map(_length, self.runs))
        self._size_bytes = len(sketch)
        if sum(self._lengths) != REGISTERS or 0 in self._lengths:
            raise ValueError("a damaged HyperLogLog")
        self.registers = bytearray().join(bytes((_value(it),)) * _length(it) for it in self.runs)

    def raise_register(self, index: int, value: int) -> None:
        if value > self.registers[index]:
            self.registers[index] = value
            if value > _MAX_SPARSE_VALUE or (self.runs and not self._split_run(index, value)):
                self.runs = []

    def _split_run(self, index: int, value: int) -> bool:
        """Give a register a run of its own; return False if the sketch has to become dense."""
        runs = self.runs
        lengths = self._lengths
        ends = list(accumulate(lengths))
        at = bisect_right(ends, index)
        behind = ends[at] - index - 1
        old = _value(runs[at])
        parts = ((old, lengths[at] - behind - 1), (value, 1), (old, behind))
        new = [_run(held, length) for held, length in parts if length]
        growth = sum(map(len, new)) - len(runs[at])
        # Growth counts before the limit is checked, and shrinkage only afterwards.
        self._size_bytes += max(growth, 0)
        if self._size_bytes > _SPARSE_BYTES:
            return False
        self._size_bytes += min(growth, 0)
        runs[at : at + 1] = new
        lengths[at : at + 1] = map(_length, new)
        # Merge neighbouring runs of the same value, beginning before the changed run.
        at = max(at - 1, 0)
        for _ in range(_JOINED_RUNS):
            values = list(map(_value, runs[at : at + 2]))
            length = sum(lengths[at : at + 2])
            if len(values) == 2 and values[0] == values[1] > 0 and length <= _MAX_VALUE_RUN:
                runs[at : at + 2] = [_run(values[0], length)]
                lengths[at : at + 2] = [length]
                self._size_bytes -= 1
            else:
                at += 1
        return True

    def encode(self) -> bytes:
        self._header[_ENCODING_AT] = bool(self.runs)
        self._header[_OUTDATED_AT] |= 0x80
        fours = zip(*[iter(self.registers)] * 4, strict=True)
        words = ((a | b << 6 | c << 12 | d << 18).to_bytes(3, "little") for a, b, c, d in fours)
        return bytes(self._header) + b"".join(self.runs or words)


def _value(run: bytes) -> int:
    return (run[0] >> 2) - 31 if run[0] >= 0x80 else 0


def _length(run: bytes) -> int:
    """Return the number of registers in a run, 0 if it is cut off."""
    if len(run) == 2:
        return int.from_bytes(run, "big") - 0x3FFF
    # The top two bits are the kind of the run, as in the table above.
    return (run[0] + 1, 0, (run[0] & 3) + 1, (run[0] & 3) + 1)[run[0] >> 6]


def _run(value: int, length: int) -> bytes:
    if value:
        return bytes((value + 31 << 2 | length - 1,))
    return bytes((length - 1,)) if length <= _MAX_SHORT_RUN else (0x3FFF + length).to_bytes(2)


def _murmur(data: bytes) -> int:
    """Return MurmurHash64A."""
    state = _SEED ^ len(data) * _FACTOR & _MASK
    whole = len(data) // 8 * 8
    for (word,) in struct.iter_unpack("<Q", data[:whole]):
        word = word * _FACTOR & _MASK
        state = (state ^ (word ^ word >> _SHIFT) * _FACTOR) * _FACTOR & _MASK
    if data[whole:]:
        state = (state ^ int.from_bytes(data[whole:], "little")) * _FACTOR & _MASK
    state = (state ^ state >> _SHIFT) * _FACTOR & _MASK
    return state ^ state >> _SHIFT
