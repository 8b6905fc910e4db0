"""Binding of a port at all addresses that this machine's host name may resolve to."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from eraft.types import is_loopback, is_name, is_unspecified, split_address

_NOT_HERE = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
_LOOPBACK: Final = "127.0.0.1"

Target = tuple[int, tuple[Any, ...]]
"""The address family and the socket address."""

_EVERYWHERE: Final[list[Target]] = [
    (socket.AF_INET, ("0.0.0.0", 0)),
    (socket.AF_INET6, ("::", 0)),
]


def bind(
    host: str, port: int, others: Iterable[str] = (), *, encrypted: bool = False
) -> list[socket.socket]:
    """Return bound sockets, all with the same port; OSError if there is none.

    Many systems give a machine's own name a loopback address in /etc/hosts (Debian 127.0.1.1),
    while other machines find the real one. So the port is also bound at the address from which this
    machine reaches the `others`, the addresses of the cluster's machines. A port at which
    everything is `encrypted` is then bound at all addresses: the others may come later.
    """
    targets = _resolve(host, socket.SOCK_STREAM)
    if is_name(host) and host != "localhost" and all(map(_is_local, targets)):
        targets = _EVERYWHERE if encrypted else targets + _towards(others)
    return _bind_all(targets, port)


def bind_exactly(host: str, port: int) -> list[socket.socket]:
    """Return sockets that are bound at the addresses of a host; `::` does not include IPv4."""
    return _bind_all(_resolve(host, socket.SOCK_STREAM), port, is_exact=True)


def bind_everywhere(port: int) -> list[socket.socket]:
    """Return sockets that are bound at all addresses of this machine, present and future."""
    return _bind_all(_EVERYWHERE, port)


def bind_loopback(host: str, port: int, bound: list[socket.socket]) -> list[socket.socket]:
    """Return a socket at 127.0.0.1 for the port of a host, unless that is loopback itself."""
    hosts = [sock.getsockname()[0] for sock in bound]
    if is_loopback(host) or _LOOPBACK in hosts or any(map(is_unspecified, hosts)):
        return []
    return bind(_LOOPBACK, port)


def _bind_all(targets: list[Target], port: int, *, is_exact: bool = False) -> list[socket.socket]:
    found: list[socket.socket] = []
    problem: OSError | None = None
    for family, target in targets:
        address = (target[0], port or (found[0].getsockname()[1] if found else 0), *target[2:])
        try:
            found.append(_claim(family, address, alone=len(targets) == 1 and not is_exact))
        except OSError as error:
            if error.errno not in _NOT_HERE:  # the name may be that of other machines, too
                close(found)
                raise
            problem = error
    if not found:
        assert problem is not None, "a host name that resolves has an address"
        raise problem
    return found


def is_here(host: str) -> bool:
    """Return whether a host has only loopback addresses on this machine."""
    try:
        return all(map(_is_local, _resolve(host, socket.SOCK_STREAM)))
    except (OSError, UnicodeError):
        return False


def listen(sock: socket.socket, backlog: int) -> None:
    """Listen at a socket that `bind` has returned."""
    # Connections inherit this. When they have ended, they do not keep the port from the next start.
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.listen(backlog)


def stop_listening(sock: socket.socket) -> None:
    """Let the kernel refuse connections until `listen` is called again. The port stays claimed."""
    address = sock.getsockname()
    sock.shutdown(socket.SHUT_RD)
    with suppress(OSError):  # only a port that the kernel has chosen is given up by the shutdown
        sock.bind(address)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)


def close(sockets: Iterable[socket.socket]) -> None:
    """Close all of these sockets."""
    for sock in sockets:
        sock.close()


def _claim(family: int, target: tuple[Any, ...], *, alone: bool) -> socket.socket:
    """Bind a socket so that no other process can have the port, even before this one listens.

    Two sockets can be bound to one port if both have SO_REUSEADDR. So this one has it only while it
    passes over the old connections of a process that has ended.
    """
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        if family == socket.AF_INET6 and not alone:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            sock.bind(target)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(target)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
    except OSError:
        sock.close()
        raise
    return sock


def _resolve(host: str, kind: int) -> list[Target]:
    found = socket.getaddrinfo(host, 0, type=kind, flags=socket.AI_PASSIVE)
    return list(dict.fromkeys((family, target) for family, _, _, _, target in found))


def _is_local(target: Target) -> bool:
    return is_loopback(str(target[1][0]))


def _towards(others: Iterable[str]) -> list[Target]:
    """Return the address of this machine from which it reaches others, [] if there is none."""
    for address in others:
        try:
            for family, target in _resolve(split_address(address)[0], socket.SOCK_DGRAM):
                with socket.socket(family, socket.SOCK_DGRAM) as probe:
                    probe.connect((target[0], 9, *target[2:]))  # this sends nothing
                    own = family, (probe.getsockname()[0], 0, *probe.getsockname()[2:])
                if not _is_local(own):
                    return [own]
        except (OSError, UnicodeError):  # a machine that is gone
            continue
    return []
