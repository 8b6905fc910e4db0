"""Moving buckets with `eraft meta`, and waiting until they have moved."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable
from dataclasses import replace

import pytest

from eraft.cli.flags.cluster_flags import runnable
from eraft.cli.table import meta_operations, move_operations
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operations import Cancel, Done, Emptied, Leave, Move, Pause, Plan, Weight
from eraft.metaserver.table import ConfigTable
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import move_progress
from eraft.tools.terminal import progress_line
from tests.cli.fixtures import Result
from tests.metaserver.open_tables import halves

NODES = Nodes({1: "h:1"})


@pytest.fixture
def tables(monkeypatch: pytest.MonkeyPatch) -> list[ConfigTable]:
    """The versions that a node shows, one after the other; the last one again and again."""
    found: list[ConfigTable] = []

    def read_table(nodes: Nodes, version: int | None = None) -> ConfigTable:
        if version is not None:
            return next(table for table in found if table.version == version)
        return found.pop(0) if len(found) > 1 else found[0]

    monkeypatch.setattr(move_progress, "read_table", read_table)
    monkeypatch.setattr(move_progress, "POLL_S", 0.0)
    return found


def test_a_move_is_waited_for_until_its_buckets_have_arrived(tables: list[ConfigTable]) -> None:
    asked, _ = outcome(halves(), Move(3, ((0, 99),)))
    other, _ = outcome(asked, Move(3, ((9000, 9000),)))  # somebody else's, not waited for
    begun, _ = outcome(other, Plan(0, 99, 1, 3))
    done, _ = outcome(begun, Done(begun.version))
    tables += [asked]
    left = move_progress.arrival(NODES, asked.version, range(100))
    assert [left(table) for table in (asked, other, begun, done)] == [100, 100, 100, 0]
    tables += [begun, done]
    move_progress.wait(NODES, "move", left)
    assert tables == [done]


def test_buckets_that_are_just_leaving_have_not_arrived(tables: list[ConfigTable]) -> None:
    wanted, _ = outcome(halves(), Move(3, ((0, 99),)))
    begun, _ = outcome(wanted, Plan(0, 99, 1, 3))
    asked, _ = outcome(begun, Move(1, ((0, 99),)))
    tables += [asked]
    left = move_progress.arrival(NODES, asked.version, range(100))
    assert left(asked) == 100


def test_buckets_that_are_no_longer_wanted_end_the_wait(tables: list[ConfigTable]) -> None:
    asked, _ = outcome(halves(), Move(3, ((0, 99),)))
    tables += [asked]
    left = move_progress.arrival(NODES, asked.version, range(100))
    cancelled, _ = outcome(asked, Cancel(((0, 9),)))
    with pytest.raises(CommandFailed, match="10 of 100 buckets will not move as requested"):
        left(cancelled)


def test_a_group_that_leaves_is_waited_for_until_it_is_removed() -> None:
    table, _ = outcome(halves(), Move(3, ((0, 99),)))
    table, _ = outcome(table, Plan(0, 99, 1, 3))
    table, _ = outcome(table, Done(table.version))
    asked, _ = outcome(table, Leave(3))
    left = move_progress.departure(3)
    assert left(asked) == 100
    begun, _ = outcome(asked, Plan(0, 99, 3, 1))
    empty, _ = outcome(begun, Done(begun.version))
    assert left(empty) == 1
    gone, _ = outcome(empty, Emptied(3))
    assert left(gone) == 0
    for stopped, why in ((Weight(3, 1), "it has a weight again"), (Cancel(((0, 9),)), "10 of its")):
        with pytest.raises(CommandFailed, match=why):
            left(outcome(asked, stopped)[0])


def test_the_wait_says_why_nothing_moves(
    tables: list[ConfigTable], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asked, _ = outcome(halves(), Move(3, ((0, 99),)))
    paused, _ = outcome(asked, Pause())
    done = replace(asked, wanted=()).with_owners(asked.wanted_owners())
    monkeypatch.setattr(move_progress, "LINE_S", 0.0)
    monkeypatch.setattr(move_progress, "STUCK_S", 0.0)
    gid_0 = {"gid": 0, "change": "opens no moves of buckets: no leader is known of group 3"}
    monkeypatch.setattr(
        move_progress.status_report, "gather", lambda addresses: {"groups": [gid_0], "moves": []}
    )
    tables += [asked]
    left = move_progress.arrival(NODES, asked.version, range(100))
    tables += [asked, paused, done]
    move_progress.wait(NODES, "move", left)
    lines = capsys.readouterr().err.splitlines()
    assert lines[0] == "move: buckets: 0 of 100, no estimate yet"
    assert lines[1].endswith(
        "; the metaserver opens no moves of buckets: no leader is known of group 3"
    )
    assert lines[2].endswith("; moves are paused; to resume them: eraft meta resume --node h:1")


def test_an_estimate_is_made_from_the_last_minute() -> None:
    estimate = progress_line.Estimate(1000, 0.0)
    assert estimate.line(1000, 5.0) == "0 of 1000, no estimate yet"
    assert estimate.line(500, 10.0) == "500 of 1000, 50/s, about 10 s left"
    assert estimate.line(800, 60.0) == "200 of 1000, 3.33/s, about 4 min left"
    assert estimate.line(800, 119.0).startswith("200 of 1000, ")
    assert estimate.line(800, 180.0) == "200 of 1000, no estimate yet"
    assert estimate.line(0, 181.0) == "1000 of 1000"


def test_there_is_no_estimate_while_larger_buckets_move() -> None:
    estimate = progress_line.Estimate(9000, 0.0)
    assert estimate.line(1000, 4.0) == "8000 of 9000, 2000/s, about 0 s left"
    assert estimate.line(1000, 6.0) == "8000 of 9000, no estimate yet"


def test_a_line_of_progress_is_not_longer_than_the_terminal(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "10")
    progress_line.show("0123456789")
    assert capsys.readouterr().err == "\r012345678\x1b[K"


def test_the_wait_continues_with_the_nodes_that_answer(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The other addresses come from the table, and a node that is cut off is left too."""
    halved = halves()
    nodes = {n: replace(node, admin=f"h:{n}") for n, node in halved.nodes.items()}
    asked, _ = outcome(replace(halved, nodes=nodes), Move(3, ((0, 99),)))
    done = replace(asked, wanted=()).with_owners(asked.wanted_owners())
    answers = iter(
        [
            ("h:1", asked.to_dict()),
            ("h:1", admin.Unreachable("h:1: refused")),
            ("h:2", admin.Refused("no metaserver")),
            ("h:3", asked.to_dict()),
            ("h:3", done.to_dict()),
        ]
    )

    def ask(where: str, *words: str) -> object:
        expected, answer = next(answers)
        assert where == expected
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(admin, "ask", ask)
    monkeypatch.setattr(move_progress, "POLL_S", 0.0)
    move_progress.wait(Nodes({0: "h:1"}), "move", lambda table: table.bucket_count(1) - 8092)
    assert "h:1 does not answer; trying h:3\n" in capsys.readouterr().err


