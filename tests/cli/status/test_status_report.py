"""The report of `eraft status`."""

import json
import re

import pytest

from eraft.cli.machines.machine_command import machine_rows
from eraft.cli.status import status_command
from eraft.diagnosis import from_status
from eraft.diagnosis.advice import buckets_to_move, duration
from eraft.diagnosis.job_records import Figures, JobQueue, Jobs
from eraft.diagnosis.summary import summary
from eraft.diagnosis.usage_records import CacheUsage, Database, Disk, Queue, Usage
from eraft.node.monitoring.usage import view
from eraft.tools import recovery
from eraft.tools.cluster_client import move_status, redundancy, status_report
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import layout


def group(gid, role, term=3, commit=10, applied=9, **more):
    shard = {"buckets": 16384 if role == "leader" else 0, "keys": 7} if gid else {}
    return {
        "gid": gid,
        "replica_id": 1,
        "role": role,
        "serving": role == "leader",
        "refuses_writes": None,
        "term": term,
        "leader": None,
        "commit": commit,
        "applied": applied,
        "last_index": commit,
        "log_size_bytes": 2048,
        **shard,
        **more,
    }


def node(node_id, *groups, quarantined=None):
    return {
        "node_id": node_id,
        "cluster_id": "test",
        "machine": "",
        "role": "master",
        "client": f"127.0.0.1:700{node_id}",
        "admin": f"127.0.0.1:900{node_id}",
        "table_version": 6,
        "uptime_s": 3725.2,
        "version": "0.2.0",
        "impl": "cython",
        "pid": 100 + node_id,
        "quarantined": quarantined,
        "groups": list(groups),
    }


DOWN = {"node_id": 3, "admin": "127.0.0.1:9003", "error": "127.0.0.1:9003: Connection refused"}


def table(node_ids, *owners):
    """Return a config table with groups on these nodes; the owners share the buckets."""
    groups = {
        str(gid): {"weight": 1, "replicas": [{"node_id": it} for it in nodes], "leaving": []}
        for gid, nodes in node_ids.items()
    }
    buckets = [[gid, gid, gid] for gid in owners]
    nodes = {"1": {"machine": "m1"}, "2": {"machine": "m1"}, "3": {"machine": "m3"}}
    return {"groups": groups, "nodes": nodes, "buckets": buckets, "moves": [], "wanted": []}


def report(*nodes, known=None):
    groups = status_report.group_rows(list(nodes), known)
    return {
        "served": from_status.is_served(groups),
        "table_version": 6,
        "opened": True,
        "mode": "cluster",
        "buckets_to_move": 0,
        "paused": False,
        "move_bytes_per_s": 0,
        "moves": [],
        "moved": [],
        "nodes": list(nodes),
        "groups": groups,
    }


def test_the_statistics_of_a_group_are_those_of_its_leader():
    rows = status_report.group_rows(
        [node(1, group(1, "follower", commit=99)), node(2, group(1, "leader"))]
    )
    assert [(row["gid"], row["leader"], row["commit"], row["buckets"]) for row in rows] == [
        (1, 2, 10, 16384)
    ]
    assert [replica["node_id"] for replica in rows[0]["replicas"]] == [1, 2]


def test_of_two_leaders_the_one_of_the_higher_term_counts():
    rows = status_report.group_rows(
        [node(1, group(1, "leader", term=9)), node(2, group(1, "leader"))]
    )
    assert (rows[0]["leader"], rows[0]["term"]) == (1, 9)


def test_without_a_leader_the_most_advanced_replica_counts():
    rows = status_report.group_rows(
        [node(1, group(1, "follower", commit=5)), node(2, group(1, "candidate", commit=8)), DOWN]
    )
    assert (rows[0]["leader"], rows[0]["commit"]) == (None, 8)


def test_the_report_as_text():
    lines = status_command.describe(report(node(1, group(0, "leader"), group(1, "leader")), DOWN))
    text = "\n".join(lines)
    assert lines[:3] == [
        "!! Node 3 cannot be reached: 127.0.0.1:9003: Connection refused",
        "   Start it again. If it runs, check the network.",
        "config table version 6, open",
    ]
    assert (
        "1     -        up     master  127.0.0.1:7001  127.0.0.1:9001  6      1h02m   cython  101"
        "  0.2.0"
    ) in lines
    assert "0 (metaserver)  node 1  3     10      9        2 KiB  -        -     1:9" in lines
    assert "3     -        DOWN" in text
    assert "1               node 1  3     10      9        2 KiB  16384    7     1:9" in lines
    assert lines[-1] == "16384 of 16384 buckets owned"


