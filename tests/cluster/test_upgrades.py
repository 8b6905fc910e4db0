"""A cluster goes to the next version of eraft node by node, and back again while it can."""

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

from eraft.tools.cluster_client import admin
from eraft.tools.times import now_ms
from eraft.types import PROTOCOL
from tests.cli.local import ERAFT, eraft, wait_until
from tests.cluster.nodes import Versioned

pytestmark = pytest.mark.system


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[Versioned]]:
    found = [Versioned(tmp_path / f"n{number}", "--check-ticks", 5) for number in (1, 2, 3)]
    founders = {number: node.peer for number, node in enumerate(found, 1)}
    for number, node in enumerate(found, 1):
        node.format(number, founders).start()
    found[0].open(1, 2, 3)
    try:
        yield found
    finally:
        for node in found:
            node.end()


def test_nodes_can_go_back_until_the_upgrade_is_finished(nodes: list[Versioned]) -> None:
    host, _, port = nodes[0].client.rpartition(":")
    client = RedisCluster(host=host, port=int(port), decode_responses=True)
    keys = []

    def change(node: Versioned, *, is_next: bool) -> None:
        node.change(is_next=is_next)
        for _ in range(50):
            keys.append(f"key{len(keys)}")
            client.set(keys[-1], keys[-1])
        wait_until(lambda: equal(nodes), "all replicas have applied everything")

    where = ("--node", nodes[0].admin)
    for node in nodes[:2]:
        change(node, is_next=True)
    refused = eraft("upgrade", "finish", *where)
    assert f"these nodes do not know version {PROTOCOL + 1} yet: 3" in refused.stderr
    assert "once all nodes have the new version" in eraft("upgrade", "status", *where).stdout
    for node in nodes[:2]:
        change(node, is_next=False)
    for node in nodes:
        change(node, is_next=True)
    wait_until(
        lambda: eraft("upgrade", "finish", *where).returncode == 0, "all nodes have registered"
    )
    wait_until(lambda: client.exists("next version") == 1, "the new version is used")
    assert [client.get(key) for key in keys] == keys
    newest = admin.ask(nodes[0].admin, "META", "QUERY")["version"]
    wait_until(lambda: nodes[2].status()["table_version"] >= newest, "it has the config table")
    nodes[2].stop(signal.SIGTERM)
    nodes[2].is_next = False
    assert f"the cluster uses version {PROTOCOL + 1}" in nodes[2].refused()
    nodes[2].is_next = True
    nodes[2].start()
    wait_until(lambda: equal(nodes), "all replicas have applied everything")


def test_an_old_archiver_counts_though_the_named_node_does_not_hear_it(nodes) -> None:
    for node in nodes:
        node.change(is_next=True)
    where = ("--node", nodes[0].admin)
    wait_until(lambda: "once all" in eraft("upgrade", "status", *where).stdout, "they are known")
    admin.ask(nodes[2].admin, "ARCHIVED", 1, now_ms(), 0)
    command = [*ERAFT, "upgrade", "finish", *where]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as finishing:

        def has_ended() -> bool:
            admin.ask(nodes[2].admin, "ARCHIVED", 1, now_ms(), 0)
            return finishing.poll() is not None

        wait_until(has_ended, "the command ends")
        assert "the archiver runs eraft 0.18.0" in finishing.stderr.read()
    assert admin.ask(nodes[0].admin, "META", "QUERY")["protocol"] == PROTOCOL


def equal(nodes: list[Versioned]) -> bool:
    """Whether no replica is behind or quarantined."""
    found = [{it["gid"]: it for it in node.status()["groups"]} for node in nodes]
    assert not any(group["quarantined"] for groups in found for group in groups.values())
    commit = max(groups[1]["commit"] for groups in found)
    return all(groups[1]["applied"] >= commit - 50 for groups in found)
