"""Free disk space for this process, within the file system's quotas.

`statvfs` knows only the quotas of whole directory trees ("projects"). It ignores the quotas of
users, of groups and of btrfs subvolumes. So a write can fail although `statvfs` reports free space,
and RocksDB does not recover from that error. This module asks the kernel for those quotas too.
`DataDirectory` measures its disk with it.
"""

from __future__ import annotations

import ctypes
import os
import struct
from collections.abc import Iterator
from contextlib import suppress
from fcntl import ioctl
from pathlib import Path
from typing import NamedTuple
from uuid import UUID

_QUOTACTL_FD = 443
"""The number of this Linux system call."""
_GET_QUOTA = 0x800007 << 8
_USER = 0
_GROUP = 1
_BLOCK_BYTES = 1024
_DQBLK = struct.Struct("=3Q48x")
"""Hard limit and soft limit in blocks, used bytes; the other fields are not used."""

_BTRFS_FS_INFO = 0x8400941F
_BTRFS_INO_LOOKUP = 0xD0009412
_BTRFS_TOP = 256
"""The inode of a subvolume's top directory."""
_BTRFS_LIMITS = {1: ("max_referenced", "referenced"), 2: ("max_exclusive", "exclusive")}
"""By its bit in `limit_flags`: the files in sysfs that have a limit and the use of that limit."""

_libc = ctypes.CDLL(None)


class _Space(NamedTuple):
    size_bytes: int
    free_bytes: int


class FileSystem:
    """The file system of an open file or directory, as far as this process may fill it."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._subvolume = _subvolume(descriptor)

    def free_bytes(self) -> int:
        """Return how much may still be written, without what is reserved for root."""
        return max(0, min(it.free_bytes for it in self._spaces()))

    def size_bytes(self) -> int:
        """Return the size of the file system, or of the smallest quota."""
        return min(it.size_bytes for it in self._spaces())

    def _spaces(self) -> list[_Space]:
        stats = os.statvfs(self._descriptor)
        whole = _Space(stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize)
        return [whole, *self._of_owner(), *self._of_subvolume()]

    def _of_owner(self) -> Iterator[_Space]:
        """Yield the quotas of the user and the group.

        Soft limits count as well, because the kernel enforces them after a grace period.
        """
        found = ctypes.create_string_buffer(_DQBLK.size)
        for kind, owner in ((_USER, os.geteuid()), (_GROUP, os.getegid())):
            command = ctypes.c_uint(_GET_QUOTA | kind)
            if _libc.syscall(_QUOTACTL_FD, self._descriptor, command, owner, found) == 0:
                hard, soft, used_bytes = _DQBLK.unpack(found.raw)
                sizes = (it * _BLOCK_BYTES for it in (hard, soft) if it)
                yield from (_Space(it, it - used_bytes) for it in sizes)

    def _of_subvolume(self) -> Iterator[_Space]:
        """Yield the quotas of the btrfs subvolume. Space reserved for pending writes counts as
        used.
        """
        if self._subvolume is None:
            return
        with suppress(OSError):  # quotas are off
            stats = {it.name: int(it.read_text()) for it in self._subvolume.iterdir()}
            for flag, (limit, used) in _BTRFS_LIMITS.items():
                if stats["limit_flags"] & flag:
                    yield _Space(stats[limit], stats[limit] - stats[used] - stats["rsv_data"])


def _subvolume(descriptor: int) -> Path | None:
    """Return where the kernel shows the quota of a file's subvolume, None if it is not btrfs."""
    # The first ioctl puts the UUID of the file system into bytes 16 to 32 of `system`. The second
    # puts the id of the subvolume at the start of `lookup`.
    system = bytearray(1024)
    lookup = bytearray(struct.pack("=QQ", 0, _BTRFS_TOP).ljust(4096, b"\0"))
    try:
        ioctl(descriptor, _BTRFS_FS_INFO, system)
        ioctl(descriptor, _BTRFS_INO_LOOKUP, lookup)
    except OSError:
        return None
    (tree,) = struct.unpack_from("=Q", lookup)
    return Path(f"/sys/fs/btrfs/{UUID(bytes=bytes(system[16:32]))}/qgroups/0_{tree}")
