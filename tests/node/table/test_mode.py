"""The mode in the config table of a running cluster."""

import orjson
import pytest

from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.monitoring.overview import Overview
from tests.sim.opening import opened

pytestmark = pytest.mark.slow


def test_a_refused_mode_stays_out_of_the_log_which_older_replicas_may_apply() -> None:
    world = opened()
    leader = world.leader(0)
    replica = world.nodes[leader].replicas[0]
    before = replica.applied
    assert b"already open, in cluster mode" in world.meta(leader, "MODE", "standalone")
    assert replica.applied == before


def test_the_mode_survives_a_recovery_of_the_metaserver() -> None:
    world = opened(mode="standalone")
    version = world.nodes[1].table.version
    world.crash(2)
    world.crash(3)
    world.tick(100)
    assert world.admin(1, "RECOVER", "0", "ACCEPT-DATA-LOSS").startswith(b"$")
    world.start(2)
    world.until(lambda: all(node.table.version > version for node in world.nodes.values()))
    assert [node.table.mode for node in world.nodes.values()] == ["standalone"] * 2


@pytest.mark.parametrize(("mode", "counts"), [("cluster", [0, 0, 0]), ("standalone", [0, 8, 8])])
def test_the_console_gets_the_databases_of_each_group(mode: str, counts: list[int]) -> None:
    node = opened(groups=2, mode=mode).nodes[1]
    found = orjson.loads(Overview(node, Watch(node)).body())
    assert (found["mode"], [len(it["databases"]) for it in found["groups"]]) == (mode, counts)
