"""The disk of a simulated node: the files of its log, its state store, and their faults."""

from __future__ import annotations

import errno
from collections.abc import Iterable, Sequence
from copy import copy
from math import inf
from random import Random

from eraft.errors import StoreStalled
from eraft.storage.directory import Identity, bootstrap_state
from eraft.storage.memory_store import MemoryStore
from eraft.storage.write_ahead_log import LogOptions, WriteRequest, format_log
from tests.sim.conditions import Conditions
from tests.sim.memory_files import MemoryFile, MemoryFiles

BLOCK_BYTES = 4096


class PowerFails(Exception):
    """The power fails before the next change of a file."""


class FaultyStore(MemoryStore):
    """A state store that can stall, as RocksDB does when it cannot keep up."""

    def __init__(self) -> None:
        super().__init__()
        self.stalls = False
        self.warm: set[bytes] = set()
        """The keys that were prefetched, and still count as cached."""

    @property
    def cached(self) -> dict[bytes, bytes | None]:
        """All rows, but only the `warm` ones while reads are slow."""
        if not self.read_times.slow:
            return super().cached
        return {key: self._rows.get(key) for key in self.warm}

    def copy(self) -> FaultyStore:
        """Return another store with the same rows, all of them durable."""
        store = FaultyStore()
        store._rows, store._keys = self._rows, self._keys
        store._shared = self._shared = True
        return store

    def unflushed(self, prefix: bytes) -> bool:
        """Whether a crash could lose a change of a row whose key has this prefix."""
        return any(key.startswith(prefix) for undo in self._undo for key, _ in undo)

    def write(
        self,
        rows: Iterable[tuple[bytes, bytes | None]],
        ranges: Sequence[tuple[bytes, bytes]] = (),
    ) -> None:
        """Write rows. StoreStalled while the store stalls."""
        if self.stalls:
            raise StoreStalled("the simulated store stalls")
        super().write(rows, ranges)


class FaultyFile(MemoryFile):
    """A file of `FaultyFiles`."""

    faults: FaultyFiles

    def pread(self, size_bytes: int, offset: int) -> bytes:
        """Read. EIO while reads fail."""
        if self.faults.failing_reads:
            raise OSError(errno.EIO, "simulated read error")
        return super().pread(size_bytes, offset)

    def pwrite(self, data: bytes, offset: int) -> None:
        """Write. ENOSPC if the file would grow on a full disk."""
        self.faults.step()
        if self.faults.full and offset + len(data) > self.size():
            raise OSError(errno.ENOSPC, "simulated full disk")
        if self.faults.forgotten:
            self.faults.written(self.name, offset, offset + len(data))
        super().pwrite(data, offset)

    def sync(self) -> None:
        """Sync. After an EIO the pages count as clean: no later sync writes them."""
        self.faults.step()
        if self.faults.failing_syncs:
            self.faults.failing_syncs -= 1
            self.faults.forgotten += [
                (self.name, offset, before) for offset, before, _ in self._content.unsynced
            ]
            raise OSError(errno.EIO, "simulated sync error")
        super().sync()


class FaultyFiles(MemoryFiles):
    """Files in memory with errors on demand."""

    def __init__(self) -> None:
        super().__init__()
        self.full = False
        self.failing_reads = False
        self.failing_syncs = 0
        """The number of syncs that are still to fail."""
        self.steps_left = inf
        """The number of changes that are still made before the power fails."""
        self.forgotten: list[tuple[str, int, bytes]] = []
        """Writes whose sync has failed: the file's name, the offset, and what is really on disk."""

    def step(self) -> None:
        """Called before each change of a file and before each sync."""
        if not self.steps_left:
            raise PowerFails
        self.steps_left -= 1

    def written(self, name: str, start: int, end: int) -> None:
        """Called when a range is written again: the next sync can make it durable."""
        before, self.forgotten = self.forgotten, []
        for forgotten_name, offset, data in before:
            after = offset + len(data)
            if forgotten_name != name or after <= start or end <= offset:
                self.forgotten.append((forgotten_name, offset, data))
                continue
            if offset < start:
                self.forgotten.append((name, offset, data[: start - offset]))
            if end < after:
                self.forgotten.append((name, end, data[end - offset :]))

    def crash(self, rng: Random) -> None:
        """Lose what was not synced, also where a sync after a failed one reported success."""
        super().crash(rng)
        for name, offset, before in reversed(self.forgotten):
            if name in self._contents and rng.random() < 0.5:
                self._contents[name].data[offset : offset + len(before)] = before
        self.forgotten.clear()

    def open(self, name: str) -> MemoryFile:
        """Open an existing file."""
        return self._faulty(super().open(name))

    def create(self, name: str) -> MemoryFile:
        """Make an empty file."""
        self.step()
        self.forgotten = [write for write in self.forgotten if write[0] != name]
        return self._faulty(super().create(name))

    def publish(self, temporary: str, name: str) -> bool:
        """Give a file its final name."""
        self.step()
        return super().publish(temporary, name)

    def rename(self, name: str, new_name: str) -> None:
        """Give a file another name."""
        self.step()
        super().rename(name, new_name)

    def remove(self, name: str) -> None:
        """Remove a file."""
        self.step()
        super().remove(name)

    def copy(self) -> FaultyFiles:
        """Return other files with the same content, all of it durable."""
        files = FaultyFiles()
        for name in self.names():
            file = files.create(name)
            file._content.data = self._contents[name].data.copy()
            file.sync()
        files._unsynced_names.clear()
        return files

    def _faulty(self, file: MemoryFile) -> MemoryFile:
        faulty = FaultyFile(file.name, file._content)
        faulty.faults = self
        return faulty


class Disk:
    """What a node keeps while it is down: its identity, its files and its state store."""

    def __init__(self, identity: Identity, founders: list[int], conditions: Conditions) -> None:
        self.identity = identity
        self.files = FaultyFiles()
        self.store = FaultyStore()
        self.free_bytes = 0
        """The free space that is reported to the node every second; 0 for no report."""
        self.misdirects = False
        """Whether the next record goes to a wrong offset, without an error."""
        self._conditions = conditions
        self._salts = Random(identity.node_id)
        state = bootstrap_state(identity.node_id, founders)
        format_log(self.files, self.options, [] if state is None else [state])

    @property
    def options(self) -> LogOptions:
        """The options of the node's log."""
        return LogOptions(
            self.identity.store_id,
            segment_size_bytes=self._conditions.segment_bytes,
            retention_bytes=self._conditions.retention_bytes,
            random_u64=lambda: int(self._salts.random() * (1 << 53)),
        )

    def copy(self, conditions: Conditions) -> Disk:
        """Return a disk with the same content, under other conditions."""
        disk = Disk.__new__(Disk)
        disk.identity = self.identity
        disk.files = self.files.copy()
        disk.store = self.store.copy()
        disk.free_bytes = 0
        disk.misdirects = False
        disk._conditions = conditions
        disk._salts = copy(self._salts)  # no salt is drawn again: files are recycled
        return disk

    def write(self, request: WriteRequest) -> None:
        """Write a record, and zeros as the log writer does. It is durable after a sync."""
        if self.misdirects:
            self.misdirects = False
            request.file.pwrite(request.data, max(0, request.offset - BLOCK_BYTES))
            return
        request.file.pwrite(request.data, request.offset)
        end = request.offset + len(request.data)
        request.file.erase(end, -end % BLOCK_BYTES)