def test_a_healthy_report_opens_with_the_headline_and_the_counts():
    healthy = report(node(1, group(0, "leader"), group(1, "leader")), node(2))
    assert status_command.describe(healthy)[:3] == [
        "Everything is served",
        "2 of 2 nodes up, 1 of 1 groups led, metaserver led",
        "",
    ]


def test_the_counts_name_standalone_mode():
    counts = summary([True], {0: 1, 1: 1}, standalone=True)
    assert counts == "1 of 1 nodes up, 1 of 1 groups led, metaserver led, standalone mode"


@pytest.mark.parametrize("change", [{"served": False}, {"push_refusal": "the disks are full"}])
def test_a_report_that_is_not_healthy_has_no_headline(change):
    found = report(node(1, group(0, "leader"), group(1, "leader"))) | change
    assert "Everything is served" not in status_command.describe(found)


def test_nodes_of_different_versions_are_named_without_an_alarm():
    nodes = (node(1, group(0, "leader"), group(1, "leader")), node(2) | {"version": "0.10.0"})
    assert status_command.describe(report(*nodes))[3:5] == [
        "config table version 6, open",
        "the nodes run different versions: eraft 0.2.0 on node 1; eraft 0.10.0 on node 2",
    ]


@pytest.mark.parametrize("learners", [[], [9]])
def test_groups_with_two_replicas_on_one_machine_are_named(learners):
    for node_ids, named in (([1, 2, 3], True), ([1, 3], False)):
        known = table({1: node_ids}, 1)
        nodes = [node(1, group(1, "leader", learners=learners)), node(2), node(3)]
        nodes = [it | known["nodes"][str(it["node_id"])] for it in nodes]
        lines = status_command.describe(report(*nodes, known=known))
        assert ("!! Group 1 has several replicas on machine m1" in lines) == named


def test_hosts_of_other_state_machines_have_no_buckets():
    hosted = group(1, "leader", buckets=None, keys=None)
    text = "\n".join(status_command.describe(report(node(1, group(0, "leader"), hosted))))
    assert "owned" not in text


def test_a_group_without_a_leader_is_reported():
    lines = status_command.describe(report(node(1, group(1, "follower"))))
    assert lines[0] == "!! Group 1 has no leader: its buckets are not served"
    assert any(line.startswith("1      NONE") for line in lines)
    assert lines[-1] == "0 of 16384 buckets owned"


def test_without_a_leader_the_report_says_which_votes_were_refused():
    rejection = "refuses node 2: the other log lacks entries"
    groups = group(1, "follower", refuses_votes=rejection), group(1, "pre_candidate")
    lines = status_command.describe(report(node(1, groups[0]), node(2, groups[1])))
    assert lines[1].endswith(f"has elected no leader. Node 1 {rejection}.")


def out_of_reach(*nodes):
    """Return the nodes 1 and 2 with these groups, and a node 3 that only they can reach."""
    found = [node(it, *groups) | {"unconnected": []} for it, groups in enumerate(nodes, 1)]
    found.append(dict(DOWN))
    from_status.mark_silent({it["node_id"]: it for it in found}, 6)
    return found


def test_a_node_that_only_others_reach_is_not_down():
    known = table({0: [1, 2, 3], 1: [1, 2, 3]}, 1)
    follows = group(1, "follower", leader=3, buckets=16384)
    found = report(*out_of_reach([group(0, "leader"), follows], [follows]), known=known)
    assert from_status.is_served(found["groups"])
    lines = status_command.describe(found)
    assert lines[0] == "!! Node 3 cannot be reached from here: 127.0.0.1:9003: Connection refused"
    assert "no leader" not in "".join(lines)
    assert "connected to nodes 1 and 2, so it is not lost" in lines[1]
    assert any(line.startswith("1               node 3 ") for line in lines)


