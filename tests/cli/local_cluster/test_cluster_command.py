"""`eraft cluster` with real processes: start, kill, restart, pause, stop."""

import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, Local, answers, eraft, read_pid, wait_until

pytestmark = pytest.mark.slow


FLAGS = ("--segment-size-bytes", SEGMENT_SIZE_BYTES)
ANSWER_S = 20.0
"""After this a client asks another node: some tests stop nodes."""


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    local = Local(tmp_path_factory.mktemp("cluster"))
    try:
        result = local.start(*FLAGS)
        assert result.returncode == 0, result.stderr
        yield local
    finally:
        local.end()


@pytest.fixture
def local(made):
    """The module's cluster with all its nodes running."""
    assert made.start().returncode == 0
    return made


@pytest.fixture
def client(local):
    host, port = local.node("n1")["client"].split(":")
    with RedisCluster(
        host=host, port=int(port), socket_timeout=ANSWER_S, decode_responses=True
    ) as client:
        yield client


@pytest.mark.ci
def test_start_returns_when_the_cluster_serves(local, client):
    report = local.status()
    assert report["opened"]
    assert sum(group["buckets"] or 0 for group in report["groups"]) == 16384
    assert {node["table_version"] for node in report["nodes"]} == {report["table_version"]}
    assert all(group["leader"] for group in report["groups"])
    for n in range(20):
        client.set(f"key{n}", n)
    assert [client.get(f"key{n}") for n in range(20)] == [str(n) for n in range(20)]


def test_start_names_the_mode_and_the_one_for_job_libraries(made):
    mode = made.start().stdout.splitlines()[-2]
    assert mode.startswith("cluster mode: ")
    assert mode.endswith("--mode standalone")


def test_cluster_json_has_the_present_state(local):
    stored = local.file()
    assert stored["metaserver"] == ["n1", "n2", "n3"]
    assert [group["gid"] for group in stored["groups"]] == [1, 2]
    for node in stored["nodes"]:
        assert node["state"] == "running"
        assert processes.state(node["pid"], node["data_dir"]) == "running"
        assert read_pid(node["data_dir"]) == node["pid"]
        assert os.getsid(node["pid"]) == node["pid"]
        for kind in ("client", "peer", "admin"):
            assert int(node[kind].rpartition(":")[2]) < 32768
        assert answers(node["client"])
        assert answers(node["admin"])


def test_starting_again_changes_nothing(local):
    before = local.file()
    result = local.start("--nodes", 3, *FLAGS)
    assert result.returncode == 0
    assert local.file() == before


def test_other_flags_are_refused(local):
    before = local.file()
    result = local.start("--nodes", 5)
    assert result.returncode == 2
    assert "--nodes 5: the cluster was made with 3" in result.stderr
    assert "`eraft cluster add-node`" in result.stderr
    assert local.file() == before


@pytest.mark.ci
def test_a_killed_node_is_gone_when_kill_returns(local):
    pid = local.node("n2")["pid"]
    result = local.cluster("kill", "n2")
    assert result.returncode == 0
    assert processes.wait_gone(pid, 0)
    assert (local.node("n2")["state"], local.node("n2")["pid"]) == ("stopped", None)
    down = [node["node_id"] for node in local.status()["nodes"] if "error" in node]
    assert down == [2]
    assert "DOWN" in local.cluster("status").stdout


