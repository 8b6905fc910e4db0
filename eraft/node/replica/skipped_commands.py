"""The setting `skip_commands`: logged commands that an operator has replaced by an error."""

import re
from typing import Final, NamedTuple

from eraft.errors import ConfigError

_POSITION: Final = re.compile(":".join(["([1-9][0-9]{0,18})"] * 3))
"""Indexes and numbers count from 1, and group 0 is the metaserver, which has no such commands."""


class Position(NamedTuple):
    """A command in the log of a group, as `eraft log show` numbers it."""

    gid: int
    entry_index: int
    number: int

    def __str__(self) -> str:
        return ":".join(map(str, self))


def parse(text: str, where: str = "skip_commands") -> list[Position]:
    """Return the positions in the setting; ConfigError names `where` if one is malformed."""
    positions = []
    for word in filter(None, map(str.strip, text.split(","))):
        found = _POSITION.fullmatch(word)
        if found is None:
            raise ConfigError(f"{where}: {word!r} is not GROUP:INDEX:NUMBER, such as 1:5012:3")
        positions.append(Position(*map(int, found.groups())))
    return positions