GONE = "16 of 16384: bad checksum (until this replica is replaced)"
PASSES = "message from node 1: nonsense (until this node starts again)"


@pytest.mark.parametrize(
    ("quarantined", "remedy"),
    [
        ((None, GONE), "Start node 3 again. If it runs, check the network."),
        ((PASSES, PASSES), "Start nodes 1, 2 and 3 again. If they run, check the network."),
        ((GONE, GONE), "See what is left, and what a recovery would lose: eraft recover all"),
    ],
)
def test_recovery_is_advised_only_if_the_nodes_say_that_most_is_lost(quarantined, remedy):
    known = table({1: [1, 2, 3]}, 1)
    nodes = [node(it, group(1, "x", quarantined=why)) for it, why in enumerate(quarantined, 1)]
    lines = status_command.describe(report(*nodes, DOWN, known=known))
    at = lines.index("!! Group 1 has no leader: its buckets are not served")
    assert lines[at + 2].startswith(f"   {remedy}")
    assert ("eraft recover" in "".join(lines)) == (quarantined == (GONE, GONE))


def test_a_machine_that_is_down_has_the_replicas_of_the_config_table():
    known = table({0: [1, 2, 3], 1: [1, 3], 2: [2]}, 1)
    running = [group(0, "leader"), group(1, "leader")]
    rows = machine_rows(report(node(1, *running), DOWN | {"machine": "m3"}, known=known))
    assert [(row["machine"], row["down"], row["replicas"]) for row in rows] == [
        ("", [], 2),
        ("m3", [3], 2),
    ]


def test_nothing_is_given_up_that_is_only_out_of_reach():
    known = table({1: [1, 2, 3]}, 1)
    found = report(*out_of_reach([group(1, "follower")], []), known=known)
    assert "Ask from a machine that reaches node 3" in "".join(status_command.describe(found))
    with pytest.raises(CommandFailed, match="node 3 is running and may have newer data of group 1"):
        recovery.check_reach(found, [1])


def test_quarantined_nodes_come_first():
    lines = status_command.describe(
        report(node(1, quarantined="segment 3, offset 512: bad checksum"))
    )
    assert lines[0] == "!! Node 1: the log is damaged: segment 3, offset 512: bad checksum"
    assert any("QUARANTINED" in line and "127.0.0.1:7001" in line for line in lines[3:])


def test_a_stalled_store_is_reported_with_its_cause():
    stalled = node(1, group(1, "leader")) | {"store_stalled": "no room to compact"}
    lines = status_command.describe(report(stalled))
    assert lines[0] == "!! Node 1: no room to compact"
    assert "Free disk space" in lines[1]


@pytest.mark.parametrize(
    ("mark", "alarm", "step"),
    [
        ({"removed": True}, "Node 2 was removed from the cluster", "Stop it."),
        ({"formatted_again": True}, "Node 2: its directory was formatted again", "Replace it"),
        ({"inactive": "not registered: x"}, "Node 2 takes no part: not registered: x", "See its"),
        ({"refuses_writes": "full"}, "Node 2: no writes are taken: full", "Free disk space"),
        ({"reserved_for": "me"}, "No client is served while a backup is being restored", "If the"),
    ],
)
def test_a_marked_node_is_reported_with_the_next_step(mark, alarm, step):
    what, todo = status_command.alarms(report(node(1, group(1, "leader")), node(2) | mark))
    assert what == f"!! {alarm}"
    assert todo.startswith(f"   {step}")


def test_a_node_that_reaches_no_other_one_is_reported():
    lonely = node(3, group(1, "pre_candidate")) | {"table_version": 5}
    lines = status_command.describe(report(node(1, group(1, "leader")), lonely))
    assert lines[0] == "!! Node 3 knows no leader, and its config table is outdated"
    assert "eraft meta adopt --from 127.0.0.1:9001 --node 127.0.0.1:9003" in lines[1]


def test_a_group_that_no_node_reports_is_named():
    known = table({0: [1, 3], 2: [3, 4]}, 2)
    lines = status_command.describe(report(node(1, group(0, "leader")), DOWN, known=known))
    assert "!! Group 2 has no leader: its buckets are not served" in lines
    assert "2               NONE    -     -       -        -      -        -     3:DOWN" in lines


