"""The replicated counter as real processes."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading

import pytest

from tests.cli.local import WAIT_S, wait_until
from tests.examples.cluster import EXAMPLES, IDS, wait_equal

pytestmark = pytest.mark.system


class Adder:
    """A client that adds 1 again and again, follows the leader, and counts the answers."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.acknowledged = 0
        self.unknown = 0
        self.stopping = False
        self.thread = threading.Thread(target=self._run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.thread.join()

    def _run(self):
        clients = {self.cluster.client[node_id].encode(): node_id for node_id in IDS}
        node_id = 1
        while not self.stopping:
            kind, _, rest = self.cluster.ask(node_id, b"add hits 1").partition(b" ")
            if kind == b"value":
                self.acknowledged += 1
            elif kind == b"leader" and rest in clients:
                node_id = clients[rest]
            elif kind in (b"leader", b"retry"):
                node_id = node_id % len(IDS) + 1
            else:  # no answer, or an unknown outcome
                assert kind in (b"unknown", b"")
                self.unknown += 1
                node_id = node_id % len(IDS) + 1

    def add(self, count):
        goal = self.acknowledged + count
        wait_until(lambda: self.acknowledged >= goal, f"{count} more additions are acknowledged")


def value(cluster, node_id):
    """Read the counter from a node, linearizably. Wait until the node knows a leader."""
    answers = []

    def answered():
        answers.append(cluster.ask(node_id, b"get hits"))
        return answers[-1].startswith(b"value ")

    wait_until(answered, f"node {node_id} answers a read")
    return int(answers[-1].split()[1])


def test_acknowledged_additions_survive_killed_leaders(example):
    cluster = example("counter.py")
    with Adder(cluster) as adder:
        adder.add(50)
        for _ in range(2):
            leader = cluster.leader()
            cluster.stop(leader)
            adder.add(50)
            cluster.spawn(leader)
            adder.add(50)
    found = {node_id: value(cluster, node_id) for node_id in IDS}
    assert len(set(found.values())) == 1, found
    assert adder.acknowledged <= found[1] <= adder.acknowledged + adder.unknown


def test_acknowledged_additions_survive_the_kill_of_all_nodes(example):
    cluster = example("counter.py")
    with Adder(cluster) as adder:
        adder.add(100)
    for node_id in IDS:
        cluster.stop(node_id)
    for node_id in IDS:
        cluster.spawn(node_id)
    assert adder.acknowledged <= value(cluster, 2) <= adder.acknowledged + adder.unknown
    wait_equal(cluster)


def test_a_follower_names_the_leader_and_answers_reads(example):
    cluster = example("counter.py")
    leader = cluster.leader()
    follower = next(node_id for node_id in IDS if node_id != leader)
    assert cluster.ask(leader, b"add hits 41") == b"value 41"
    wait_until(
        lambda: (
            cluster.ask(follower, b"add hits 1") == b"leader " + cluster.client[leader].encode()
        ),
        "the follower names the leader",
    )
    assert value(cluster, follower) == 41


def test_a_clean_stop_hands_over_and_ends_with_status_zero(example):
    cluster = example("counter.py")
    leader = cluster.leader()
    assert cluster.ask(leader, b"add hits 1") == b"value 1"
    assert cluster.stop(leader, signal.SIGTERM) == 0
    assert "transferring leadership" in cluster.log(leader)
    assert "Traceback" not in cluster.log(leader)
    assert value(cluster, cluster.another_leader(leader)) == 1


def test_malformed_requests_get_errors(example):
    cluster = example("counter.py")
    leader = cluster.leader()
    for line in (b"", b"add", b"add hits many", b"add hits %d" % 2**64, b"nonsense hits 1"):
        assert cluster.ask(leader, line).startswith(b"error "), line
    assert cluster.ask(leader, b"get hits") == b"value 0"


def test_the_client_finds_the_leader_and_repeats_only_what_was_not_done(example):
    cluster = example("counter.py")
    nodes = ",".join(cluster.client[node_id] for node_id in IDS)

    def ask(*words):
        command = [sys.executable, str(EXAMPLES / "ask.py"), nodes, *words]
        done = subprocess.run(command, check=False, stdout=subprocess.PIPE, timeout=WAIT_S)
        return done.returncode, done.stdout.decode().rstrip()

    assert ask("add", "hits", "2") == (0, "value 2")
    cluster.stop(cluster.leader())
    assert ask("add", "hits", "1") == (0, "value 3")
    assert ask("add", "hits", "many")[0] == 1
    cluster.stop(next(iter(cluster.processes)))  # one of three is left: nobody can add
    status, answer = ask("add", "hits", "1")
    assert (status, answer.split()[0]) in ((1, "leader"), (1, "retry"), (3, "unknown"))
