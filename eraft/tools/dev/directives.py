"""Directives of Redis's configuration, and the report of what becomes of them."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from typing import Final

from eraft.errors import ConfigError
from eraft.quoting import shown

COMMAND_LINE: Final = "command line"
_SHOWN_REFUSALS: Final = 20


@dataclass(slots=True, frozen=True)
class Directive:
    """A line of a redis.conf, or a flag with its values."""

    name: str
    """In lower case."""
    values: tuple[bytes, ...] = field(repr=False)
    """They may be passwords, so `repr` leaves them out."""
    where: str = COMMAND_LINE
    """The file and the line, for messages."""

    @property
    def text(self) -> str:
        """The first value, as a path or a word."""
        return os.fsdecode(self.values[0])


def directive_of(words: list[bytes], where: str) -> Directive:
    """Return the directive that consists of these words."""
    name = words[0].lower()
    is_plain = name.isascii() and name.decode().isprintable()
    return Directive(name.decode() if is_plain else shown(name), tuple(words[1:]), where)


class Report:
    """Collects refusals and remarks, so that a user sees all of them at once."""

    def __init__(self) -> None:
        self._refusals: list[str] = []
        self._remarks: dict[str, dict[str, None]] = {}
        """By reason, the names of its directives."""

    def refuse(self, directive: Directive, why: str) -> None:
        """Prevent the start. `why` says how to mend the directive, and must show no password."""
        self.refuse_at(directive.where, f"{directive.name}: {why}")

    def refuse_at(self, where: str, why: str) -> None:
        """Prevent the start because of a line that is no directive."""
        self._refusals.append(f"{where}: {why}")

    def remark(self, name: str, why: str) -> None:
        """Note that a directive is accepted, but does not have the effect that it has in Redis."""
        self._remarks.setdefault(why, {})[name] = None

    @property
    def remarks(self) -> list[str]:
        """One line for each reason."""
        return [f"{why} ({', '.join(names)})" for why, names in self._remarks.items()]

    def check(self, heading: str = "cannot start, because of these settings:") -> None:
        """Raise ConfigError if anything is refused."""
        if not self._refusals:
            return
        lines = self._refusals[:_SHOWN_REFUSALS]
        if more := len(self._refusals) - len(lines):
            lines.append(f"and {more} more")
        raise ConfigError("\n  ".join([heading, *lines]))
