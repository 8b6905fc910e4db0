"""The console's JSON document, in a simulated cluster."""

from __future__ import annotations

import json
from typing import Any

import pytest

from eraft import __version__
from eraft.node.monitoring.node_reports import GroupText, Report
from eraft.node.monitoring.overview import Overview
from eraft.types import PROTOCOL
from tests.node.monitoring.watched import Watched

pytestmark = pytest.mark.slow


def overview(cluster: Watched) -> Any:
    """Return the document of node 1."""
    return json.loads(Overview(cluster.world.nodes[1], cluster.watches[1]).body())


def past(cluster: Watched, words: str) -> list[Any]:
    return [it for it in overview(cluster)["events"] if words in it["past"]]


@pytest.mark.ci
def test_a_node_has_an_event_once_it_is_back_and_not_before() -> None:
    cluster = Watched(1)
    for node_id in (3, 2):  # the second failure makes the first one part of a worse problem
        cluster.world.crash(node_id)
        cluster.tick(120)
    found = overview(cluster)
    assert found["summary"] == "1 of 3 nodes up, 0 of 1 groups led, metaserver not led"
    assert past(cluster, "could not be reached") == []
    assert [it["elsewhere"] for it in found["problems"]] == [False, True]
    assert found["alarms"] == [it["what"] for it in found["problems"]]

    for node_id in (2, 3):
        cluster.world.start(node_id)
        cluster.tick(120)
    last, first = past(cluster, "could not be reached")
    assert (last["nodes"], first["nodes"]) == ([3], [2])
    assert last["since_ms"] < first["since_ms"] < first["until_ms"] < last["until_ms"]
    assert not last["cut_short"]
    assert past(cluster, "The metaserver had no leader")


@pytest.mark.ci
def test_the_fault_of_a_node_that_falls_silent_is_not_known_to_be_over() -> None:
    cluster = Watched(1, 2)
    cluster.world.nodes[2].on_free_disk(1)
    cluster.tick(60)
    cluster.world.crash(2)
    cluster.tick(120)
    assert [it["cut_short"] for it in past(cluster, "Node 2: no writes are taken")] == [True]


def test_addresses_and_versions_are_known_of_nodes_that_are_down_too() -> None:
    cluster = Watched(1, 3)
    cluster.world.crash(3)
    cluster.tick(80)
    own, old, down = overview(cluster)["nodes"]
    address = cluster.world.nodes[1].table.nodes[3]
    assert (own["version"], own["protocol"]) == (__version__, PROTOCOL)
    assert (old["version"], down["version"], down["up"]) == (None, __version__, False)
    for field in ("client", "client_tls", "peer", "admin", "protocol"):
        assert down[field] == getattr(address, field)


def test_groups_name_the_replicas_that_take_no_part_on_nodes_that_answer() -> None:
    cluster = Watched(1)
    reports = cluster.watches[1].reports
    reports[2] = Report(quarantined=(GroupText(1, "its state differs"),))
    reports[3] = Report(damaged=True)
    assert [it["quarantined"] for it in overview(cluster)["groups"]] == [[3], [2, 3]]


def test_groups_name_the_nodes_whose_replicas_join_and_leave() -> None:
    cluster = Watched(1)
    cluster.world.crash(3)
    cluster.tick(120)
    cluster.order("REPLICAS", "1", "ADD", "3", "REMOVE", "3", ticks=0)
    group = overview(cluster)["groups"][1]
    assert (group["joining"], group["leaving"]) == ([3], [3])


def test_a_lagging_archive_its_old_archiver_and_its_gap_are_problems() -> None:
    cluster = Watched(1)
    earlier_ms = str(cluster.world.nodes[1].turn.wall_ms - 600_000)
    cluster.world.admin(1, "ARCHIVED", "1", earlier_ms, earlier_ms)
    assert overview(cluster)["alarms"] == [
        "The archive is behind.",
        "The archiver is older than the cluster.",
        "The archive has a gap.",
    ]
