"""Checks of the certificate that the other end of a connection has shown.

TLS has already verified that the cluster's CA issued the certificate. These functions check the
names in it: its organization is the cluster, and its common name is the machine. The admin and HTTP
ports call `is_member`, and the connections between nodes call `check_certificate`.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ProtocolError
from eraft.types import cluster_name

if TYPE_CHECKING:  # the supervisor of a machine has no node
    from eraft.node.node import Node
    from eraft.node.peers.handshake import Hello


def is_member(transport: asyncio.BaseTransport, cluster_id: str) -> bool:
    """Return whether the other end has a certificate of this cluster."""
    named = _owner(transport.get_extra_info("peercert"))
    if named is None:
        return False
    cluster, _ = named
    return cluster == cluster_name(cluster_id)


def _owner(certificate: Any) -> tuple[str, str] | None:
    """Return the cluster and the machine that the other end's certificate names, None without one.

    TLS has verified that the certificate was issued by the cluster's CA.
    """
    if not certificate:
        return None
    names = {name: value for part in certificate["subject"] for name, value in part}
    return names.get("organizationName", ""), names.get("commonName", "")


def check_certificate(certificate: Any, found: Hello, node: Node) -> None:
    """Raise ProtocolError if a peer's certificate does not fit the node that its HELLO names.

    `certificate` is the result of `getpeercert`, `found` is the HELLO, and `node` is this node.
    """
    named = _owner(certificate)
    if not named:
        # The connection has no TLS. A port that requires TLS has refused it before.
        return
    cluster_id, machine = named
    if cluster_id != cluster_name(node.identity.cluster_id):
        why = f"comes with a certificate of cluster {cluster_id!r}"
        raise ProtocolError(Fault(why, Code.CERTIFICATE))
    known = node.table.nodes.get(found.node_id)
    # The machine cannot be checked for a node that is not in the table, or names none there.
    if known is not None and known.machine not in ("", machine):
        why = f"is on machine {known.machine!r}, and comes with the certificate of {machine!r}"
        raise ProtocolError(Fault(why, Code.CERTIFICATE))
