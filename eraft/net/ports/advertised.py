"""The addresses that a node advertises, and whether others can connect to them.

A node *advertises* an address for each port: the one that other nodes and clients are told to dial.
`Listeners` and the commands that set up a cluster use these helpers to reject addresses that cannot
work, and to explain why a connection or a bind has failed.
"""

from __future__ import annotations

import ipaddress
import os
import socket
import ssl
from collections.abc import Iterable
from pathlib import Path

from eraft.errors import ConfigError
from eraft.types import is_loopback, is_unspecified, split_address


def unusable(address: str, members: Iterable[str]) -> str:
    """Return why others cannot connect to an address of this node, "" if they can.

    `members` are the peer addresses of the cluster, this node's among them. A
    loopback address is good for a cluster that is on one machine.
    """
    host, port = split_address(address)
    if not port:
        return "other hosts need a fixed port"
    if is_unspecified(host):
        return "other hosts cannot connect to a wildcard address"
    machines = {split_address(member)[0] for member in members}
    machines = {machine for machine in machines if machine and not is_loopback(machine)}
    if is_loopback(host) and len(machines) > 1:
        return f"only this machine can use it, and the cluster is on {', '.join(sorted(machines))}"
    return ""


def format_address(host: str, port: int) -> str:
    """Return host:port as the cluster and its clients know it: ASCII, IPv6 in brackets."""
    if not host.isascii():
        host = host.encode("idna").decode()
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_certified(file: str, host: str) -> bool:
    """Return whether a certificate names a host, by the rules of TLS clients.

    A certificate whose extensions cannot be read names none.
    """
    from cryptography import x509  # it takes 80 ms and 13 MB

    from eraft.net.tls.certificate_chain import extensions_of

    certificate = x509.load_pem_x509_certificate(Path(file).read_bytes())
    extensions = extensions_of(certificate) or ()
    names = next((it for it in extensions if isinstance(it, x509.SubjectAlternativeName)), None)
    if names is None:
        return False
    try:
        return ipaddress.ip_address(host) in names.get_values_for_type(x509.IPAddress)
    except ValueError:
        wildcard = f"*.{host.partition('.')[2]}".lower()
        known = {name.lower() for name in names.get_values_for_type(x509.DNSName)}
        return not known.isdisjoint((host.lower(), wildcard))


def check_name(host: str, what: str) -> None:
    """Raise ConfigError if a host name does not resolve; `what` says where it was given."""
    try:
        socket.getaddrinfo(host, None)
    except (OSError, UnicodeError) as error:
        raise ConfigError(f"{what}: {reason(error, host)}") from error


def reason(error: Exception, host: str) -> str:
    """Return a readable reason why connecting to a host, or binding a port there, has failed."""
    if isinstance(error, socket.gaierror | UnicodeError):
        return f"the host name {host} does not resolve: {_text(error)}"
    return _text(error)


def _text(error: Exception) -> str:
    if isinstance(error, TimeoutError) and not error.args:
        return "no answer in time"
    number = getattr(error, "errno", None) or 0
    if number > 0 and not isinstance(error, ssl.SSLError):
        return os.strerror(number)  # asyncio's own text repeats the address
    return getattr(error, "strerror", None) or str(error)
