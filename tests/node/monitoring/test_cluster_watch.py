"""What nodes tell each other for the console, in a simulated cluster."""

from __future__ import annotations

from dataclasses import replace

import pytest

from eraft._impl import frames
from eraft.diagnosis.advice import buckets_to_move
from eraft.diagnosis.problems import Level, Problem
from eraft.errors import ProtocolError
from eraft.metaserver.parts import Move
from eraft.node.inbound import Inbound
from eraft.node.monitoring import node_reports
from eraft.node.monitoring.cluster_watch import CpuMeter
from eraft.node.monitoring.node_reports import MoveProgress, Report
from eraft.node.peers.node_load import Latencies
from tests.node.monitoring.watched import Watched

pytestmark = pytest.mark.slow


def test_nodes_know_each_others_reports_and_faults() -> None:
    cluster = Watched(1, 2)
    watch = cluster.watches[1]
    assert watch.headline == "Everything is served"
    assert {*watch.reports} == {1, 2}
    assert watch.is_up(3)
    cluster.world.nodes[2].on_free_disk(1)
    cluster.tick(60)
    assert "no writes are taken" in watch.reports[2].ailments[0]
    assert any("Node 2: no writes are taken" in it.what for it in watch.found)


def test_nodes_know_why_others_refuse_votes() -> None:
    cluster = Watched(1, 2)
    cluster.world.nodes[2].replicas[
        1
    ].role_log.rejection = "refuses node 3: the other log lacks entries"
    cluster.tick(60)
    (rejection,) = cluster.watches[1].reports[2].vetoes
    assert rejection == (1, "refuses node 3: the other log lacks entries")


def test_nodes_of_other_versions_know_the_fields_of_reports() -> None:
    sent = (
        *("commands_per_s", "latencies", "cpu_percent", "uptime_s", "ailments", "warnings"),
        *("damaged", "quarantined", "refusing", "moves", "vetoes"),
        *("commits", "reaches", "peer", "version", "busy_percent", "restoring", "stopped_scripts"),
        *("caches", "is_patient", "sized", "searching"),
    )
    assert Report._fields == sent


@pytest.mark.ci
def test_an_outage_is_noted_from_its_begin_to_its_end() -> None:
    cluster = Watched(1)
    watch = cluster.watches[1]
    began_s = cluster.world.nodes[1].turn.now_s
    for node_id in (2, 3):
        cluster.world.crash(node_id)
    cluster.tick(200)
    assert watch.headline == "No key is served, as far as node 1 sees"
    assert began_s <= watch.since_s(watch.found[0]) < began_s + 5
    assert watch.stats(2).memory_bytes == watch.stats(2).commands_per_s == 0
    assert watch.history.current.unserved == 16384
    for node_id in (2, 3):
        cluster.world.start(node_id)
    cluster.tick(200)
    assert (watch.headline, watch.found) == ("Everything is served", [])
    (event,) = (it for it in watch.events if it.problem.ranges)
    assert event.problem.past == "Group 1 was not served"
    assert began_s <= event.since_s < event.until_s


def test_a_node_that_did_not_run_takes_no_others_for_dead() -> None:
    cluster = Watched(1)
    node, watch = cluster.world.nodes[1], cluster.watches[1]
    node.at(node.turn.wall_ms + 30_000, node.turn.now_s + 30)
    node.load.measure(0, 0)
    watch.tick()
    assert (watch.headline, watch.found) == ("Everything is served", [])


def test_an_event_lasts_as_long_as_any_group_had_the_problem() -> None:
    cluster = Watched(1)
    node, watch = cluster.world.nodes[1], cluster.watches[1]
    began_s = node.turn.now_s
    for passed_s, gids in enumerate([(1,), (1, 2), (2, 3), ()]):
        node.at(node.turn.wall_ms, began_s + passed_s)
        watch._note([Problem(Level.UNSERVED, "", key=("a",), subjects=gids)] if gids else [])
    (event,) = watch.events
    assert (event.since_s, event.until_s) == (began_s, began_s + 3)


