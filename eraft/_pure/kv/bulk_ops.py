"""Loops over every byte of a value: bit counts, bit operations, CRC-64 and LZF decompression."""

from collections.abc import Sequence
from functools import reduce
from operator import and_, or_, xor
from typing import Final

__all__ = ["combine_bits", "count_bits", "crc64", "decompress"]

_POLYNOMIAL: Final = 0x95AC9329AC4BC9B5
_LITERAL: Final = 32
_LONG: Final = 7
"""If a repetition has this length field, the next byte is added to its length."""
_SHORTEST: Final = 2
"""A repetition has so many bytes more than its length says."""
_OPERATIONS: Final = {b"AND": and_, b"OR": or_, b"XOR": xor}


def count_bits(value: bytes) -> int:
    """Return how many bits are 1."""
    return int.from_bytes(value, "little").bit_count()


def combine_bits(operation: bytes, values: Sequence[bytes]) -> bytes:
    """Return `AND`, `OR` or `XOR` of all values. Zeros follow those that are shorter than others.

    Raises:
        ValueError: there is no such operation, or no value.
    """
    if operation not in _OPERATIONS or not values:
        raise ValueError(f"{operation!r} of {len(values)} values")
    numbers = (int.from_bytes(value, "little") for value in values)
    return reduce(_OPERATIONS[operation], numbers).to_bytes(max(map(len, values)), "little")


def _shifted(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (_POLYNOMIAL if crc & 1 else 0)
    return crc


_CRCS: Final = [_shifted(byte) for byte in range(256)]


def crc64(data: bytes, crc: int = 0) -> int:
    """Return the CRC-64 that Redis has in its dumps (Jones's polynomial, all bits reflected).

    `crc` is that of the data before.
    """
    for byte in data:
        crc = _CRCS[crc & 255 ^ byte] ^ crc >> 8
    return crc


def decompress(data: bytes, size_bytes: int) -> bytes:
    """Decompress data in the format of LibLZF.

    A byte below 32 comes before literal bytes, and is their number less one. Any other one begins a
    repetition of earlier bytes, and has 3 bits of its length and 5 of the distance.

    Raises:
        ValueError: the data is damaged, or does not stand for so many bytes.
    """
    found = bytearray()
    pos = 0
    try:
        while pos < len(data) and len(found) <= size_bytes:
            head = data[pos]
            pos += 1
            if head < _LITERAL:
                found += data[pos : pos + head] + data[pos + head].to_bytes()
                pos += head + 1
                continue
            length = head >> 5
            if length == _LONG:
                length += data[pos]
                pos += 1
            distance = (head % _LITERAL << 8) + data[pos] + 1
            pos += 1
            for _ in range(length + _SHORTEST):  # a repetition may overlap its own output
                found.append(found[-distance])
    except IndexError:
        raise ValueError("damaged compressed data") from None
    if len(found) != size_bytes:
        raise ValueError("damaged compressed data")
    return bytes(found)
