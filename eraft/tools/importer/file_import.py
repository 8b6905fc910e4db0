"""Import of a file or of standard input: an export, an RDB file, or an append-only file.

`eraft import` calls `load`, which tells the kind of the file by its content. Redis's own files
are checked completely before the first key is sent. An export of eraft, whose kind is None here, is
loaded while it is read. The errors say how many keys were loaded.

A *flaw* is a reason why a file may lack keys or writes, and a `Waiver` is a flag that accepts one.
A `Shard` collects signs that the file is from only one master of a Redis Cluster. An export stands
between two *marks*, which show whether it is complete.
"""

from __future__ import annotations

import hashlib
import io
import os
import secrets
import shlex
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, cast
from urllib.parse import quote

from eraft import limits
from eraft.errors import ConfigError, EraftError
from eraft.quoting import counted
from eraft.shardkv.types import row_commands
from eraft.tools.backup import collection_pieces, command_reader
from eraft.tools.backup.command_reader import FUNCTION, SELECT, Command, Damaged
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import append_only, redis_files
from eraft.tools.importer.append_only import Part
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.occupancy import Existing
from eraft.tools.importer.rdb import loading, records
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.soundness import files, flaws
from eraft.tools.importer.soundness.flaws import Waiver
from eraft.tools.importer.soundness.shards import Shard
from eraft.tools.importer.target import Target
from eraft.tools.terminal.progress_bar import ProgressBar

_HASHED_BYTES: Final = 64 * limits.KIB


def load(
    name: str, target: Target, waivers: Collection[Waiver] = ()
) -> tuple[Destination, ProgressBar]:
    """Load a file, the newest data in a directory, or "-" for standard input."""
    with ExitStack() as stack:
        with _before_any_effect(name):
            if name != "-" and os.path.isdir(name):
                name = _file_in(Path(name))
            file, kind = _identified(name, stack, seeks=target.existing is Existing.REPLACE)
            parts = _parts(name, kind, file, stack)
            if kind is not None:
                flaws.enforce(files.flaws_of(name, kind, file), waivers, Damaged)
        shard = Shard()
        if parts:
            loaded = _replay(parts, target, shard, waivers)
        else:
            loaded = _load(file, name, kind, target, shard)
    is_one_of_several = target.existing is Existing.MERGE or Waiver.PARTIAL in waivers
    if kind and (sign := shard.evidence([] if name == "-" else files.homes_of(Path(name), kind))):
        what = f"{name} seems to be from one master of a Redis Cluster, as {sign}"
        if is_one_of_several:
            flaws.warn(f"{what}: import the file of each other master too")
        else:
            loaded[0].left.notes.add(
                f"the keys of other masters: {what}. Import the file of each with {Existing.MERGE},"
                f" or accept this part alone with {Waiver.PARTIAL}"
            )
    return loaded


def _file_in(directory: Path) -> str:
    os.scandir(directory).close()  # an unreadable directory would seem empty
    if (path := files.choose(directory)).is_dir():
        os.scandir(path).close()
        raise Damaged(f"{path} has parts of an append-only file, but no manifest of them")
    return str(path)


def _identified(name: str, stack: ExitStack, *, seeks: bool) -> tuple[BinaryIO, Kind | None]:
    """Return an open file, and its kind if it is one of Redis.

    A file of Redis can seek, and so can any other with `seeks`.
    """
    file = stack.enter_context(_opened(name))
    head = file.read(records.FIELDS_BYTES)
    is_of_redis = redis_files.kind_by_head(head) is not None
    file = _rewound(file, head, stack, seeks=seeks or is_of_redis)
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
            # No key may be deleted for a file that turns out to be damaged.
            is_strict = target.existing is Existing.REPLACE
            dry_run = partial(_dry_run, file, name, kind, is_strict=is_strict)
            target.check_fit(dry_run)
            target.make_room(_fingerprint(file), partial(_filled, destination, dry_run))
    else:
        # A pipe cannot be measured in advance, so the user is only told the databases' limits.
        target.size_limits.warn(None, brings_all=False)
        target.make_room("", destination.tags.keys)
    with _counting_keys(name, destination, is_pipe=not file.seekable()):
        if kind is None:
            return destination, _load_export(file, name, destination)
        return destination, loading.load(file, name, destination, shard)


def _fingerprint(file: BinaryIO) -> str:
    digest = hashlib.sha256()
    for start in range(0, os.fstat(file.fileno()).st_size, _HASHED_BYTES):
        digest.update(os.pread(file.fileno(), _HASHED_BYTES, start))
    return digest.hexdigest()


def _filled(destination: Destination, dry_run: Callable[[Destination], None]) -> set[int]:
    """Return the databases from which a file would give keys to a destination."""
    dry_run(reader := destination.without_effect())
    return reader.filled


def _dry_run(
    file: BinaryIO, name: str, kind: Kind | None, destination: Destination, *, is_strict: bool
) -> None:
    """Give a file's keys to a destination that only counts them, and rewind the file.

    The import loads an export up to its damage. So that raises Damaged only with `is_strict`.
    """
    start = file.tell()
    bar = ProgressBar("measure", os.fstat(file.fileno()).st_size)
    if kind is None:
        with nullcontext() if is_strict else suppress(Damaged):
            _add_export(file, name, destination, bar, command_reader.Marks())
    else:
        loading.load_records(file, name, loading.verify(file, name), destination, bar)
    file.seek(start)


def _opened(name: str) -> BinaryIO:
    if name != "-" and Path(name).is_socket():
        url = f"unix://{quote(os.fsencode(Path(name).absolute()))}"
        raise ConfigError(f"{name} is a socket: for a running Redis, give {shlex.quote(url)}")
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
def _counting_keys(name: str, destination: Destination, *, is_pipe: bool) -> Iterator[None]:
    """Let errors say how many keys are loaded."""
    again = "you can run the command again" + (f", with {Existing.MERGE}" if is_pipe else "")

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
        raise KeyboardInterrupt(f"at least {loaded()}; {again}") from None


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
        copy.seek(0)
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
        if target.existing is Existing.REPLACE:
            replayer.make_room(partial(append_only.filled, parts, checked, replayer))
        # Each database gets a checkpoint, by which each write takes effect exactly once. The
        # databases are empty and refuse clients, so `discard` may empty them after a failure.
        replayer.checkpoints.begin(replayer.tags.values(), secrets.token_hex(8))
        bar = append_only.load(parts, checked, replayer, shard)
        replayer.checkpoints.flush()
    except (EraftError, OSError, KeyboardInterrupt) as error:
        target.sender.begin_clean_up()
        note = "0 keys were loaded"
        try:
            replayer.checkpoints.discard()
        except (EraftError, KeyboardInterrupt):
            note = f"the file was only partly loaded: import it again with {Existing.REPLACE}"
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
