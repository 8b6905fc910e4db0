"""The files of the write-ahead log, and some helpers for directories.

The log never calls the operating system itself: it works on the `DiskFiles` that it is given.
Simulations pass `MemoryFiles` instead, which lose unsynced writes in a crash. The data directory
and the tools also use the helpers that check and sync a directory.
"""

import errno
import os
import re

from eraft import limits

_ZEROS = bytes(1 * limits.MIB)
_OF_VOLUMES = re.compile(
    r"lost\+found|\.(snapshots?|zfs|trashcan|Trash.*|DS_Store|(git)?keep)|a?quota\.(user|group)"
)
"""The names that file systems, storage servers and Git put into an otherwise empty directory."""


def names_in(directory: str | os.PathLike[str]) -> set[str]:
    """Return the names in a directory, without those that a new volume has."""
    return {it for it in os.listdir(directory) if not _OF_VOLUMES.fullmatch(it)}


def not_empty(names: set[str]) -> str:
    """Return the part of an error message which says that a directory holds these names."""
    others = f" and {len(names) - 1} more" if len(names) > 1 else ""
    return f"is not empty (it has {min(names)!r}{others})"


class DiskFile:
    """One open file. Errors of the operating system are OSError."""

    def __init__(self, name: str, descriptor: int) -> None:
        self.name = name
        self._descriptor = descriptor

    def fileno(self) -> int:
        """Return the file descriptor."""
        return self._descriptor

    def size(self) -> int:
        """Return the length in bytes."""
        return os.fstat(self._descriptor).st_size

    def pread(self, size_bytes: int, offset: int) -> bytes:
        """Return up to that many bytes from `offset` on, fewer only at the end of the file."""
        data = os.pread(self._descriptor, size_bytes, offset)
        if len(data) == size_bytes or not data:
            return data
        parts = [data]
        got = len(data)
        while got < size_bytes and data:
            data = os.pread(self._descriptor, size_bytes - got, offset + got)
            parts.append(data)
            got += len(data)
        return b"".join(parts)

    def pread_into(self, buffer: memoryview, offset: int) -> None:
        """Fill the whole buffer from `offset` on; OSError if the file ends before that."""
        filled = 0
        while filled < len(buffer):
            with buffer[filled:] as rest:
                got = os.preadv(self._descriptor, [rest], offset + filled)
            if not got:
                raise OSError(errno.EIO, "the file ends too early", self.name)
            filled += got

    def read_ahead(self) -> None:
        """Let the disk begin to read the whole file, which the log reads next."""
        os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_WILLNEED)

    def pwrite(self, data: bytes, offset: int) -> None:
        """Write all of `data` at `offset`; durable only after `sync`."""
        written = os.pwrite(self._descriptor, data, offset)
        while written < len(data):
            with memoryview(data) as rest:
                written += os.pwrite(self._descriptor, rest[written:], offset + written)

    def reserve(self, size_bytes: int) -> None:
        """Extend the file to that length, with disk space reserved; the new part reads as zeros.

        Unlike zeros that were written, reserved space makes the first sync after a write to it
        slower.
        """
        os.posix_fallocate(self._descriptor, 0, size_bytes)

    def sync(self) -> None:
        """Make everything written to the file durable (fdatasync). Never retried after an error."""
        os.fdatasync(self._descriptor)

    def close(self) -> None:
        """Close the file."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


class DiskFiles:
    """The files of one directory."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    def names(self) -> list[str]:
        """Return the names of all files, sorted."""
        # Otherwise btrfs leaves out the files that were made since the directory was opened.
        os.lseek(self._directory, 0, os.SEEK_SET)
        return sorted(os.listdir(self._directory))

    def open(self, name: str) -> DiskFile:
        """Open an existing file for reading and writing."""
        return self._open(name, os.O_RDWR)

    def create(self, name: str) -> DiskFile:
        """Create an empty file, in place of one that has the name, and open it."""
        return self._open(name, os.O_RDWR | os.O_CREAT | os.O_TRUNC)

    def publish(self, temporary: str, name: str) -> bool:
        """Give a file its final name, durably.

        If the final name is taken, remove the file and return False: of two preparations of the
        same file the first one wins.
        """
        try:
            os.link(temporary, name, src_dir_fd=self._directory, dst_dir_fd=self._directory)
            published = True
        except FileExistsError:
            published = False
        os.unlink(temporary, dir_fd=self._directory)
        os.fsync(self._directory)
        return published

    def rename(self, name: str, new_name: str) -> None:
        """Rename a file, durably; it replaces a file that has the new name."""
        os.rename(name, new_name, src_dir_fd=self._directory, dst_dir_fd=self._directory)
        os.fsync(self._directory)

    def remove(self, name: str) -> None:
        """Remove a file, durably."""
        os.unlink(name, dir_fd=self._directory)
        os.fsync(self._directory)

    def close(self) -> None:
        """Close the directory; the files stay open."""
        if self._directory >= 0:
            os.close(self._directory)
            self._directory = -1

    def _open(self, name: str, flags: int) -> DiskFile:
        descriptor = os.open(name, flags | os.O_CLOEXEC, 0o644, dir_fd=self._directory)
        return DiskFile(name, descriptor)


def fill_with_zeros(file: DiskFile, size_bytes: int, offset: int = 0) -> None:
    """Write zeros from `offset` up to the offset `size_bytes`, in pieces of 1 MiB."""
    while offset < size_bytes:
        piece = _ZEROS[: size_bytes - offset]
        file.pwrite(piece, offset)
        offset += len(piece)


def sync_directory(path: str) -> None:
    """Make the names in a directory durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
