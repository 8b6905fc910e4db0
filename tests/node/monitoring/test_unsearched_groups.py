"""A list of queues says when it may be incomplete."""

import pytest

from eraft import limits
from eraft.node.monitoring.queues import group_queues
from tests.node.monitoring.site import SAMPLE, Site

pytestmark = [pytest.mark.slow, pytest.mark.ci]

QUEUES = 100


def usage(site: Site) -> dict:
    return site.watches[site.node_id].usage_for(None)


@pytest.mark.parametrize("is_stored", [True, False], ids=["stop", "crash"])
def test_after_a_restart_of_all_nodes_no_incomplete_list_passes_for_whole(
    is_stored: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "KEYS_EXAMINED", 4)
    monkeypatch.setattr(group_queues, "_FIRST_EXAMINED", QUEUES // 3)
    site = Site()
    world = site.world
    site.do(*(f"HSET bull:q{n}:meta version 6" for n in range(QUEUES)))
    site.do(*(f"LPUSH bull:q{n}:wait 1" for n in range(QUEUES)))
    for node_id in world.ids:
        (world.stop if is_stored else world.crash)(node_id)
    for node_id in world.ids:
        site.start(node_id)
    for _ in range(10 * SAMPLE):
        site.tick(1)
        if site.world.nodes[site.node_id].table.buckets and not usage(site)["unsearched_groups"]:
            break
    assert (usage(site)["unsearched_groups"], len(usage(site)["job_queues"])) == ([], QUEUES)


def test_later_writes_do_not_take_the_place_of_the_matches_from_the_start() -> None:
    """All streams are of one length and in no registry, so only their matches reveal them."""
    site = Site()
    world = site.world
    site.do(*(f"XGROUP CREATE s{n} g $ MKSTREAM" for n in range(QUEUES)))
    site.do(*(f"XADD s{n} * a 1" for n in range(QUEUES)))
    for node_id in world.ids:
        world.stop(node_id)
    for node_id in world.ids:
        site.start(node_id)
    world.until(lambda: world.ready(1))
    site.client = world.connect(site.node_id)
    for sample in range(10):
        site.do(*(f"ZADD rate:{sample}:{n} 1 a" for n in range(limits.KEYS_EXAMINED)))
        site.tick(SAMPLE)
        if not usage(site)["unsearched_groups"]:
            break
    assert (usage(site)["unsearched_groups"], len(usage(site)["job_queues"])) == ([], QUEUES)


def test_a_group_without_a_leader_is_unsearched() -> None:
    site = Site()
    site.tick(2 * SAMPLE)
    assert usage(site)["unsearched_groups"] == []
    for node_id in site.world.others(site.node_id):
        site.world.crash(node_id)
    site.tick(3 * SAMPLE)
    assert usage(site)["unsearched_groups"] == [1]


def test_a_group_is_unsearched_while_its_leader_loads_its_keys() -> None:
    site = Site()
    world = site.world
    for node_id in world.ids:
        world.stop(node_id)
    for node_id in world.ids:
        site.start(node_id)
    indexes = [it.replicas[1].rows.key_index for it in world.nodes.values()]
    for index in indexes:
        index.cursor = b""  # as in a large group
    world.until(lambda: world.ready(1))
    site.tick(3 * SAMPLE)
    assert usage(site)["unsearched_groups"] == [1]
    for index in indexes:
        index.cursor = None
    site.tick(3 * SAMPLE)
    assert usage(site)["unsearched_groups"] == []


def test_other_keys_that_are_written_all_the_time_delay_no_new_leader() -> None:
    site = Site()
    site.run(*(f"ZADD other:#-{n} 1 a" for n in range(limits.KEYS_MATCHED)), samples=3)
    site.world.crash(site.world.leader(1))
    site.tick(2 * SAMPLE + SAMPLE // 2)
    assert usage(site)["unsearched_groups"] == []
