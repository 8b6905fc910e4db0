"""The spool of a live import: a directory with what the source has sent, and the progress.

The importer and a command that asks for the cut-over also communicate through its files.

    lock              held by the importer
    source            the address of the server that it follows
    cut-over          held by a command that asks for the cut-over
    ignore-clients    held by that command too, if it does not wait for the source's clients
    status            the importer's last line, for that command
    notice            the clients that the cut-over waits for, for that command
    progress.json     `Progress`
    history           the replication id
    origin            the server that has sent the last writes (`lineage.py`)
    OFFSET.rdb        the snapshot, until it is loaded
    OFFSET.stream     a segment of the writes, from this offset on

Nothing is synced. The files outlive the process, but after a crash of the machine no write in them
is replayed, and the source is copied anew.

The *cut-over* ends the import, so that the application can move to eraft. A *run* is one copy of
the source, which later processes can resume. Until the cut-over, each database of the cluster has a
*checkpoint* that says how far it has come.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Final

import orjson

from eraft import limits
from eraft.errors import ConfigError
from eraft.tools.backup.format import private

SEGMENT_BYTES = 16 * limits.MIB
_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
_LOCK = "lock"
_CUT_OVER = "cut-over"
_STATUS = "status"
_PROGRESS = "progress.json"
_HISTORY = "history"
_PARTIAL = "snapshot.part"
_SNAPSHOT = ".rdb"
_STREAM = ".stream"
_IGNORE_CLIENTS = "ignore-clients"
_NOTICE = "notice"
_ORIGIN = "origin"
_SOURCE = "source"


@dataclass(slots=True)
class Progress:
    """The state of a run at an offset that all databases have reached. Keys are in Latin-1."""

    run: str
    only: int | None
    """The source's only database that is followed."""
    boot: str = field(default_factory=_BOOT_ID.read_text)
    """The id of the machine's boot in which the run began."""
    offset: int = -1
    """-1 until the snapshot is loaded."""
    database: int = 0
    """The source's database that its stream has selected at `offset`."""
    spoiled: list[tuple[int, str, str, str]] = field(default_factory=list)
    """The keys that could not be replayed: database, key, and the two texts of the `Reason`."""
    losses: list[tuple[int, int, str, str, str]] = field(default_factory=list)
    """The keys that failed batches have spoiled after `offset`. Each is as in `spoiled`, with the
    offset of its batch in front.
    """
    # Database and key of the streams that had an XCLAIM. The cut-over corrects their groups.
    claimed: list[tuple[int, str]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Remarks about data that is not imported, other than whole keys."""
    remarks: list[str] = field(default_factory=list)
    """Remarks on the cut-over, which both commands print. Unlike notes, they report no loss."""
    own_libraries: list[str] = field(default_factory=list)
    """The names of the cluster's function libraries that have not come from the source."""
    is_cut_over: bool = False
    """Whether only the checkpoints are left to be removed."""
    keys: int | None = None
    """The number of keys at the cut-over, None until the checkpoints are removed."""
    users: int | None = None
    """The number of users that were copied, None unless that was done."""

    @property
    def has_files(self) -> bool:
        """Whether the files can be trusted: the machine has not restarted since the run began."""
        return self.boot == _BOOT_ID.read_text()


class Spool:
    """The directory. The link's thread appends to the stream, and the main thread reads it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.end = 0
        """The offset up to which the stream is received."""
        self._starts: list[int] = []
        """The first offset of each segment, in ascending order."""
        path.mkdir(0o700, parents=True, exist_ok=True)

    # Locks

    @contextmanager
    def _locked(self, name: str, flags: int) -> Iterator[bool]:
        with closing((self.path / name).open("ab")) as file:
            is_held = False
            with suppress(BlockingIOError):
                fcntl.flock(file, flags)
                is_held = True
            yield is_held

    @contextmanager
    def as_importer(self, source: str) -> Iterator[bool]:
        """Be the importer of a server within the block; yield False if another process follows."""
        with self._locked(_LOCK, fcntl.LOCK_EX | fcntl.LOCK_NB) as is_held, ExitStack() as stack:
            if is_held:
                self._replace(_SOURCE, os.fsencode(source))
                stack.callback((self.path / _SOURCE).unlink, missing_ok=True)
                self.notice = ""
                self._starts = self._offsets(_STREAM)
                last = self._starts[-1:]
                # The stream ends where its last segment ends, or at 0 if there is none.
                self.end = sum(it + self._segment(it).stat().st_size for it in last)
            yield is_held

    @contextmanager
    def asking_for_cut_over(self, *, ignores_clients: bool) -> Iterator[None]:
        """Ask within the block. The request ends with its process, however that ends."""
        with ExitStack() as stack:
            for name in (_IGNORE_CLIENTS, _CUT_OVER) if ignores_clients else (_CUT_OVER,):
                stack.enter_context(self._locked(name, fcntl.LOCK_SH))
            yield

    @property
    def followed(self) -> str:
        """The server that another process follows, "" if none does."""
        return os.fsdecode(self._read(_SOURCE)) if self._is_held(_LOCK) else ""

    @property
    def is_cut_over_wanted(self) -> bool:
        """Whether a running command asks for the cut-over."""
        return self._is_held(_CUT_OVER)

    @property
    def are_clients_ignored(self) -> bool:
        """Whether that command has --ignore-clients."""
        return self._is_held(_IGNORE_CLIENTS)

    def _is_held(self, name: str) -> bool:
        with self._locked(name, fcntl.LOCK_EX | fcntl.LOCK_NB) as is_free:
            return not is_free

    # Small files

    @property
    def status(self) -> str:
        """The importer's last line."""
        return self._read(_STATUS).decode()

    @status.setter
    def status(self, line: str) -> None:
        self._replace(_STATUS, line.encode())

    @property
    def notice(self) -> str:
        """The importer's lines about the clients that the cut-over waits for, "" if none."""
        return self._read(_NOTICE).decode()

    @notice.setter
    def notice(self, text: str) -> None:
        self._replace(_NOTICE, text.encode())

    @property
    def origin(self) -> str:
        """The result of `lineage.origin_of` for the server that has sent the last writes."""
        return self._read(_ORIGIN).decode()

    @origin.setter
    def origin(self, text: str) -> None:
        self._replace(_ORIGIN, text.encode())

    @property
    def history(self) -> str:
        """The replication id of the writes, "" before the snapshot is complete."""
        return self._read(_HISTORY).decode()

    @history.setter
    def history(self, replication_id: str) -> None:
        self._replace(_HISTORY, replication_id.encode())

    def load(self) -> Progress | None:
        """Return the last progress, None if there is no run."""
        try:
            return Progress(**orjson.loads(self._read(_PROGRESS)))
        except (orjson.JSONDecodeError, TypeError):  # also after a crash of the machine
            return None

    def save(self, progress: Progress) -> None:
        """Note the progress, and delete what is needed no longer."""
        self._replace(_PROGRESS, orjson.dumps(progress))
        if progress.offset >= 0:
            for offset in self._offsets(_SNAPSHOT):
                self.snapshot(offset).unlink()
            while self._starts[1:] and self._starts[1] <= progress.offset:
                self._segment(self._starts.pop(0)).unlink()

    def clear(self) -> None:
        """Delete what the source has sent."""
        self._starts = []
        self.end = 0
        names = [f"{it}{kind}" for kind in (_SNAPSHOT, _STREAM) for it in self._offsets(kind)]
        for name in (_HISTORY, _ORIGIN, _PARTIAL, _STATUS, _NOTICE, *names):
            (self.path / name).unlink(missing_ok=True)

    def _read(self, name: str) -> bytes:
        with suppress(FileNotFoundError):
            return (self.path / name).read_bytes()
        return b""

    def _replace(self, name: str, data: bytes) -> None:
        new = self.path / f"{name}.new"
        with open(new, "wb", opener=private) as file:
            file.write(data)
        new.replace(self.path / name)

    def _offsets(self, suffix: str) -> list[int]:
        return sorted(int(it.stem) for it in self.path.glob(f"*{suffix}") if it.stem.isdecimal())

    # The source's data

    @contextmanager
    def receiving_snapshot(self, replication_id: str, offset: int) -> Iterator[BinaryIO]:
        """Yield the file for the snapshot of an offset. It counts once the block has ended."""
        with open(self.path / _PARTIAL, "wb", opener=private) as file:
            yield file
        (self.path / _PARTIAL).replace(self.snapshot(offset))
        self.end = offset
        self._add_segment()
        self.history = replication_id

    @property
    def snapshot_offset(self) -> int:
        """The offset of the snapshot. It is valid only until the snapshot is loaded."""
        return self._starts[0]

    def snapshot(self, offset: int) -> Path:
        """Return the file of a snapshot."""
        return self.path / f"{offset}{_SNAPSHOT}"

    def append(self, data: bytes) -> None:
        """Add a part of the stream."""
        if self.end - self._starts[-1] >= SEGMENT_BYTES:
            self._add_segment()
        with self._segment(self._starts[-1]).open("ab") as file:
            file.write(data)
        self.end += len(data)

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        """Return a part of the stream, as far as it is received."""
        parts = []
        starts = self._starts.copy()
        end = min(offset + size_bytes, self.end)
        for start, stop in zip(starts, [*starts[1:], end], strict=True):
            if start <= offset < min(stop, end):
                with self._segment(start).open("rb") as file:
                    parts.append(os.pread(file.fileno(), min(stop, end) - offset, offset - start))
                offset += len(parts[-1])
        if offset < end:
            raise ConfigError(f"{self.path} lacks the writes at offset {offset}: delete it")
        return b"".join(parts)

    def _add_segment(self) -> None:
        os.close(private(str(self._segment(self.end)), os.O_WRONLY | os.O_CREAT))
        self._starts.append(self.end)

    def _segment(self, start: int) -> Path:
        return self.path / f"{start}{_STREAM}"
