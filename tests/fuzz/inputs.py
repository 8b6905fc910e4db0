"""Inputs of fuzz targets: their division into steps, and their mutation by tokens."""

import random
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, TypeVar

Action = TypeVar("Action")

SEPARATOR: Final = b"|~"
INPUT_BYTES: Final = 2048
"""The max size of a mutated input."""

_TOKEN: Final = re.compile(rb"\|~.|'[^'\n]*'|-?\d+(?:\.\d+)?(?:e\d+)?|[A-Za-z_][\w.]*|.", re.DOTALL)
_LENGTHS: Final = 0, 0, 0, 1, 31, 32, 33, 63, 64, 65, 127, 128, 129, 255, 256, 257
_NUMBERS: Final = [
    b"%d" % (sign * (2**bits + step))
    for bits in (0, 3, 5, 8, 13, 16, 23, 31, 32, 53, 63, 64)
    for step in (-1, 0, 1)
    for sign in (1, -1)
]


@dataclass(frozen=True)
class Target:
    """A parser under test, with examples of its input."""

    check: Callable[[bytes], None]
    """Feeds an input to both twins. Raises if they differ, or if one fails in an undeclared way."""
    seeds: Sequence[bytes]
    mutations: int = 2000
    """How many mutations of the seeds `make test-system` checks."""

    @cached_property
    def _tokens_by_class(self) -> dict[str, list[bytes]]:
        tokens = {token for seed in self.seeds for token in _TOKEN.findall(seed)}
        found: dict[str, list[bytes]] = {}
        for token in sorted({*tokens, *_NUMBERS}):
            found.setdefault(_class_of(token), []).append(token)
        return found

    def mutate(self, data: bytes, rng: random.Random) -> bytes:
        """Return a variant of an input. Most changes keep its syntax, unlike those of libFuzzer."""
        tokens = _TOKEN.findall(data) or [b" "]
        for _ in range(rng.randint(1, 3)):
            index = rng.randrange(len(tokens))
            run = slice(index, index + rng.choice((1, 1, 2, 4, 8)))
            match rng.randrange(12):
                case 0:
                    tokens[run] = [b""]
                case 1:
                    tokens[run] *= rng.choice((2, 3, 20, 70))
                case 2:
                    tokens[index] = rng.randbytes(1)
                case 3:
                    other = _TOKEN.findall(rng.choice(self.seeds))
                    tokens[index:index] = other[rng.randrange(len(other)) :][: rng.randint(1, 20)]
                case 4 if tokens[index].isdigit() and len(tokens[index]) < 30:
                    tokens[index] = b"%d" % (int(tokens[index]) + rng.randint(-30, 30))
                case 5:
                    tokens[index] = b"x" * rng.choice(_LENGTHS)
                case _:
                    similar = self._tokens_by_class.get(_class_of(tokens[index]), [b""])
                    tokens[index] = rng.choice(similar)
        return b"".join(tokens)[:INPUT_BYTES]


def _class_of(token: bytes) -> str:
    """Return the class of the tokens that can stand in the place of this one."""
    if token.startswith(SEPARATOR):
        return "step"
    if token[-1:].isdigit() and not token[:1].isalpha():
        return "number"
    if len(token) > 1 and token.startswith(b"'"):
        return "string"
    if token[:1].isalpha():
        return "function" if b"." in token else "upper" if token.isupper() else "lower"
    return f"byte {token!r}" if token in b" ,()" else "byte"


def steps(data: bytes, actions: Mapping[bytes, Action]) -> Iterator[tuple[Action, bytes]]:
    """Yield action and argument of each step: SEPARATOR, the letter of an action, its argument."""
    for step in data.split(SEPARATOR):
        if step[:1] in actions:
            yield actions[step[:1]], step[1:]


def number(argument: bytes) -> int:
    """Return the first decimal number in an argument, 0 if it has none."""
    match = re.search(rb"\d{1,20}", argument)
    return int(match[0]) if match else 0
