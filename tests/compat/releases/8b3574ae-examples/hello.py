"""A counter that three processes share. Start `python hello.py N` for N = 1, 2 and 3."""

import asyncio
import sys
from typing import Any

from eraft.errors import RequestError
from eraft.host import Host, ReplicaRows

PEERS = {1: "127.0.0.1:7001", 2: "127.0.0.1:7002", 3: "127.0.0.1:7003"}


class Counter:
    def __init__(self, gid: int, rows: ReplicaRows) -> None: ...

    def apply(self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: Any) -> None:
        value = int(rows.get(b"value") or 0) + int(payload)
        rows.put(b"value", b"%d" % value)
        if replies is not None:
            replies.append(value)


async def main(node_id: int) -> None:
    async with Host.member(Counter, node_id, PEERS, f"./n{node_id}") as host:
        while True:
            try:
                print(await host.propose(1, b"1", forward=True), flush=True)
            except RequestError as error:
                print(f"{type(error).__name__}: {error}", flush=True)
            await asyncio.sleep(1)


asyncio.run(main(int(sys.argv[1])))
