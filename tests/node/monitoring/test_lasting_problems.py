"""Problems that last while the console has no news of them, or shows a worse one."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from eraft import limits
from eraft.metaserver.parts import Move
from eraft.node.monitoring.node_reports import MoveProgress, Report
from eraft.node.monitoring.overview import Overview
from tests.node.monitoring.watched import Watched

pytestmark = pytest.mark.slow


def overview(cluster: Watched) -> Any:
    return json.loads(Overview(cluster.world.nodes[1], cluster.watches[1]).body())


@pytest.mark.ci
def test_a_fault_that_a_crash_cut_short_stays_so_when_the_node_is_back() -> None:
    cluster = Watched(1, 2)
    cluster.world.nodes[2].on_free_disk(1)
    cluster.tick(60)
    cluster.world.crash(2)
    cluster.tick(120)
    cluster.start(2)
    cluster.world.nodes[2].on_free_disk(1)
    cluster.tick(60)
    assert cluster.watches[1].is_up(2)
    events = overview(cluster)["events"]
    assert [it["cut_short"] for it in events if "Node 2: no writes" in it["past"]] == [True]


def test_a_move_still_hangs_while_nobody_reports_it() -> None:
    cluster = Watched(1)
    node, watch = cluster.world.nodes[1], cluster.watches[1]
    table = replace(node.table, moves=(Move(7, 0, 9, 1, 2),))
    stuck = {2: Report(moves=(MoveProgress(7, "copies", 1, 0, 0, "no answer"),))}
    found = []
    for passed_s, reports in ((0, stuck), (limits.MOVE_HANGS_S + 1, stuck), (1, {}), (1, stuck)):
        watch.reports = reports
        node.at(node.turn.wall_ms, node.turn.now_s + passed_s)
        found.append([move.why for move in watch._hanging(table)])
    assert found == [[], ["no answer"], [""], ["no answer"]]


def test_nodes_are_troubled_by_faults_that_a_worse_problem_implies() -> None:
    cluster = Watched(1, 2, 3)
    assert [it["troubled"] for it in overview(cluster)["nodes"]] == [False] * 3
    for node in cluster.world.nodes.values():
        node.on_free_disk(1)
    cluster.tick(60)
    found = overview(cluster)
    assert {node_id for it in found["problems"] for node_id in it["nodes"]} != {1, 2, 3}
    assert [it["troubled"] for it in found["nodes"]] == [True] * 3
