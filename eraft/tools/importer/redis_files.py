"""The kinds of Redis's data files, and the search for them in a directory.

Files are told apart by their content, because people copy and rename them. From Redis 7 on, an
append-only file (here also *log*) has several *parts*: a base and increments, which a manifest
lists.
"""

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Iterable
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from eraft._impl import inline_commands
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.importer.rdb import records

_MANIFEST_BYTES: Final = 1024 * 1024
_MANIFEST: Final = re.compile(rb"(\s*#.*\n)*\s*(file|seq|type) +\S", re.IGNORECASE)
_COMMANDS: Final = re.compile(
    rb"#TS:\d+\r\n|\*\d\r\n\$\d\r\n(SELECT|MULTI|FUNCTION)\r\n", re.IGNORECASE
)
"""The start of an append-only file without a snapshot. No export of eraft starts so."""
_PART: Final = re.compile(r"\.\d+\.(base\.rdb|base\.aof|incr\.aof)$")
_INCREMENT: Final = re.compile(r"(.*)\.(\d+)\.incr\.aof")
_USUAL_DIRECTORY: Final = "appendonlydir"


class Kind(Enum):
    """The content of a file."""

    DUMP = auto()
    BASE = auto()
    """A snapshot that Redis has written as the first part of an append-only file."""
    COMMANDS = auto()
    """Writes, which may follow a snapshot."""
    MANIFEST = auto()


_BY_SUFFIX: Final = {".rdb": Kind.DUMP, ".aof": Kind.COMMANDS, ".manifest": Kind.MANIFEST}
"""The kind of a file whose content cannot be recognized. It must not be skipped in silence."""


def kind_by_head(head: bytes) -> Kind | None:
    """Return what the first bytes of a file tell, None if it is not a file of Redis."""
    if records.is_rdb(head):
        if records.PREAMBLE in head:
            return Kind.COMMANDS
        return Kind.BASE if records.BASE in head else Kind.DUMP
    if _COMMANDS.match(head):
        return Kind.COMMANDS
    return Kind.MANIFEST if _MANIFEST.match(head.removeprefix(codecs.BOM_UTF8)) else None


def kind_of(file: BinaryIO) -> Kind | None:
    """Return the kind of a file that can seek.

    Redis takes a dump that was renamed for its append-only file, and appends writes to it.
    """
    kind = kind_by_head(os.pread(file.fileno(), records.FIELDS_BYTES, 0))
    if kind in (Kind.DUMP, Kind.BASE):
        start = max(os.fstat(file.fileno()).st_size - records.END_BYTES, 0)
        tail = os.pread(file.fileno(), records.END_BYTES, start)
        if tail.endswith(b"\r\n") and not records.is_end(tail):
            return Kind.COMMANDS
    return kind


def kind_at(path: Path) -> Kind | None:
    """Return the kind of a directory's entry. Files that Redis is still writing have none."""
    kind = None
    with suppress(OSError):
        if not path.name.startswith(("temp-", ".")) and path.is_file() and path.stat().st_size:
            kind = _BY_SUFFIX.get(path.suffix)
            with path.open("rb") as file:
                kind = kind_of(file) or kind
    return kind


class Found(NamedTuple):
    """The data in a directory."""

    logs: list[Path]
    """The manifests of append-only files, or else single files, or else a directory of parts."""
    dumps: list[Path]


def find(directory: Path) -> Found:
    """Return the data in Redis's `dir` or `appendonlydir`. As in Redis, manifests come first."""
    kinds = {it: kind_at(it) for it in _entries(directory)}

    def of(*wanted: Kind) -> list[Path]:
        return [path for path, kind in kinds.items() if kind in wanted]

    manifests = of(Kind.MANIFEST)
    below = directory / _USUAL_DIRECTORY
    nested = sorted({*_entries(below), *directory.glob("*/*.manifest")})
    logs = manifests or [it for it in nested if kind_at(it) is Kind.MANIFEST]
    if not logs:
        # If there are parts but no manifest, their directory is returned, for the error message.
        singles = of(Kind.COMMANDS, Kind.BASE)
        has_parts = len(singles) > 1 and any(_PART.search(it.name) for it in singles)
        is_unlisted = _entries(below) or (os.path.isdir(below) and not os.access(below, os.R_OK))
        logs = [directory] if has_parts else singles or ([below] if is_unlisted else [])
    parts = _all_listed(manifests)
    return Found(logs, [it for it in of(Kind.DUMP) if it not in parts])


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir())
    except OSError:
        return []


def is_part(path: Path, kind: Kind) -> bool:
    """Return whether a file is a part of an append-only file that has a manifest.

    A manifest beside it may list it. A file of commands also counts if it has the name of a part.
    """
    if kind is Kind.COMMANDS and _PART.search(path.name):
        return True
    return path in _all_listed(it for it in _entries(path.parent) if kind_at(it) is Kind.MANIFEST)


def _all_listed(manifests: Iterable[Path]) -> set[Path]:
    found: set[Path] = set()
    for manifest in manifests:
        with suppress(OSError, Damaged):
            found.update(listed(manifest))
    return found


def unlisted(manifest: Path) -> list[Path]:
    """Return the increments beside a manifest that have writes, and follow all that it lists."""
    parts = listed(manifest)
    stem = _PART.sub("", parts[0].name)

    def number(path: Path) -> int:
        found = _INCREMENT.fullmatch(path.name)
        return int(found[2]) if found and found[1] == stem else 0

    last = max(map(number, parts))
    return [it for it in _entries(manifest.parent) if number(it) > last and it.stat().st_size]


def listed(manifest: Path) -> list[Path]:
    """Return the base and the increments that a manifest lists, in their order."""
    with manifest.open("rb") as file:
        # The names of files are bytes in any encoding, so the text is not decoded.
        text = file.read(_MANIFEST_BYTES).removeprefix(codecs.BOM_UTF8)
    if b"\0" in text:
        raise Damaged(f"{manifest} has null characters, as UTF-16 has: save it as UTF-8")
    parts: list[tuple[bytes, int, Path]] = []
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith(b"#"):
            continue
        words = inline_commands.split(line) or []
        fields = {name.lower(): it for name, it in zip(words[::2], words[1::2], strict=False)}
        name, kind, seq = (fields.get(it, b"") for it in (b"file", b"type", b"seq"))
        if not name or b"/" in name or kind not in (b"b", b"h", b"i") or not seq.isdigit():
            raise Damaged(f"{manifest}: line {number} is not `file NAME seq NUMBER type b|h|i`")
        # The types are base, history and increment. A rewrite has replaced the history files.
        if kind != b"h":
            parts.append((kind, int(seq), manifest.parent / os.fsdecode(name)))
    if not parts or [kind for kind, _, _ in parts].count(b"b") > 1 or len({*parts}) < len(parts):
        raise Damaged(f"{manifest} is invalid: it lists no file, two base files, or a file twice")
    return [path for _, _, path in sorted(parts)]
