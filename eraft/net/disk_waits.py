"""The kernel's counters by which `ReadTimes` tells a wait for the disk from a pause of the process.

A read of RocksDB can be slow for either reason, but only waits for the disk call for prefetching.
At a start, `DiskWork` calls `counter_for` to choose one of two counters.

`Blocks` is the better one. Linux charges a thread with the blocks that it requests from a device
(`submit_bio`), and no pause changes that count. But a file system without a device has to do the
charging itself. FUSE does not, and NFS does not in some kernels. There, `Sleeps` counts how often
the thread has slept.
"""

import os
import time
from pathlib import Path
from resource import RUSAGE_THREAD, getrusage
from threading import Event, Thread


class Blocks:
    """The blocks that the calling thread has read from storage, past the page cache."""

    def count(self) -> int:
        """Return a number that grows with each wait for the disk."""
        return getrusage(RUSAGE_THREAD).ru_inblock

    def close(self) -> None:
        """Do nothing, as the kernel keeps the count."""


class Sleeps:
    """The voluntary context switches of one thread, without those around a stop of its process.

    Preemption and throttling are involuntary switches, so they do not count. But SIGSTOP and the
    freezer of a cgroup cause voluntary ones. Both wake every thread in order to stop it. So this
    class keeps an idle thread that otherwise never runs: if its CPU time has changed, the process
    was stopped. A handler of SIGCONT would miss the freezer.
    """

    def __init__(self) -> None:
        self._closed = Event()
        self._idle = Thread(target=self._closed.wait, name="eraft-idle", daemon=True)
        self._idle.start()
        assert self._idle.ident is not None
        self._idle_clock = time.pthread_getcpuclockid(self._idle.ident)
        self._count = self._switches = self._idle_ns = 0

    def count(self) -> int:
        """Return a number that grows with each wait for the disk, or for a lock."""
        if not self._closed.is_set():  # the clock ends with its thread
            # A stop may also come between these calls, so the clock is read on both sides.
            idle_ns = time.clock_gettime_ns(self._idle_clock)
            switches = getrusage(RUSAGE_THREAD).ru_nvcsw
            if time.clock_gettime_ns(self._idle_clock) == self._idle_ns:
                self._count += switches - self._switches
            self._switches = switches
            self._idle_ns = idle_ns
        return self._count

    def close(self) -> None:
        """End the idle thread; the count stands still from now on."""
        self._closed.set()
        self._idle.join()


def counter_for(database: Path) -> Blocks | Sleeps:
    """Return `Blocks` if the kernel counts a trial read of the database, otherwise `Sleeps`."""
    blocks = Blocks()
    try:
        # RocksDB has synced this file, and it is too large to be stored within its inode.
        with max(database.glob("OPTIONS-*"), default=database).open("rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            before = blocks.count()
            file.read(1)
            return blocks if blocks.count() > before else Sleeps()
    except OSError:
        return Sleeps()
