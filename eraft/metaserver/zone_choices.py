"""The parser of the setting `leader-zones`, which names the preferred zones for leaders.

The value is a list of *choices*, the best one first, and each choice has one or more zones. So
`east,north/west` prefers east and north equally, and falls back on west. The separator is `/`,
because no name can contain it, and a shell does not interpret it. `node/routing/leader_zones.py`
looks zones up in `ranks`.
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
    # `names` drops repeated names, so its result differs if a zone is there twice.
    if names(every) != every:
        raise InvalidValue(b"a zone can be in only one choice")
    return SEPARATOR.join(choices)


@lru_cache(maxsize=1)
def ranks(value: str) -> Mapping[str, int]:
    """Return the rank of each zone in a checked value. The zones of the best choice have 0."""
    choices = enumerate(value.split(SEPARATOR.decode()))
    return {zone: rank for rank, choice in choices for zone in split_names(choice)}
