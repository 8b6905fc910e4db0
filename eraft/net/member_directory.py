"""The settings and the data directory of a member that starts from a list of peers.

A *member* is a node that a program embeds with `Host.member` (`eraft.host`). The program gives only
a cluster id, a node id and the addresses of all peers. `Member` validates these, derives the node's
settings from them, and formats the data directory at the first start. A *founder* is one of the
nodes that bootstrap the cluster. A *late* member joins a running cluster, or replaces a node in it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from eraft import limits
from eraft.errors import ConfigError
from eraft.metaserver.initial_table import bootstrap_table
from eraft.net.ports.advertised import format_address, unusable
from eraft.net.ports.exposure import check_exposed
from eraft.node.options import NodeOptions
from eraft.node.placement.member_setup import MemberGoal
from eraft.storage.directory import Identity, format_directory, is_formatted
from eraft.types import split_address


@dataclass(slots=True, frozen=True)
class Member:
    """The arguments of `Host.member`; ConfigError if they contradict each other."""

    cluster_id: str
    node_id: int
    peers: Mapping[int, str]
    goal: MemberGoal
    """The number of data groups, and whether this member joins or replaces another one."""

    def __post_init__(self) -> None:
        if not isinstance(self.peers, Mapping):
            raise ConfigError('peers must map node ids to addresses: {1: "10.0.0.1:7001", ...}')
        if self.node_id not in self.peers:
            raise ConfigError(f"node {self.node_id!r} is not among the peers {[*self.peers]}")
        if not all(isinstance(it, int) and it > 0 for it in self.peers):
            raise ConfigError(f"the ids of the peers must be numbers from 1 on: {[*self.peers]}")
        if self.goal.replaces in self.peers:
            raise ConfigError(f"node {self.goal.replaces} is replaced: remove it from the peers")
        if not 1 <= self.goal.groups < limits.TABLE_GROUPS:
            raise ConfigError(f"groups must be 1 to {limits.TABLE_GROUPS - 1}")
        if len(self.cluster_id) > limits.NAME_CHARS:
            raise ConfigError(f"cluster_id is longer than {limits.NAME_CHARS} characters")
        # The table is not needed here. Making it checks the number of peers and their addresses.
        bootstrap_table(self.peers)
        addresses = [*self.peers.values()]
        for node_id, address in self.peers.items():
            why = "listed twice" if addresses.count(address) > 1 else unusable(address, addresses)
            if why:
                raise ConfigError(f"peers: node {node_id}: {address}: {why}")
        if not self._founders:
            raise ConfigError("a member that joins a cluster needs the address of another one")

    @property
    def _is_late(self) -> bool:
        """Whether the member comes into a cluster that already runs."""
        return bool(self.goal.joins or self.goal.replaces)

    @property
    def _founders(self) -> dict[int, str]:
        """The metaserver's bootstrap list, which never has a node that comes later."""
        peers = sorted(self.peers.items())
        return {it: at for it, at in peers if it != self.node_id or not self._is_late}

    def options(self, data_dir: str, settings: Mapping[str, Any]) -> NodeOptions:
        """Return the node's settings: those that follow from the peers, unless others are given."""
        _check_settings(settings)
        own = self.peers[self.node_id]
        derived = {
            "peer": own,
            "advertise_peer": own if "peer" in settings else "",
            # With port 0, the kernel chooses a free one.
            "admin": format_address(split_address(own)[0], 0),
            "client": own,  # the config table needs one, even if the program has no clients
            "peers_at": ",".join(f"{it}={at}" for it, at in self.peers.items()),
        }
        options = NodeOptions(data_dir, **(derived | {**settings}))
        check_exposed(options)
        return options

    def format_if_new(self, options: NodeOptions) -> bool:
        """Format the data directory at the member's first start; return whether this is it."""
        path = options.data_dir
        size_bytes = options.segment_size_bytes
        if is_formatted(path):
            return False
        founders = self._founders
        format_directory(
            path, self.cluster_id, self.node_id, founders, segment_size_bytes=size_bytes
        )
        return True

    def check(self, path: str, identity: Identity) -> None:
        """Raise ConfigError if a directory is another member's, or was made for another goal."""
        if (identity.cluster_id, identity.node_id) != (self.cluster_id, self.node_id):
            raise ConfigError(
                f"{path} belongs to node {identity.node_id} of cluster {identity.cluster_id!r}, not"
                f" to node {self.node_id} of cluster {self.cluster_id!r}"
            )
        if self._is_late and self.node_id in identity.metaserver:
            argument = "replaces" if self.goal.replaces else "joins"
            raise ConfigError(
                f"{path} was first started without `{argument}`, as a founder of a cluster. If node"
                f" {self.node_id} is one, leave `{argument}` out. If it is a new member, start it"
                f" with `{argument}`, a new id and an empty directory"
            )


def _check_settings(settings: Mapping[str, Any]) -> None:
    """Raise ConfigError for an unknown setting, and for a text setting that is a number."""
    defaults = {it.name: it.default for it in fields(NodeOptions)}
    for name, value in settings.items():
        if name not in defaults:
            raise ConfigError(f"there is no setting {name!r}: see docs/reference/settings.md")
        if isinstance(defaults[name], str) and isinstance(value, int) and value:
            raise ConfigError(f"the setting {name} must be a text, not {value!r}")
