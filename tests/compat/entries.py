"""Entries of the log with the digest of a replica that has applied them, as lines of JSON."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

import orjson

RELEASES = Path(__file__).parent / "releases"


class Entry(NamedTuple):
    """What a release has logged, and the digest that its own code then had."""

    group: str
    """Entries of one group follow each other from an empty state on."""
    time_ms: int
    commands: list[list[bytes]]
    digest: int


def write(path: Path, entries: Iterable[Entry]) -> None:
    lines = []
    for entry in entries:
        commands = [[arg.decode("latin-1") for arg in args] for args in entry.commands]
        lines.append(orjson.dumps(tuple(entry._replace(commands=commands))))
    path.write_bytes(b"".join(line + b"\n" for line in lines))


def read(path: Path) -> dict[str, list[Entry]]:
    """Return the entries of each group."""
    return by_group(map(_parse, path.read_bytes().splitlines()))


def _parse(line: bytes) -> Entry:
    entry = Entry(*orjson.loads(line))
    commands = [[arg.encode("latin-1") for arg in args] for args in entry.commands]
    return entry._replace(commands=commands)


def by_group(entries: Iterable[Entry]) -> dict[str, list[Entry]]:
    groups: dict[str, list[Entry]] = {}
    for entry in entries:
        groups.setdefault(entry.group, []).append(entry)
    return groups


def text(commands: Sequence[Sequence[bytes]]) -> str:
    """Return the commands for a message, without the rest of long arguments."""
    return "; ".join(" ".join(repr(arg[:80])[2:-1] for arg in args) for args in commands)
