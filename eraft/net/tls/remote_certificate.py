"""The certificate of the other end of a connection."""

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
    return named is not None and named[0] == cluster_name(cluster_id)


def _owner(certificate: Any) -> tuple[str, str] | None:
    """Return the cluster and the machine that the other end's certificate names, None without one.

    TLS has verified that the certificate was issued by the cluster's CA.
    """
    if not certificate:
        return None
    names = {name: value for part in certificate["subject"] for name, value in part}
    return names.get("organizationName", ""), names.get("commonName", "")


def check_certificate(certificate: Any, found: Hello, node: Node) -> None:
    """Raise ProtocolError if a certificate (from `getpeercert`) is not that of the node."""
    named = _owner(certificate)
    if not named:
        return  # without TLS, as long as the ports take such connections
    cluster_id, machine = named
    if cluster_id != cluster_name(node.identity.cluster_id):
        why = f"comes with a certificate of cluster {cluster_id!r}"
        raise ProtocolError(Fault(why, Code.CERTIFICATE))
    known = node.table.nodes.get(found.node_id)
    if known is not None and known.machine not in ("", machine):
        why = f"is on machine {known.machine!r}, and comes with the certificate of {machine!r}"
        raise ProtocolError(Fault(why, Code.CERTIFICATE))
