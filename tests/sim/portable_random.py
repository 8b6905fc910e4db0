"""Random numbers that are the same with every Python version.

Python promises that only for `random.random()`, so all other draws are made from it.
"""

from collections.abc import MutableSequence, Sequence
from random import Random
from typing import Any


class PortableRandom(Random):
    """A `Random` that makes all draws that eraft and the simulator use from `random()`."""

    def getrandbits(self, k: int) -> int:
        value = 0
        for _ in range(0, k, 32):
            value = value << 32 | int(self.random() * (1 << 32))
        return value & ((1 << k) - 1)

    def randrange(self, start: int, stop: int | None = None, step: int = 1) -> int:
        if stop is None:
            start, stop = 0, start
        return start + step * int(self.random() * len(range(start, stop, step)))

    def randint(self, a: int, b: int) -> int:
        return a + int(self.random() * (b - a + 1))

    def choice(self, seq: Sequence[Any]) -> Any:
        return seq[int(self.random() * len(seq))]

    def shuffle(self, x: MutableSequence[Any]) -> None:
        for index in range(len(x) - 1, 0, -1):
            other = int(self.random() * (index + 1))
            x[index], x[other] = x[other], x[index]

    def sample(self, population: Sequence[Any], k: int, *, counts: Any = None) -> list[Any]:
        pool = list(population)
        self.shuffle(pool)
        return pool[:k]

    def within(self, bounds: tuple[int, int]) -> int:
        """Return a whole number between the bounds, both included."""
        low, high = bounds
        return low if low == high else low + int(self.random() * (high - low + 1))
