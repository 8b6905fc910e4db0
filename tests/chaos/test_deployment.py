"""The deployment on three machines in docs/reference/nodes.md, with exactly its commands."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import Redis
from redis.cluster import RedisCluster

from tests.chaos.machines import Machines, connected
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, wait_until
from tests.docs.pages import blocks

pytestmark = pytest.mark.system


PREPARE, SERVE, OPEN, STATUS, _ = blocks("reference/nodes.md")
MACHINES = ("1", "2", "3")


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with connected(tmp_path, MACHINES) as machines:
        yield machines


@real
@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_the_commands_of_the_page_make_a_cluster_of_three_machines(
    machines: Machines, mode: str
) -> None:
    for number in MACHINES:
        status, output = machines.run(number, PREPARE.replace("N=1", f"N={number}"))
        assert status == 0, output
        machines.serve(number, SERVE)
    first, *others = OPEN.splitlines()
    if mode == "cluster":
        others.insert(-1, others[-1].replace("meta open", "meta mode cluster"))
    wait_until(
        lambda: machines.run("1", first)[0] == 0, f"all nodes have registered\n{machines.logs()}"
    )
    status, output = machines.run("1", "\n".join(others))
    assert status == 0, output
    wait_until(lambda: machines.run("3", STATUS)[0] == 0, "everything is served")
    report = json.loads(machines.run("2", STATUS.strip() + " --json")[1])
    assert [(node["node_id"], node["client"]) for node in report["nodes"]] == [
        (int(number), f"10.0.0.{number}:6379") for number in MACHINES
    ]
    assert len({node["pid"] for node in report["nodes"]}) == 3
    assert report["mode"] == mode
    connect = RedisCluster if mode == "cluster" else Redis
    with connect(host="10.0.0.2", port=6379, socket_timeout=WAIT_S) as client:
        for n in range(20):
            assert client.set(f"key{n}", n)