def test_members_on_nodes_that_do_not_answer_are_shown():
    known = table({1: [3, 1, 2]}, 1)
    nodes = (node(1, group(1, "follower")), node(2, group(1, "leader")), DOWN)
    lines = status_command.describe(report(*nodes, known=known))
    assert any(line.endswith(" 1:9 2:9 3:DOWN") for line in lines)


def test_a_group_without_buckets_needs_no_leader():
    known = table({0: [1, 3], 1: [1], 4: [1, 3]}, 1)
    nodes = node(1, group(0, "leader"), group(1, "leader"), group(4, "follower")), DOWN
    found = report(*nodes, known=known)
    assert from_status.is_served(found["groups"])
    lines = status_command.describe(found)
    assert [line for line in lines if line.startswith("!!")] == [
        "!! Node 3 cannot be reached: 127.0.0.1:9003: Connection refused"
    ]
    hint = "group 4 has no buckets; to give it some: eraft meta rebalance; to remove it: "
    assert f"{hint}eraft meta leave 4" in lines


def test_moves_to_a_group_without_a_leader_are_shown():
    known = table({0: [1, 3], 1: [1], 4: [1, 3]}, 1)
    known["moves"] = [[9, 0, 255, 1, 4, False], [10, 256, 300, 4, 1, False]]
    nodes = [node(1, group(0, "leader"), group(1, "leader"), group(4, "follower")), DOWN]
    moves = move_status.open_moves(known, nodes, {0, 1})
    found = report(*nodes, known=known) | {"moves": moves}
    lines = status_command.describe(found)
    assert "!! Group 4 has no leader, so no buckets can move to it" in lines
    assert "to give it some" not in "\n".join(lines)
    assert "  waits: group 4 has no leader  " in lines[-2]
    assert "  begins  " in lines[-1]


def test_a_group_that_leaves_and_what_holds_up_moves_are_shown():
    known = table({0: [1], 1: [1], 4: [1]}, 1, 4)
    known["groups"]["4"]["weight"] = 0
    nodes = [node(1, group(0, "leader"), group(1, "leader"), group(4, "leader", buckets=0))]
    found = report(*nodes, known=known) | {"paused": True, "move_bytes_per_s": 5000}
    lines = status_command.describe(found)
    assert (
        "group 4 is leaving; to keep it: eraft meta weight 4 1, then eraft meta rebalance" in lines
    )
    assert lines[-2:] == [
        "moves are paused; to go on: eraft meta resume",
        "moves send each node at most 5000 bytes/s",
    ]


def test_while_buckets_move_their_number_is_no_problem():
    groups = status_report.group_rows(
        [node(1, group(0, "leader"), group(1, "leader", buckets=16128))]
    )
    assert not from_status.is_served(groups)
    assert from_status.is_served(groups, moving=True)
    moves, wanted = [[9, 0, 255, 1, 2, False]], [[300, 309, 2]]
    assert buckets_to_move(moves, wanted) == 266
    found = report(node(1, group(1, "leader"))) | {"buckets_to_move": 266}
    assert status_command.describe(found)[-1] == "266 buckets are waiting to move to other groups"


def test_moves_are_shown_as_the_leaders_report_them():
    move = {"epoch": 9, "start": 0, "end": 255, "src": 1, "dst": 2, "cancelling": False}
    figures = {"phase": "copies", "rows": 5, "bytes": 3 << 20, "passes": 0, "waits": "no room"}
    ended = [{"epoch": n, "frozen_ms": n} for n in (4, 30, 8)]
    nodes = [{"moves": [move | figures], "moved": ended[:2]}, {"moved": ended[2:]}, DOWN]
    moves = move_status.open_moves({"moves": [list(move.values())]}, nodes, {2})
    moved = move_status.ended_moves(nodes)
    found = report(node(1, group(1, "leader"))) | {"moves": moves, "moved": moved}
    *_, line, freezes = status_command.describe(found)
    assert line.split() == ["9", "0-255", "1", "2", "copies:", "no", "room", "5", "3.0", "MiB", "0"]
    assert freezes.endswith("for 8 ms (median), 30 ms (longest)")
    assert move_status.waits(moves) == "buckets 0-255: no room"


