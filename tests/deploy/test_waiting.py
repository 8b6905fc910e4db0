"""`eraft up` before it has nodes: what probes are told, and the limit of descriptors."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.machines import Machines, connected
from tests.chaos.privileges import real
from tests.cli.local import wait_until

pytestmark = [
    pytest.mark.system,
    real,
    pytest.mark.skipif(not shutil.which("curl"), reason="curl is not installed"),
]

SETTINGS = (
    "env ERAFT_MACHINE=m{} ERAFT_MACHINES=m1=one,m2=10.0.0.2 ERAFT_DATA_DIR=/var/lib/eraft"
    " ERAFT_MODE=cluster ERAFT_NODES=2 ERAFT_INSECURE=1 ERAFT_NODE=127.0.0.1:26379 "
)


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with connected(tmp_path, ["1", "2"]) as machines:
        yield machines


def test_probes_are_told_what_a_machine_waits_for(machines: Machines, tmp_path: Path) -> None:
    def says(host: str, url: str, *parts: str) -> None:
        def is_said() -> bool:
            answer = machines.run(host, f"curl -s -w 'status %{{http_code}}' http://{url}")[1]
            return all(it in answer for it in parts)

        wait_until(is_said, f"{url} says {parts}")

    machines.name("1", {})
    machines.name("2", {"one": "10.0.0.1"})
    machines.serve("1", SETTINGS.format(1) + "eraft up")
    says("2", "one:8379/ready", "the host name one does not resolve", "status 503")
    machines.name("1", {"one": "10.0.0.1"})
    says("2", "one:8379/health", "ok\nwaiting: m2 does not answer", "status 200")
    says("1", "127.0.0.1:8379/ready", "waiting: m2 does not answer", "status 503")
    status, text = machines.run("1", SETTINGS.format(1) + "eraft ready")
    assert (status, text.startswith("m1: waiting: m2 does not answer")) == (1, True)

    machines.serve("2", SETTINGS.format(2) + "eraft up")
    wait_until(lambda: machines.run("1", SETTINGS.format(1) + "eraft ready")[0] == 0, "it is ready")
    says("1", "127.0.0.1:8380/ready", "status 200")
    assert "m2" in machines.do("1", SETTINGS.format(1) + "eraft machine list")

    machines.lose("2")
    machines.serve("2", SETTINGS.format(2) + "eraft up")
    says("1", "10.0.0.2:8379/health", "eraft machine replace m2", "status 503")


def test_with_too_few_descriptors_it_ends_at_once(machines: Machines) -> None:
    limited = "prlimit --nofile=256:1024 setpriv --bounding-set=-sys_resource "
    status, text = machines.run("2", SETTINGS.format(2) + limited + "eraft up")
    assert (status, "may open only 1024 files (ulimit -Hn)" in text) == (2, True)
