"""The node of `eraft dev`, which bootstraps its own cluster before it admits clients."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Final

import uvloop

from eraft.cli.arguments import CommandFailed
from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.metaserver.operation_kinds import Change
from eraft.metaserver.operations import Join, Mode, Open
from eraft.net.process.heap import reuse_blocks, trim_when_idle
from eraft.net.server import Server
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_client import Answer
from eraft.storage.directory import format_directory, open_directory
from eraft.types import NodeAddress

CLUSTER_ID: Final = "eraft-dev"
_NODE: Final = 1
_GID: Final = 1
_METASERVER: Final = {_NODE: "127.0.0.1:16379"}
"""Nobody dials this address, and the node registers its real one at each start."""
_POLL_S: Final = 0.005

OnServing = Callable[[NodeAddress], None]


def run(options: NodeOptions, on_serving: OnServing) -> int:
    """Serve a directory, which is formatted if it is new; return the exit status."""
    path, size_bytes = options.data_dir, options.segment_size_bytes
    if not Path(path, "identity.json").exists():
        format_directory(path, CLUSTER_ID, _NODE, _METASERVER, segment_size_bytes=size_bytes)
    reuse_blocks()
    with open_directory(path) as directory:
        if directory.identity.cluster_id != CLUSTER_ID:
            raise ConfigError(
                f"{path} is of a node of cluster {directory.identity.cluster_id!r}:"
                " run it with `eraft serve`, or give another --dir"
            )
        return uvloop.run(_serve(Server(options, directory), on_serving))


async def _serve(server: Server, on_serving: OnServing) -> int:
    await server.start(admits_clients=False)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # the terminal may be closed
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, server.stop, "SIGHUP")
    trim_when_idle()
    running, opening = asyncio.create_task(server.run()), asyncio.create_task(_open(server))
    await asyncio.wait((server.shell.ended, opening), return_when=asyncio.FIRST_COMPLETED)
    try:
        if not server.shell.ended.done():
            await opening
            server.admit_clients()
            on_serving(server.node.address)
    except Exception:
        server.stop("the start has failed")
        await running
        raise
    opening.cancel()
    return await running


async def _open(server: Server) -> None:
    """Do the bootstrap steps that the config table lacks, and wait until the node serves."""
    node = server.node
    await _until(lambda: node.table.nodes[_NODE] == node.address)
    if _GID not in node.table.groups:
        await _request(server, Join(_GID, (_NODE,)))
    if not node.table.opened:
        await _request(server, Mode(STANDALONE))
        await _request(server, Open())
    await _until(lambda: _serves(node))


def _serves(node: Node) -> bool:
    replica = node.replicas.get(_GID)
    if not isinstance(replica, ShardReplica) or node.authenticator.revision < 0:
        return False
    return replica.serving and all(replica.state_machine.ownership.served)


async def _request(server: Server, change: Change) -> None:
    answers: asyncio.Queue[Answer] = asyncio.Queue()
    server.shell.set_time()
    server.node.meta.request(change, answers.put_nowait)
    server.shell.schedule()
    if error := (await answers.get()).get("error"):
        raise CommandFailed(error)


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(_POLL_S)
