"""The heap keeps freed blocks for the next entries, but not for ever."""

import platform
import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, pathlib, resource, time
from eraft import limits
from eraft.net.process import heap

def resident_bytes():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()

async def main(size_bytes):
    heap.trim_when_idle()
    between_bytes = resident_bytes() + size_bytes // 2
    b"x" * size_bytes
    assert resident_bytes() > between_bytes, "the freed block is gone at once"
    for _ in range(3):
        until_s = time.thread_time() + limits.HEAP_TRIM_S
        while time.thread_time() < until_s:
            pass
        await asyncio.sleep(0.001)
    assert resident_bytes() > between_bytes, "a busy event loop has stopped to trim"
    while resident_bytes() > between_bytes:
        await asyncio.sleep(limits.HEAP_TRIM_S)

limits.HEAP_TRIM_S = 0.1
heap.reuse_blocks()
asyncio.run(asyncio.wait_for(main(3 * limits.ENTRY_TARGET_BYTES), 60))
"""


@pytest.mark.slow
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the settings are glibc's")
def test_a_freed_block_stays_until_the_node_is_idle() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
