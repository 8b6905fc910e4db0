"""The commands of the commonest runbooks print what their pages show."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import Redis, ResponseError

from eraft import limits
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import FLAGS, Cluster
from tests.docs.pages import blocks
from tests.docs.runbooks import Example, examples

pytestmark = pytest.mark.ci


IMPATIENT = [str(Path(__file__).parent / "impatient"), *filter(None, [os.getenv("PYTHONPATH")])]
VARYING = re.compile(r".*\d.*|-|[cp]ython|([KM]i)?B(/s)?,?|(key|group)s?,?")
"""The words that differ from run to run: numbers, addresses, absent values, and what is counted."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("runbooks") / "c")
    try:
        flags = (*FLAGS, "--groups", 1, "--mode", "standalone")
        cluster.do("start", *flags, PYTHONPATH=os.pathsep.join(IMPATIENT))
        yield cluster
    finally:
        cluster.end()


def run(cluster: Cluster, script: str) -> str:
    """Run commands in a shell that is set up as the index of the runbooks says."""
    port = cluster.node("n1")["client"].rpartition(":")[2]
    script = script.replace("redis-cli", f"redis-cli -e -p {port}")
    done = subprocess.run(
        ["bash", "-ec", script.replace("/var/lib/", f"{cluster.directory.parent}/")],
        env={
            **os.environ,
            "ERAFT_NODE": ",".join(it["admin"] for it in cluster.file()["nodes"]),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        },
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def lacking(cluster: Cluster, example: Example) -> list[str]:
    """Run an example. Return the lines of the page that the command has not printed."""

    def fixed_words(line: str) -> list[str]:
        words = re.sub(r" on m\d", "", line).split()  # a local cluster has no machines
        return [word for word in words if not VARYING.fullmatch(word)]

    printed = [fixed_words(line) for line in ("", *run(cluster, example.command).splitlines())]
    return [line for line in example.lines if fixed_words(line) not in printed]


@pytest.mark.system
def test_a_node_is_down_and_comes_back(cluster: Cluster) -> None:
    down, over = examples("node-down.md")
    cluster.do("kill", "n2")
    cluster.wait_for_leader(1)
    wait_until(lambda: cluster.status()["served"], "the others serve")
    assert not lacking(cluster, down)
    cluster.repair()
    cluster.wait_equal()
    assert not lacking(cluster, over)


@pytest.mark.system
@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
def test_a_stuck_queue_is_named_until_a_job_is_taken(cluster: Cluster) -> None:
    stuck, *looks, over, abandoned, show = examples("queue-stuck.md")
    (hold,) = blocks("runbooks/queue-stuck.md")
    with cluster.wire() as wire:
        wire.ask("SADD", "_kombu.binding.mail", "mail\x06\x16\x06\x16mail")
        wait_until(lambda: '"mail"' in run(cluster, "eraft queues"), "the queue is found")
        wire.ask("LPUSH", "mail", *range(200))
    wait_until(lambda: not lacking(cluster, stuck), "the queue is stuck")
    for look in looks:
        run(cluster, look.command)
    assert run(cluster, hold) == "0\n"
    wait_until(lambda: not lacking(cluster, over), "the queue is not stuck")
    with cluster.wire() as wire:
        wire.ask("DEL", "mail")
        wire.ask("HSET", "bull:video:meta", "version", 6)
        wire.ask("LPUSH", "bull:video:active", 1, 2, 3)
        wait_until(lambda: not lacking(cluster, abandoned), "the jobs are abandoned")
        assert run(cluster, show.command).count("active") == 3
        wire.ask("DEL", "bull:video:active")


@pytest.mark.system
def test_a_backup_is_made_and_verified(cluster: Cluster) -> None:
    create, verify = examples("backup-old.md")
    assert not lacking(cluster, create)
    assert not lacking(cluster, verify)


MOVE_ALL_DUE = """
local due = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
for _, job in ipairs(due) do redis.call('RPUSH', KEYS[2], job) redis.call('RPUSH', KEYS[3], 1) end
return due
"""


@pytest.mark.system
@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
def test_due_jobs_beyond_the_limit_of_a_script_are_named_and_drained(cluster: Cluster) -> None:
    (named,), (drain,) = examples("script-stopped.md"), blocks("runbooks/script-stopped.md")
    keys = due, queue, notify = [f"queues:default{it}" for it in (":delayed", "", ":notify")]
    jobs = [b"%010000d" % it for it in range(4000)]
    with Redis.from_url(cluster.url(), socket_timeout=WAIT_S) as client:
        client.zadd(due, {"not due": 2**40})
        for start in range(0, len(jobs), 100):
            client.zadd(due, {it: int(it[-9:]) for it in jobs[start : start + 100]})
        for _ in range(limits.STOPS_REPORTED):
            with pytest.raises(ResponseError, match="nothing was executed"):
                client.eval(MOVE_ALL_DUE, 3, *keys, len(jobs))
        wait_until(lambda: not lacking(cluster, named), "the status names the key")
        assert run(cluster, drain).split()[-1] == "0"
        is_in_order = client.lrange(queue, 0, -1) == jobs
        assert (is_in_order, client.llen(notify), client.zcard(due)) == (True, len(jobs), 1)
        assert client.eval(MOVE_ALL_DUE, 3, *keys, len(jobs)) == []