@pytest.mark.system
def test_writes_go_on_without_a_node_and_it_catches_up(local, client):
    victim = local.status()["groups"][1]["leader"]
    local.cluster("kill", f"n{victim}")
    wait_until(
        lambda: all(group["leader"] for group in local.status()["groups"]),
        "all groups have leaders",
    )
    survivor = next(node for node in local.file()["nodes"] if node["id"] != victim)
    host, port = survivor["client"].split(":")
    with RedisCluster(host=host, port=int(port), socket_timeout=ANSWER_S) as other:
        for n in range(50):
            assert other.set(f"without{n}", n)
    result = local.cluster("restart", victim)
    assert result.returncode == 0, result.stderr
    assert answers(local.node(f"n{victim}")["client"])
    goal = {group["gid"]: group["commit"] for group in local.status()["groups"]}

    def caught_up() -> bool:
        own = next(node for node in local.status()["nodes"] if node["node_id"] == victim)
        return all(group["applied"] >= goal[group["gid"]] for group in own["groups"])

    wait_until(caught_up, f"node {victim} has applied {goal}")
    assert [client.get(f"without{n}") for n in range(50)] == [str(n) for n in range(50)]


@pytest.mark.ci
def test_the_last_of_three_nodes_reports_what_is_not_served(local):
    assert eraft("status", "--dir", local.directory, "--no-keys").returncode == 0
    assert local.status()["metaserver"] == "answers"
    local.cluster("kill", "n2")
    local.cluster("kill", "n3")
    where = local.node("n1")["admin"]

    def shown() -> list[str]:
        result = eraft("status", "--node", where)
        assert result.returncode in (0, 1)
        return result.stdout.splitlines() if result.returncode else []

    # Each leader notices by itself that it has lost its followers.
    def has_no_leader() -> bool:
        text = "\n".join(shown())
        return "Groups 1 and 2 have no leader" in text and "metaserver has no leader" in text

    wait_until(has_no_leader, "no group is led")
    assert local.status()["metaserver"] == "does not answer"
    lines = shown()
    assert lines[0] == "!! Groups 1 and 2 have no leader: their buckets are not served"
    assert "The metaserver has no leader either" in lines[1]
    for name in ("n2", "n3"):
        address = local.node(name)["admin"]
        assert f"!! Node {name[1]} cannot be reached: {address}: Connection refused" in lines
    dead = local.node("n2")["admin"]
    assert eraft("status", "--node", dead, "--node", where).stdout.splitlines()[:1] == lines[:1]


@pytest.mark.system
def test_a_node_that_the_others_refuse_is_named_with_the_reason(local):
    identity = Path(local.node("n3")["data_dir"], "identity.json")
    before = identity.read_text()
    peer = local.node("n1")["peer"]
    # A clean stop stores the first config table. Made anew from the wrong list, it would diverge.
    assert local.cluster("restart", "n3").returncode == 0
    local.cluster("kill", "n3")
    try:
        identity.write_text(before.replace(peer, "127.0.0.1:1"))
        assert local.cluster("restart", "n3").returncode == 0

        def refused() -> bool:
            result = eraft("status", "--dir", local.directory)
            return result.returncode == 1 and (
                "!! Node 3 takes no part: refused by nodes 1 and 2: " in result.stdout
            )

        wait_until(refused, "node 3 is refused")
        report = local.status()
        assert all(group["leader"] for group in report["groups"])
        assert [node["inactive"] is None for node in report["nodes"]] == [True, True, False]
        assert "was formatted with another --metaserver list" in report["nodes"][2]["inactive"]
    finally:
        local.cluster("kill", "n3")
        identity.write_text(before)
    assert local.cluster("restart", "n3").returncode == 0
    wait_until(lambda: local.status()["served"], "node 3 takes part again")


