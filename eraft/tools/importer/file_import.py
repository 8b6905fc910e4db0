"""Import of a file or of standard input: an export, an RDB file, or an append-only file.

`eraft import` calls `load`, which tells the kind of the file by its content. Redis's own files
are checked completely before the first key is sent. An export of eraft, whose kind is None here, is
loaded while it is read. The errors say how many keys were loaded.

A *flaw* is a reason why a file may lack keys or writes, and a `Waiver` is a flag that accepts one.
A `Shard` collects signs that the file is from only one master of a Redis Cluster. An export stands
between two *marks*, which show whether it is complete.
"""

from __future__ import annotations

import io
import os
import secrets
import shutil
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, cast

from eraft.errors import ConfigError, EraftError
from eraft.quoting import counted
from eraft.shardkv.types import row_commands
from eraft.tools.backup import collection_pieces, command_reader
from eraft.tools.backup.command_reader import FUNCTION, SELECT, Command, Damaged
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import append_only, redis_files
from eraft.tools.importer.append_only import Part
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.rdb import loading, records
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.soundness import files, flaws
from eraft.tools.importer.soundness.flaws import Waiver
from eraft.tools.importer.soundness.shards import Shard
from eraft.tools.importer.target import Target
from eraft.tools.terminal.progress_bar import ProgressBar


def load(
    name: str, target: Target, waivers: Collection[Waiver] = ()
) -> tuple[Destination, ProgressBar]:
    """Load a file, the newest data in a directory, or "-" for standard input."""
    with ExitStack() as stack:
        with _before_any_effect(name):
            if name != "-" and os.path.isdir(name):
                name = _file_in(Path(name))
            file, kind = _identified(name, stack)
            parts = _parts(name, kind, file, stack)
            if kind is not None:
                flaws.enforce(files.flaws_of(name, kind, file), waivers, Damaged)
        shard = Shard()
        if parts:
            loaded = _replay(parts, target, shard, waivers)
        else:
            loaded = _load(file, name, kind, target, shard)
    if kind and (sign := shard.evidence([] if name == "-" else files.homes_of(Path(name), kind))):
        flaws.warn(
            f"{name} seems to be from one master of a Redis Cluster, as {sign}: import the file of"
            " each other master too"
        )
    return loaded


def _file_in(directory: Path) -> str:
    os.scandir(directory).close()  # an unreadable directory would seem empty
    if (path := files.choose(directory)).is_dir():
        os.scandir(path).close()
        raise Damaged(f"{path} has parts of an append-only file, but no manifest of them")
    return str(path)


def _identified(name: str, stack: ExitStack) -> tuple[BinaryIO, Kind | None]:
    """Return an open file, and its kind if it is one of Redis."""
    file = stack.enter_context(_opened(name))
    head = file.read(records.FIELDS_BYTES)
    is_of_redis = redis_files.kind_by_head(head) is not None
    file = _rewound(file, head, stack, seeks=is_of_redis)
    if is_of_redis:
        return file, redis_files.kind_of(file)
    return file, Kind.MANIFEST if redis_files.kind_at(Path(name)) is Kind.MANIFEST else None


def _parts(name: str, kind: Kind | None, file: BinaryIO, stack: ExitStack) -> list[Part]:
    """Return the parts of an append-only file, [] for another file."""
    if kind is not Kind.MANIFEST:
        return [Part(file, name)] if kind is Kind.COMMANDS else []
    if name == "-" or not os.path.isfile(name):
        raise Damaged("a manifest cannot be piped: name the file, as its parts are beside it")
    return append_only.open_parts(Path(name), stack)


def _load(
    file: BinaryIO, name: str, kind: Kind | None, target: Target, shard: Shard
) -> tuple[Destination, ProgressBar]:
    """Load a snapshot or an export."""
    destination = target.destination()
    if file.seekable():
        with _before_any_effect(name):
            target.check_fit(partial(_dry_run, file, name, kind))
    else:
        # A pipe cannot be measured in advance, so the user is only told the databases' limits.
        target.size_limits.warn(None, brings_all=False)
    with _counting_keys(name, destination):
        if kind is None:
            return destination, _load_export(file, name, destination)
        return destination, loading.load(file, name, destination, shard)


def _dry_run(file: BinaryIO, name: str, kind: Kind | None, destination: Destination) -> None:
    """Give a file's keys to a destination that only counts them, and rewind the file."""
    start = file.tell()
    bar = ProgressBar("measure", os.fstat(file.fileno()).st_size)
    if kind is None:
        with suppress(Damaged):  # the import loads an export up to its damage, and reports that
            _add_export(file, name, destination, bar, command_reader.Marks())
    else:
        loading.load_records(file, name, loading.verify(file, name), destination, bar)
    file.seek(start)


def _opened(name: str) -> BinaryIO:
    if name != "-" and Path(name).is_socket():
        raise ConfigError(
            f"{name} is a socket: for a running Redis, give unix://{Path(name).absolute()}"
        )
    return open(0 if name == "-" else name, "rb", closefd=name != "-")


