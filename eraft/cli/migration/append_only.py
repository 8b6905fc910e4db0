"""Import of Redis's append-only files: a manifest with its parts, or the single file before 7.0."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from eraft._impl import inline_commands
from eraft.cli.backups.command_reader import Damaged
from eraft.cli.backups.meter import Meter
from eraft.cli.files import text_files
from eraft.cli.migration.rdb import loading, records
from eraft.cli.migration.replay.command_stream import CommandStream
from eraft.cli.migration.replay.replayer import Replayer
from eraft.errors import ConfigError, ProtocolError

_MANIFEST: Final = ".manifest"
_MANIFEST_BYTES: Final = 1024 * 1024
_PART: Final = re.compile(r"\.\d+\.(base\.rdb|base\.aof|incr\.aof)$")
_BEGINS: Final = re.compile(rb"(#TS:\d+\r\n)?\*2\r\n\$6\r\nSELECT\r\n|#TS:\d+\r\n")
_REPAIR: Final = "copy it again, or repair it with `redis-check-aof --fix`, which truncates it"


class Part(NamedTuple):
    """An open file, and its name for messages."""

    file: BinaryIO
    name: str


class _Checked(NamedTuple):
    snapshot: records.Layout | None
    commands: range
    """Their offsets. A server may append further ones meanwhile."""


def locate(directory: Path) -> Path:
    """Return the manifest or the single file in Redis's `appendonlydir`, or in its `dir`."""
    for pattern in (f"*{_MANIFEST}", f"*/*.aof{_MANIFEST}", "*.aof"):
        found = sorted(it for it in directory.glob(pattern) if not it.name.startswith("temp-"))
        if any(_PART.search(it.name) for it in found):
            raise Damaged(f"{directory} has parts of an append-only file, but no manifest of them")
        if len(found) > 1:
            raise ConfigError(f"name one of these: {', '.join(map(str, found))}")
        if found:
            return found[0]
    hint = "name the dump.rdb in it; " if (directory / "dump.rdb").exists() else ""
    raise ConfigError(
        f"{directory} is a directory without an append-only file;"
        f" {hint}for a backup: eraft backup restore"
    )


def is_manifest(name: str) -> bool:
    """Return whether a file lists the parts of an append-only file."""
    return name.endswith(_MANIFEST)


def is_single_file(name: str, head: bytes) -> bool:
    """Return whether a file is a whole append-only file; Damaged if it is only a part of one."""
    if _PART.search(name) or (records.is_rdb(head) and records.BASE in head):
        raise Damaged(
            f"{name} is only a part of an append-only file: name its directory, or the manifest"
        )
    return records.PREAMBLE in head if records.is_rdb(head) else bool(_BEGINS.match(head))


def open_parts(manifest: Path, stack: ExitStack) -> list[Part]:
    """Open the base and the increments that a manifest lists, in their order."""
    with manifest.open("rb") as file:
        lines = text_files.as_utf8(file.read(_MANIFEST_BYTES)).splitlines()
    listed: list[tuple[bytes, int, Path]] = []
    for number, line in enumerate(lines, 1):
        if not line.strip() or line.startswith(b"#"):
            continue
        words = inline_commands.split(line) or []
        fields = {name.lower(): it for name, it in zip(words[::2], words[1::2], strict=False)}
        name, kind, seq = (fields.get(it, b"") for it in (b"file", b"type", b"seq"))
        if not name or b"/" in name or kind not in (b"b", b"h", b"i") or not seq.isdigit():
            raise Damaged(f"{manifest}: line {number} is not `file NAME seq NUMBER type b|h|i`")
        if kind != b"h":
            listed.append((kind, int(seq), manifest.with_name(os.fsdecode(name))))
    if not listed or [it[0] for it in listed].count(b"b") > 1 or len({*listed}) < len(listed):
        raise Damaged(f"{manifest} is invalid: it lists no file, two base files, or a file twice")
    try:
        return [Part(stack.enter_context(it.open("rb")), str(it)) for _, _, it in sorted(listed)]
    except FileNotFoundError as error:
        raise Damaged(f"{manifest} lists {error.filename}, which is missing") from None


def check(parts: Sequence[Part]) -> list[_Checked]:
    """Read all parts to their ends; Damaged if one is cut off or damaged."""
    meter = Meter("check", sum(os.fstat(it.file.fileno()).st_size for it in parts))
    return [_check(part, meter) for part in parts]


def _check(part: Part, meter: Meter) -> _Checked:
    file, name = part
    end = file.seek(0, os.SEEK_END)
    snapshot = None
    try:
        if records.is_rdb(head := os.pread(file.fileno(), records.FIELDS_BYTES, 0)):
            is_whole = records.BASE in head
            snapshot = (
                records.verify(file) if is_whole else records.verify_preamble(file, meter.add)
            )
        start = snapshot.end if snapshot else 0
        stream = _stream(file, start, meter)
        for _ in stream.read(end):
            pass
    except ProtocolError as error:
        raise Damaged(f"{name} is damaged: {error}; {_REPAIR}") from None
    if stream.offset < end:
        raise Damaged(
            f"{name} is truncated, in the command or transaction at byte {stream.offset}. If a"
            " copy was interrupted, copy it again. If Redis crashed while writing it, drop these"
            f" {end - stream.offset} bytes: truncate -s {stream.offset} FILE"
        )
    return _Checked(snapshot, range(start, end))


def load(parts: Sequence[Part], checked: Sequence[_Checked], replayer: Replayer) -> Meter:
    """Replay parts that are checked."""
    meter = Meter("import", sum(it.commands.stop for it in checked))
    for (file, name), (snapshot, commands) in zip(parts, checked, strict=True):
        if snapshot is not None:
            loading.load_records(file, name, snapshot, replayer, meter)
        replayer.select(0)
        for write in _stream(file, commands.start, meter).read(commands.stop):
            replayer.apply(write)
    return meter


def _stream(file: BinaryIO, start: int, meter: Meter) -> CommandStream:
    reached = start

    def read_at(offset: int, size_bytes: int) -> bytes:
        nonlocal reached
        data = os.pread(file.fileno(), size_bytes, offset)
        meter.add(max(offset + len(data) - reached, 0))
        reached = max(reached, offset + len(data))
        return data

    return CommandStream(read_at, start)
