"""A replicated lock service with fencing tokens on `eraft.host`: JSON lines over TCP.

    python examples/locks.py DATA_DIR CLIENT PEER ADMIN        (three nodes, each host:port)

`{"do": "acquire", "lock": L, "owner": O, "ttl_ms": N}` answers with the holder of the lock and its
token. An owner that already holds the lock extends its time and keeps the token, so asking again
is safe. `release` gives the lock back, `holder` reads who has it. A slow holder may go on after its
time is over, so what the lock protects must refuse tokens below the largest that it has seen.
"""

import asyncio
import json
import logging
import sys
import time
from functools import partial
from typing import Any

import uvloop

from eraft.errors import NotApplied, NotLeader, OutcomeUnknown
from eraft.host import Host, NodeOptions, ReplicaRows

GID = 1


class Locks:
    """The state machine: one row for each lock. A payload is a request with its proposal time."""

    def __init__(self, gid: int, rows: ReplicaRows) -> None: ...

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        request = json.loads(payload)
        # The clocks of leaders differ: the group's time is the latest that any proposal had.
        now_ms = max(request["now_ms"], int(rows.meta(b"now_ms") or 0))
        rows.set_meta(b"now_ms", b"%d" % now_ms)
        held = self.holder(rows, request["lock"])
        free = held is None or held["until_ms"] <= now_ms
        mine = held is not None and held["owner"] == request["owner"]
        key = request["lock"].encode()
        if request["do"] == "acquire" and (free or mine):
            # The index of an entry is unique and only grows, so it can be the fencing token.
            token = index if free else held["token"]
            until_ms = now_ms + request["ttl_ms"]
            held = {"owner": request["owner"], "token": token, "until_ms": until_ms}
            rows.put(key, json.dumps(held).encode())
        elif request["do"] == "release" and mine:
            rows.delete(key)
            held = None
        if replies is not None:
            replies.append(held)

    def holder(self, rows: ReplicaRows, lock: str) -> Any:
        row = rows.get(lock.encode())
        return None if row is None else json.loads(row)


async def answer(host: Host[Locks], line: bytes) -> dict[str, Any]:
    try:
        match form := json.loads(line):
            case {"do": "holder", "lock": str(lock)}:
                return {"held": await host.read(GID, lambda it, rows: it.holder(rows, lock))}
            case {"do": "acquire" | "release" as do, "lock": str(lock), "owner": str(owner)}:
                lock.encode()  # the log must not get what apply cannot execute
                ttl_ms = min(int(form.get("ttl_ms", 0)), 10**9)
                request = {"do": do, "lock": lock, "owner": owner, "ttl_ms": ttl_ms}
                request["now_ms"] = time.time_ns() // 1_000_000
                return {"held": await host.propose(GID, json.dumps(request).encode())}
        return {"error": "try acquire, release or holder"}
    except NotLeader as error:
        return {"leader": error.leader} if error.leader else {"retry": str(error)}
    except (NotApplied, OutcomeUnknown) as error:
        return {"retry": str(error)}
    except (ValueError, TypeError, OverflowError) as error:
        return {"error": str(error)}


async def serve(host: Host[Locks], lines: asyncio.StreamReader, out: asyncio.StreamWriter) -> None:
    async for line in lines:
        out.write(json.dumps(await answer(host, line)).encode() + b"\n")
        await out.drain()
    out.close()


async def main(data_dir: str, client: str, peer: str, admin: str) -> int:
    options = NodeOptions(data_dir=data_dir, client=client, peer=peer, admin=admin)
    async with Host(options, Locks) as host:
        address, _, port = client.rpartition(":")
        server = await asyncio.start_server(partial(serve, host), address, int(port))
        status = await host.stopped()
        server.close()
    return status


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    sys.exit(uvloop.run(main(*sys.argv[1:])))
