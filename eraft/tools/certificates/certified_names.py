"""Subject alternative names (SANs): addresses and host names, as clients compare them."""

from __future__ import annotations

import re
from ipaddress import ip_address

from cryptography import x509

from eraft.errors import ConfigError

_NAME_CHARS = 253
_LABEL = re.compile(r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?")
_OTHERS_ASK_FOR = "ßςẞ\u200c\u200d"
"""Browsers and Python encode a name with one of these characters differently (IDNA)."""


def names_of(host: str) -> list[x509.GeneralName]:
    """Return the SANs for clients that use this address or host name.

    ConfigError if the host is invalid.
    """
    bare = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    try:
        address = ip_address(bare)
    except ValueError:
        return [x509.DNSName(name) for name in _dns_names(host)]
    if "%" in bare:
        raise ConfigError(
            f"{host!r}: a certificate cannot name a network interface: leave out the part from % on"
        )
    return [x509.IPAddress(address)]


def hosts_in(certificate: x509.Certificate) -> list[str]:
    """Return the addresses and host names that a certificate has."""
    found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    hosts = [str(name.value) for name in found]
    # A name that was given with a final dot is certified in both forms, and is returned once.
    return [host for host in hosts if f"{host}." not in hosts]


def _dns_names(host: str) -> list[str]:
    if re.search(r"(^[^:]+|\]):\d*$", host):
        raise ConfigError(f"{host!r}: a certificate names only a host: leave out the port")
    name = _ascii(host).removesuffix(".")
    rest = name.removeprefix("*.")
    if "*" in rest or (rest != name and "." not in rest):
        raise ConfigError(
            f"{host!r}: a * must be the whole first label, followed by at least two more, as in"
            " *.example.org"
        )
    labels = rest.split(".")
    valid = len(name) <= _NAME_CHARS and all(map(_LABEL.fullmatch, labels))
    if not valid or labels[-1].isdigit():
        raise ConfigError(f"{host!r} is neither an IP address nor a host name")
    # Some clients compare the dot at the end with the certificate, others leave it out.
    return [name, f"{name}."] if host.endswith(".") else [name]


def _ascii(host: str) -> str:
    """Return a name as it is in the DNS, where münchen.example is xn--mnchen-3ya.example."""
    lower = host.lower()
    try:
        if not set(_OTHERS_ASK_FOR).isdisjoint(lower):
            raise UnicodeError
        return lower if lower.isascii() else lower.encode("idna").decode()
    except UnicodeError:
        raise ConfigError(f"{host!r}: write this name in Punycode (xn--)") from None
