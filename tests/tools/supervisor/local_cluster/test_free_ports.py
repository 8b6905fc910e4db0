"""Clusters on this machine get ports that nobody uses."""

import socket

import pytest

from eraft.errors import ConfigError
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster.free_ports import PORTS_BELOW, choose_base_port, is_free


def test_ports_are_free_in_a_row_and_not_ephemeral(monkeypatch):
    monkeypatch.delenv("ERAFT_PORTS", raising=False)
    base = choose_base_port(7)
    assert base >= 10000
    assert base + 21 <= PORTS_BELOW
    assert all(is_free(port) for port in range(base, base + 21))


def test_ports_come_from_the_range_that_the_environment_names(monkeypatch):
    monkeypatch.setenv("ERAFT_PORTS", "20000-20014")
    assert {choose_base_port(3) for _ in range(50)} <= {20000, 20001, 20002}
    monkeypatch.setenv("ERAFT_PORTS", "20000-20011")
    with pytest.raises(CommandFailed, match="no 12 consecutive free ports from 20000"):
        choose_base_port(3)
    for wrong in ("20000", "a-b", "20000-10000", "80-90", "30000-40000"):
        monkeypatch.setenv("ERAFT_PORTS", wrong)
        with pytest.raises(ConfigError, match=f"ERAFT_PORTS={wrong}: expected a range"):
            choose_base_port(3)


def test_a_port_in_use_is_not_free():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert not is_free(listener.getsockname()[1])
