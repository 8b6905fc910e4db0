"""The syntax of the setting `skip_commands`.

If a logged command makes every replica fail, an operator can name it in this setting. The replicas
then execute an error in its place (`skipping.py`). The setting is a list of GROUP:INDEX:NUMBER,
separated by commas. The archive's tools take the same list.
"""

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
