"""Import of a file or of standard input: an export, or an RDB file."""

from __future__ import annotations

import io
import os
import shutil
import stat
import sys
import tempfile
from typing import BinaryIO

from eraft.cli import progress_line
from eraft.cli.arguments import CommandFailed
from eraft.cli.backups import collection_pieces, command_reader
from eraft.cli.backups.command_reader import FUNCTION, SELECT, Command, Damaged
from eraft.cli.backups.destination import Destination
from eraft.cli.backups.meter import Meter
from eraft.cli.backups.rdb import loading, records
from eraft.errors import ConfigError, EraftError
from eraft.shardkv.types import row_commands


def load(name: str, destination: Destination) -> Meter:
    """Load a file, "-" for standard input. Errors say how many keys are loaded."""
    try:
        with open(0 if name == "-" else name, "rb", closefd=name != "-") as file:
            return _load(file, name, destination)
    except FileNotFoundError:
        hint = "; a running Redis is redis://HOST:PORT" if ":" in name else ""
        raise ConfigError(f"{name}: there is no such file{hint}") from None
    except IsADirectoryError:
        hint = "name the dump.rdb in it, or for a backup: eraft backup restore"
        raise ConfigError(f"{name} is a directory; {hint}") from None
    except OSError as error:
        raise ConfigError(
            f"{name}: {error.strerror}; {destination.keys} keys are loaded"
        ) from error
    except Damaged as error:
        raise Damaged(f"{error}; {destination.keys} keys are loaded") from error
    except EraftError as error:  # part of the batch may be loaded
        raise CommandFailed(f"{error}; at least {destination.keys} keys are loaded") from error
    except KeyboardInterrupt:
        raise KeyboardInterrupt(
            f"at least {destination.keys} keys are loaded; the command can be repeated"
        ) from None


def _load(file: io.BufferedReader, name: str, destination: Destination) -> Meter:
    head = file.peek()  # of a pipe, possibly a single byte
    if not (head and any(it.startswith(head[: len(it)]) for it in records.MAGIC_WORDS)):
        return _load_export(file, name, destination)
    if file.seekable():
        return loading.load(file, name, destination)
    with tempfile.TemporaryFile() as copy:
        try:
            shutil.copyfileobj(file, copy)
            copy.flush()
        except OSError as error:
            where = f"a piped RDB file is first copied to {tempfile.gettempdir()} (TMPDIR)"
            raise OSError(error.errno, f"{where}: {error.strerror}") from error
        return loading.load(copy, name, destination)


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
            raise Damaged(f"{name} is empty: even an export without keys has two marks")
        progress_line.clear()
        warning = "has no end mark, as exports before eraft 0.4.0: it may be cut off"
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
            raise Damaged(f"{name}: `eraft export` writes no such {command.name.decode()}")