@pytest.mark.system
def test_a_group_that_joined_by_mistake_does_no_harm_and_can_leave(local):
    where = ("--node", local.node("n1")["admin"])
    made = eraft("meta", "join", 4, 2, 3, *where).stdout.splitlines()
    assert made[-2:] == [
        "group 4 has joined: replicas on nodes 2, 3; it has no buckets",
        "warning: 2 replicas tolerate 0 failed nodes, but 3 would tolerate 1; to add one:"
        f" eraft meta replicas 4 {' '.join(where)} --add NODE_ID",
    ]
    local.cluster("kill", "n2")

    def shown() -> str:
        result = eraft("status", "--no-keys", *where)
        return "" if result.returncode else result.stdout

    wait_until(lambda: "\n4               NONE" in shown(), "all but group 4 is served")
    assert f"to remove it: eraft meta leave 4 {' '.join(where)}" in shown()
    assert eraft("meta", "leave", 4, *where).returncode == 0
    wait_until(lambda: shown() and "\n4 " not in shown(), "group 4 is gone")
    # Another one can join, also on the node that was down meanwhile.
    assert eraft("meta", "join", 5, 1, 2, 3, *where).returncode == 0
    assert local.cluster("restart", "n2").returncode == 0

    def replicas() -> int:
        return sum(it["gid"] == 5 for node in local.status()["nodes"] for it in node["groups"])

    wait_until(lambda: replicas() == 3, "group 5 is on all nodes")
    wait_until(lambda: local.status()["groups"][-1]["leader"], "group 5 has a leader")
    assert eraft("meta", "leave", 5, *where).returncode == 0
    wait_until(lambda: replicas() == 0, "group 5 is gone from all nodes")


@pytest.mark.system
def test_what_operators_want_of_the_buckets_is_said_and_can_be_taken_back(local, client):
    where = ("--node", local.node("n1")["admin"])

    def meta(*words: object) -> str:
        result = eraft("meta", *words, *where)
        assert result.returncode == 0, result.stderr
        return result.stdout

    client.set("a", "x" * 1000)
    assert "stays empty until `eraft meta rebalance --node" in meta("join", 6, 1, 2, 3)
    meta("pause")
    expected = "buckets to move: 2730 from group 1 to 6,\n  2731 from group 2 to 6"
    assert expected in meta("rebalance", "--dry-run")
    assert " from group 2 to 6" in meta("rebalance", "--by", "bytes", "--dry-run")
    assert "will move" not in meta("query")
    assert expected in meta("rebalance")
    assert "buckets 5462-10922 will move to group 6" in meta("query")
    assert local.status()["buckets_to_move"] == 5461
    log = meta("log")
    assert log.count(expected.replace("\n ", "")) == 1
    assert "moves are paused" in log
    assert "5461 buckets stay where they are" in meta("cancel", "--wait")
    meta("resume")
    meta("leave", 6)
    assert "group 6 is removed" in meta("log").splitlines()[-1]
    assert meta("log", "--all").splitlines()[0].startswith("     1  20")


def test_restart_of_a_running_node_stops_it_first(local):
    before = local.node("n1")["pid"]
    result = local.cluster("restart", "n1")
    assert result.returncode == 0
    assert processes.wait_gone(before, 0)
    assert local.node("n1")["pid"] != before
    assert answers(local.node("n1")["client"])


@pytest.mark.ci
def test_a_paused_node_is_paused_until_it_is_resumed(local):
    pid = local.node("n3")["pid"]
    assert local.cluster("pause", "n3").returncode == 0
    node = local.node("n3")
    assert (node["state"], node["pid"]) == ("paused", pid)
    assert processes.state(pid, node["data_dir"]) == "paused"
    assert not answers(node["client"])
    refused = local.start()
    assert refused.returncode == 1
    assert "n3 is paused" in refused.stderr
    assert local.cluster("resume", "n3").returncode == 0
    assert (local.node("n3")["state"], local.node("n3")["pid"]) == ("running", pid)
    assert answers(node["client"])
    assert local.cluster("resume", "n3").stdout == "n3 was not paused\n"


def test_an_impossible_operation_says_why(local):
    assert "there is no node 'n9'; there are n1, n2, n3" in local.cluster("kill", "n9").stderr
    local.cluster("kill", "n2")
    result = local.cluster("pause", "n2")
    assert result.returncode == 1
    assert "n2 is not running" in result.stderr


