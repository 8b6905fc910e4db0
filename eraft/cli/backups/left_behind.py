"""The data of a source that an import does not bring, and the next step for each kind."""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from eraft.cli.backups.command_reader import shown


class Reason(NamedTuple):
    """Why keys stay behind."""

    keys: str
    """The words after the number of keys, as in "3 keys of type array"."""
    advice: str


FIELD_TTLS: Final = Reason(
    "with hash fields that expire", "run `eraft upgrade finish`, and import again"
)
TOO_LARGE: Final = Reason(
    "with a name, value or element beyond eraft's limits",
    "split them in the source, or see `value_size_bytes`",
)
PRODUCER_IDS: Final = (
    "the ids of XADD IDMP: their streams are imported, but producers need ERAFT.ONCE here"
)


def of_type(name: str) -> Reason:
    """Return the reason for keys of a module, or of another type that eraft lacks."""
    return Reason(f"of type {name}", "eraft lacks that type, so convert them or keep them in Redis")


class Unsupported(Exception):
    """A key that eraft cannot hold. The import goes on with the next one."""

    def __init__(self, reason: Reason) -> None:
        self.reason = reason


class LeftBehind:
    """The report at the end of an import."""

    def __init__(self) -> None:
        self.notes: set[str] = set()
        """Remarks about anything but whole keys."""
        self._counts: Counter[Reason] = Counter()
        self._examples: dict[Reason, str] = {}

    def add(self, reason: Reason, count: int) -> None:
        """Count keys whose names do not matter."""
        if count:
            self._counts[reason] += count

    def add_key(self, reason: Reason, database: int, key: bytes) -> None:
        """Count a key; the first one of each reason is named."""
        self.add(reason, 1)
        self._examples.setdefault(reason, f", such as {shown(key)} in database {database}")

    def lines(self) -> list[str]:
        """Return each kind in words, [] if the import is complete."""
        return [
            f"{count} keys {reason.keys}{self._examples.get(reason, '')}: {reason.advice}"
            for reason, count in self._counts.items()
        ] + sorted(self.notes)
