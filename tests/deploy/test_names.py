"""Machines that are known by name only: in their settings, certificates and to clients."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.machines import Machines, connected
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.library import LIBRARIES, Library, Missing, build

pytestmark = pytest.mark.system


HOSTS = ("1", "2", "3")
LIST = ",".join(f"m{host}=shop{host}.example" for host in HOSTS)
CERTS = f"eraft certs --cluster-id shop --dir /etc/eraft {LIST.replace(',', ' ')}"
UP = (
    f"eraft up --machine m{{0}} --machines {LIST} --cluster-id shop --data-dir /var/lib/eraft"
    " --mode cluster --nodes 1 --certs /etc/eraft --password-file /etc/eraft/password"
)
LOGIN = (
    "export ERAFT_TLS_CA=/etc/eraft/ca.crt ERAFT_TLS_CERT=/etc/eraft/m1.crt"
    " ERAFT_TLS_KEY=/etc/eraft/m1.key\n"
)
STATUS = f"{LOGIN}eraft status --node shop1.example:26379"


BOUND = """
from eraft.net.ports import binding
sockets = binding.bind("shop1.example", 0, ["shop1.example:1", "gone.example:1", "shop2.example:1"])
print(*[sock.getsockname()[0] for sock in sockets])
"""
"""Where a port without TLS is open."""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    """Three machines whose own names are 127.0.1.1, as Debian has it, and a laptop."""
    with connected(tmp_path, [*HOSTS, "laptop"]) as machines:
        every = {f"shop{host}.example": f"10.0.0.{host}" for host in HOSTS}
        for host in (*HOSTS, "laptop"):
            own = {f"shop{host}.example": "127.0.1.1"} if host in HOSTS else {}
            machines.name(host, {"localhost": "127.0.0.1", **every, **own})
        yield machines


@real
@pytest.mark.downloads
def test_names_are_all_that_others_need(machines: Machines, tmp_path: Path) -> None:
    assert machines.do("1", f"{sys.executable} -c '{BOUND}'") == "127.0.1.1 10.0.0.1\n"
    machines.do("laptop", CERTS)
    for host in HOSTS:
        machines.do(host, "cp -r ../laptop/etc .; umask 077; echo secret > etc/eraft/password")
        machines.serve(host, UP.format(host))
    wait_until(lambda: machines.run("laptop", STATUS)[0] == 0, f"it serves\n{machines.logs()}")
    for name in LIBRARIES:
        check_library(name, machines, tmp_path)
    report = json.loads(machines.do("1", f"{STATUS} --json"))
    assert {it["peer"] for it in report["nodes"]} == {f"shop{it}.example:16379" for it in HOSTS}


def check_library(name: str, machines: Machines, path: Path) -> None:
    """Let a stock client reach every node by the name in the node's certificate."""
    try:
        build(name)
    except Missing:
        return
    login = [f"CLIENT_TLS_CA={path}/laptop/etc/eraft/ca.crt", "CLIENT_PASSWORD=secret"]
    prefix = [*machines.prefix("laptop"), "env", *login]
    with (
        (path / "clients.log").open("w") as log,
        Library(name, ["shop2.example:7379"], log, prefix) as library,
    ):
        for number in range(30):
            (reply,) = library.execute(("SET", f"key{number}", name))
            assert reply.error is None, name
