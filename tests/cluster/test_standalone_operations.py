"""The commands of operators on a cluster in standalone mode."""

import pytest
from redis import Redis

from tests.cli.local import eraft
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.slow


@pytest.mark.ci
def test_the_mode_is_final(standalone: Cluster) -> None:
    result = standalone.start("--mode", "cluster")
    assert (result.returncode, "was made with standalone" in result.stderr) == (2, True)
    result = eraft("meta", "mode", "cluster", "--dir", standalone.directory)
    assert (result.returncode, "`eraft export`" in result.stderr) == (1, True)


@pytest.mark.ci
def test_a_database_moves_by_its_name(standalone: Cluster) -> None:
    target = 3 - standalone.group_of(13)
    with Redis.from_url(standalone.url(database=13)) as client:
        client.set("moved", "whole")
        result = eraft("meta", "move", target, "db13", "--wait", "--dir", standalone.directory)
        assert result.returncode == 0, result.stderr
        assert client.getdel("moved") == b"whole"
    shown = standalone.cluster("status").stdout.splitlines()
    assert [line.split()[1] for line in shown if " db13" in line] == [str(target)]
    assert any(line.startswith("standalone mode") for line in shown)


def test_cluster_mode_has_no_databases_to_move(cluster: Cluster) -> None:
    result = eraft("meta", "move", 1, "db3", "--dir", cluster.directory)
    assert (result.returncode, "has no databases" in result.stderr) == (2, True)


def test_the_benchmark_leaves_no_key_in_database_0(standalone: Cluster) -> None:
    load = ("--ops", "incr", "--keys", 1, "--requests", 200, "--clients", 4)
    result = eraft("bench", "--dir", standalone.directory, *load)
    assert (result.returncode, "\nincr  200 " in result.stdout) == (0, True), result.stderr
    with Redis.from_url(standalone.url()) as client:
        assert client.keys("*counter:0") == []
