"""The search for free ports on this machine, for the nodes of a local cluster."""

import os
import random
import socket

from eraft.errors import ConfigError
from eraft.node.options import SENTINEL_PORTS
from eraft.tools.failures import CommandFailed

PORTS_BELOW = 32768
"""The start of the kernel's ephemeral port range."""
FREE_PORTS_FROM = 10000
PORTS_VARIABLE = "ERAFT_PORTS"
PORT_KINDS = ("client", "peer", "admin", "http")
PORTS_PER_NODE = len(PORT_KINDS)


def port_kinds(*, tls: bool, sentinel: bool = False) -> tuple[str, ...]:
    """Return the settings that are the ports of a node."""
    return PORT_KINDS + (("client_tls",) if tls else ()) + (SENTINEL_PORTS if sentinel else ())


def choose_base_port(nodes: int, ports_per_node: int = PORTS_PER_NODE) -> int:
    """Return the first of as many consecutive free ports as the nodes need.

    A port is taken only once its node has started. So clusters that start at the same time need
    ranges of their own: `ERAFT_PORTS=10000-20000`.
    """
    wanted = nodes * ports_per_node
    first, below = port_range(os.environ.get(PORTS_VARIABLE, ""))
    # Try random places, unless the range is too small for any.
    for _ in range(200 if below - first >= wanted else 0):
        base = random.randrange(first, below - wanted + 1)
        if all(is_free(port) for port in range(base, base + wanted)):
            return base
    raise CommandFailed(f"found no {wanted} consecutive free ports from {first} on, below {below}")


def port_range(text: str) -> tuple[int, int]:
    """Return the first port of a range such as `10000-20000`, and the one after its last."""
    if not text:
        return FREE_PORTS_FROM, PORTS_BELOW
    first, _, below = text.partition("-")
    if first.isdecimal() and below.isdecimal() and 1024 <= int(first) < int(below) <= PORTS_BELOW:
        return int(first), int(below)
    raise ConfigError(
        f"{PORTS_VARIABLE}={text}: expected a range such as 10000-20000, from 1024 to {PORTS_BELOW}"
    )


def is_free(port: int) -> bool:
    """Return whether the port is free to listen on."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