def test_groups_of_other_state_machines_need_a_leader_without_buckets():
    hosted = group(4, "follower", buckets=None)
    found = report(node(1, hosted), known=table({1: [1], 4: [1]}, 1))
    assert not found["groups"][1]["empty"]


@pytest.mark.parametrize(
    ("groups", "step"),
    [
        ([], "next: eraft meta join ... for each group, then eraft meta open"),
        ([group(1, "leader", buckets=0)], "next: eraft meta open, once all groups have joined"),
        ([group(1, "leader", buckets=None)], ""),
    ],
)
def test_a_cluster_that_is_not_open_says_the_next_step(groups, step):
    found = report(node(1, group(0, "leader", buckets=None), *groups))
    lines = status_command.describe({**found, "opened": False})
    assert [line for line in lines if line.startswith("next")] == ([step] if step else [])


def test_a_cluster_that_eraft_up_is_opening_needs_no_step():
    found = report(node(1, group(0, "leader", buckets=None)) | {"opening": True})
    text = "\n".join(status_command.describe({**found, "opened": False}))
    assert "next: wait, as `eraft up` opens" in text and "eraft meta" not in text


@pytest.mark.parametrize(
    ("nodes", "why"),
    [
        ([node(1, group(0, "leader"), group(1, "leader")), DOWN], ""),
        ([node(1, group(0, "follower"), group(1, "leader"))], "The metaserver has no leader"),
        ([node(1, group(0, "leader"), group(1, "leader", serving=False))], "is not served yet"),
        ([node(1, group(0, "leader"), group(1, "leader", buckets=9))], "9 of 16384 buckets owned"),
        ([node(1, group(0, "leader"))], "config table version 6"),
        (
            [node(1, group(0, "leader"), group(1, "leader", refuses_writes="full"))],
            "writes\n   Full.",
        ),
    ],
)
def test_the_report_says_what_is_not_served(nodes, why):
    found = report(*nodes)
    assert from_status.is_served(found["groups"]) == (not why)
    assert why in "\n".join(status_command.describe(found))


def test_groups_of_other_state_machines_are_served_without_buckets():
    hosted = group(1, "leader", buckets=None, keys=None)
    assert from_status.is_served(status_report.group_rows([node(1, group(0, "leader"), hosted)]))


def test_without_any_answer_it_fails(cli, tmp_path):
    result = cli("status", "--node", "127.0.0.1:1", "--json")
    assert (result.status, result.out) == (1, "")
    assert "no node answers: 127.0.0.1:1: Connection refused" in result.err


def test_nodes_that_refuse_the_login_are_not_called_silent(cli, answering):
    first, second = (answering(b"-NOAUTH Authentication required.\r\n") for _ in range(2))
    result = cli("status", "--node", first, "--node", second, "--node", "127.0.0.1:1")
    assert result.status == 1
    assert f"refused by {first}, {second}: NOAUTH" in result.err
    assert result.err.count("Give --user") == 1
    assert "127.0.0.1:1: Connection refused" in result.err
    assert "no node answers" not in result.err


def test_another_node_at_the_address_is_an_error(answering):
    body = json.dumps(node(1, group(1, "leader"))).encode()
    where = answering(b"$%d\r\n%b\r\n" % (len(body), body))
    answers = status_report.ask_all({1: where, 2: where}, "test")
    assert answers[1]["asked"] == where
    assert answers[2]["error"] == f"{where}: another node answers there: node 1 of cluster 'test'"
    assert "another node answers there" in status_report.ask_all({1: where}, "other")[1]["error"]


def test_another_kind_of_server_is_named(cli, answering):
    where = answering(b"$2\r\n[]\r\n")
    result = cli("status", "--node", where)
    assert result.status == 1
    assert f"{where}: this is not the status of an eraft node" in result.err


@pytest.mark.parametrize(
    ("seconds", "shown"), [(0.9, "0s"), (61, "1m01s"), (3600, "1h00m"), (90000, "25h00m")]
)
def test_durations(seconds, shown):
    assert duration(seconds) == shown


@pytest.mark.parametrize(
    ("size_bytes", "shown"), [(0, "0 B"), (2048, "2 KiB"), (5 * 1024 * 1024, "5.0 MiB")]
)
def test_sizes(size_bytes, shown):
    assert layout.size(size_bytes) == shown


