"""The positions of a command's keys, derived from the tokens of its syntax line.

COMMAND reports them to cluster clients, which choose a node by the keys. `grammar.py` uses them
too.
"""

import re
from collections.abc import Iterator
from itertools import takewhile
from typing import Literal, NamedTuple


class MovableKeys(NamedTuple):
    """Keys whose positions depend on other arguments."""

    kind: Literal["keynum", "keyword", "unknown"]
    """`keynum` keys follow their count, and `keyword` keys a keyword. Only the command itself can
    find `unknown` keys."""
    position: int = 0
    """The index of the count, or the lowest index that the keyword can have."""
    keyword: str = ""
    lists: int = 1
    """The number of lists of equal length behind the keyword; the first one has the keys."""
    step: int = 1
    """The distance from one `keynum` key to the next."""


def names_key(name: str) -> bool:
    """Whether an argument of this name is a key."""
    return name.startswith("key") or name.endswith("key") or name in ("source", "destination")


def leading_keys(tokens: list[str], start: int) -> tuple[int, int, int]:
    """Return first key, last key and step of the keys that begin at `start`; all 0 without any."""
    end = start + len(list(takewhile(names_key, tokens[start:])))
    if end == start:
        return 0, 0, 0
    if tokens[end : end + 1] == ["[key ...]"]:
        # The keys repeat, so the last one counts from the end, as a negative index.
        return start, end - len(tokens), 1
    return start, end - 1, 1


def movable_keys(tokens: list[str], start: int) -> Iterator[MovableKeys]:
    """Yield the movable keys among the tokens from `start` on.

    `index` below is the position of a token's argument in a command without optional parts.
    """
    index = start
    for at, token in enumerate(tokens[start:], start):
        rest = tokens[at + 1 :]
        if token.partition(":")[0] == "numkeys":
            # The number of arguments that repeat with each key; 0 if the keys are optional.
            required = [it[0] for it in rest].index("[")
            yield MovableKeys("keynum", index, step=required or 1)
        elif token.isalpha() and token.isupper() and rest and names_key(rest[0]):
            yield MovableKeys("keyword", index, token, sum(it[0] != "[" for it in rest))
        elif re.match(r"\[(STORE destination|BY pattern)", token):  # a pattern can stand for keys
            yield MovableKeys("unknown")
        if not token.startswith("["):
            index += 1
