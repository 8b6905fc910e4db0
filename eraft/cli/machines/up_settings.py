"""The settings of `eraft up`, and the ports that follow from them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from eraft import limits
from eraft.cli import address
from eraft.errors import ConfigError
from eraft.node.options import NodeOptions
from eraft.types import split_address

PORT: Final = 6379
"""The first port for clients, unless the list of machines says otherwise."""
OFFSETS: Final = {"client": 0, "client_tls": 1000, "http": 2000, "peer": 10000, "admin": 20000}
"""The first node's ports, relative to the first client port. Further nodes add their index."""
_MACHINE_OFFSET: Final = 9999
_MAX_PORT: Final = 32767 - OFFSETS["admin"] - limits.MACHINE_NODES


def parse_machines(text: str) -> dict[str, str]:
    """Return the address of each machine, with the port of its clients, by name."""
    found: dict[str, str] = {}
    for name, where in address.named(text, "machines", "NAME=HOST or NAME=HOST:PORT"):
        if name in found:
            raise ConfigError(f"machines: {name} is listed twice")
        has_port = where.rpartition("]")[2].count(":") == 1  # other colons are those of IPv6
        complete = where if has_port else f"{where}:{PORT}"
        found[name] = address.known(complete, f"machines: {name}")
        port = split_address(found[name])[1]
        if not 1024 <= port <= _MAX_PORT:
            raise ConfigError(f"machines: {name}: its port must be from 1024 to {_MAX_PORT}")
    if len(set(found.values())) < len(found):
        raise ConfigError("machines: two have the same address")
    return found


@dataclass(slots=True, frozen=True)
class Settings:
    """The settings with which one machine runs its nodes."""

    machine: str
    machines: dict[str, str]
    data_dir: Path
    cluster: str
    nodes: int
    certs: Path | None
    """Where ca.crt, NAME.crt and NAME.key are, None without TLS."""
    password_digest: str = ""
    insecure: bool = False
    node_settings: dict[str, Any] = field(default_factory=dict)
    """Further settings of `eraft serve`, for all nodes."""
    group_per_node: bool = False
    """Whether a new cluster gets a group for each node: it does if the operator chose their number.
    Otherwise it gets one for each machine, as further groups pay only with many clients."""

    def port(self, kind: str, index: int = 0) -> str:
        """Return the address of a port of one of this machine's nodes."""
        return _with_offset(self.machines[self.machine], OFFSETS[kind] + index)

    def supervisor(self, machine: str = "") -> str:
        """Return the address of a machine's supervisor; "" stands for this machine."""
        return _with_offset(self.machines[machine or self.machine], _MACHINE_OFFSET)

    @property
    def tls(self) -> dict[str, Any]:
        """The settings of a node for TLS, {} without it."""
        if self.certs is None:
            return {}
        return {
            "tls_cert": str(self.certs / f"{self.machine}.crt"),
            "tls_key": str(self.certs / f"{self.machine}.key"),
            "tls_ca": str(self.certs / "ca.crt"),
        }

    def node(self, node_id: int, index: int) -> dict[str, Any]:
        """Return the settings of a node."""
        kinds = ["peer", "admin", "http", "client_tls" if self.certs else "client"]
        found: dict[str, Any] = {kind: self.port(kind, index) for kind in kinds}
        found |= {"data_dir": str(self.data_dir / f"n{node_id}"), "machine": self.machine}
        found["peers_at"] = ",".join(
            f"{name}={_with_offset(where, OFFSETS['peer'])}"
            for name, where in self.machines.items()
        )
        if self.certs:
            found |= {"client": "", "tls_only": True, **self.tls}
        return {**found, "insecure": self.insecure, **self.node_settings}

    def options(self) -> NodeOptions:
        """Return the supervisor's own TLS options."""
        return NodeOptions(str(self.data_dir), machine=self.machine, **self.tls)


def supervisor_of(peers: Iterable[str]) -> str:
    """Return the address of a machine's supervisor, given the peer addresses of its nodes."""
    first = min(peers, key=lambda where: int(where.rpartition(":")[2]))
    return _with_offset(first, _MACHINE_OFFSET - OFFSETS["peer"])


def _with_offset(where: str, offset: int) -> str:
    host, _, port = where.rpartition(":")
    return f"{host}:{int(port) + offset}"
