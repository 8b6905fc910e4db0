"""Embedding API: a node with your own state machine in your own asyncio program.

The node is the one that `eraft serve` runs: peer and admin port, log,
metaserver, config table, snapshots, comparison of the replicas, membership.
Two things differ: its data groups run your state machine in place of shardkv,
and your program serves the clients. `docs/library/host.md` has complete programs.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Generic, Self, TypeVar

from eraft import limits
from eraft.errors import NotApplied, OutcomeUnknown, RequestError
from eraft.net.process import dependencies
from eraft.net.server import Server
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.shards.hosted_replica import HostedRead, HostedReplica, not_leader
from eraft.storage.directory import open_directory
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from eraft.storage.rows import prefix_end
from eraft.storage.state_machine import StateMachine
from eraft.types import METASERVER_GID, NodeAddress

__all__ = ["Host", "MemoryStore", "NodeOptions", "ReplicaRows", "StateMachine", "prefix_end"]

STOPPED = "the node has stopped"

M = TypeVar("M", bound=StateMachine)
T = TypeVar("T")


class Host(Generic[M]):
    """One node of a cluster whose nodes all have the same state machine.

    Use it as an asynchronous context manager in a running event loop, at most
    one in a process: entering starts the node, leaving stops it cleanly. The
    loop should be uvloop's. The node handles SIGTERM and SIGINT and sets the
    loop's exception handler. `stopped` returns after a signal or a fatal error.

    Args:
        options: The data directory, which `eraft init` has formatted, the
            addresses, and other settings. The node does not bind `client`: your
            program listens there, and other nodes name that address to their
            clients.
        machine: Makes the state machine of a group from its gid and the rows of
            a replica. Called at the start, for each new replica, and whenever a
            snapshot has replaced the rows. See `StateMachine`.

    Raises:
        ConfigError, StorageError: on entering, when the node cannot start with
            its dependencies, settings, directory, ports or disk.
    """

    def __init__(self, options: NodeOptions, machine: Callable[[int, ReplicaRows], M]) -> None:
        self._options = options
        self._state_machine = machine
        self._waiting: dict[asyncio.Future[Any], RequestError] = {}
        self._server: Server
        self._running: asyncio.Task[int]

    async def __aenter__(self) -> Self:
        dependencies.check()
        self._directory = open_directory(self._options.data_dir)
        try:
            self._server = Server(self._options, self._directory, self._state_machine)
            await self._server.start()
        except BaseException:
            self._directory.close()
            raise
        self._running = asyncio.create_task(self._run())
        return self

    async def __aexit__(self, *_: object) -> None:
        if not self._running.done():
            self._server.stop("the program ends")
            await self._running

    async def _run(self) -> int:
        try:
            return await self._server.run()
        finally:
            for future, error in self._waiting.items():
                if not future.done():
                    future.set_exception(error)
            self._directory.close()

    async def stopped(self) -> int:
        """Wait until the node has stopped. Return 0 after a signal, 1 after a fatal error.

        The node cannot be started again in this process.
        """
        return await asyncio.shield(self._running)

    @property
    def address(self) -> NodeAddress:
        """This node's id, store id and addresses."""
        return self._server.node.address

    def leader(self, gid: int) -> NodeAddress | None:
        """Return the node that leads a group, or None if this node knows of no leader."""
        self._server.shell.set_time()
        node = self._server.node
        return node.table.nodes.get(node.leader_of(gid))

    async def propose(self, gid: int, payload: bytes) -> Any:
        """Replicate `payload` in a group and return the reply of this node's state machine.

        Only the group's leader takes proposals. When the reply comes, the entry
        is durable on a majority and applied here. A reply or an error comes
        within `limits.ANSWER_DEADLINE_S`. A caller that stops waiting earlier
        does not know the outcome.

        Raises:
            NotLeader: another node leads; `leader` is its client address.
            NotApplied: this and its other subclasses: the payload was not
                applied and never will be. Retrying is safe.
            OutcomeUnknown: the payload was applied, or will be later, or never.
            ValueError: `payload` is larger than `limits.HOSTED_PAYLOAD_BYTES`,
                or `gid` is the metaserver's.
        """
        if len(payload) > limits.HOSTED_PAYLOAD_BYTES:
            raise ValueError(
                f"a payload of {len(payload)} bytes: the limit is {limits.HOSTED_PAYLOAD_BYTES}"
            )
        replica, future = self._begin(gid)
        replica.request(bytes(payload), _setter(future), _failer(future))
        return await self._answer(future, OutcomeUnknown(STOPPED))

    async def read(self, gid: int, function: Callable[[M, ReplicaRows], T]) -> T:
        """Return what `function` returns for the state of a group: a linearizable read.

        `function` is called with this node's state machine and rows, once they hold
        everything that was acknowledged before this call. The leader confirms
        with a quorum that it still leads (ReadIndex, Raft dissertation 6.4); a
        follower asks the leader. `function` must not write, block or keep the
        rows. An exception that it raises is raised here.

        Raises:
            NotLeader: no leader answers, or this node has no replica of the group.
            NotApplied: no read index was confirmed in time. Retrying is safe.
            ValueError: `gid` is the metaserver's.
        """
        replica, future = self._begin(gid)
        replica.read(HostedRead(replica, function, _setter(future), _failer(future)))
        found: T = await self._answer(future, NotApplied(STOPPED))
        return found

    def _begin(self, gid: int) -> tuple[HostedReplica, asyncio.Future[Any]]:
        """Update the node's clock; return the replica to ask and a future for its answer."""
        if gid == METASERVER_GID:
            raise ValueError("group 0 is the metaserver's")
        if self._running.done():
            raise NotApplied(STOPPED)
        self._server.shell.set_time()
        replica = hosted(self._server.node, gid)
        return replica, asyncio.get_running_loop().create_future()

    async def _answer(self, future: asyncio.Future[Any], when_stopped: RequestError) -> Any:
        self._waiting[future] = when_stopped
        self._server.shell.schedule()
        try:
            return await future
        finally:
            del self._waiting[future]


def hosted(node: Node, gid: int) -> HostedReplica:
    """Return the node's replica of a data group; NotLeader if the node has none."""
    replica = node.replicas.get(gid)
    if not isinstance(replica, HostedReplica):
        raise not_leader(node, gid)
    return replica


def _setter(future: asyncio.Future[Any]) -> Callable[[Any], None]:
    def settle(value: Any) -> None:
        if not future.done():
            future.set_result(value)

    return settle


def _failer(future: asyncio.Future[Any]) -> Callable[[Exception], None]:
    def fail(error: Exception) -> None:
        if not future.done():
            future.set_exception(error)

    return fail
