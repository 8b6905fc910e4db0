"""New and removed nodes of a local cluster: their processes, and their entries in cluster.json.

The changes to the groups' members are in `lifecycle/member_changes.py`.
"""

import shlex
import sys
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from eraft.tools.cluster_client import config_table
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle.member_changes import NEW_NODE, Members
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, free_ports
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster, NodeEntry
from eraft.types import METASERVER_GID


class LocalMembers(Members):
    """The nodes of a local cluster, with their processes and their entries in cluster.json."""

    def __init__(
        self,
        directory: str,
        cluster: Cluster,
        timeout_s: float,
        leaving: NodeEntry | None = None,
        *,
        as_json: bool,
    ) -> None:
        """Connect to the running nodes. The `leaving` node is asked last: it may be broken."""
        running = [it for it in cluster.nodes if it.state == "running"]
        if not running:
            start = shlex.join(["eraft", "cluster", "start", "--dir", directory])
            raise CommandFailed(f"no node runs; `{start}` starts them")
        cluster_nodes.check_release(running)
        nodes = sorted(running, key=lambda it: it is leaving)
        say = partial(print, file=sys.stderr if as_json else sys.stdout, flush=True)
        super().__init__({node.id: node.admin for node in nodes}, say, timeout_s)
        self._directory = Path(directory).absolute()
        self._cluster = cluster
        self._json = as_json
        self.wait_led(METASERVER_GID)

    def replacement(self, node: NodeEntry) -> NodeEntry:
        """Return a new node, or the one that an interrupted command has made to replace a node."""
        for begun in self._cluster.nodes:
            if begun.replaces == node.name:
                self._bring_up(begun)
                self.check_serves(begun)
                return begun
        # Check that the replicas can move, before a node is made in vain.
        self.plan_move(node.id, lambda *_: NEW_NODE)
        return self.add_node(replaces=node.name)

    def check_serves(self, node: NodeEntry) -> None:
        """Refuse a node that could not take over replicas."""
        if node.id not in self.serving():
            raise CommandFailed(f"{node.name} is not serving; start it first")

    def add_node(self, replaces: str | None = None) -> NodeEntry:
        """Format and start a new node, and wait until it is registered."""
        table = self.table()
        nodes = self._cluster.nodes
        made = [node.id for node in nodes]
        # A node that never registered is not in the table, but its directory still takes its id.
        made += [int(it.name[1:]) for it in self._directory.glob("n*") if it.name[1:].isdecimal()]
        node_id = max(config_table.next_node(table), 1 + max(made))
        tls = bool(nodes[0].setting("tls_cert"))
        sentinel = bool(nodes[0].setting("sentinel"))
        count = len(free_ports.port_kinds(tls=tls, sentinel=sentinel))
        base = free_ports.choose_base_port(1, count)
        ports = range(base, base + count)
        node = cluster_nodes.new_node(
            self._directory, node_id, ports, nodes[0].command, sentinel_ports=sentinel
        )
        node.replaces = replaces
        cluster_nodes.format_node(self._cluster, node, config_table.metaserver_peers(table))
        nodes.append(node)  # before the start, so that no interruption loses the process
        self._bring_up(node)
        return node

    def _bring_up(self, node: NodeEntry) -> None:
        """Start the node if it is stopped, and wait until it is registered."""
        if node.state == "stopped":
            cluster_nodes.spawn(self._cluster, node)
            cluster_file.save(self._directory, self._cluster)
        cluster_nodes.wait_answers(node)
        self.wait_registered(node.id)
        self.nodes.know(node.id, node.admin)

    def remove_node(self, node: NodeEntry) -> None:
        """Remove a node without replicas, and stop its process."""
        self.forget(node.id)
        cluster_nodes.stop([node])
        self._cluster.nodes.remove(node)

    def finish(self, result: dict[str, Any]) -> None:
        """Update the groups and their nodes from the config table, and print the result."""
        table = self.table()
        self._cluster.follow(table)
        if self._json:
            print(orjson.dumps({**result, "table_version": table["version"]}).decode())
        else:
            words = ", ".join(f"{key} {value}" for key, value in result.items() if key != "node_id")
            node_id = f", node id {result['node_id']}" if "node_id" in result else ""
            print(words.replace(", by", " by") + node_id)
