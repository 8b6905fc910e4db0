"""Recorder of the directories of a program that writes rows without `data_prefix`.

Run it in a tree of release 35ac6e2f, the last one that stored such rows outside of the replica:

    python -m tests.compat.store_program tests/compat/releases/35ac6e2f-program.tar.xz

n1 has stopped cleanly, n2 is copied while it runs, and n3 has stopped before the last writes.
"""

import asyncio
import sys
import tarfile
import tempfile
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

from eraft.errors import NotApplied
from eraft.host import Host, NodeOptions, ReplicaRows
from eraft.storage.directory import format_directory
from tests.cli.local import SEGMENT_SIZE_BYTES

from .store import pack

GID = 1
IDS = (1, 2, 3)
PAUSE_S = 0.1


class Ledger:
    """Counts each name twice: in a row with `data_prefix`, and in one without."""

    def __init__(self, gid: int, rows: ReplicaRows) -> None:
        pass

    def apply(self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: Any) -> None:
        for key in (payload, rows.data_prefix + payload):
            rows.put(key, b"%d" % (int(rows.get(key) or 0) + 1))
        if replies is not None:
            replies.append(None)


async def count(hosts: dict[int, Host[Ledger]], *names: bytes) -> None:
    """Propose each name once, and wait until all hosts have applied it."""
    left = [*names]
    while left:
        await asyncio.sleep(PAUSE_S)
        for host in hosts.values():
            with suppress(NotApplied):
                await host.propose(GID, left[0])
                del left[0]
                break
    for host in hosts.values():
        await host.read(GID, lambda *_: None)


async def join(address: str) -> None:
    from eraft.cli import admin  # as that release names it

    while True:
        with suppress(admin.Refused, admin.Unreachable):
            await asyncio.to_thread(admin.ask, address, "META", "JOIN", GID, *IDS)
            return
        await asyncio.sleep(PAUSE_S)


async def store(home: Path, archive: tarfile.TarFile) -> None:
    from eraft.cli.local_cluster.free_ports import choose_base_port  # as that release names it

    base = choose_base_port(len(IDS))
    addresses = {n: [f"127.0.0.1:{base + 3 * (n - 1) + it}" for it in range(3)] for n in IDS}
    peers = {n: peer for n, (_, peer, _) in addresses.items()}
    hosts: dict[int, Host[Ledger]] = {}
    async with AsyncExitStack() as stack:
        for n in IDS:
            path = str(home / f"n{n}")
            format_directory(path, "test", n, peers, segment_size_bytes=SEGMENT_SIZE_BYTES)
            options = NodeOptions(path, *addresses[n], segment_size_bytes=SEGMENT_SIZE_BYTES)
            hosts[n] = await stack.enter_async_context(Host(options, Ledger))
        await join(addresses[1][2])
        await count(hosts, b"early", b"both")
        await hosts.pop(3).__aexit__()
        await count(hosts, b"both", b"late")
        await hosts.pop(1).__aexit__()
        pack(archive, home)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as root, tarfile.open(sys.argv[1], "w:xz") as out:
        asyncio.run(store(Path(root, "program"), out))
