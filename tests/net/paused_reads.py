"""A real store whose reads are all late. As a program, it stops itself within each of them."""

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

from eraft.net import disk_waits
from eraft.storage.rocks import RocksStore

KEYS = [b"%03d" % number for number in range(100)]


@contextmanager
def late_store(
    path: Path, counter: str, pause: Callable[[], object] = bool
) -> Iterator[RocksStore]:
    """Yield a store with KEYS in its files. By its clock, each read takes a second and a pause."""
    seconds = count()

    def clock() -> float:
        pause()
        return next(seconds)

    with closing(getattr(disk_waits, counter)()) as waits, closing(RocksStore(str(path))) as store:
        store.write(dict.fromkeys(KEYS, bytes(3000)))
        store.flush()
        store.read_times.clock, store.read_times.count_waits = clock, waits.count
        yield store


def check_pauses(path: Path, counter: str, pause: Callable[[], object]) -> None:
    """Assert that paused reads from memory neither make reads slow, nor keep them so."""
    with late_store(path, counter, pause) as store:
        times = store.read_times
        store.prefetch(KEYS)
        for number, key in enumerate(KEYS[:20]):
            time.sleep(1e-4)  # as the event loop does between its turns
            assert store.get(key)
            assert not times.waited
            if number == 10:
                times.alert = times.slow = True


if __name__ == "__main__":
    check_pauses(Path(sys.argv[1]), sys.argv[2], lambda: os.kill(os.getpid(), signal.SIGSTOP))
