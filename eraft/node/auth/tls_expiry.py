"""Expiry of a node's TLS certificates.

The shell reads the certificates (`net/tls/expiry_warnings.py`), and the node keeps the result in
`Node.expiry`, from where it is reported to operators.
"""

from __future__ import annotations

from typing import NamedTuple


class Expiry(NamedTuple):
    """The expiry times of a node's certificate chain, in Unix time; 0 without TLS."""

    certificate_s: float = 0.0
    """The earliest expiry of the certificates in use and their issuers."""
    ca_expires_s: float = 0.0
    """The expiry of the cluster's CA."""
    warnings: tuple[str, ...] = ()
    """Certificates that expire soon, have expired or are not valid yet, each with advice."""
    due_s: tuple[tuple[str, float], ...] = ()
    """The setting of each certificate in use, and the time from which its renewal is overdue."""
    ca_lifetime_s: float = 0.0
    """The length of the period in which the CA is valid."""
