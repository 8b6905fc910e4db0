"""Groups of a real cluster go on after most of their nodes are lost for good."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from eraft._impl import row_codec as codec
from eraft.storage import rows as layout
from eraft.storage.replica_rows import RocksStore
from eraft.tools.cluster_client import admin
from tests.cli.local import eraft, wait_until
from tests.cluster.nodes import Cluster, Node, running

pytestmark = pytest.mark.slow


LOST = ("n1", "n2", "n3")
KEYS = 300


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Five nodes. Group 1 is on nodes 1 to 3, as the metaserver; 2 on 2 to 4 and 3 on 3 to 5."""
    flags = ("--nodes", 5, "--groups", 3, "--replicas", 3)
    with running(tmp_path / "c", *flags) as cluster:
        yield cluster


def change_row(path: str, key: bytes, value: bytes) -> None:
    """Change the value of a key in the database of a stopped node."""
    store = RocksStore(path)
    start = layout.PREFIX_BYTES + len(codec.data_key(b"", b""))
    scan = store.scan(layout.prefix(1, 0), b"\xff" * layout.PREFIX_BYTES)
    found = [row_key for row_key, _ in scan if row_key[4] == layout.DATA and row_key[start:] == key]
    assert len(found) == 1
    store.write({found[0]: codec.encode_row(1, 0, value)})
    store.close()


def recover(cluster: Cluster, *words: object) -> CompletedProcess[str]:
    return eraft("recover", *words, "--dir", cluster.directory)


def keys(cluster: Cluster) -> int:
    with cluster.client("n5") as client:
        return sum(client.get(f"key{number}") == str(number) for number in range(KEYS))


@pytest.mark.system
def test_most_nodes_are_lost_and_the_rest_goes_on(cluster: Cluster) -> None:
    with cluster.client() as client:
        for number in range(KEYS):
            client.set(f"key{number}", number)
    refused = recover(cluster, 2, "--accept-data-loss")
    assert "has a leader" in refused.stderr
    lost = sum(group["keys"] for group in cluster.status()["groups"] if group["gid"] == 1)
    for name in LOST:
        cluster.do("kill", name)
    before = admin.ask(cluster.node("n5")["admin"], "STATUS", "TABLE")
    shown = recover(cluster, "all")
    assert shown.returncode == 1
    assert "Nothing was changed. To recover, add --accept-data-loss" in shown.stdout
    assert "group 1 has no replica left" in shown.stdout
    assert admin.ask(cluster.node("n5")["admin"], "STATUS", "TABLE") == before
    assert "the metaserver has no leader either" in recover(cluster, 2).stderr

    done = recover(cluster, "all", "--accept-data-loss")
    recovered = "is recovered, with a single replica on node 4"
    assert f"the metaserver {recovered}\ngroup 2 {recovered}" in done.stdout
    assert recover(cluster, 1, "--anew", "--accept-data-loss").returncode == 0
    wait_until(lambda: cluster.status()["served"], "all groups serve")
    assert keys(cluster) == KEYS - lost

    cluster.do("start")
    wait_until(lambda: replicas(cluster, "n3") == {3}, "lost replicas are deleted")
    for gid in (0, 1, 2):
        result = eraft("meta", "replicas", gid, "--add", 2, 3, "--dir", cluster.directory)
        assert result.returncode == 0, result.stderr
    wait_until(lambda: replicas(cluster, "n2") == {0, 1, 2}, "there are new replicas")
    wait_until(lambda: cluster.status()["served"], "all groups serve")
    assert keys(cluster) == KEYS - lost


def replicas(cluster: Cluster, name: str) -> set[int]:
    """Return the groups with a replica on a node."""
    return {*cluster.groups(name)}


@pytest.mark.system
def test_a_group_goes_on_although_no_two_replicas_agree(tmp_path: Path) -> None:
    with running(tmp_path / "c", "--nodes", 3, "--groups", 1, "--check-ticks", 10) as cluster:
        with cluster.client() as client:
            assert client.set("row", "right")
        cluster.wait_equal()
        cluster.do("stop")
        for name in LOST:
            change_row(f"{cluster.node(name)['data_dir']}/state", b"row", name.encode())
        cluster.do("start")
        with cluster.client() as client:
            client.append("row", "+")

        def quarantined() -> list[str]:
            return [name for name in LOST if cluster.groups(name)[1]["quarantined"]]

        # The last one does not learn of the verdict if the others no longer send it anything.
        wait_until(lambda: len(quarantined()) >= 2, "most replicas are quarantined")
        left = quarantined()
        assert "QUARANTINED: group 1, replica " in cluster.log(left[0])
        for name in {*LOST} - {*left}:
            cluster.do("kill", name)
        done = recover(cluster, 1, "--accept-data-loss")
        assert done.returncode == 0, done
        assert "IS QUARANTINED" in done.stdout
        with cluster.client(left[0]) as client:
            assert client.get("row").rstrip("+") in LOST


def test_only_an_operator_who_accepts_the_loss_recovers_a_group(opened: Node) -> None:
    for words in (("RECOVER", 1), ("RECOVER", 1, "YES"), ("RECOVER", "x", "ACCEPT-DATA-LOSS")):
        with pytest.raises(admin.Refused, match="unknown command 'RECOVER'"):
            admin.ask(opened.admin, *words)
    for gid, why in ((1, "leads it, so it needs no recovery"), (9, "it has no replica of it")):
        with pytest.raises(admin.Refused, match=why):
            admin.ask(opened.admin, "RECOVER", gid, "ACCEPT-DATA-LOSS")
