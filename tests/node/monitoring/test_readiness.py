"""If all nodes are ready, any one of them may stop."""

from itertools import permutations
from random import Random

import pytest

from eraft import limits
from tests.node.monitoring.watched import Watched

pytestmark = pytest.mark.slow


SECOND = round(1 / limits.TICK_S)


def unready(cluster: Watched) -> dict[int, str]:
    found = {it: cluster.watches[it].unready_reasons() for it in cluster.world.nodes}
    return {node_id: "; ".join(reasons) for node_id, reasons in found.items() if reasons}


def write(cluster: Watched, count: int = 1) -> None:
    conversation = cluster.world.connect(cluster.world.leader(1))
    for _ in range(count):
        conversation.send("INCR n")
        cluster.tick(1)


@pytest.mark.ci
def test_a_node_that_stops_makes_no_other_one_unready() -> None:
    cluster = Watched(1, 2, 3)
    world = cluster.world
    spare = next(it for it in world.ids if it not in (world.leader(0), world.leader(1)))
    world.crash(spare)
    for _ in range(5 * SECOND):
        write(cluster)
        assert not unready(cluster)


@pytest.mark.ci
def test_a_node_is_not_ready_until_it_has_caught_up() -> None:
    cluster = Watched(1, 2, 3)
    world = cluster.world
    late = world.others(world.leader(1))[0]
    world.crash(late)
    write(cluster, 3 * SECOND)
    cluster.start(late)
    world.nodes[late].disk_space.full = "it takes no entries, and tells nobody"
    for _ in range(5 * SECOND):
        cluster.tick(1)
        assert cluster.watches[late]._readiness.reasons(*cluster.watches[late]._present()) or (
            not world.nodes[late].replicas[1].following
        )
    assert "entries behind" in unready(cluster)[late]
    world.nodes[late].disk_space.full = ""
    cluster.tick(4 * SECOND)
    assert not unready(cluster)


@pytest.mark.ci
def test_followers_of_a_leader_that_sends_no_reports_become_ready() -> None:
    assert not any(Watched(it).watches[it].unready_reasons() for it in (1, 2))


@pytest.mark.system
@pytest.mark.parametrize("seed", range(10))
def test_under_random_faults_all_are_ready_only_if_any_may_stop(seed: int) -> None:
    random, cluster = Random(seed), Watched(1, 2, 3)
    world = cluster.world
    for _ in range(3):
        pairs = random.sample([*permutations(world.ids, 2)], random.choice((0, 1, 1, 2)))
        for pair in pairs:
            world.network.block(*pair)
        if random.random() < 0.5:
            world.crash(restarted := random.choice(world.ids))
            cluster.start(restarted)
        cluster.tick(9 * SECOND)
        # Without a link in one direction, the loss of the third node stops the group.
        assert bool(unready(cluster)) == bool(pairs), (pairs, unready(cluster))
        world.heal()


def test_a_node_that_is_always_a_moment_behind_stays_ready() -> None:
    cluster = Watched(1, 2, 3)
    world = cluster.world
    world.slow_us[world.others(world.leader(1))[0]] = 200_000
    for _ in range(2 * SECOND):
        write(cluster)
        assert not unready(cluster)
