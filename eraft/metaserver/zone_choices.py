"""The value of `leader-zones`: choices of zones, the best one first, as in `east,north/west`.

The separator is no character of a name, and means nothing to a shell.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from eraft import limits
from eraft.metaserver.setting_values import InvalidValue, names, split_names

SEPARATOR: Final = b"/"


def read(value: bytes) -> bytes:
    """Return an argument of CONFIG SET as CONFIG GET shows it; raise InvalidValue."""
    choices = [names(it) for it in value.split(SEPARATOR, limits.SETTING_NAMES)]
    if len(choices) > 1 and not all(choices):
        raise InvalidValue(b"each choice needs a zone, as in east/west")
    every = b",".join(choices)
    if names(every) != every:
        raise InvalidValue(b"a zone can be in only one choice")
    return SEPARATOR.join(choices)


@lru_cache(maxsize=1)
def ranks(value: str) -> Mapping[str, int]:
    """Return the zones in a value that `read` has read, each with its choice; the first is 0."""
    choices = enumerate(value.split(SEPARATOR.decode()))
    return {zone: rank for rank, choice in choices for zone in split_names(choice)}
