"""The addresses that a node binds and advertises for a host name."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from eraft.errors import ConfigError
from eraft.net.ports import advertised, binding, listeners
from eraft.net.ports.listeners import Listeners
from eraft.node.options import PORTS, NodeOptions
from eraft.tools.certificates import ca
from tests.net.serving import certificate_of

Hosts = dict[str, list[str]]

SHOP1 = "shop1.example"
MEMBERS = [f"{SHOP1}:16379", "shop2.example:16379"]
DEBIAN = "127.0.1.1"
"""What /etc/hosts of a Debian machine has for the machine's own name. All others that begin with
127 stand for addresses in a network."""
TOWARDS = "127.0.0.9"
"""The address from which the machine reaches others."""


@pytest.fixture(autouse=True)
def hosts(monkeypatch: pytest.MonkeyPatch) -> Hosts:
    """Names that resolve, as in /etc/hosts."""
    known: Hosts = {SHOP1: [DEBIAN]}
    resolve = socket.getaddrinfo

    def getaddrinfo(host: str, port: Any, *args: Any, **more: Any) -> list[Any]:
        if host not in known:
            return resolve(host, port, *args, **{**more, "flags": socket.AI_NUMERICHOST})
        return [it for real in known.get(host, [host]) for it in resolve(real, port, *args, **more)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    for module in (advertised, binding, listeners):
        monkeypatch.setattr(module, "is_loopback", lambda host: host == DEBIAN)
    found = [(socket.AF_INET, (TOWARDS, 0))]
    monkeypatch.setattr(binding, "_towards", lambda others: found if others else [])
    return known


@contextmanager
def bound(
    members: list[str] = MEMBERS, *, listens: bool = False, **settings: Any
) -> Iterator[Listeners]:
    """The ports of a node that has only those in the settings."""
    nothing = {"client": "", "peer": "", "admin": ""}
    node = Listeners(NodeOptions("d", **{**nothing, **settings}), members)
    with ExitStack() as stack:
        loop = stack.enter_context(asyncio.Runner())

        async def run(what: Any) -> None:
            what()

        loop.run(run(lambda: node.bind(PORTS)))
        stack.callback(lambda: loop.run(run(node.close)))
        if listens:
            accepts = dict.fromkeys(PORTS, lambda sock: None)
            loop.run(run(lambda: node.start(accepts, of_clients=False)))
            loop.run(run(lambda: node.start(accepts, of_clients=True)))
        yield node


def places(node: Listeners, name: str) -> list[str]:
    """Return the addresses at which a port is bound, which all have the port that is told."""
    found = [sock.getsockname()[:2] for sock in node._bound[name]]
    assert {port for _, port in found} == {int(node.advertised[name].rpartition(":")[2])}
    return [host for host, _ in found]


def test_others_are_told_the_name_and_find_the_port_at_each_of_its_addresses(hosts: Hosts) -> None:
    hosts[SHOP1] = ["127.0.0.5", "::1"]
    with bound(client=f"{SHOP1}:0", listens=True) as node:
        assert places(node, "client") == hosts[SHOP1]
        assert node.advertised["client"].startswith(f"{SHOP1}:")
        for sock in node._bound["client"]:
            with socket.create_connection(sock.getsockname()[:2]):
                assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


def test_names_are_told_in_the_form_of_the_name_service(hosts: Hosts) -> None:
    hosts["münchen.example"] = ["127.0.0.5"]
    with bound(client="münchen.example:0") as node:
        assert node.advertised["client"].startswith("xn--mnchen-3ya.example:")


def test_a_machine_that_knows_its_own_name_as_loopback_is_reachable() -> None:
    with bound(client=f"{SHOP1}:0") as node:
        assert places(node, "client") == [DEBIAN, TOWARDS]
        assert node.advertised["client"].startswith(SHOP1)


def test_only_ports_with_tls_are_open_at_all_addresses(tmp_path: Path) -> None:
    files = certificates(tmp_path, [SHOP1])
    name = f"{SHOP1}:0"
    with bound(client=name, client_tls=name, peer=name, admin=name, **files) as node:
        assert "0.0.0.0" in places(node, "client_tls")
        for port in ("client", "peer", "admin"):  # they take connections without TLS, too
            assert places(node, port) == [DEBIAN, TOWARDS]
    with bound(client=name, peer=name, tls_only=True, **files) as node:
        assert "0.0.0.0" in places(node, "peer")
        assert places(node, "client") == [DEBIAN, TOWARDS]


def test_localhost_stays_local_with_tls_too(hosts: Hosts, tmp_path: Path) -> None:
    hosts["localhost"] = [DEBIAN]
    with bound(client_tls="localhost:0", **certificates(tmp_path, ["localhost"])) as node:
        assert places(node, "client_tls") == [DEBIAN]


def test_no_port_is_opened_that_others_are_not_told(monkeypatch: pytest.MonkeyPatch) -> None:
    with bound(client=f"{SHOP1}:0", advertise_client="proxy:1") as node:
        assert [sock.getsockname()[0] for sock in node._bound["client"]] == [DEBIAN]
    with bound(peer=f"{SHOP1}:0", advertise_peer="relay:2") as node:
        assert node.advertised["peer"] == "relay:2"
    monkeypatch.setattr(binding, "_towards", lambda others: [])
    with bound(MEMBERS[:1], client=f"{SHOP1}:0") as node:  # there is one machine
        assert places(node, "client") == [DEBIAN]
        assert node.advertised["client"].startswith(SHOP1)


def test_a_node_that_others_cannot_find_is_refused(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(binding, "_towards", lambda others: [])
    refuse(f"{SHOP1}:0", "the host name shop2.example does not resolve")
    hosts["shop2.example"] = ["127.0.0.5"]
    refuse(f"{SHOP1}:0", "only this machine can use it, and the cluster is on")
    hosts["shop2.example"] = [DEBIAN]  # all names are this machine: somebody tries eraft
    with bound(client=f"{SHOP1}:0") as node:
        assert node.advertised["client"].startswith(SHOP1)


def certificates(path: Path, names: list[str]) -> dict[str, str]:
    ca.make(path, "test").issue("m1", names, 30)
    return certificate_of(path)


def test_a_certificate_for_the_address_alone_keeps_working(hosts: Hosts, tmp_path: Path) -> None:
    """The released commit told the address, so that its operators needed such certificates."""
    hosts[SHOP1] = ["127.0.0.5"]
    files = certificates(tmp_path, ["127.0.0.5"])
    with bound(client=f"{SHOP1}:0", client_tls=f"{SHOP1}:0", **files) as node:
        assert node.advertised["client_tls"].startswith("127.0.0.5:")
        assert node.advertised["client"].startswith(f"{SHOP1}:")


def test_a_name_that_does_not_resolve_is_named() -> None:
    with (
        pytest.raises(ConfigError, match="the host name shopp1.invalid does not resolve"),
        bound(client="shopp1.invalid:0"),
    ):
        pass


def test_the_second_node_on_a_port_is_told_before_the_first_one_listens() -> None:
    with bound(client="127.0.0.1:0") as node:
        where = node.advertised["client"]
        in_use = f"client address {where}: Address already in use"
        refuse(where, in_use)
        leave_old_connections(node._bound["client"][0])
    with bound(client=where):  # after a restart
        refuse(where, in_use)


def refuse(where: str, complaint: str) -> None:
    with pytest.raises(ConfigError, match=complaint), bound(client=where):
        pass


def leave_old_connections(listener: socket.socket) -> None:
    """End a connection so that the kernel remembers it at this end."""
    binding.listen(listener, 1)
    with socket.create_connection(listener.getsockname()) as client:
        listener.setblocking(True)
        listener.accept()[0].close()
        assert client.recv(1) == b""
