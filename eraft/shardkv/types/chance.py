"""Deterministic random choices, for commands such as SPOP and HRANDFIELD.

Every replica has to pop the same members, in every version of Python. So this module has its own
generator, and seeds it only with values that all replicas share. It chooses ranks, which are
positions in a collection.
"""

from collections.abc import Callable, Iterator
from hashlib import blake2b
from typing import TypeVar

from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError
from eraft.shardkv.types.collection import check_reply_count, for_reply, paced, within_reply
from eraft.shardkv.types.keyspace import View

T = TypeVar("T")

_MASK = (1 << 64) - 1
_REPEATS = 8
"""With at least this many draws per element, `draw` reads all elements once and picks in memory."""


class Chance:
    """The generator SplitMix64."""

    def __init__(self, seed: bytes) -> None:
        self._state = int.from_bytes(blake2b(seed, digest_size=8).digest(), "big")

    @classmethod
    def of_write(cls, view: View, row_key: bytes, length: int) -> "Chance":
        """Return the generator of a logged command on a collection, also on a write set.

        The seed consists of the log's clock, the length and the key, which all replicas share.
        """
        return cls(b"%d %d %b" % (view.clock_ms, length, view.name_of(row_key)))

    @classmethod
    def of_read(cls, view: View) -> "Chance":
        """Return the generator of a read, seeded by the time and the number of earlier draws."""
        return cls(b"%d %d" % (view.now_ms, view.count_draw()))

    def below(self, count: int) -> int:
        """Return a random number from 0 to `count` - 1."""
        bits = self._state = self._state + 0x9E3779B97F4A7C15 & _MASK
        bits = (bits ^ bits >> 30) * 0xBF58476D1CE4E5B9 & _MASK
        bits = (bits ^ bits >> 27) * 0x94D049BB133111EB & _MASK
        return (bits ^ bits >> 31) * count >> 64

    def ranks(self, length: int, count: int) -> Iterator[int]:
        """Yield up to `count` different ranks below `length`.

        A negative count yields `-count` ranks, which may repeat. If the count covers all ranks,
        they come in their order, as Redis returns them.
        """
        if count >= length:
            yield from range(length)
        elif count < 0:
            yield from (self.below(length) for _ in range(-count if length else 0))
        else:
            swapped: dict[int, int] = {}  # Fisher and Yates's shuffle, without the array
            for left in range(length, length - count, -1):
                drawn = self.below(left)
                yield swapped.get(drawn, drawn)
                swapped[drawn] = swapped.pop(left - 1, left - 1)


def draw(view: View, length: int, count: int, at: Callable[[int], T]) -> list[T]:
    """Return random elements for a read's reply; CommandError if they are too large for it.

    `at` returns the element at a rank. `length` and `count` are as in `Chance.ranks`.
    """
    check_reply_count(-count if length else 0)
    ranks = Chance.of_read(view).ranks(length, count)
    # Unless elements repeat often, read each drawn element from the tree.
    if not 0 < length * _REPEATS <= -count:
        return for_reply(view, map(at, ranks))
    # Read each element once. `within_reply` subtracts its size from `reply_bytes`, the room that is
    # left in the reply, so the difference tells that size. The room is set right at the end.
    sized: list[tuple[T, int]] = []
    room_bytes = left_bytes = view.roots.reply_bytes
    for element in within_reply(view, map(at, range(length))):
        sized.append((element, left_bytes - view.roots.reply_bytes))
        left_bytes = view.roots.reply_bytes
    least_bytes = min(size_bytes for _, size_bytes in paced(view, sized))
    # Charge the smallest size for all draws at once, so that a hopeless command fails early.
    room_bytes -= least_bytes * -count
    drawn: list[T] = []
    for rank in paced(view, ranks if room_bytes >= 0 else ()):
        element, size_bytes = sized[rank]
        drawn.append(element)
        room_bytes -= size_bytes - least_bytes
    if room_bytes < 0:
        raise CommandError(REPLY_TOO_LARGE)
    view.roots.reply_bytes = room_bytes
    return drawn
