"""Admin client for a cluster, with failover between the nodes that --node or --dir names."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from eraft.tools.cluster_client import admin, config_table
from eraft.types import METASERVER_GID


@dataclass(slots=True)
class Nodes:
    """The admin addresses of nodes by node id; ids of 0 and below stand for unknown ids."""

    addresses: dict[int, str]
    cluster_id: str = ""

    @property
    def first(self) -> str:
        """The address that is asked first, which is that of the last answer."""
        return next(iter(self.addresses.values()))

    def ask(self, *words: str | bytes | int) -> Any:
        """Send a command to the first node that answers; Refused if the answer is an error."""
        problems = []
        for _ in range(len(self.addresses)):
            try:
                return admin.ask(self.first, *words)
            except admin.Unreachable as error:
                problems.append(error)
                self.rotate()
        if len(problems) == 1:
            raise problems[0]
        raise admin.Unreachable(f"no node answers: {'; '.join(map(str, problems))}")

    def rotate(self) -> None:
        """Move the first node to the end of the order."""
        node_id = next(iter(self.addresses))
        self.addresses[node_id] = self.addresses.pop(node_id)

    def know(self, node_id: int, where: str) -> None:
        """Add a node that can be asked, unless its address is already listed under an unknown id.

        An address under another real id is no obstacle: a node that has replaced another one may
        have the same address.
        """
        # An id of 0 or below marks an address whose node is not known.
        if all(known != where or it > 0 for it, known in self.addresses.items()):
            self.addresses[node_id] = where


def mode_of(nodes: Nodes) -> str:
    """Return the mode of a cluster."""
    return config_table.mode(nodes.ask("STATUS", "TABLE"))


def is_hosted(status: dict[str, Any]) -> bool:
    """Return whether a STATUS comes from a node that a user's program runs with the library.

    Older releases lack the field `hosted`. Their hosted groups report None as their buckets.
    """
    groups = [it for it in status.get("groups", ()) if it["gid"] != METASERVER_GID]
    return "hosted" in status or any(it["buckets"] is None for it in groups)
