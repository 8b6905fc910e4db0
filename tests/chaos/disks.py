"""Disks that can lose power and can be full: each is an ext4 file system in a file."""

from __future__ import annotations

import fcntl
import os
import struct
from contextlib import suppress
from pathlib import Path

from eraft.storage.free_space import FileSystem
from eraft.storage.log_files import sync_directory
from tests.chaos.namespaces import run

FS_IOC_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2


class Disk:
    """An ext4 in a sparse file at `image`, mounted at `path` between `mount` and `unmount`.

    The loop device lives as long as the mount.
    """

    def __init__(self, image: Path, size_bytes: int) -> None:
        self.path = image.with_suffix(".mnt")
        self._image = image
        self._filler = self.path / "filler"
        with image.open("wb") as file:
            file.truncate(size_bytes)
        self.path.mkdir()
        # No blocks reserved for root: a full disk must be full for root's processes too.
        run("mkfs.ext4", "-q", "-m", 0, "-E", "lazy_itable_init=0,nodiscard", image)

    @property
    def mounted(self) -> bool:
        return os.path.ismount(self.path)

    def mount(self) -> None:
        run("mount", "-o", "loop", self._image, self.path)

    def unmount(self) -> None:
        if self.mounted:
            run("umount", self.path)
            # Mount namespaces that were made meanwhile, as for a container, keep the file system
            # alive. Removing the mount point unmounts it there too.
            self.path.rmdir()
            self.path.mkdir()

    def cut_power(self) -> None:
        """Let nothing more reach the disk; every write fails from now on.

        Data that was not synced is lost after `unmount` and `mount`. For these no process may have
        a file open.
        """
        descriptor = os.open(self.path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(descriptor)

    @property
    def free_bytes(self) -> int:
        usage = os.statvfs(self.path)
        return usage.f_bavail * usage.f_frsize

    @property
    def used_bytes(self) -> int:
        """The space that files take, including deleted files that are still open."""
        usage = os.statvfs(self.path)
        return (usage.f_blocks - usage.f_bfree) * usage.f_frsize

    def fill(self, leave_bytes: int = 0) -> None:
        """Fill the disk with another file, except for `leave_bytes`. A repeat frees nothing."""
        usage = os.statvfs(self.path)
        size = usage.f_bavail * usage.f_frsize - leave_bytes
        # The node writes at the same time, so there may be less space left than that.
        with self._filler.open("ab") as file, suppress(OSError):
            os.posix_fallocate(file.fileno(), file.tell(), size)

    def empty(self) -> None:
        """Remove the file of `fill` durably: a power cut must not bring it back."""
        self._filler.unlink(missing_ok=True)
        sync_directory(str(self.path))


class MemoryDisk(Disk):
    """A tmpfs, which is much faster. It cannot lose power."""

    def __init__(self, image: Path, size_bytes: int) -> None:
        self.path = image.with_suffix(".mnt")
        self._size_bytes = size_bytes
        self._filler = self.path / "filler"
        self.path.mkdir()

    def mount(self) -> None:
        run("mount", "-t", "tmpfs", "-o", f"size={self._size_bytes}", "none", self.path)


class Subvolume:
    """A subvolume of btrfs that may take so much, mounted at `path`."""

    def __init__(self, image: Path, limit_bytes: int) -> None:
        top = image.with_suffix(".mnt")
        self.path = top / "subvolume"
        self._top = top
        self._filler = self.path / "filler"
        top.mkdir()
        with image.open("wb") as file:
            file.truncate(4 * limit_bytes)
        run("mkfs.btrfs", "--quiet", image)
        run("mount", "-o", "loop", image, top)
        run("btrfs", "quota", "enable", top)
        run("btrfs", "subvolume", "create", self.path)
        run("btrfs", "qgroup", "limit", limit_bytes, self.path)

    def fill(self, leave_bytes: int) -> None:
        """Let another file take the rest of the quota, except for `leave_bytes`."""
        with self._filler.open("wb") as file:
            os.posix_fallocate(
                file.fileno(), 0, FileSystem(file.fileno()).free_bytes() - leave_bytes
            )

    def empty(self) -> None:
        """Remove the file of `fill`."""
        self._filler.unlink()
        run("btrfs", "filesystem", "sync", self.path)

    def unmount(self) -> None:
        run("umount", self._top)
