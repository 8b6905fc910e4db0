"""A cluster without nodes, for tests of the operations on machines and members."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import orjson

from eraft.metaserver import operations, replica_placement
from eraft.metaserver.operations import Join, Open, Register, Replicas, Settle
from eraft.metaserver.table import ConfigTable
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle.member_changes import Members
from eraft.types import PROTOCOL
from tests.metaserver.conftest import Metaserver, register

LARGE = 1_000_000.0

Run = Callable[..., None]
"""The fixture `run`."""


class Cluster(Members):
    """A metaserver without nodes: groups change their members at once."""

    def __init__(self, machines: dict[str, int], protocol: int = PROTOCOL) -> None:
        super().__init__({1: "10.0.0.1:1"}, lambda line: None, LARGE)
        self.meta = Metaserver()
        self.down: set[int] = set()
        self.cut_off: set[int] = set()
        """The nodes that answer, but do not learn that their replicas have left."""
        self._last = 0
        self._protocol = protocol
        for name, nodes in machines.items():
            self.start(name, nodes)
        first_nodes = {name: self.nodes_of(name) for name in machines}
        # The metaserver of this table has the first three nodes, wherever they are.
        for gid, nodes in replica_placement.first_groups(first_nodes).items():
            assert "version" in self.meta.request(Join(gid, tuple(nodes)))
        self.meta.request(Open())

    @property
    def now(self) -> ConfigTable:
        return self.meta.table

    def start(self, name: str, count: int) -> None:
        """Let a machine begin with so many new nodes."""
        for _ in range(count):
            self._last += 1
            address = replace(register(self._last).address, machine=name, protocol=self._protocol)
            self.meta.request(Register(address))

    def nodes_of(self, name: str) -> list[int]:
        return [node_id for node_id, node in self.now.nodes.items() if node.machine == name]

    def ask(self, *words: str | int) -> Any:
        operation = operations.parse([str(word).encode() for word in words])
        if isinstance(operation, Replicas):
            self._check(operation)
        reply = self.meta.request(operation)
        if isinstance(reply, str):
            raise CommandFailed(reply)
        for gid, group in self.now.groups.items():
            if group.changing:
                left = tuple(replica.replica_id for replica in group.leaving)
                self.meta.request(Settle(gid, group.joining, left))
        return reply

    def _check(self, wanted: Replicas) -> None:
        """Check that no replica is added beside another one, or on a drained machine."""
        nodes, groups = self.now.nodes, self.now.groups
        others = {*groups[wanted.gid].node_ids} - {*wanted.remove}
        used = {nodes[node_id].machine for node_id in others}
        for node_id in wanted.add:
            machine = nodes[node_id].machine
            stays = any(nodes[it].machine == machine for it in wanted.remove)
            assert stays or machine not in used, wanted
            assert machine not in self.now.drained, wanted

    def table(self) -> Any:
        return orjson.loads(orjson.dumps(self.now.to_dict()))

    def serving(self) -> set[int]:
        return {*self.now.nodes} - self.down

    def statuses(self, node_ids: list[int]) -> dict[int, Any]:
        return {
            it: {"error": "down"} if it in self.down else {"groups": [1] * (it in self.cut_off)}
            for it in node_ids
        }

    def wait_led(self, gid: int) -> Any:
        alive = [it for it in self.now.groups[gid].node_ids if it not in self.down]
        return {"replicas": [{"node_id": node_id} for node_id in alive], "unreached": []}