def test_changes_of_the_members_are_shown():
    leader = group(
        1,
        "leader",
        voters=[1, 2, 4],
        outgoing=[1, 2, 3],
        learners=[5, 6],
        change="waits until the joint configuration is left",
        progress=[
            {"replica_id": 2, "node_id": 2, "match_index": 10, "state": "replicate"},
            {"replica_id": 5, "node_id": 5, "match_index": 7, "state": "replicate"},
            {"replica_id": 6, "node_id": 6, "match_index": 0, "state": "snapshot"},
        ],
    )
    lines = status_command.describe(report(node(1, leader)))
    assert lines[-6:-2] == [
        "group 1 is changing from replicas 1 2 3 to 1 2 4 (joint configuration)",
        "group 1: replica 5 on node 5 is a learner: 7 of 10 entries",
        "group 1: replica 6 on node 6 is a learner: it is receiving a snapshot",
        "group 1: the leader waits until the joint configuration is left",
    ]


@pytest.mark.parametrize(("zones", "begin"), [("aabc", "!! The loss"), ("aabb", "The loss")])
def test_a_zone_whose_loss_stops_a_group_is_an_alarm_if_that_can_be_mended(zones, begin):
    places = {str(n): {"machine": f"m{n}", "zone": zone} for n, zone in enumerate(zones, 1)}
    known = {**table({1: [1, 2, 3], 2: [1, 3, 4]}, 1, 2), "nodes": places}
    nodes = [node(n, group(1, "leader"), group(2, "leader")) | places[str(n)] for n in range(1, 5)]
    lines = status_command.alarms(report(*nodes, known=known))
    assert lines[0].startswith(f"{begin} of zone a would stop group 1")
    assert ("zone b would stop group 2" in "".join(lines)) == (zones == "aabb")


@pytest.mark.parametrize(
    ("wanted", "leaving", "vital"), [([4, 2, 3], 1, ""), ([1, 2], 3, "ab")], ids=["swap", "shrink"]
)
def test_a_replica_that_leaves_does_not_count_for_the_loss_of_a_zone(wanted, leaving, vital):
    places = {str(n): {"machine": f"m{n}", "zone": zone} for n, zone in enumerate("abca", 1)}
    known = {**table({1: wanted}, 1), "nodes": places}
    known["groups"]["1"]["leaving"] = [{"node_id": leaving}]
    nodes = [node(n, group(1, "leader")) | places[str(n)] for n in range(1, 5)]
    text = "".join(status_command.alarms(report(*nodes, known=known)))
    assert "".join(it for it in "abc" if f"zone {it} would stop group 1" in text) == vital


def replicated(commit, applied, unconnected=()):
    """Return a report in which node 2 has applied so much of what node 1 has committed."""
    leader = node(1, group(1, "leader", commit=commit, applied=commit, voters=[1, 2, 3]))
    follower = node(2, group(1, "follower", applied=applied, replica_id=2))
    follower["unconnected"] = [{"node_id": it, "refusal": None} for it in unconnected]
    return {**report(leader, follower, DOWN), "served": True}


@pytest.mark.parametrize(
    ("reports", "alarm"),
    [
        ([(10, 9), (20, 19)], ""),
        ([(10, 10, [3])], ""),
        ([(10, 10, [1]), (10, 10)], ""),
        ([(400, 40), (400, 50)], "!! Node 2 is behind in group 1"),
        ([(10, 10, [1, 3])] * 2, "!! Node 2 cannot connect to node 1"),
    ],
)
def test_a_node_that_stays_behind_or_cut_off_fails_the_status(reports, alarm, monkeypatch):
    monkeypatch.setattr(redundancy, "PATIENCE_S", 0.0)
    monkeypatch.setattr(redundancy, "LAG_S", 0.0)
    found = redundancy.settled((replicated(*it) for it in reports).__next__)
    assert found["served"] == (not alarm)
    assert [it for it in status_command.alarms(found) if it.startswith("!! Node 2")] == (
        [alarm] if alarm else []
    )


def test_a_change_of_leaders_is_waited_for():
    electing = {**report(node(1, group(1, "candidate"))), "served": False}
    assert redundancy.settled(iter([electing, replicated(10, 10)]).__next__)["served"]


