"""The settings of `eraft up`, and the ports that follow from them.

The list of machines gives each machine one port, that of its first node's clients. All other
ports are at fixed `OFFSETS` from it, so the machines find each other without further settings.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from eraft import limits
from eraft.errors import ConfigError
from eraft.net.ports.advertised import format_address
from eraft.node.options import SENTINEL_PORTS, NodeOptions
from eraft.tools.settings import address
from eraft.types import split_address

PORT: Final = 6379
"""The first port for clients, unless the list of machines says otherwise."""
OFFSETS: Final = {
    "client": 0,
    "client_tls": 1000,
    "http": 2000,
    "sentinel": 3000,
    "sentinel_replica": 4000,
    "supervisor": 9999,
    "peer": 10000,
    "admin": 20000,
}
"""The first node's ports, relative to the first client port. Further nodes add their index."""
# All ports must lie below 32768, where Linux's ephemeral ports begin.
_MAX_PORT: Final = 32767 - OFFSETS["admin"] - limits.MACHINE_NODES


def parse_machines(text: str) -> dict[str, str]:
    """Return the address of each machine, with the port of its clients, by name."""
    found: dict[str, str] = {}
    for name, where in address.named(text, "machines", "NAME=HOST or NAME=HOST:PORT"):
        if name in found:
            raise ConfigError(f"machines: {name} is listed twice")
        found[name] = with_port(where, PORT, f"machines: {name}")
        port = split_address(found[name])[1]
        if not 1024 <= port <= _MAX_PORT:
            raise ConfigError(f"machines: {name}: its port must be from 1024 to {_MAX_PORT}")
    if len(set(found.values())) < len(found):
        raise ConfigError("machines: two have the same address")
    return found


def with_port(where: str, port: int, what: str) -> str:
    """Return HOST:PORT, with this port for a bare HOST; a ConfigError names `what`."""
    has_port = where.rpartition("]")[2].count(":") == 1  # other colons are those of IPv6
    return address.known(where if has_port else f"{where}:{port}", what)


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
    """The SHA-256 of the configured password of the user `default`, "" if there is none."""
    insecure: bool = False
    """Whether other hosts may connect without TLS and without a password."""
    node_settings: dict[str, Any] = field(default_factory=dict)
    """Further settings of `eraft serve`, for all nodes."""
    group_per_node: bool = False
    """Whether a new cluster gets a group for each node: it does if the operator chose their number.
    Otherwise it gets one for each machine, as further groups pay only with many clients."""
    listen: str = ""
    """The host at which all ports are open, "" for that in the list of machines."""
    loopback: bool = True
    """Whether the nodes also listen on 127.0.0.1."""
    advertised: dict[str, str] = field(default_factory=dict)
    """By kind: the first node's port as reached through NAT. Further nodes add their index."""
    mode: str = ""
    """If empty, an existing cluster may have either mode, and a new one gets the default."""
    sentinel_ports: bool = False

    def port(self, kind: str, index: int = 0) -> str:
        """Return the address of a port of one of this machine's nodes."""
        return _with_offset(self.machines[self.machine], OFFSETS[kind] + index)

    def listening(self, kind: str, index: int = 0) -> str:
        """Return the address at which such a port is bound."""
        where = self.port(kind, index)
        return format_address(self.listen, split_address(where)[1]) if self.listen else where

    def beside(self, kind: str, clients: str) -> str:
        """Return a port's address behind NAT, given that of the port for clients."""
        return _with_offset(
            clients, OFFSETS[kind] - OFFSETS["client_tls" if self.certs else "client"]
        )

    def supervisor(self, machine: str) -> str:
        """Return the address of a machine's supervisor."""
        return _with_offset(self.machines[machine], OFFSETS["supervisor"])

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
        kinds += SENTINEL_PORTS if self.sentinel_ports else ()
        found: dict[str, Any] = {kind: self.listening(kind, index) for kind in kinds}
        for kind in kinds:
            if kind in self.advertised:
                found[f"advertise_{kind}"] = _with_offset(self.advertised[kind], index)
            elif self.listen:
                found[f"advertise_{kind}"] = self.port(kind, index)
        found |= {"data_dir": str(self.data_dir / f"n{node_id}"), "machine": self.machine}
        found["peers_at"] = ",".join(
            f"{name}={_with_offset(where, OFFSETS['peer'])}"
            for name, where in self.machines.items()
        )
        found["awaits_password"] = bool(self.password_digest)
        if self.certs:
            found |= {"client": "", "tls_only": True, **self.tls}
        return {**found, "insecure": self.insecure, "loopback": self.loopback, **self.node_settings}

    def options(self) -> NodeOptions:
        """Return the options of the first node, whose TLS files the supervisor loads too."""
        return NodeOptions(**self.node(1, 0))


def supervisor_of(peers: Iterable[str]) -> str:
    """Return the address of a machine's supervisor, given the peer addresses of its nodes."""
    first = min(peers, key=lambda where: int(where.rpartition(":")[2]))
    return _with_offset(first, OFFSETS["supervisor"] - OFFSETS["peer"])


def _with_offset(where: str, offset: int) -> str:
    host, _, port = where.rpartition(":")
    return f"{host}:{int(port) + offset}"
