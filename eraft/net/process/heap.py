"""Tuning of glibc's malloc: reusing freed blocks, and returning memory to the kernel.

Both functions affect the whole process, so only a node that owns its process calls them.
"""

import asyncio
import ctypes
import time

from eraft import limits

HEAP_SPARE_BYTES = 16 * limits.MIB
"""malloc keeps up to this much free memory at the end of a heap, for reuse."""
# The numbers of two parameters of `mallopt`, from glibc's malloc.h.
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3


def reuse_blocks() -> None:
    """Let the heap keep freed blocks below limits.OWN_PAGES_BYTES, and return larger ones at once.

    Each entry passes through several buffers of its size, and the page faults for a new buffer cost
    more than the copy into it. By default, glibc would raise the threshold to the size of the
    largest block ever freed. With another C library this does nothing.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(_M_MMAP_THRESHOLD, limits.OWN_PAGES_BYTES)
        mallopt(_M_TRIM_THRESHOLD, HEAP_SPARE_BYTES)


def trim_when_idle(busy_before_s: float = 0.0) -> None:
    """Return the heap's free pages to the machine, for as long as the event loop runs.

    By itself, glibc only shortens the heap at its end, so one small block keeps all free blocks
    before it. Trimming a large heap takes tens of milliseconds. So a busy node skips the trim, and
    reuses the blocks. The function schedules its own next call, with the thread's CPU time so far
    as `busy_before_s`.
    """
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is None:
        return
    if time.thread_time() - busy_before_s < limits.HEAP_TRIM_LOAD * limits.HEAP_TRIM_S:
        malloc_trim(ctypes.c_size_t(0))
    asyncio.get_running_loop().call_later(limits.HEAP_TRIM_S, trim_when_idle, time.thread_time())
