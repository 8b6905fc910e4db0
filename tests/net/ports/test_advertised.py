"""Which addresses of a node others can connect to."""

import pytest

from eraft.errors import ConfigError
from eraft.net.ports.advertised import unusable
from eraft.net.ports.listeners import Listeners
from eraft.node.options import NodeOptions

HERE = ["127.0.0.1:1", "localhost:2", "[::1]:3"]
THERE = ["10.0.0.1:1", "10.0.0.2:1"]


@pytest.mark.parametrize("address", ["10.0.0.1:6379", "example.org:6379", "[fe80::1]:6379"])
@pytest.mark.parametrize("members", [HERE, THERE])
def test_an_address_of_a_network_is_good(address, members):
    assert unusable(address, members) == ""


@pytest.mark.parametrize("address", ["0.0.0.0:6379", "[::]:6379", "[::ffff:0.0.0.0]:6379"])
def test_a_wildcard_is_no_address_to_connect_to(address):
    assert "other hosts cannot connect to a wildcard" in unusable(address, HERE)


@pytest.mark.parametrize("address", ["127.0.0.1:6379", "localhost:6379", "[::1]:6379"])
def test_loopback_is_good_for_a_cluster_on_one_machine(address):
    assert unusable(address, HERE) == ""
    assert unusable(address, THERE[:1]) == ""
    assert unusable(address, THERE) == (
        "only this machine can use it, and the cluster is on 10.0.0.1, 10.0.0.2"
    )


def test_a_port_is_needed():
    assert unusable("10.0.0.1:0", HERE) == "other hosts need a fixed port"


def test_only_ports_for_clients_and_browsers_may_be_published_at_loopback():
    def check(name):
        ports = {"client": "", "peer": "", "admin": "", name: "0.0.0.0:1"}
        options = NodeOptions("d", **ports, **{f"advertise_{name}": "127.0.0.1:2"})
        Listeners(options, THERE).bind(())

    for name in ("client", "client_tls", "http"):
        check(name)
    for name in ("peer", "admin"):
        with pytest.raises(ConfigError, match="only this machine can use it"):
            check(name)
