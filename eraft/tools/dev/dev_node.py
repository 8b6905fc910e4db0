"""The node of `eraft dev`, which bootstraps its own cluster before it admits clients.

The cluster has this one node, the metaserver, and one group in standalone mode. To *open* the
cluster is to assign its buckets, which is the last step of a bootstrap.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

import uvloop

from eraft.databases import STANDALONE
from eraft.errors import ConfigError
from eraft.metaserver import operations
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Join, Mode, Open, ReadUsers, SetUser
from eraft.metaserver.users import DEFAULT
from eraft.net.process.heap import reuse_blocks, trim_when_idle
from eraft.net.server import Server
from eraft.node.commands.config_subcommands import first_with_queue, new_caches
from eraft.node.commands.persistence import Users, changes_to
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_client import Answer
from eraft.storage.directory import (
    QUICK_SEGMENT_BYTES,
    format_directory,
    is_formatted,
    open_directory,
)
from eraft.tools.failures import CommandFailed

CLUSTER_ID: Final = "eraft-dev"
_NODE: Final = 1
_GID: Final = 1
_METASERVER: Final = {_NODE: "127.0.0.1:16379"}
"""Nobody dials this address, and the node registers its real one at each start."""
_POLL_S: Final = 0.005

Work = Callable[[Server], Coroutine[Any, Any, None]]
"""Runs once the cluster serves, and opens the ports. The node stops when it returns."""


def run(options: NodeOptions, work: Work) -> int:
    """Serve a directory, which is formatted if it is new; return the exit status."""
    path = options.data_dir
    size_bytes = min(options.segment_size_bytes, QUICK_SEGMENT_BYTES)
    if not is_formatted(path):
        format_directory(path, CLUSTER_ID, _NODE, _METASERVER, segment_size_bytes=size_bytes)
    # This and `trim_when_idle` tune the C allocator of the process.
    reuse_blocks()
    with open_directory(path) as directory:
        if directory.identity.cluster_id != CLUSTER_ID:
            raise ConfigError(
                f"{path} belongs to a node of cluster {directory.identity.cluster_id!r}: run it"
                " with `eraft serve`, or give another --dir"
            )
        return uvloop.run(_serve(Server(options, directory), work))


async def _serve(server: Server, work: Work) -> int:
    await server.start(admits_clients=False)
    # Nothing is accepted before the users are in force. The peer port knows no password, so it
    # never opens.
    for name in ("peer", "admin", "http"):
        server.listeners.pause(name)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # the terminal may be closed
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, server.stop, "SIGHUP")
    trim_when_idle()
    running = asyncio.create_task(server.run())
    working = asyncio.create_task(_work(server, work))
    await asyncio.wait((server.shell.ended, working), return_when=asyncio.FIRST_COMPLETED)
    if not server.shell.ended.done():
        server.stop("its work has ended")
    working.cancel()
    status = await running
    with suppress(asyncio.CancelledError):
        await working
    return status


async def _work(server: Server, work: Work) -> None:
    await _open(server)
    await work(server)


async def protect_default(server: Server, digest: str) -> None:
    """Give `default` the password with this digest, if that user needs none."""
    if server.node.authenticator.copy.users[DEFAULT].any_password:
        await _request(server, SetUser(DEFAULT, (f"#{digest}",)))
        await _read_users(server)


async def set_users(server: Server, users: Users) -> None:
    """Make these the only users. If `default` is not among them, it stays as it is."""
    stored = server.node.authenticator.copy.users
    replaced = {name: it for name, it in stored.items() if name != DEFAULT or name in users}
    for operation in changes_to(users, replaced):
        await _request(server, operation)
    await _read_users(server)


async def check_sizes(server: Server, changed: dict[bytes, bytes]) -> None:
    """Raise ConfigError if settings would let a database that has a job queue evict keys."""
    context = server.node.service.context
    caches = new_caches(context, changed)
    if not caches:
        return
    # A node that has just started does not know its queues yet.
    await _until(lambda: not server.watch.queues.searching())
    if (database := first_with_queue(context, caches)) is not None:
        raise ConfigError(
            f"database-sizes: database {database} has a job queue, and a cache loses keys: give"
            " that database the policy noeviction, and the cache a database of its own"
        )


async def change_settings(server: Server, changed: dict[bytes, bytes]) -> None:
    """Change checked settings, as CONFIG SET does."""
    own = {name: value for name, value in changed.items() if name not in CLUSTER_SETTINGS}
    server.node.service.context.settings.change(own)
    for name in changed.keys() - own.keys():
        await _request(server, operations.set_setting(name, changed[name]))
        await _read_users(server)


async def _read_users(server: Server) -> None:
    """Bring the node's copy of the users up to date: after a kill it may lack the last change."""
    server.node.authenticator.on_copy(await _request(server, ReadUsers()))


async def _open(server: Server) -> None:
    """Do the bootstrap steps that the config table lacks, and wait until the node serves."""
    node = server.node
    # Wait until the node has registered its present addresses with the metaserver.
    await _until(lambda: node.table.nodes[_NODE] == node.address)
    if _GID not in node.table.groups:
        await _request(server, Join(_GID, (_NODE,)))
    if not node.table.opened:
        await _request(server, Mode(STANDALONE))
        await _request(server, Open())
    await _until(lambda: _serves(node))
    await _read_users(server)


def _serves(node: Node) -> bool:
    replica = node.replicas.get(_GID)
    # The revision is negative until the node has a copy of the users.
    if not isinstance(replica, ShardReplica) or node.authenticator.revision < 0:
        return False
    return replica.serving and all(replica.state_machine.ownership.served)


async def _request(server: Server, operation: Operation) -> Answer:
    answers: asyncio.Queue[Answer] = asyncio.Queue()
    # The shell has not made this call. So the node must be told the time first, and must be given a
    # turn afterwards.
    server.shell.set_time()
    server.node.meta.request(operation, answers.put_nowait)
    server.shell.schedule()
    answer = await answers.get()
    if error := answer.get("error"):
        raise CommandFailed(error)
    return answer


async def _until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(_POLL_S)
