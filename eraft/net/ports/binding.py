"""Binding of a port at all addresses that this machine's host name may resolve to.

`Listeners` and the supervisor of a machine bind their ports with these functions. Binding and
listening are separate steps: a bound port is reserved for this process, but refuses connections
until `listen` is called.
"""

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
    while other machines find the real one. For such a name, the port is also bound at the address
    from which this machine reaches the `others`, the addresses of the cluster's machines. If the
    port takes only `encrypted` connections, it is bound at all addresses instead, because other
    machines may join later.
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
    """Return a further socket at 127.0.0.1, unless the port is reachable at loopback already."""
    hosts = [sock.getsockname()[0] for sock in bound]
    if is_loopback(host) or _LOOPBACK in hosts or any(map(is_unspecified, hosts)):
        return []
    return bind(_LOOPBACK, port)


def _bind_all(targets: list[Target], port: int, *, is_exact: bool = False) -> list[socket.socket]:
    found: list[socket.socket] = []
    problem: OSError | None = None
    for family, (host, _, *rest) in targets:
        if found and not port:  # all sockets share the port that the kernel chose for the first
            port = found[0].getsockname()[1]
        address = (host, port, *rest)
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
    # Accepted connections inherit this option. So after they have ended, they do not keep the next
    # start from binding the port.
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.listen(backlog)


def stop_listening(sock: socket.socket) -> None:
    """Let the kernel refuse connections until `listen` is called again. The port stays claimed."""
    address = sock.getsockname()
    sock.shutdown(socket.SHUT_RD)
    # The shutdown gives up a port that the kernel has chosen, so bind it again. Any other port is
    # still bound, and the call fails.
    with suppress(OSError):
        sock.bind(address)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)


def close(sockets: Iterable[socket.socket]) -> None:
    """Close all of these sockets."""
    for sock in sockets:
        sock.close()


def _claim(family: int, target: tuple[Any, ...], *, alone: bool) -> socket.socket:
    """Bind a socket so that no other process can have the port, even before this one listens.

    Two sockets can be bound to one port if both have SO_REUSEADDR. So this socket has the option
    only for a second attempt, in case old connections of an ended process still hold the port.
    """
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        # An IPv6 socket would take IPv4 too. That is wanted only if it is the port's one socket.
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
    _, address = target
    return is_loopback(str(address[0]))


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
