"""The reader of callgrind's dumps, without compression of names and positions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple


class Context(NamedTuple):
    """A function in one chain of calls."""

    binary: str
    stack: tuple[str, ...]
    """The function's symbol, then that of its caller, and so on."""


def read(lines: Iterable[str]) -> Counter[Context]:
    """Return the instructions of each context, without those of the functions that it calls."""
    costs: Counter[Context] = Counter()
    binary, context = "", Context("", ())
    lines = iter(lines)
    for line in lines:
        if line[:1].isdigit():
            costs[context] += sum(map(int, line.split()[1:]))  # a cost of 0 may be left out
        elif line.startswith("calls="):
            next(lines)  # the inclusive cost of the call
        elif line.startswith("ob="):
            binary = line[3:].rstrip()
        elif line.startswith("fn="):
            context = Context(binary, tuple(line[3:].rstrip().split("'")))
    return costs
