"""Parsing of addresses in flags and settings: host:port, [::1]:port."""

import re

from eraft import limits
from eraft.errors import ConfigError
from eraft.net.ports.advertised import format_address


def parse(text: str, what: str, port_zero: bool = False) -> tuple[str, int]:
    """Return host and port. A ConfigError names the setting `what`; `port_zero` allows port 0."""
    host, colon, port_text = text.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        ipv6 = re.fullmatch(r"[\da-f:.]+(%.*)?", host, re.IGNORECASE)
        wanted = "write an IPv6 address as [::1]:6379" if ipv6 else "this is not one host:port"
        raise ConfigError(f"{what}: {text!r}: {wanted}")
    if not colon or not host or len(host) > limits.HOST_CHARS or any(c.isspace() for c in host):
        raise ConfigError(f"{what}: {text!r} is not host:port")
    if not (port_text.isascii() and port_text.isdigit()):
        raise ConfigError(f"{what}: {text!r}: {port_text!r} is not a port number")
    port = int(port_text)
    if not (0 if port_zero else 1) <= port <= 65535:
        raise ConfigError(f"{what}: {text!r}: a port is a number from 1 to 65535")
    return host, port


def named(text: str, what: str, form: str) -> list[tuple[str, str]]:
    """Return the name and the address of each item of a list like a=HOST,b=HOST.

    Items may also be separated by semicolons, blanks and line breaks. A ConfigError names the
    setting `what`, and shows the `form` of an item.
    """
    found = []
    for item in re.split(r"[,;\s]+", re.sub(r"\s*=\s*", "=", text)):
        name, _, where = item.partition("=")
        if name and where:
            found.append((name, where))
        elif item:
            raise ConfigError(f"{what}: {item!r} is not {form}")
    if not found:
        raise ConfigError(f"{what}: {text!r} is not {form}")
    return found


def known(text: str, what: str) -> str:
    """Return an address in canonical form; ConfigError as `parse` does."""
    return format_address(*parse(text, what))
