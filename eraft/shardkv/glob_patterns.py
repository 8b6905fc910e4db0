"""Glob patterns, as in KEYS and SCAN MATCH: `*`, `?`, `[a-c^]` and `\\`, as Redis reads them.

Text between stars is found with `bytes.find`. A pattern with `?` or a class runs as a bit-parallel
automaton (Shift-And: Baeza-Yates and Gonnet, 1992). In both cases a key is read once from front to
back, so a hostile pattern cannot make matching quadratic.

An *element* is a part of a pattern that matches exactly one byte: a literal, a `?` or a class.
The methods that match are generators, which yield where their caller may pause.
"""

import re
from collections.abc import Generator
from itertools import accumulate
from operator import xor
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import row_slices

# Matching pauses each time that it has read this many bytes of keys.
MATCH_WORK_BYTES = 16 * limits.KIB
_ANY: Final = (1 << 256) - 1
"""The set of all bytes. A set has bit n if it contains byte n."""
_STARS: Final = re.compile(rb"\*+")
"""Adjacent stars count as one, so that the length of a key bounds the work of matching it."""


class Automaton(NamedTuple):
    """A pattern's automaton. Bit n of its state is set if the first n elements can have matched."""

    masks: list[int]
    """For each byte, the elements that match it, as bits; the first element is bit 1."""
    stars: int
    """Bit n is set if a star follows the first n elements."""
    end: int
    """The bit of the last element."""


def automaton_of(pattern: bytes) -> Automaton:
    """Return the automaton of a pattern."""
    elements, stars = _parse(pattern)
    return Automaton(_masks(elements), stars, 1 << len(elements))


class Pattern:
    """A pattern, and the work of matching it since the last pause."""

    def __init__(self, pattern: bytes) -> None:
        self._pattern = pattern
        self._texts: list[bytes] | None = None
        """The texts before, between and after the stars, if the pattern has nothing else."""
        self._work_bytes = 0
        self.matches_all = pattern == b"*"
        self._matches_empty = self.matches_all or not pattern
        """Whether an empty key matches. Redis does not read the pattern then, so `**` does not
        match."""
        if not any(char in pattern for char in (b"?", b"[", b"\\")):
            self._texts = _STARS.split(pattern)
            return
        self._automaton = automaton_of(pattern)

    def matches(self, text: bytes) -> bool:
        """Whether a short text matches."""
        search = self.search(text)
        while True:
            try:
                next(search)
            except StopIteration as stop:
                return bool(stop.value)

    def select(self, keys: list[bytes]) -> Generator[None, None, list[bytes]]:
        """Return those of the keys that match; pause as `search` does.

        Keys that lack the pattern's prefix, or a piece of its other text, need no search.
        """
        # Only the part before the first class or escape is simple enough to be cut into texts.
        plain = self._pattern.partition(b"[")[0].partition(b"\\")[0]
        prefix, *texts = plain.replace(b"?", b"*").split(b"*")
        keys = row_slices.with_prefix(keys, prefix)
        if self._pattern == prefix + b"*":
            return keys
        if piece := max(texts, key=len, default=b"")[-_PIECE_BYTES:]:
            keys = [key for key in keys if key.find(piece) >= 0]
        found = []
        for key in keys:
            if (yield from self.search(key)):
                found.append(key)  # noqa: PERF401 (a comprehension cannot yield)
        return found

    def search(self, key: bytes) -> Generator[None, None, bool]:
        """Return whether a key matches. Pause after every MATCH_WORK_BYTES, counted across keys."""
        if not key:
            return self._matches_empty
        if self._texts is not None:
            self._work_bytes += len(key)
            if self._work_bytes > MATCH_WORK_BYTES:
                self._work_bytes = 0
                yield
            return _has_texts(key, self._texts)
        masks, stars, end = self._automaton
        state = 1
        step_bytes = MATCH_WORK_BYTES // _STEP_COST
        for start in range(0, len(key), step_bytes):
            part = key[start : start + step_bytes]
            self._work_bytes += len(part) * _STEP_COST
            if self._work_bytes > MATCH_WORK_BYTES:
                self._work_bytes = 0
                yield
            for char in part:
                # Each partial match advances by one element if that accepts the byte. A partial
                # match that is at a star also stays where it is.
                state = state << 1 & masks[char] | state & stars
                if not state:
                    return False
        return bool(state & end)


_STEP_COST: Final = 8
"""The automaton takes this many times as long for a byte as a search for text does."""
_PIECE_BYTES: Final = 8
"""`select` filters keys by at most this many bytes of text. That search cannot pause, and a longer
text has a slower worst case."""


def _has_texts(key: bytes, texts: list[bytes]) -> bool:
    """Whether a key consists of these texts, in this order, with anything between them."""
    first, last = texts[0], texts[-1]
    if len(texts) == 1:
        return key == first
    pos = len(first)
    end = len(key) - len(last)
    if pos > end or not key.startswith(first) or not key.endswith(last):
        return False
    for text in texts[1:-1]:
        pos = key.find(text, pos, end)
        if pos < 0:
            return False
        pos += len(text)
    return True


def _masks(elements: list[int]) -> list[int]:
    """Return for each byte which of these sets contain it.

    Adjacent bytes are in nearly the same sets. So `changes` notes only the bytes at which a set
    begins or ends, and a running XOR over them gives the masks.
    """
    changes = [0] * 257
    for number, chosen in enumerate(elements, 1):
        edges = chosen ^ chosen << 1
        while edges:
            lowest = edges & -edges
            changes[lowest.bit_length() - 1] ^= 1 << number
            edges ^= lowest
    return list(accumulate(changes[:256], xor))


def _parse(pattern: bytes) -> tuple[list[int], int]:
    """Return the set of bytes for each element except the stars, and the positions of the stars."""
    elements: list[int] = []
    stars = 0
    pos = 0
    size = len(pattern)
    while pos < size:
        char = pattern[pos]
        pos += 1
        if char == ord("*"):
            stars |= 1 << len(elements)
        elif char == ord("?"):
            elements.append(_ANY)
        elif char == ord("["):
            chosen, pos = _class(pattern, pos)
            elements.append(chosen)
        else:
            if char == ord("\\") and pos < size:
                char = pattern[pos]
                pos += 1
            elements.append(1 << char)
    return elements, stars


def _class(pattern: bytes, pos: int) -> tuple[int, int]:
    """Read a class after its bracket; return its bytes and the position after it.

    A class without an end ends with the pattern. A range takes any byte after its dash as its end,
    also a closing bracket.
    """
    size = len(pattern)
    inverted = pattern[pos : pos + 1] == b"^"
    if inverted:
        pos += 1
    chosen = 0
    while pos < size:
        rest = size - pos
        char = pattern[pos]
        if char == ord("\\") and rest >= 2:
            chosen |= 1 << pattern[pos + 1]
            pos += 2
        elif char == ord("]"):
            pos += 1
            break
        elif rest >= 3 and pattern[pos + 1] == ord("-"):
            # The ends are in Redis's signed order, so `low` can be the greater byte.
            low, high = sorted((char, pattern[pos + 2]), key=_signed)
            if low <= high:
                chosen |= (2 << high) - (1 << low)
            else:  # all bytes except those between the two
                chosen |= _ANY ^ ((1 << low) - (2 << high))
            pos += 3
        else:
            chosen |= 1 << char
            pos += 1
    return (_ANY ^ chosen if inverted else chosen), pos


def _signed(char: int) -> int:
    """Return a byte's position in Redis's order on x86-64, where bytes from 128 on come first."""
    return char ^ 128