def test_replicas_that_join_are_no_voters_yet() -> None:
    cluster = Watched(1)
    table = cluster.world.nodes[1].table
    joining = replace(table.groups[1], joining=(table.groups[1].replicas[2].replica_id,))
    groups = cluster.watches[1]._groups(replace(table, groups={1: joining}))
    assert groups[1].voters == (1, 2)


@pytest.mark.ci
def test_moves_are_counted_from_their_begin_to_their_end() -> None:
    cluster = Watched(1)
    watch = cluster.watches[1]
    cluster.order("JOIN", "2", "1", "2", "3", ticks=50)
    cluster.order("PAUSE")
    cluster.order("REBALANCE", ticks=50)
    cluster.order("RESUME", ticks=5)
    cluster.order("PAUSE", ticks=50)
    table = cluster.world.nodes[1].table
    assert 0 < buckets_to_move(table.moves, table.wanted) < watch.to_move == 8192
    cluster.order("RESUME", ticks=100)
    assert watch.events[0].problem.what == "8192 buckets were moving"


@pytest.mark.ci
def test_moves_that_end_between_two_seconds_are_counted() -> None:
    cluster = Watched(1)
    watch = cluster.watches.pop(1)
    cluster.order("JOIN", "2", "1", "2", "3", ticks=50)
    cluster.order("REBALANCE", ticks=5)
    cluster.order("PAUSE", ticks=50)
    watch._follow_moves()
    table = cluster.world.nodes[1].table
    assert 0 < buckets_to_move(table.moves, table.wanted) < watch.to_move == 8192


def test_a_move_hangs_if_nothing_but_its_reason_changes() -> None:
    cluster = Watched(1)
    node, watch = cluster.world.nodes[1], cluster.watches[1]
    table = replace(node.table, moves=(Move(7, 0, 9, 1, 2),))
    began_s = node.turn.now_s
    found = []
    for passed_s, rows in ((0, 1), (40, 2), (80, 2), (99, 2), (101, 2)):
        node.at(node.turn.wall_ms, began_s + passed_s)
        progress = MoveProgress(7, "copies", rows, 0, 0, f"no answer for {passed_s} s")
        watch.reports = {2: Report(moves=(progress,))}
        found.append([move.why for move in watch._hanging(table)])
    assert found == [[], [], [], [], ["no answer for 101 s"]]


def test_cpu_time_is_a_share_of_one_core() -> None:
    cpu = CpuMeter()
    assert cpu.percent(10.0, 3.0) is None
    assert cpu.percent(12.0, 4.0) == 50


FULL = Report(
    5,
    Latencies(),
    12,
    3600,
    ("the disk has not answered for 3.0 s",),
    ("the certificate expires in 3 days",),
    True,
    ((2, "its state differs"),),
    ((1, "its disk is full"),),
    (MoveProgress(7, "copies", 10, 1000, 1, ""),),
)


def body(report: Report) -> bytes:
    return node_reports.encode(report)[frames.FRAME_HEADER_BYTES + 1 :]


def test_reports_of_later_versions_are_understood_and_broken_ones_refused() -> None:
    cluster = Watched(1)
    node, watch = cluster.world.nodes[1], cluster.watches[1]
    inbound = Inbound(node)
    inbound.take(2, frames.META_REPLY, body(FULL))
    assert watch.reports[2] == FULL
    later = body(FULL).replace(b'"answer":{', b'"answer":{"mood":"fine",')
    inbound.take(2, frames.META_REPLY, later)
    for good, bad in (
        (b":5,", b":-5,"),
        (b"[[0,", b"[[0,0,"),
        (b'"copies"', b"[]"),
        (b"[7,", b"["),
    ):
        broken = body(FULL).replace(good, bad, 1)
        assert broken != body(FULL)
        with pytest.raises(ProtocolError, match="report of node 2"):
            inbound.take(2, frames.META_REPLY, broken)
