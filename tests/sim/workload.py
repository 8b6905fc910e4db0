"""What the clients of a seed do: which commands, on which keys, how many and how often."""

from __future__ import annotations

from tests.sim.clients import Histories
from tests.sim.portable_random import PortableRandom

HURRY_FACTOR = 8
"""By this factor clients send faster if they have done too little when the time is over."""

TEXTS = ("SET", "SET", "SET", "GET", "GET", "GET", "APPEND", "APPEND", "GETRANGE", "GETSET")
CONDITIONS = ("SETNX", "SETNX", "SETXX", "DEL")
LIFETIMES = ("SETPX", "SETPX", "SETPX", "PERSIST", "GET")
NUMBERS = ("INCR", "INCR", "GET")
PAIRS = ("SET", "SET", "SETNX", "GET", "GET", "DEL")
ANY = ("ANY",)
"""The commands for each kind of key; some of them only in some seeds."""
FLUSHES = {"FLUSHALL": 0.02, "FLUSHDB": 0.04, "FLUSHSOME": 0.04}
"""The probability that a pipeline flushes keys, in seeds with flushes: of all keys, or of some."""
LARGE_BYTES = 2000
SMALL_LIMITS = {
    "REPLY_PIECE_BYTES": LARGE_BYTES,
    "ROWS_FETCHED_BYTES": LARGE_BYTES,
    "CHEAP_WRITE_BYTES": LARGE_BYTES // 2,
    "EXPENSIVE_WRITE_BYTES": LARGE_BYTES,
    "APPLY_WORK_BYTES": LARGE_BYTES // 2,
    "READ_WORK_BYTES": 4 * LARGE_BYTES,
    "LARGE_READ_BYTES": LARGE_BYTES,
}
"""The limits in seeds with large values: a value of a thousand bytes is large then."""


class Workload:
    """The choices of one seed. Some commands come only in some seeds, as with the faults."""

    def __init__(self, rng: PortableRandom, histories: Histories, flush: str) -> None:
        """Choose. `flush` is the command that deletes keys of all kinds, in some seeds."""
        self._rng = rng
        self._histories = histories
        self._reads = rng.choice((0.2, 0.5))
        self.early_reads = rng.choice((0.0, 0.7))
        """The probability that some clients read from a node as soon as it leads."""
        self._think_us = rng.choice((250_000, 400_000))
        self._pipelines = rng.choice(((1,), (1, 1, 2, 3, 6)))
        texts = TEXTS + rng.choice(((), CONDITIONS)) + rng.choice(((), LIFETIMES))
        self._flushes = FLUSHES[flush] if rng.random() < 0.2 else 0.0
        self.flush = flush if self._flushes else ""
        """The operation that a FLUSHALL is, "" in seeds without flushes."""
        # Increments that restart after a flush are slow to check.
        numbers = PAIRS if self._flushes else NUMBERS
        self.counts = not self._flushes
        """Whether numbers are only incremented."""
        self._commands = [
            *((key, texts) for key in histories.texts),
            *((key, numbers) for key in histories.numbers),
            *((key, PAIRS) for key in histories.pairs),
            *((key, ANY) for key in histories.others),
        ]
        self.large = rng.choice((False, False, False, True))
        """Whether replies are large for the node's limits (`SMALL_LIMITS`), and clients slow."""
        self.read_bytes = 0
        """How much a client reads at a time; 0 for everything."""
        if self.large:
            histories.paddings = (0, LARGE_BYTES // 2)
            self.read_bytes = rng.choice((0, LARGE_BYTES // 2))
            self._pipelines = (1, 3, 12)
            self._think_us *= 3  # the pipelines are three times as long
            self._reads = 0.7

    def hurry(self, factor: int = HURRY_FACTOR) -> None:
        """Let clients send faster from now on."""
        self._think_us //= factor

    def pause_us(self) -> int:
        """Return the time until a client sends again."""
        return self._rng.within((self._think_us // 10, 2 * self._think_us))

    def reads_only(self) -> bool:
        """Choose whether a client that may write only reads now."""
        return self._rng.random() < self._reads

    def pipeline(self, reads_only: bool) -> list[tuple[str, bytes]]:
        """Return some commands, each a name and a key."""
        rng = self._rng
        if not reads_only and rng.random() < self._flushes:
            return [(self.flush, b"")]
        found = []
        for _ in range(rng.choice(self._pipelines)):
            key, names = rng.choice(self._commands)
            found.append((self.read_of(key) if reads_only else rng.choice(names), key))
        return found

    def read_of(self, key: bytes) -> str:
        """Return the command that reads a key."""
        return "READ" if key in self._histories.others else "GET"

    def write_of(self, key: bytes) -> str:
        """Return a command that writes a key whatever there is."""
        if key in self._histories.others:
            return "ANY"
        return "INCR" if key in self._histories.numbers and not self._flushes else "SET"
