"""The reasons why a source may lack keys or writes, and the flags that accept them."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable
from enum import StrEnum
from typing import NamedTuple

from eraft.errors import EraftError
from eraft.tools.terminal import progress_line


class Waiver(StrEnum):
    """A flag with which an import goes on despite a flaw."""

    PARTIAL = "--allow-partial"
    STALE = "--allow-stale"
    INEXACT = "--allow-inexact"


class Flaw(NamedTuple):
    """One fact about a source, and its remedy."""

    waiver: Waiver | None
    """None for a flaw that gets only a warning."""
    what: str
    advice: str

    def refuses(self, waivers: Collection[Waiver]) -> bool:
        """Return whether this stops an import that has these flags."""
        return self.waiver is not None and self.waiver not in waivers


def enforce(flaws: Iterable[Flaw], waivers: Collection[Waiver], refusal: type[EraftError]) -> None:
    """Raise `refusal` for the flaws that the flags do not accept, or else warn of each flaw."""
    found = list(flaws)
    if refusing := [it for it in found if it.refuses(waivers)]:
        reasons = ".\n  ".join(f"{it.what}: {it.advice}" for it in refusing)
        flags = " ".join(sorted({str(it.waiver) for it in refusing}))
        raise refusal(f"{reasons}.\n  To import this source as it is, add {flags}")
    for flaw in found:
        warn(f"{flaw.what}: {flaw.advice}" if flaw.waiver is None else flaw.what)


def warn(text: str) -> None:
    """Print a line on standard error."""
    progress_line.clear()
    print(f"eraft: {text}", file=sys.stderr)
