"""Import of Redis's append-only files: a manifest with its parts, or the single file before 7.0.

`file_import.py` first calls `check`, which reads every part to its end, and then `load`. A part
has a snapshot in the RDB format, or commands, or both. A `Replayer` applies them.

A `Waiver` is a flag, such as --allow-partial, with which the user accepts a flaw of the file. A
`Shard` collects signs that the file is from only one master of a Redis Cluster.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from eraft.errors import ProtocolError
from eraft.quoting import counted
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.importer import redis_files
from eraft.tools.importer.rdb import loading, records
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.replay.command_stream import CommandStream
from eraft.tools.importer.replay.replayer import Replayer, number_in
from eraft.tools.importer.soundness.flaws import Waiver, warn
from eraft.tools.importer.soundness.shards import Shard
from eraft.tools.terminal.progress_bar import ProgressBar

_REPAIR: Final = "copy it again, or repair it with `redis-check-aof --fix`, which truncates it"
_KEYLESS: Final = (b"MULTI", b"EXEC", b"FLUSHALL", b"FLUSHDB", b"FUNCTION")
"""The writes of an append-only file that give no keys to the selected database."""


class Part(NamedTuple):
    """An open file, and its name for messages."""

    file: BinaryIO
    name: str


class _Checked(NamedTuple):
    snapshot: records.Layout | None
    commands: range
    """The offsets of the whole commands. Those that a server appends later are not loaded."""


def open_log(path: Path, stack: ExitStack) -> list[Part]:
    """Open the parts of an append-only file, which is a manifest or a single file."""
    if redis_files.kind_at(path) is Kind.MANIFEST:
        return open_parts(path, stack)
    return [Part(stack.enter_context(path.open("rb")), str(path))]


def open_parts(manifest: Path, stack: ExitStack) -> list[Part]:
    """Open the base and the increments that a manifest lists, in their order."""
    paths = redis_files.listed(manifest)
    try:
        return [Part(stack.enter_context(it.open("rb")), str(it)) for it in paths]
    except FileNotFoundError as error:
        raise Damaged(f"{manifest} lists {error.filename}, which is missing") from None


def check(parts: Sequence[Part], waivers: Collection[Waiver]) -> list[_Checked]:
    """Read all parts to their ends; Damaged if one is cut off or damaged.

    A crash can cut off only the last part. So --allow-partial excuses only that one, as in Redis.
    """
    bar = ProgressBar("check", sum(os.fstat(it.file.fileno()).st_size for it in parts))
    *earlier, last = parts
    return [*(_check(it, bar, None) for it in earlier), _check(last, bar, waivers)]


def _check(part: Part, bar: ProgressBar, waivers: Collection[Waiver] | None) -> _Checked:
    """Read one part to its end. `waivers` is None unless it is the last part."""
    file, name = part
    end = file.seek(0, os.SEEK_END)
    snapshot = None
    try:
        # A base is a snapshot alone. Any other snapshot is followed by commands in the same file.
        if redis_files.kind_of(file) is Kind.BASE:
            snapshot = records.verify(file)
        elif records.is_rdb(os.pread(file.fileno(), records.FIELDS_BYTES, 0)):
            snapshot = records.verify_preamble(file, bar.add)
        start = snapshot.end if snapshot else 0
        stream = _stream(file, start, bar)
        for _ in stream.read(end):
            pass
    except ProtocolError as error:
        raise Damaged(f"{name} is damaged: {error}; {_REPAIR}") from None
    if stream.offset < end:
        what = f"{name} is truncated, in the command or transaction at byte {stream.offset}"
        rest = counted(end - stream.offset, "byte")
        if waivers is None:
            raise Damaged(f"{what}, and is not the last part: copy it again")
        if Waiver.PARTIAL not in waivers:
            raise Damaged(
                f"{what}. If a copy was interrupted, copy it again. If Redis crashed while writing"
                f" it, add {Waiver.PARTIAL} to leave out the last {rest}"
            )
        warn(f"{what}: leaving out the last {rest}")
    return _Checked(snapshot, range(start, stream.offset))


def filled(parts: Sequence[Part], checked: Sequence[_Checked], replayer: Replayer) -> set[int]:
    """Return the databases in which checked parts have keys or writes. This has no effect."""
    bar = ProgressBar("measure", sum(it.commands.stop for it in checked))
    reader = replayer.without_effect()
    written = set()
    for (file, name), (snapshot, commands) in zip(parts, checked, strict=True):
        if snapshot is not None:
            loading.load_records(file, name, snapshot, reader, bar)
        database = 0
        for args, _ in _stream(file, commands.start, bar).read(commands.stop):
            if args[0].upper() == b"SELECT":
                database = number_in(args, 1)
            elif args[0].upper() not in _KEYLESS:
                written.add(database)
    return reader.filled | written


def load(
    parts: Sequence[Part], checked: Sequence[_Checked], replayer: Replayer, shard: Shard
) -> ProgressBar:
    """Replay parts that are checked."""
    bar = ProgressBar("import", sum(it.commands.stop for it in checked))
    for (file, name), (snapshot, commands) in zip(parts, checked, strict=True):
        if snapshot is not None:
            loading.load_records(file, name, snapshot, replayer, bar, shard)
        replayer.select(0)
        for write in _stream(file, commands.start, bar).read(commands.stop):
            shard.add_write(write.args)
            replayer.apply(write)
    return bar


def _stream(file: BinaryIO, start: int, bar: ProgressBar) -> CommandStream:
    reached = start

    def read_at(offset: int, size_bytes: int) -> bytes:
        nonlocal reached
        data = os.pread(file.fileno(), size_bytes, offset)
        bar.add(max(offset + len(data) - reached, 0))
        reached = max(reached, offset + len(data))
        return data

    return CommandStream(read_at, start)
