"""Dead jobs on a real cluster, from `eraft status` to `eraft queues requeue`."""

import json
import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterator

import pytest
from redis import Redis

from eraft.cli.main import main
from eraft.cli.queues import lookup
from eraft.shardkv.tickets import dead_lists
from eraft.tools.cluster_client.admin import ask, encode
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster.nodes import Cluster, running
from tests.jobs.dead import set_aside
from tests.jobs.payloads import celery

pytestmark = pytest.mark.system
UNREAD = "workers died or hung up while they read the job"


class Site:
    def __init__(self, cluster: Cluster, standalone: bool) -> None:
        self.cluster = cluster
        self.standalone = standalone
        self.database = 3 if standalone else 0
        self.client = self.connect("n1")

    def connect(self, name: str):
        if self.standalone:
            return Redis.from_url(self.cluster.url(name, self.database))
        return self.cluster.client(name, decode_responses=False)

    def address_of(self, key: str) -> tuple[str, int]:
        """Return the host and the port of a node that serves a key now."""
        if self.standalone:
            host, port = self.cluster.node("n1")["client"].split(":")
            return host, int(port)
        self.client.exists(key)  # the client learns of a new leader from the redirection
        leader = self.client.get_node_from_key(key)
        return leader.host, leader.port

    def set_aside(self, queue: bytes, *jobs: bytes) -> None:
        pipeline = self.client.pipeline(transaction=False)
        for job in jobs:
            for name, *args in set_aside(queue, job, standalone=self.standalone):
                pipeline.execute_command(name.decode(), *args)
        pipeline.execute()

    def queues(self, *words: object) -> subprocess.CompletedProcess[str]:
        return eraft("queues", *words, "--dir", self.cluster.directory)

    def wait_for(self, name: str, dead: int) -> dict:
        def reported() -> list[dict]:
            rows = json.loads(self.queues("--json").stdout)["queues"]
            return [it for it in rows if (it["name"], it["dead"]) == (name, dead)]

        return wait_until(reported, f"{name} has {dead} dead jobs")[0]


