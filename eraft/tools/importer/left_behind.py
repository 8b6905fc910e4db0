"""The data of a source that an import does not bring, and the next step for each kind."""

from __future__ import annotations

import os
import tempfile
from collections import Counter
from typing import Final, NamedTuple, TextIO

from eraft.quoting import counted, quoted, shown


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
CONFLICT: Final = Reason(
    "for which the cluster has another value",
    "the cluster's value is kept; to get the source's, delete the key and import with --merge",
)
UNSERVED: Final = Reason(
    "in slots that their node does not serve", "repair the Redis Cluster, and import again"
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


class ReportFile:
    """The list of all that stays behind: database, key and reason, separated by tabs.

    Without a path it is a new temporary file, which is made for the first line.
    """

    def __init__(self, path: str = "") -> None:
        self.path = path
        self._file: TextIO | None = None
        if path:  # a wrong path shows before any effect
            self._open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600))

    def _open(self, descriptor: int) -> TextIO:
        self._file = open(descriptor, "w", encoding="utf-8")  # noqa: SIM115
        return self._file

    def add(self, *columns: object) -> None:
        """Write a line."""
        file = self._file
        if file is None:
            descriptor, self.path = tempfile.mkstemp(".tsv", "eraft-not-imported-")
            file = self._open(descriptor)
        print(*columns, sep="\t", file=file)

    def close(self) -> None:
        """Write what is buffered."""
        if self._file is not None:
            self._file.close()


class LeftBehind:
    """The report at the end of an import."""

    def __init__(self) -> None:
        self.file: ReportFile | None = None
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
        self._counts[reason] += 1
        if self.file is not None:
            self.file.add(database, quoted(key), f"a key {reason.keys}")
        self._examples.setdefault(reason, f", such as {shown(key)} in database {database}")

    def finish(self) -> None:
        """Add to the file all but the single keys, which it has already."""
        if self.file is not None:
            for reason, count in self._counts.items():
                if reason not in self._examples:
                    self.file.add("-", "-", f"{counted(count, 'key')} {reason.keys}")
            for note in sorted(self.notes):
                self.file.add("-", "-", note)

    def lines(self) -> list[str]:
        """Return each kind in words, [] if the import is complete."""
        return [
            f"{counted(count, 'key')} {why.keys}{self._examples.get(why, '')}: {why.advice}"
            for why, count in self._counts.items()
        ] + sorted(self.notes)
