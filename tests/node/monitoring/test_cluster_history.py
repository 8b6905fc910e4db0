"""The hour that the page shows: no second is lost in it."""

from __future__ import annotations

from eraft import limits
from eraft.node.monitoring.cluster_history import History, NodeSecond
from eraft.node.monitoring.node_reports import Report
from eraft.node.peers.node_load import NONE, UNKNOWN, Latencies, percentile_us
from eraft.node.timings import BOUNDS_S

SECONDS = int(limits.HISTORY_POINT_S)


def took(duration_s: float, count: int = 100) -> tuple[int, ...]:
    counts = [*NONE]
    counts[BOUNDS_S.index(duration_s)] = count
    return tuple(counts)


def second(commands: int, latency_s: float = 0.001) -> NodeSecond:
    told = Report(commands, Latencies(*[took(latency_s)] * 3))
    return NodeSecond(UNKNOWN._replace(commands_per_s=commands), [told])


def test_a_peak_of_one_second_shows() -> None:
    history = History(0.0)
    for now_s in range(1, 3 * SECONDS + 1):
        busy = now_s == SECONDS + 4
        history.add(now_s, [second(900 if busy else 100, 0.5 if busy else 0.001)], 0)
    _, point, _ = *history.points, history.current
    assert (point.commands_per_s, point.peak_per_s) == (180, 900)
    assert max(point.read_p50_us, point.write_p50_us, point.sync_p50_us) <= 1000
    assert min(point.read_p99_us, point.write_p99_us, point.sync_p99_us) > 250_000
    assert history.points[0].peak_per_s == 100


def test_an_outage_of_one_second_shows() -> None:
    history = History(0.0)
    for now_s in range(1, SECONDS + 1):
        history.add(now_s, [second(1)], 8192 if now_s == 5 else 0)
    history.add(SECONDS + 1, [second(1)], 0)
    assert [point.unserved for point in (*history.points, history.current)] == [8192, 0]


def test_a_node_that_tells_twice_in_a_second_counts_once() -> None:
    history = History(0.0)
    history.add(1.0, [NodeSecond(UNKNOWN, [Report(10), Report(12)])], 0)
    assert history.current.commands_per_s == 12


def test_nodes_that_tell_no_latencies_count_with_their_commands() -> None:
    history = History(0.0)
    history.add(1.0, [second(10), NodeSecond(UNKNOWN._replace(commands_per_s=5), [])], 0)
    assert history.current.commands_per_s == 15
    assert 500 < history.current.write_p50_us <= 1000


def test_time_in_which_the_node_did_not_run_is_a_gap_and_memory_is_bounded() -> None:
    history = History(0.0)
    history.add(1.0, [second(1)], 0)
    history.add(3 * limits.HISTORY_POINT_S + 1, [second(1)], 0)
    assert [point.seen for point in history.points] == [True, False, False]
    history.add(1e9, [second(1)], 0)
    assert len(history.points) == limits.HISTORY_POINTS


def test_a_node_that_knows_no_other_yet_has_a_history() -> None:
    history = History(0.0)
    history.add(1.0, [], 16384)
    assert (history.current.commands_per_s, history.current.unserved) == (0, 16384)


def test_percentiles_lie_inside_of_their_bucket() -> None:
    assert percentile_us(NONE, 0.5) == 0
    assert percentile_us(took(0.0001), 0.5) == 50
    assert percentile_us(took(0.0025), 0.99) == 2485
    assert percentile_us((*NONE[:-1], 7), 0.99) == BOUNDS_S[-1] * 1e6