@pytest.fixture(scope="module", params=["standalone", "cluster"])
def site(request, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    path = tmp_path_factory.mktemp("dead") / "c"
    with running(path, "--groups", 2, "--mode", request.param) as cluster:
        site = Site(cluster, request.param == "standalone")
        with site.client:
            yield site


def test_dead_jobs_are_reported_shown_and_requeued_by_their_ids(site: Site) -> None:
    def is_in_status() -> bool:
        status = eraft("status", "--dir", site.cluster.directory)
        alarm = re.search(f"has 3 dead jobs, for .*\n   {UNREAD.capitalize()}", status.stdout)
        return status.returncode == 0 and alarm is not None

    jobs = celery(id="c-1"), b"no id", celery(id="c-3")
    site.set_aside(b"mail", *jobs)
    site.wait_for("mail", 3)
    table = site.queues()
    assert f"has 3 dead jobs: {UNREAD}" in table.stdout
    assert table.stderr.startswith("hint: `patience_s` is not set on nodes 1, 2 and 3")
    assert table.returncode == 0
    # `eraft status` may ask another node, which gets the leader's report a moment later.
    wait_until(is_in_status, "the status names the dead jobs")
    lines = site.queues("show", "mail", "--state", "dead").stdout.splitlines()
    assert lines[0] == f"dead  c-1  tasks.send  ({UNREAD})  [[],{{}}]"
    for job_id in "c-3", lines[1].split()[1]:
        assert site.queues("requeue", "mail", job_id).stdout == "requeued 1 job\n"
    again = site.queues("requeue", "mail", "c-3")
    assert (again.returncode, "no dead job has the id" in again.stderr) == (1, True)
    mistaken = site.queues("requeue", "mail", "--library", "rq", "--database", site.database)
    assert (mistaken.returncode, "no queue" in mistaken.stderr) == (1, True)
    rest = site.queues("requeue", "mail", "--json")
    assert (rest.returncode, json.loads(rest.stdout)) == (0, {"requeued": 1, "left": 0})
    assert site.client.rpop("mail", 9) == list(jobs)
    assert site.queues("requeue", "misspelt").returncode == 1
    assert site.queues("watch", "eraft:dead:mail").returncode == 2


def test_a_job_that_eraft_has_set_aside_returns_with_its_score(site: Site) -> None:
    job = bytes(12_000_000)
    site.client.zadd("sorted", {job: 0.1})
    dead_key = dead_lists.dead_key(b"sorted", standalone=site.standalone)

    def read_part_of_job() -> bool:
        """Return False after a redirection, because the leader can change on a busy machine."""
        with (
            socket.create_connection(site.address_of("sorted"), WAIT_S) as worker,
            worker.makefile("rb") as replies,
        ):
            worker.sendall(encode("SELECT", site.database) + encode("BZPOPMIN", "sorted", 0))
            assert replies.readline() == b"+OK\r\n"
            head = replies.readline()
            if head.startswith((b"-MOVED", b"-CLUSTERDOWN", b"-TRYAGAIN")):
                return False
            assert head == b"*3\r\n"
            assert len(replies.read(100_000)) == 100_000
            return True

    for _ in range(11):  # the default of `max-returns` is 10
        wait_until(read_part_of_job, "a worker gets the job")
        wait_until(
            lambda: site.client.exists("sorted") or site.client.exists(dead_key), "it is back"
        )
    assert site.wait_for("sorted", 1)["dead_why"] == UNREAD
    assert site.queues("requeue", "sorted").returncode == 0
    assert site.client.zscore("sorted", job) == 0.1


def test_a_job_that_stays_dead_fails_the_command(site: Site) -> None:
    site.set_aside(b"replaced", b"job")
    site.client.set("replaced", "text")
    done = site.queues("requeue", "replaced", "--database", site.database)
    assert (done.returncode, done.stdout) == (1, "requeued 0 jobs\n")
    assert "1 job is still dead: WRONGTYPE" in done.stderr


def test_large_jobs_behind_small_ones_are_shown_and_requeued(site: Site) -> None:
    large = [bytes([n]) * 12_000_000 for n in range(3)] + [bytes(16 * 2**20)]
    jobs = [b"%d" % n for n in range(15)] + large
    for job in jobs:
        site.set_aside(b"large", job)
    site.wait_for("large", len(jobs))
    shown = json.loads(site.queues("show", "large", "--state", "dead", "--json").stdout)
    assert [it["size_bytes"] for it in shown["jobs"]] == [len(it) for it in jobs]
    assert site.queues("requeue", "large").stdout == "requeued 19 jobs\n"
    assert all(site.client.rpop("large") == it for it in jobs)


def test_the_death_of_the_leader_during_a_requeue_loses_and_doubles_no_job(site: Site) -> None:
    jobs = [b"%d" % n + bytes(20_000) for n in range(2000)]
    site.set_aside(b"many", *jobs)
    leader = f"n{site.wait_for('many', len(jobs))['node_id']}"
    words = *ERAFT, "queues", "requeue", "many", "--dir", site.cluster.directory
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as requeue:
        while requeue.poll() is None and not site.client.llen("many"):
            pass
        os.kill(site.cluster.node(leader)["pid"], signal.SIGKILL)
        assert requeue.poll() is None
        assert requeue.communicate(timeout=WAIT_S)[0] == "requeued 2,000 jobs\n"
    site.cluster.repair()
    with site.connect("n1") as client:
        assert client.lrange("many", 0, -1) == jobs[::-1]


def test_jobs_are_shown_although_the_report_names_a_former_leader(
    site: Site, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    site.set_aside(b"handed-over", b"job")
    former = site.wait_for("handed-over", 1)
    former["node_id"] = former["node_id"] % len(site.cluster.names()) + 1
    address = site.cluster.node(f"n{former['node_id']}")["admin"]
    wait_until(lambda: "handed-over" in str(ask(address, "STATUS", "USAGE")), "it knows the queue")
    outdated, chosen = [former], lookup.chosen
    monkeypatch.setattr(lookup, "chosen", lambda *it: outdated.pop() if outdated else chosen(*it))
    words = "queues", "show", "handed-over", "--state", "dead", "--json"
    assert main([*words, "--dir", str(site.cluster.directory)]) == 0
    assert len(json.loads(capsys.readouterr().out)["jobs"]) == 1
    assert site.queues("requeue", "handed-over").returncode == 0
