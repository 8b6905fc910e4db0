"""Where the keys of a command are, from the tokens of its syntax line.

COMMAND tells that to the clients of a cluster, which choose a node by the keys.
"""

import re
from collections.abc import Iterator
from itertools import takewhile
from typing import Literal, NamedTuple


class MovableKeys(NamedTuple):
    """Keys whose positions depend on other arguments."""

    kind: Literal["keynum", "keyword", "unknown"]
    """They follow their number, or a keyword, or only the command can tell them."""
    position: int = 0
    """The index of the number, or the lowest one that the keyword can have."""
    keyword: str = ""
    lists: int = 1
    """The number of lists of equal length behind the keyword; the first one has the keys."""
    step: int = 1
    """From one key to the next, behind their number."""


def names_key(name: str) -> bool:
    """Whether an argument of this name is a key."""
    return name.startswith("key") or name.endswith("key") or name in ("source", "destination")


def leading_keys(tokens: list[str], start: int) -> tuple[int, int, int]:
    """Return first key, last key and step of the keys that begin at `start`; all 0 without any."""
    end = start + len(list(takewhile(names_key, tokens[start:])))
    if end == start:
        return 0, 0, 0
    if tokens[end : end + 1] == ["[key ...]"]:
        return start, end - len(tokens), 1
    return start, end - 1, 1


def movable_keys(tokens: list[str], start: int) -> Iterator[MovableKeys]:
    """Yield the movable keys among the tokens from `start` on."""
    index = start
    for at, token in enumerate(tokens[start:], start):
        rest = tokens[at + 1 :]
        if token.partition(":")[0] == "numkeys":
            required = [it[0] for it in rest].index("[")  # none, if the keys are optional
            yield MovableKeys("keynum", index, step=required or 1)
        elif token.isalpha() and token.isupper() and rest and names_key(rest[0]):
            yield MovableKeys("keyword", index, token, sum(it[0] != "[" for it in rest))
        elif re.match(r"\[(STORE destination|BY pattern)", token):  # a pattern can stand for keys
            yield MovableKeys("unknown")
        index += token[0] != "["