@pytest.mark.ci
def test_the_command_runs_from_any_directory(local, tmp_path):
    local.cluster("kill", "n2")
    node = local.node("n2")
    process = local.serve(node["command"], tmp_path / "log")
    wait_until(lambda: answers(node["client"]), "n2 answers")
    local.cluster("status")
    assert local.start().returncode == 0
    assert (local.node("n2")["state"], local.node("n2")["pid"]) == ("running", process.pid)
    process.send_signal(signal.SIGTERM)
    assert process.wait(30) == 0
    assert read_pid(node["data_dir"]) is None


@pytest.mark.system
def test_stop_and_start_keep_what_was_written(local, client):
    client.set("kept", "yes")
    pids = [node["pid"] for node in local.file()["nodes"]]
    result = local.cluster("stop")
    assert result.returncode == 0, result.stderr
    assert all(processes.wait_gone(pid, 0) for pid in pids)
    assert [(node["state"], node["pid"]) for node in local.file()["nodes"]] == [
        ("stopped", None)
    ] * 3
    assert eraft("status", "--dir", local.directory).returncode == 1
    assert local.cluster("stop").stdout == "no node was running\n"
    assert "no node runs; `eraft cluster start" in local.cluster("remove-node", "n1").stderr
    assert local.start().returncode == 0
    assert client.get("kept") == "yes"


@pytest.mark.system
@pytest.mark.usefixtures("compiled")
@pytest.mark.parametrize("impl", ["python", "cython"])
def test_a_directory_serves_either_implementation(local, client, impl):
    """Both implementations work together, and each can serve a directory of the other one."""
    client.set("before", impl)
    assert local.cluster("restart", "n2", ERAFT_IMPL=impl).returncode == 0
    impls = {node["node_id"]: node["impl"] for node in local.status()["nodes"]}
    assert impls[2] == impl
    client.set("after", impl)
    assert (client.get("before"), client.get("after")) == (impl, impl)


@pytest.mark.system
def test_a_start_that_fails_leaves_nothing_running(tmp_path):
    local = Local(tmp_path)
    base = choose_base_port(3)
    try:
        with socket.create_server(("127.0.0.1", base + 1)):
            result = local.start("--base-port", base, *FLAGS)
        assert result.returncode == 1
        assert "n2 failed to start" in result.stderr
        assert f"client address 127.0.0.1:{base + 1}: Address already in use" in result.stderr
        assert [(it["state"], it["pid"]) for it in local.file()["nodes"]] == [("stopped", None)] * 3
        assert not list(Path(tmp_path).glob("n*/pid"))
        result = local.start("--base-port", choose_base_port(3), *FLAGS)
        assert result.returncode == 0, result.stderr
        refused = local.start("--base-port", base)
        assert f"--base-port {base}: the cluster was made with" in refused.stderr
    finally:
        local.end()


def test_another_cluster_on_the_same_ports_is_noticed(local, tmp_path):
    other = Local(tmp_path)
    base = int(local.node("n1")["client"].rpartition(":")[2])
    before = local.file()
    try:
        result = other.start("--base-port", base, *FLAGS)
        assert result.returncode == 1
        assert "failed to start" in result.stderr
        assert "Address already in use" in result.stderr
        shown = eraft("status", "--dir", tmp_path)
        assert (
            f"another node answers there: node 1 of cluster '{before['cluster_id']}'"
            in shown.stderr
        )
    finally:
        other.end()
    assert local.file() == before


@pytest.mark.ci
def test_a_cluster_can_have_a_single_node(tmp_path):
    local = Local(tmp_path)
    try:
        words = ("--nodes", 1, "--groups", 1, "--replicas", 1)
        assert local.start(*words, *FLAGS).returncode == 0
        assert local.file()["metaserver"] == ["n1"]
        result = subprocess.run(
            [*local.node("n1")["command"]],
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )
        assert result.returncode == 2  # the directory, and the ports, are taken
        assert f"in use by another process, pid {local.node('n1')['pid']}" in result.stderr
        assert local.cluster("stop").stdout == "stopped 1 node\n"
    finally:
        local.end()
