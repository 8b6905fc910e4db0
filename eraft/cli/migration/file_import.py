"""Import of a file or of standard input: an export, an RDB file, or an append-only file."""

from __future__ import annotations

import io
import os
import secrets
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import BinaryIO, cast

from eraft.cli import progress_line
from eraft.cli.arguments import CommandFailed
from eraft.cli.backups import collection_pieces, command_reader
from eraft.cli.backups.command_reader import FUNCTION, SELECT, Command, Damaged
from eraft.cli.backups.meter import Meter
from eraft.cli.migration import append_only
from eraft.cli.migration.append_only import Part
from eraft.cli.migration.destination import Destination
from eraft.cli.migration.rdb import loading, records
from eraft.cli.migration.target import Target
from eraft.errors import ConfigError, EraftError
from eraft.quoting import counted
from eraft.shardkv.types import row_commands


def load(name: str, target: Target) -> tuple[Destination, Meter]:
    """Load a file, a directory with an append-only file, or "-" for standard input."""
    with ExitStack() as stack:
        with _before_any_effect(name):
            if name != "-" and os.path.isdir(name):
                name = str(append_only.locate(Path(name)))
            if append_only.is_manifest(name):
                parts = append_only.open_parts(Path(name), stack)
            else:
                file = stack.enter_context(_opened(name))
                head = file.read(records.FIELDS_BYTES)
                is_single = append_only.is_single_file(name, head)
                data = _rewound(file, head, stack, seeks=is_single or records.is_rdb(head))
                parts = [Part(data, name)] if is_single else []
        if parts:
            return _replay(parts, target)
        destination = target.destination()
        with _counting_keys(name, destination):
            if not records.is_rdb(head):
                return destination, _load_export(data, name, destination)
            _warn_of_append_only(name)
            return destination, loading.load(data, name, destination)


def _opened(name: str) -> BinaryIO:
    return open(0 if name == "-" else name, "rb", closefd=name != "-")


@contextmanager
def _before_any_effect(name: str) -> Iterator[None]:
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
        self._head, self._rest = head, rest

    def read(self, size_bytes: int = -1) -> bytes:
        head, self._head = self._head, b""
        return head or self._rest.read(size_bytes)

    def fileno(self) -> int:
        return self._rest.fileno()


def _rewound(file: BinaryIO, head: bytes, stack: ExitStack, *, seeks: bool) -> BinaryIO:
    """Return a file from its start. A pipe is copied first if its reader `seeks`."""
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


def _warn_of_append_only(name: str) -> None:
    """Redis itself prefers the append-only file, which has the writes since the dump."""
    for it in ("appendonlydir", "appendonly.aof") if name != "-" else ():
        if (beside := Path(name).with_name(it)).exists():
            print(f"eraft: {beside} may have newer writes than {name}", file=sys.stderr)


def _replay(parts: Sequence[Part], target: Target) -> tuple[Destination, Meter]:
    """Load an append-only file, all of it or nothing."""
    replayer = target.replayer()
    with _before_any_effect(parts[0].name):
        checked = append_only.check(parts)
    try:
        replayer.checkpoints.begin(replayer.tags.values(), secrets.token_hex(8))
        meter = append_only.load(parts, checked, replayer)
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
    return replayer, meter


def _size_of(file: BinaryIO) -> int:
    status = os.fstat(file.fileno())
    return status.st_size if stat.S_ISREG(status.st_mode) else 0


def _load_export(file: BinaryIO, name: str, destination: Destination) -> Meter:
    """Load the commands of an export as they are read."""
    meter = Meter("import", _size_of(file))
    marks, is_empty = command_reader.Marks(), True
    batches = command_reader.commands(file, name, lambda it: meter.add(len(it)), marks)
    for commands in collection_pieces.assembled(batches, name):
        for command in commands:
            _add(command, name, destination)
            is_empty = False
        destination.flush()
    if not marks.seen:
        if is_empty:
            raise Damaged(f"{name} is empty, so it is not a complete export")
        progress_line.clear()
        warning = "has no end mark: it is truncated, or was exported before eraft 0.4.0"
        print(f"eraft: {name} {warning}", file=sys.stderr)
    return meter


def _add(command: Command, name: str, destination: Destination) -> None:
    if command.name not in (SELECT, FUNCTION):
        if destination.admit(command.ends_key):
            destination.add(command)
        return
    match next(row_commands.split(command.data)):
        case [b"SELECT", number] if number.isdigit() and len(number) <= 2:
            destination.select(int(number))
        case [b"FUNCTION", b"LOAD", b"REPLACE", code]:
            destination.add_library(code)
        case _:
            raise Damaged(f"{name}: `eraft export` does not write this {command.name.decode()}")
