"""The listening sockets of a node.

`Server` first binds all ports, so that a wrong address fails the start before any data is read.
Binding also determines the address that the node *advertises* to others for each port. Once the
node runs, `start` listens, and passes each accepted socket to the callback of its port (see
`NodePorts`). The client ports refuse connections again whenever the ticker asks for that.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from eraft import limits, schema
from eraft.errors import ConfigError, ProtocolError
from eraft.net.ports import binding
from eraft.net.ports.advertised import check_name, format_address, is_certified, reason, unusable
from eraft.net.ports.exposure import is_encrypted, is_exposed
from eraft.node.options import CLIENT_PORTS, PORTS, SENTINEL_PORTS, NodeOptions
from eraft.types import is_loopback, is_name, split_address

Accept = Callable[[socket.socket], None]
"""Takes the socket of a new connection."""

logger = logging.getLogger("eraft.net")

_BACKLOG = 16 * 1024
"""The length of a port's queue of unaccepted connections. The kernel may allow less."""
_RETRY_S = 1.0
"""After `accept` has failed, as for lack of descriptors, the port rests for this long."""


class Listeners:
    """Binds all ports first, and accepts connections once the node runs."""

    def __init__(
        self, options: NodeOptions, members: Collection[str], *, strict: bool = True
    ) -> None:
        """`members` are the peer addresses of the cluster.

        Unless it is `strict`, an address that others cannot use is only warned of.
        """
        self._options = options
        self._members = members
        self._strict = strict
        self._bound: dict[str, list[socket.socket]] = {}
        """The sockets of each port, one for each address."""
        self._accepts: Mapping[str, Accept] = {}
        self._resumed: dict[str, Accept] = {}
        """The callback of each port that has ever listened."""
        self._refusing = False
        self.advertised: dict[str, str] = dict.fromkeys(PORTS, "")
        """The address to advertise for each port, "" for a port that the node does not have."""

    def bind(self, names: Collection[str]) -> None:
        """Bind the ports; ConfigError names one that is not available, or that others cannot use.

        The user's program binds those that are not in `names`.
        """
        try:
            self._bind_all(names)
        except ConfigError:
            self.close()
            raise

    def _bind_all(self, names: Collection[str]) -> None:
        for name in PORTS:
            address = getattr(self._options, name)
            given = getattr(self._options, f"advertise_{name}")
            if not address:
                continue
            if name in names:
                sockets = self._bound[name] = self._bind(name, address)
                self.advertised[name] = given or self._address(name, address, sockets)
            else:
                self.advertised[name] = given or address
                _parse(name, self.advertised[name])
        # Other nodes validate these addresses, and would close the connection over a malformed one.
        for name in SENTINEL_PORTS:
            try:
                schema.address(self.advertised[name], f"{name} address", optional=True)
            except ProtocolError as error:
                raise ConfigError(str(error)) from None
        for name, address in self.advertised.items():
            # Without members, `unusable` does not object to a loopback address.
            members = () if self._is_published(name) else (*self._members, self.advertised["peer"])
            why = address and unusable(address, members)
            if not why:
                continue
            what = f"{name} address {address}: {why}; set advertise_{name} to what they can reach"
            if self._strict:
                raise ConfigError(what)
            logger.warning("%s", what)

    def _is_published(self, name: str) -> bool:
        """Return whether a port may advertise a loopback address although the cluster is remote.

        The host of a container can publish a client or HTTP port at its own loopback address.
        """
        is_given = bool(getattr(self._options, f"advertise_{name}"))
        is_outward = name in (*CLIENT_PORTS, "http")
        return is_outward and is_given and is_exposed(getattr(self._options, name))

    def _bind(self, name: str, address: str) -> list[socket.socket]:
        host, port = _parse(name, address)
        # Other machines dial the bound host name only if no other address is advertised.
        is_told = self._strict and not getattr(self._options, f"advertise_{name}")
        try:
            sockets = binding.bind(
                host,
                port,
                self._members if is_told else (),
                encrypted=is_told and is_encrypted(self._options, name),
            )
        except (OSError, UnicodeError) as error:
            raise ConfigError(f"{name} address {address}: {reason(error, host)}") from error
        if self._options.loopback and name != "peer":
            try:
                sockets += binding.bind_loopback(host, sockets[0].getsockname()[1], sockets)
            except OSError as error:
                logger.warning(
                    "%s address %s: cannot bind 127.0.0.1: %s", name, address, error.strerror
                )
        for sock in sockets:
            _prepare(sock)
        return sockets

    def _address(self, name: str, address: str, sockets: list[socket.socket]) -> str:
        """Return the address of a port for others, with the host as the operator wrote it.

        The result has the bound IP address instead of a host name if the name would mislead other
        machines, or if the port's certificate is valid only for the IP address.
        """
        host = _parse(name, address)[0]
        addresses = [sock.getsockname()[:2] for sock in sockets]
        bound, port = next((it for it in addresses if not is_loopback(it[0])), addresses[0])
        local = format_address(bound, port)
        if not is_name(host):
            return local
        if is_loopback(bound) and host != "localhost" and not self._is_alone(name, address):
            return local  # the others find this machine at another address, where nothing listens
        certificate = self._certificate_at(name)
        if certificate and is_certified(certificate, bound) and not is_certified(certificate, host):
            logger.warning(
                "%s address %s: advertising %s, because %s is not valid for %s: create a"
                " certificate that is",
                *(name, address, local, certificate, host),
            )
            return local
        return format_address(host, port)

    def _certificate_at(self, name: str) -> str:
        """Return the file of the certificate that a port shows, "" if it shows none."""
        options = self._options
        if name not in CLIENT_PORTS:
            return options.tls_cert
        return (options.client_tls_cert or options.tls_cert) if is_encrypted(options, name) else ""

    def _is_alone(self, name: str, address: str) -> bool:
        """Return whether all host names of the cluster lead to this machine."""
        for member in self._members:
            host = split_address(member)[0]
            if self._strict:
                check_name(host, f"{name} address {address}: cannot check the other machines")
            if not binding.is_here(host):
                return False
        return True

    def start(self, accepts: Mapping[str, Accept], *, of_clients: bool) -> None:
        """Listen at the ports of clients, or at the others; ConfigError if one is taken by now."""
        if of_clients:
            self._accepts = accepts
        for name in self._bound:
            if (name in CLIENT_PORTS) == of_clients:
                self.resume(name, accepts[name])

    def replace(self, name: str, sockets: list[socket.socket]) -> None:
        """Take sockets that the caller has bound as those of a port that does not listen yet."""
        binding.close(self._bound.get(name, ()))
        self._bound[name] = sockets
        for sock in sockets:
            _prepare(sock)

    def resume(self, name: str, accept: Accept) -> None:
        """Listen at one port, if the node has it; ConfigError if it is taken by now."""
        self._resumed[name] = accept
        of_clients = name in CLIENT_PORTS
        max_count = limits.CLIENTS_ACCEPTED_AT_ONCE if of_clients else limits.ACCEPTED_AT_ONCE
        for listener in self._bound.get(name, ()):
            try:
                binding.listen(listener, _BACKLOG)
            except OSError as error:
                why = f"{name} address {self.advertised.get(name, '')}: {error.strerror}"
                raise ConfigError(why) from error
            self._watch(listener, accept, max_count)

    def pause(self, name: str) -> None:
        """Refuse connections at a TCP port that listens, until `resume`."""
        for listener in self._bound.get(name, ()):
            asyncio.get_running_loop().remove_reader(listener.fileno())
            binding.stop_listening(listener)

    def refuse_clients(self, refuse: bool) -> None:
        """Close the ports for clients, or open them again, once they have been started.

        Only a connection that is refused lets a client or a balancer try the next address.
        """
        if refuse == self._refusing or not self._accepts:
            return
        self._refusing = refuse
        if not refuse:
            self.start(self._accepts, of_clients=True)
            return
        for name in CLIENT_PORTS:
            self.pause(name)

    def accept_waiting(self) -> None:
        """Accept all connections that the kernel has made so far."""
        for name, accept in self._resumed.items():
            for listener in self._bound.get(name, ()):
                with suppress(OSError):  # the port is paused, or the next attempt reports it
                    accept_some(listener, accept, _BACKLOG)

    def _watch(self, listener: socket.socket, accept: Accept, max_count: int) -> None:
        # The port may have been closed or paused while it rested after a failed `accept`.
        if listener.fileno() >= 0 and listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            loop = asyncio.get_running_loop()
            loop.add_reader(listener.fileno(), self._accept, listener, accept, max_count)

    def _accept(self, listener: socket.socket, accept: Accept, max_count: int) -> None:
        try:
            accept_some(listener, accept, max_count)
        except OSError as error:
            logger.error("cannot accept connections: %s", error)
            loop = asyncio.get_running_loop()
            loop.remove_reader(listener.fileno())
            loop.call_later(_RETRY_S, self._watch, listener, accept, max_count)

    def close(self) -> None:
        """Stop accepting."""
        for sockets in self._bound.values():
            for listener in sockets:
                if listener.fileno() >= 0:
                    asyncio.get_running_loop().remove_reader(listener.fileno())
            binding.close(sockets)


def accept_some(
    listener: socket.socket, accept: Accept, max_count: int = limits.ACCEPTED_AT_ONCE
) -> None:
    """Accept up to `max_count` connections. A thousand at once would delay all other work."""
    is_tcp = listener.family != socket.AF_UNIX
    for _ in range(max_count):
        try:
            sock = listener.accept()[0]
        except (BlockingIOError, InterruptedError, ConnectionAbortedError):
            return
        sock.setblocking(False)
        if is_tcp:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        accept(sock)


def _prepare(listener: socket.socket) -> None:
    listener.setblocking(False)
    if listener.family != socket.AF_UNIX:
        # Accepted connections inherit these options. So a connection ends if its other end has
        # vanished.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, limits.KEEPALIVE_S)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, limits.KEEPALIVE_S // 3)


def _parse(name: str, address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    if not host or not port.isdigit() or int(port) > 65535:
        raise ConfigError(f"{name} address {address!r}: must be host:port")
    return host, int(port)