@contextmanager
def _before_any_effect(name: str) -> Iterator[None]:
    """Let errors say that no key was loaded."""
    try:
        yield
    except FileNotFoundError:
        hint = "; for a running Redis, give redis://HOST:PORT" if ":" in name else ""
        raise ConfigError(f"{name}: there is no such file{hint}") from None
    except OSError as error:
        raise ConfigError(
            f"{error.filename or name}: {error.strerror}; 0 keys were loaded"
        ) from error
    except Damaged as error:
        raise Damaged(f"{error}; 0 keys were loaded") from error


@contextmanager
def _counting_keys(name: str, destination: Destination) -> Iterator[None]:
    """Let errors say how many keys are loaded."""

    def loaded() -> str:
        return counted(destination.keys, "key was loaded", "keys were loaded")

    try:
        yield
    except OSError as error:
        raise ConfigError(f"{name}: {error.strerror}; {loaded()}") from error
    except Damaged as error:
        raise Damaged(f"{error}; {loaded()}") from error
    except EraftError as error:  # part of the batch may be loaded
        raise CommandFailed(f"{error}; at least {loaded()}") from error
    except KeyboardInterrupt:
        raise KeyboardInterrupt(f"at least {loaded()}; you can run the command again") from None


class _Rejoined(io.RawIOBase):
    """A pipe, with the bytes that were read from it already."""

    def __init__(self, head: bytes, rest: BinaryIO) -> None:
        self._head = head
        self._rest = rest

    def read(self, size_bytes: int = -1) -> bytes:
        head, self._head = self._head, b""
        return head or self._rest.read(size_bytes)

    def fileno(self) -> int:
        return self._rest.fileno()


def _rewound(file: BinaryIO, head: bytes, stack: ExitStack, *, seeks: bool) -> BinaryIO:
    """Return a file from its start. With `seeks`, a pipe is first copied to a temporary file."""
    if file.seekable():
        file.seek(-len(head), os.SEEK_CUR)
        return file
    if not seeks:
        return cast(BinaryIO, _Rejoined(head, file))
    copy = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
    try:
        copy.write(head)
        shutil.copyfileobj(file, copy)
        copy.flush()
    except OSError as error:
        where = f"cannot copy the piped file to {tempfile.gettempdir()} (TMPDIR)"
        raise OSError(error.errno, f"{where}: {error.strerror}") from error
    return copy


def _replay(
    parts: Sequence[Part], target: Target, shard: Shard, waivers: Collection[Waiver]
) -> tuple[Destination, ProgressBar]:
    """Load an append-only file, all of it or nothing."""
    replayer = target.replayer()
    with _before_any_effect(parts[0].name):
        checked = append_only.check(parts, waivers)
    target.size_limits.warn(None, brings_all=True)  # only the replay shows what its writes leave
    try:
        # Each database gets a checkpoint, by which each write takes effect exactly once. This needs
        # empty databases, so `discard` may simply empty them after a failure.
        replayer.checkpoints.begin(replayer.tags.values(), secrets.token_hex(8))
        bar = append_only.load(parts, checked, replayer, shard)
        replayer.checkpoints.flush()
    except (EraftError, OSError, KeyboardInterrupt) as error:
        target.sender.begin_clean_up()
        note = "0 keys were loaded"
        try:
            replayer.checkpoints.discard()
        except (EraftError, KeyboardInterrupt):
            note = "the file was only partly loaded: empty the cluster with FLUSHALL"
        if isinstance(error, KeyboardInterrupt):
            raise KeyboardInterrupt(note) from None
        raise (Damaged if isinstance(error, Damaged) else CommandFailed)(
            f"{error}; {note}"
        ) from error
    replayer.report(replayer.end())
    return replayer, bar


def _load_export(file: BinaryIO, name: str, destination: Destination) -> ProgressBar:
    """Load the commands of an export as they are read."""
    bar = ProgressBar("import", os.fstat(file.fileno()).st_size)  # 0 for a pipe
    marks = command_reader.Marks()
    has_commands = _add_export(file, name, destination, bar, marks)
    if not marks.seen:
        if not has_commands:
            raise Damaged(f"{name} is empty, so it is not a complete export")
        flaws.warn(f"{name} has no end mark: it is truncated, or was exported before eraft 0.4.0")
    return bar


def _add_export(
    file: BinaryIO,
    name: str,
    destination: Destination,
    bar: ProgressBar,
    marks: command_reader.Marks,
) -> bool:
    """Give the commands of an export to a destination; return whether there were any."""
    has_commands = False
    batches = command_reader.commands(file, name, lambda it: bar.add(len(it)), marks)
    for commands in collection_pieces.assembled(batches, name):
        for command in commands:
            _add(command, name, destination)
            has_commands = True
        destination.flush()
    return has_commands


def _add(command: Command, name: str, destination: Destination) -> None:
    if command.name not in (SELECT, FUNCTION):
        if destination.admit(1 if command.ends_key else 0):
            destination.add(command)
        return
    match next(row_commands.split(command.data)):
        case [b"SELECT", number] if number.isdigit() and len(number) <= 2:
            destination.select(int(number))
        case [b"FUNCTION", b"LOAD", b"REPLACE", code]:
            destination.add_library(code)
        case _:
            raise Damaged(f"{name}: `eraft export` does not write this {command.name.decode()}")