def test_a_learner_that_is_behind_does_not_fail_the_status():
    found = replicated(400, 40)
    found["groups"][0]["voters"] = [1, 3]
    assert from_status.mark_lagging(found, found)


def described(mode, *queues, keys=(), full_in_s=None, refusal="", caches=()):
    """Return the lines about a node with these queues, and with single blanks between cells."""
    databases = (Database(0, 1, 0, None, None), Database(3, 2, 0, 1234, 2048))
    usage = Usage(keys, True, databases, Disk(1024, 3 * 2**20, full_in_s))
    found = report(node(1, group(0, "leader"), group(1, "leader"))) | {"mode": mode}
    shown = view.of_cluster({1: usage}, {1: Jobs(queues, len(keys), refusal)}, None, 0, caches)
    return [re.sub(r"(?<=\S)  +", " ", it) for it in status_command.describe(found | shown)]


def job_queue(database, library, name, **figures):
    return JobQueue(database, library, "", name, "", 1, 9, 0, False, 600, Figures(**figures))


def test_a_cache_is_shown_with_its_exact_size_and_is_not_blamed_for_a_full_disk():
    cache = CacheUsage(3, 15 << 20, 16 << 20, 16 << 20, False)
    lines = described("standalone", refusal="it is full", caches=[cache])
    assert "db3 1,234 ~15.0 MiB 2 cache of 16.0 MiB" in lines
    assert "   Add workers or disk space, or delete keys." in lines


def test_standalone_mode_has_databases_in_place_of_buckets_and_roles():
    mail = job_queue(
        3, "celery", "mail", waiting=1500, oldest_s=95, unattended_s=90, in_per_minute=6
    )
    shared = job_queue(3, "celery", None, active=4, workers=0)
    keys = Queue(3, "mail", "list", 1500, 60, 0, 90), Queue(3, "history", "zset", 20, -5, 0, None)
    lines = described("standalone", shared, mail, keys=keys, full_in_s=3600, refusal="it is full")
    advice = (
        "   Add workers or disk space, or delete keys. The largest database is db3, with about"
        " 1 MiB. A quota in `database-sizes` would stop only its own producers."
    )
    assert lines[:9] == [
        "!! New jobs are refused",
        "   It is full.",
        advice,
        '!! Queue "mail" in db3 has no worker, for 1m30s',
        "   1,500 jobs wait, the oldest for 1m35s.",
        "   Start its workers, or find out why they take no jobs.",
        "!! The disk of node 1 is full in about 1h00m",
        "   The node then refuses new jobs, but workers can still take old ones.",
        advice,
    ]
    assert lines[-14:] == [
        "database keys size clients",
        "db0 0 - 1",
        "db3 1,234 ~2 KiB 2",
        "",
        "database queue library waiting oldest active scheduled failed workers in/min out/min",
        'db3 "mail" celery 1,500 1m35s - - - - 6 - STUCK for 1m30s',
        'db3 "*" celery - - 4 - - 0 - - shared',
        "at least 2 more queues with jobs cannot be watched: name one with `eraft queues watch`",
        "",
        "database largest collections type length per minute",
        'db3 "history" zset 20 -5',
        "",
        "disk of log data full in",
        "node 1 1 KiB 3.0 MiB 1h00m",
    ]
    assert not re.search("bucket|role|master", "\n".join(lines))


def test_cluster_mode_has_queues_and_no_databases():
    old = job_queue(0, "unknown", "x" * 61, waiting=1, oldest_s=601, oldest_predates_history=True)
    lines = described("cluster", job_queue(0, "huey", "idle", waiting=0, idle_workers=3), old)
    assert lines[:2] == [
        f'!! Queue "{"x" * 60}..." has jobs older than 10m00s, for 1s',
        "   1 job waits, the oldest for at least 10m01s.",
    ]
    assert lines[-8:-3] == [
        "16384 of 16384 buckets owned",
        "",
        "queue library waiting oldest active scheduled failed workers in/min out/min",
        f'"{"x" * 60}"... unknown 1 >=10m01s - - - - - - OLD JOBS',
        '"idle" huey 0 - - - - 3 idle - -',
    ]
    assert lines[-1] == "node 1 1 KiB 3.0 MiB -"