def test_an_interrupted_wait_says_that_the_moves_continue(
    cli: Callable[..., Result], monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted(*words: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(admin, "ask", lambda *words: {"version": 8, "moves": [], "wanted": []})
    monkeypatch.setattr(move_progress, "wait", interrupted)
    result = cli("meta", "leave", 3, "--wait", "--node", "h:1")
    assert result.status == 130
    assert result.err == (
        "eraft: interrupted; the moves continue; to stop them: eraft meta cancel --node h:1\n"
    )


def test_measurements_come_from_the_leaders(monkeypatch: pytest.MonkeyPatch) -> None:
    def group(gid: int, leader: int | None, buckets: int | None) -> dict[str, object]:
        return {"gid": gid, "leader": leader, "hidden_leader": None, "buckets": buckets}

    groups = [group(0, 3, None), group(1, 1, 99), group(2, 2, 99), group(4, None, 0)]
    nodes = [{"node_id": node_id, "admin": f"h:{node_id}"} for node_id in (1, 2, 3)]
    monkeypatch.setattr(
        move_operations.status_report,
        "gather",
        lambda addresses: {"groups": groups, "nodes": nodes},
    )
    answers = {
        "h:1": {"gids": [1], "figures": [1] * 1024, "measured_s": 40.0},
        "h:2": {"gids": [2], "figures": [2] * 1024, "measured_s": 40.0},
    }
    monkeypatch.setattr(
        move_operations.admin, "ask", lambda where, *words, answer_s: answers[where]
    )
    assert (
        move_operations.measured(NODES, "bytes")
        == move_operations.measured(NODES, "load")
        == [3] * 1024
    )
    answers["h:2"]["measured_s"] = 3.0
    assert move_operations.measured(NODES, "bytes")
    with pytest.raises(CommandFailed, match="node 2 has led a group for only 3 s"):
        move_operations.measured(NODES, "load")
    for gids in ([], [1, 2]):  # during a hand-over, no node or two report a group
        answers["h:2"] |= {"gids": gids, "figures": [9] * 1024}
        handed_over = {"gids": [2], "figures": [2] * 1024}
        monkeypatch.setattr("time.sleep", lambda _, it=handed_over: answers["h:2"].update(it))
        assert move_operations.measured(NODES, "bytes") == [3] * 1024
    monkeypatch.setattr("eraft.tools.cluster_client.elections.ELECTION_S", 0)
    answers["h:2"]["gids"] = []
    with pytest.raises(CommandFailed, match="the bytes of group 2 cannot be measured"):
        move_operations.measured(NODES, "bytes")


def test_the_history_has_a_line_for_each_change() -> None:
    versions = [
        {"version": 7, "time_ms": 0, "changes": ["moves are paused"]},
        {"version": 12, "time_ms": 1766077200000, "changes": ["group 3 joins", "moves go on"]},
    ]
    lines = meta_operations.history(versions)
    assert lines[0] == "     7  -                    moves are paused"
    assert lines[1].startswith("    12  2025-12-18 ") and lines[1].endswith("  group 3 joins")
    assert lines[2] == " " * 29 + "moves go on"


def test_a_move_to_a_group_without_a_leader_says_that_it_waits(
    cli: Callable[..., Result], monkeypatch: pytest.MonkeyPatch
) -> None:
    table = {"version": 8, "moves": [[7, 0, 9, 1, 2, False]], "wanted": [[10, 99, 3]]}
    groups = [
        {"gid": gid, "leader": leader, "hidden_leader": None}
        for gid, leader in ((1, None), (2, 1), (3, None))
    ]
    monkeypatch.setattr(
        move_operations.status_report, "gather", lambda addresses: {"groups": groups}
    )
    monkeypatch.setattr(admin, "ask", lambda *words: table)
    result = cli("meta", "move", 3, "0-99", "--node", "h:1")
    assert result.out.splitlines()[1:] == ["group 3 has no leader: moves to it wait"]


def test_commands_in_a_reply_can_be_run_as_they_are() -> None:
    text = "eraft meta weight 3 1, then `eraft meta rebalance`"
    for given, where in (
        (Namespace(node=["h:1", "h:2"]), "--node h:1"),
        (Namespace(node=None, dir="my dir"), "--dir 'my dir'"),
    ):
        expected = f"eraft meta weight 3 1 {where}, then `eraft meta rebalance {where}`"
        assert runnable(text, given) == expected


def test_before_any_change_the_history_says_so(
    cli: Callable[..., Result], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admin, "ask", lambda *words: {"versions": []})
    assert cli("meta", "log", 0, "--node", "h:1").out == "no changes yet\n"


def test_without_a_metaserver_the_nodes_that_do_not_answer_are_named(
    cli: Callable[..., Result], monkeypatch: pytest.MonkeyPatch
) -> None:
    def ask(*words: object) -> None:
        raise admin.Refused("the metaserver did not answer in time")

    report = {
        "groups": [{"gid": 0, "leader": None, "hidden_leader": None}],
        "nodes": [{"node_id": 1}, {"node_id": 2, "error": "h:2: refused"}],
    }
    monkeypatch.setattr(admin, "ask", ask)
    monkeypatch.setattr(move_operations.status_report, "gather", lambda addresses: report)
    assert cli("meta", "query", "--node", "h:1").err == (
        "eraft: the metaserver did not answer in time: it has no leader, and these nodes do not"
        " answer: 2\n"
    )
