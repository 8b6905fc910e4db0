"""Nodes of a real cluster are added, removed and replaced while clients write."""

from __future__ import annotations

import fcntl
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from tests.cli.local import ERAFT, wait_until
from tests.cluster.damage import durable_byte, flipped
from tests.cluster.nodes import Cluster, running
from tests.cluster.writing import ClusterWriter

pytestmark = pytest.mark.ci


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster of the test's own: 3 nodes, 2 groups."""
    flags = ("--nodes", 3, "--groups", 2, "--replicas", 3)
    with running(tmp_path / "c", *flags) as cluster:
        yield cluster


def homes(cluster: Cluster, name: str) -> dict[int, set[int]]:
    """Return the nodes of each group. No replica may be joining or leaving."""
    table = cluster.table(name)
    for group in table["groups"].values():
        assert not group["joining"] and not group["leaving"]
    return {
        int(gid): {replica["node_id"] for replica in group["replicas"]}
        for gid, group in table["groups"].items()
    }


def test_a_killed_and_wiped_node_is_replaced_under_load(cluster: Cluster) -> None:
    victim = cluster.wait_for_leader(1)
    victim_id = int(victim[1:])
    asked = next(name for name in cluster.names() if name != victim)
    with ClusterWriter(cluster, asked) as writer:
        cluster.do("kill", victim)
        shutil.rmtree(cluster.node(victim)["data_dir"])
        found = cluster.result_of("replace-node", victim)
        assert found["replaced"] == victim and found["by"] == "n4" and found["node_id"] == 4
        writer.wait_more()
    rest = {1, 2, 3, 4} - {victim_id}
    assert homes(cluster, asked) == {0: rest, 1: rest, 2: rest}
    assert cluster.names() == [f"n{node_id}" for node_id in sorted(rest)]
    assert set(cluster.file()["metaserver"]) == set(cluster.names())
    cluster.wait_equal()
    writer.check(asked)
    # The new node is a full member: without another node it is needed for a majority.
    cluster.do("kill", asked)
    left = next(name for name in cluster.names() if name not in (asked, "n4"))
    wait_until(lambda: cluster.leader(1) and cluster.leader(2), "both groups have leaders")
    writer.check(left)
    cluster.do("restart", asked)


@pytest.mark.system
def test_a_quarantined_node_is_replaced_by_one_command(cluster: Cluster) -> None:
    with ClusterWriter(cluster) as writer:
        cluster.do("kill", "n2")
        data_dir = Path(cluster.node("n2")["data_dir"])
        path, offset = durable_byte(data_dir, Random(7))
        with flipped(path, offset):
            cluster.do("restart", "n2")
            assert cluster.node_status("n2")["quarantined"]
            cluster.result_of("replace-node", "n2")
        writer.wait_more()
    assert homes(cluster, "n1") == {gid: {1, 3, 4} for gid in (0, 1, 2)}
    cluster.wait_equal()
    writer.check()


@pytest.mark.system
def test_an_interrupted_replacement_goes_on_with_the_same_new_node(cluster: Cluster) -> None:
    # The pipe is full and never read, so the command stops at its first line of output.
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)))
    words = ["replace-node", "n2", "--dir", str(cluster.directory)]
    # A shell makes background commands ignore SIGINT, and `make test` runs these tests in one.
    heed_sigint = ["env", "--default-signal=INT"]
    with subprocess.Popen(
        [*heed_sigint, *ERAFT, "cluster", *words], stdout=writer, stderr=subprocess.PIPE, text=True
    ) as process:
        os.close(writer)
        wait_until(lambda: "n4" in cluster.names(), "the new node is there")
        process.send_signal(signal.SIGINT)
        assert process.stderr is not None
        error = process.stderr.readline()
        os.close(reader)
    assert process.returncode == 130
    assert error.endswith(f"to finish, run: eraft cluster {' '.join(words)}\n")
    assert cluster.result_of("replace-node", "n2")["by"] == "n4"
    assert cluster.names() == ["n1", "n3", "n4"]
    assert homes(cluster, "n1") == {gid: {1, 3, 4} for gid in (0, 1, 2)}


@pytest.mark.system
def test_nodes_are_added_and_removed(cluster: Cluster) -> None:
    first = cluster.node("n1")
    with ClusterWriter(cluster) as writer:
        found = cluster.result_of("add-node", "--group", 1, "--group", 0)
        assert found["added"] == "n4"
        assert homes(cluster, "n1") == {0: {1, 2, 3, 4}, 1: {1, 2, 3, 4}, 2: {1, 2, 3}}
        out = cluster.cluster("remove-node", "n1")
        assert out.returncode == 0, out.stderr
        assert "group 2: the replica on node 1 is moving to node 4" in out.stdout
        assert "node 1 was removed from the config table" in out.stdout
        writer.wait_more()
    assert homes(cluster, "n2") == {gid: {2, 3, 4} for gid in (0, 1, 2)}
    assert cluster.names() == ["n2", "n3", "n4"]
    writer.check("n3")
    log = cluster.directory / "again.log"
    cluster.serve(first["command"], log)
    refusal = "refuses this one: 'node 1 was removed from the cluster'"
    wait_until(lambda: refusal in log.read_text(), f"the removed node logs {refusal!r}")


@pytest.mark.system
def test_impossible_changes_are_refused(shared: Cluster) -> None:
    cluster = shared  # which has the same shape, and stays as it is
    cluster.repair()
    cluster.do("kill", "n2")
    refused = cluster.cluster("remove-node", "n3")
    assert refused.returncode == 1
    assert "group 0 would lose its quorum" in refused.stderr
    taken = cluster.cluster("replace-node", "n2", "--with", "n3")
    assert taken.returncode == 1
    assert "node 3 already has a replica of group 0" in taken.stderr
    dead = cluster.cluster("replace-node", "n3", "--with", "n2")
    assert "n2 is not serving; start it first" in dead.stderr
    unknown = cluster.cluster("replace-node", "n9")
    assert unknown.returncode == 2
    assert "there is no node 'n9'" in unknown.stderr
    nowhere = cluster.cluster("add-node", "--group", 1, "--group", 7)
    assert nowhere.returncode == 1
    assert "there is no group 7" in nowhere.stderr
    cluster.do("kill", "n3")
    wait_until(lambda: cluster.groups("n1")[0]["role"] != "leader", "n1 knows that it is alone")
    hopeless = cluster.cluster("replace-node", "n3", "--timeout-s", 2)
    assert hopeless.returncode == 1
    why = "the metaserver has no leader, and these nodes do not answer: 2 3"
    assert hopeless.stdout == f"waiting: {why}\n"
    assert why in hopeless.stderr
    assert cluster.names() == ["n1", "n2", "n3"]
    cluster.do("start")
