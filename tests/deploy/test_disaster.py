"""Two of three machines are lost for good: docs/runbooks/lost-majority.md, to the letter."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from tests.chaos.machines import Machines, connected
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, await_no_alarms, wait_until
from tests.docs.pages import blocks
from tests.docs.runbooks import RUNBOOKS, examples

pytestmark = pytest.mark.system


PAGE = "lost-majority.md"
(LOOK,) = examples(PAGE)
RECOVER, REPLACE, *_ = blocks(RUNBOOKS / PAGE)
NODE = "export ERAFT_NODE=10.0.0.1:26379,10.0.0.2:26379,10.0.0.3:26379\n"
UP = (
    "eraft up --machine m{0} --machines m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3"
    " --data-dir /var/lib/eraft --nodes 1 --insecure --mode cluster"
)
STATUS = "eraft status --node 10.0.0.1:26379"
KEYS = 500


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with connected(tmp_path, "123") as machines:
        yield machines


@real
def test_a_cluster_comes_back_from_one_machine(machines: Machines) -> None:
    for host in "123":
        machines.serve(host, UP.format(host))
    wait_until(lambda: machines.run("1", STATUS)[0] == 0, f"it serves\n{machines.logs()}")
    with RedisCluster(host="10.0.0.1", port=6379, socket_timeout=WAIT_S) as client:
        for number in range(KEYS):
            assert client.set(f"key{number}", number)
    for host in "23":
        machines.lose(host)
    hint = f"docs/runbooks/{PAGE}"
    wait_until(lambda: hint in machines.run("1", STATUS)[1], "the last node knows no leader")
    assert LOOK.lines[-1] in machines.do("1", NODE + LOOK.command)
    recovered = "the metaserver is recovered, with a single replica on node 1"
    assert recovered in machines.do("1", NODE + RECOVER)
    assert "a single replica\n   If its node is lost, the data is lost." in machines.do("1", STATUS)
    for host in "23":
        machines.serve(host, UP.format(host))
    wait_until(
        lambda: all(f"eraft machine replace m{host}" in machines.logs() for host in "23"),
        "the empty machines wait",
    )
    assert "the machines are balanced" in machines.do("1", NODE + REPLACE)
    await_no_alarms(lambda: machines.do("1", STATUS))
    with RedisCluster(host="10.0.0.2", port=6379, socket_timeout=WAIT_S) as client:
        assert all(client.get(f"key{number}") == b"%d" % number for number in range(KEYS))
