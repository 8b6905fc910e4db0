"""`eraft queues`, and the HTTP pages for jobs and targets, on a real cluster."""

import json
import urllib.request
from collections.abc import Iterator

import pytest
from redis import Redis

from eraft.cli.main import main
from eraft.cli.queues import lookup
from eraft.tools.cluster_client.nodes import Nodes
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("queues") / "c", "--groups", 2) as cluster:
        yield cluster


def test_named_queues_of_all_groups_are_listed_shown_and_searched(cluster: Cluster) -> None:
    def queues(*words: object):
        return eraft("queues", *words, "--dir", cluster.directory)

    assert queues().stdout.startswith("no job queue is known")
    with cluster.client() as client:
        for name in ("a", "b"):  # in different groups
            client.lpush(name, *(f"job-{n}" for n in range(1500)))
            assert "may wait for 2h00m" in queues("watch", name, "--max-age", "2h").stdout
    wait_until(lambda: len(json.loads(queues("--json").stdout)["queues"]) == 2, "both are listed")
    assert queues().stdout.splitlines()[1].split()[:3] == ['"a"', "unknown", "1,500"]
    for name in ("a", "b"):
        shown, found = queues("show", name, "--limit", 2), queues("find", name, "job-0")
        assert shown.stdout == "waiting  job-0\nwaiting  job-1\n"
        assert (found.stdout, found.stderr) == ("waiting  job-0\n", "found 1 job in 1,500\n")
    assert [it.returncode for it in (queues("find", "a", "none"), queues("show", "c"))] == [0, 1]
    wrong = ("--max-age", "10"), ("--max-age", "999d"), ("--database", 1)
    assert [queues("watch", "a", *it).returncode for it in wrong] == [2, 2, 2]
    assert [queues("unwatch", "a").returncode for _ in range(2)] == [0, 1]
    queues("watch", "line\nbreak")
    wait_until(lambda: r"line\x0abreak" in queues().stdout, "it is listed")
    assert queues("watch", r"line\x0abreak", "--max-age", "1h30m").stdout.startswith(r'"line\x0a')
    before = eraft("queues", "--json", "--dir", cluster.directory, "show", "b", "--limit", 1)
    assert json.loads(before.stdout)["jobs"][0]["text"] == "job-0"


def test_one_address_finds_all_nodes(cluster: Cluster) -> None:
    with urllib.request.urlopen(f"http://{cluster.node('n2')['http']}/targets") as answer:
        assert json.load(answer) == [{"targets": [it["http"] for it in cluster.file()["nodes"]]}]


def test_a_list_that_may_lack_queues_says_so(cluster: Cluster) -> None:
    cluster.do("kill", "n2")
    cluster.do("kill", "n3")
    try:
        wait_until(lambda: cluster.groups("n1")[1]["role"] != "leader", "the group has no leader")
        result = eraft("queues", "--json", "--dir", cluster.directory)
    finally:
        cluster.repair()
    assert json.loads(result.stdout)["unsearched_groups"] == [1, 2]
    assert "some queues of groups 1 and 2 may be missing" in result.stderr


@pytest.mark.system
def test_each_command_warns_if_a_lost_group_may_have_a_queue_of_the_same_name(
    tmp_path, monkeypatch, capsys
) -> None:
    monkeypatch.setattr(lookup, "_SEARCH_S", 0.0)
    flags = ("--mode", "standalone", "--groups", 2, "--nodes", 4, "--replicas", 1)
    with running(tmp_path / "c", *flags) as cluster:
        directory = "--dir", str(cluster.directory)
        with Redis.from_url(cluster.url()) as client:
            client.lpush("bull:mail:wait", 1)
            client.hset("bull:mail:meta", "version", 6)
        wait_until(lambda: '"mail"' in eraft("queues", *directory).stdout, "it is listed")
        lost = 3 - cluster.group_of(0)
        cluster.do("kill", next(it for it in cluster.names() if lost in cluster.groups(it)))

        def unsearched_groups() -> list[int]:
            assert main(["queues", "show", "mail", "--json", *directory]) == 0
            return json.loads(capsys.readouterr().out)["unsearched_groups"]

        wait_until(lambda: unsearched_groups() == [lost], "the group is known to be lost")
        for words in (
            ("show", "mail", "--json"),
            ("find", "mail", "text", "--json"),
            ("requeue", "mail"),
            ("watch", "mail"),
        ):
            assert main(["queues", *words, *directory]) == 0
            assert f"some queues of group {lost} may be missing" in capsys.readouterr().err
        assert main(["queues", "watch", "elsewhere", *directory]) == 1
        assert "cannot be found now: give --database" in capsys.readouterr().err
        assert main(["queues", "watch", "elsewhere", "--database", "0", *directory]) == 0


def test_a_list_waits_until_all_groups_are_searched(answering, monkeypatch, capsys) -> None:
    def node(*unsearched: int) -> str:
        usage = json.dumps({"job_queues": [], "unsearched_groups": unsearched}).encode()
        return answering(b"$%d\r\n%b\r\n" % (len(usage), usage))

    monkeypatch.setattr(lookup, "_SEARCH_S", WAIT_S)
    asked = iter([node(1, 2), node(2), node()])
    monkeypatch.setattr(Nodes, "first", property(lambda _: next(asked)))
    assert lookup.ask_usage(Nodes({1: ""}))["unsearched_groups"] == []
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("operation", ["show", "watch"])
def test_an_ambiguous_name_is_refused_with_flags_that_exist(
    cluster: Cluster, monkeypatch, capsys, operation: str
) -> None:
    queues = [{"name": "a", "key": "a", "library": "celery", "database": it} for it in (0, 2)]
    monkeypatch.setattr(lookup, "ask_usage", lambda _: {"job_queues": queues})
    assert main(["queues", operation, "a", "--dir", str(cluster.directory)]) == 2
    error = capsys.readouterr().err
    assert ("--database" in error, "--library" in error) == (True, operation == "show")
