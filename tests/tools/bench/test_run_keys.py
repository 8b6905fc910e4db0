"""`eraft bench` in standalone mode: its queue, a node that is down, and the keys that it leaves."""

import asyncio
import itertools
import os
import signal
import subprocess
from collections.abc import Iterator

import pytest
from redis import Redis

from eraft._impl import TRACED
from eraft.tools.bench import load_generator, reports, returning_jobs, run_keys
from eraft.tools.bench.jobs import JOBS
from eraft.tools.bench.load_generator import LoadGenerator, StandaloneTopology
from eraft.tools.bench.measuring import Load, measure
from eraft.tools.bench.operations import NAMES
from eraft.tools.bench.run_keys import RunKeys
from eraft.tools.cluster_client import admin, status_report
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster.nodes import Cluster, running

pytestmark = [pytest.mark.system, pytest.mark.skipif(TRACED, reason="a traced build is refused")]

OTHERS = {b"key:0": b"a", b"counter:0": b"b", b"{bench}:list": b"c", b"key:eraft-bench-1:0": b"d"}
"""Keys that look like those of a benchmark."""
REQUESTS = 50
CLIENTS = 4
SHORT = ("--requests", REQUESTS, "--clients", CLIENTS, "--keys", 20)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    flags = ("--mode", "standalone", "--groups", 1, "--patience-s", 60)
    with running(tmp_path_factory.mktemp("bench") / "cluster", *flags) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: Cluster) -> Iterator[Redis]:
    cluster.repair()
    with Redis.from_url(cluster.url()) as client:
        client.flushall()
        client.mset(OTHERS)
        yield client


def contents(client: Redis) -> dict[bytes, bytes]:
    keys = client.keys()
    return dict(zip(keys, client.mget(keys), strict=True))


def test_each_operation_leaves_the_keys_as_they_were(cluster: Cluster, client: Redis) -> None:
    result = eraft("bench", "--dir", cluster.directory, "--ops", ",".join(NAMES), *SHORT)
    assert result.returncode == 0, result.stdout + result.stderr
    assert contents(client) == OTHERS


@pytest.mark.parametrize(("op", "number"), [("scripts", signal.SIGINT), ("set", signal.SIGTERM)])
def test_an_interrupted_run_deletes_its_keys(
    cluster: Cluster, client: Redis, op: str, number: int
) -> None:
    command = [*ERAFT, "bench", "--dir", str(cluster.directory), "--ops", op, "--seconds", "999"]
    with subprocess.Popen(
        [*command, "--clients", "4"],
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # noqa: PLW1509
    ) as bench:
        try:
            wait_until(lambda: client.dbsize() > len(OTHERS), "the run has written keys")
            bench.send_signal(number)
            assert bench.wait(WAIT_S) == 130
        finally:
            bench.kill()
    assert contents(client) == OTHERS


def test_a_job_that_no_worker_has_taken_is_deleted(cluster: Cluster, client: Redis) -> None:
    keys = RunKeys(1)
    job = keys.job(JOBS["scripts"])
    client.script_load(job.scripts[0])
    client.execute_command(*job.first.split())
    assert client.keys("*:job:1")
    keys.delete(StandaloneTopology([cluster.node("n1")["client"]]))
    assert contents(client) == OTHERS


def test_a_run_that_fails_deletes_its_keys(cluster: Cluster, client: Redis, tmp_path) -> None:
    result = as_user(cluster, client, tmp_path, "-script", "set,limiter")
    assert (result.returncode, "NOPERM" in result.stderr) == (1, True)
    assert contents(client) == OTHERS


def test_a_user_who_may_not_push_is_told_after_the_first_window(cluster, client, tmp_path) -> None:
    result = as_user(cluster, client, tmp_path, "-lpush", "list")
    assert (result.returncode, f"ERROR {CLIENTS} x NOPERM" in result.stdout) == (1, True)


def test_a_size_of_database_0_gets_a_warning(cluster: Cluster, client: Redis) -> None:
    client.config_set("database-sizes", "0=16mb:allkeys")
    try:
        wait_until(lambda: client.info("memory")["maxmemory"], "the database has its size")
        result = eraft("bench", "--dir", cluster.directory, "--ops", "set", *SHORT)
    finally:
        client.config_set("database-sizes", "")
    assert (result.returncode, "database 0 has a size" in result.stderr) == (0, True)


def test_jobs_that_return_after_the_load_are_deleted(cluster, client, monkeypatch) -> None:
    """The workers' node dies just after the last reply, so it never confirms their last jobs."""
    leader = cluster.wait_for_leader(1)
    names = [leader, *(it for it in cluster.names() if it != leader)]
    pid = cluster.node(leader)["pid"]
    run = LoadGenerator.run

    async def run_and_kill(generator: LoadGenerator) -> None:
        await run(generator)
        os.kill(pid, signal.SIGKILL)

    monkeypatch.setattr(LoadGenerator, "run", run_and_kill)
    load = Load(ops=["list"], clients=CLIENTS, requests=REQUESTS)
    assert measure(status_of(cluster), load, None)["keys_deleted"]
    assert not any(cluster.node_status(it)["tickets"] for it in names[1:])
    with Redis.from_url(cluster.url(names[1])) as survivor:
        assert {*survivor.keys()} == {*OTHERS}


def status_of(cluster: Cluster) -> dict:
    return status_report.gather({0: cluster.node("n1")["admin"]})


def test_the_pops_of_others_do_not_delay_the_deletion(cluster: Cluster, client: Redis) -> None:
    leader = cluster.wait_for_leader(1)
    with client.client() as worker:
        worker.connection.send_command("BRPOP", "{bench}:eraft-bench-1:list", 0)
        wait_until(lambda: cluster.node_status(leader)["tickets"], "the worker waits")
        result = eraft("bench", "--dir", cluster.directory, "--ops", "list", *SHORT)
        worker.connection.disconnect()
    assert (result.returncode, result.stderr) == (0, "")


def test_jobs_that_do_not_return_in_time_are_named(cluster, client, monkeypatch, capsys) -> None:
    """A ticket on a key of the run outlasts the wait. The other keys are deleted nevertheless."""
    monkeypatch.setattr(returning_jobs, "_PATIENCE_S", 0.0)
    monkeypatch.setattr(run_keys.secrets, "token_hex", lambda _: "2")
    leader = cluster.wait_for_leader(1)
    with client.client() as worker:
        worker.connection.send_command("BZPOPMIN", "{bench}:eraft-bench-2:list", 0)
        wait_until(lambda: cluster.node_status(leader)["tickets"], "the worker waits")
        load = Load(ops=["set", "list"], clients=CLIENTS, requests=REQUESTS, keys=20)
        report = measure(status_of(cluster), load, None)
        worker.connection.disconnect()
    assert not report["keys_deleted"]
    assert "eraft-bench-2 may be left, as the wait for their popped jobs" in capsys.readouterr().err
    assert contents(client) == OTHERS


@pytest.mark.parametrize("is_leader_earlier", [False, True])
def test_only_a_leader_of_an_earlier_release_leaves_the_deletion_in_doubt(
    cluster: Cluster, client: Redis, monkeypatch, is_leader_earlier: bool
) -> None:
    """Such a node gets a command that it lacks in place of TICKETS. At first, no node leads."""
    leader = cluster.node(cluster.wait_for_leader(1))["admin"]
    ask = admin.ask
    refusals = [admin.Refused("this node does not lead the group of that key")]
    if is_leader_earlier:
        monkeypatch.setattr(returning_jobs, "_LEADER_S", 0.5)

    def ask_earlier(where: str, name: str, *rest, **options):
        if (name, where) == ("TICKETS", leader) and refusals:
            raise refusals.pop()
        is_lacked = name == "TICKETS" and (where == leader) == is_leader_earlier
        return ask(where, "LATER" if is_lacked else name, *rest, **options)

    monkeypatch.setattr(admin, "ask", ask_earlier)
    status = status_of(cluster)
    status["nodes"].sort(key=lambda it: it["asked"] == leader)
    report = measure(status, Load(ops=["list"], clients=CLIENTS, requests=REQUESTS), None)
    assert report["keys_deleted"] is (None if is_leader_earlier else True)
    assert not reports.has_errors(report)


@pytest.mark.parametrize("op", ["set", "get"], ids=["load", "fill"])
def test_writes_that_a_paused_node_may_still_execute_are_named(
    cluster: Cluster, client: Redis, monkeypatch, capsys, op: str
) -> None:
    monkeypatch.setattr(load_generator, "DRAIN_S", 0.0)
    leader = cluster.wait_for_leader(1)
    run = LoadGenerator.run

    async def run_and_interrupt(generator: LoadGenerator) -> None:
        cluster.do("pause", leader)
        asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGTERM)
        await run(generator)

    monkeypatch.setattr(LoadGenerator, "run", run_and_interrupt)
    with pytest.raises(KeyboardInterrupt):
        measure(status_of(cluster), Load(ops=[op], clients=CLIENTS, requests=REQUESTS), None)
    assert "may be left, as a node has not answered" in capsys.readouterr().err


@pytest.mark.parametrize("op", ["set", "list"])
def test_a_run_gives_up_on_a_node_that_hangs(cluster, client, monkeypatch, op: str) -> None:
    monkeypatch.setattr(load_generator, "SILENCE_S", 0.5)
    leader = cluster.wait_for_leader(1)
    run = LoadGenerator.run

    async def pause_and_run(generator: LoadGenerator) -> None:
        cluster.do("pause", leader)
        await run(generator)

    monkeypatch.setattr(LoadGenerator, "run", pause_and_run)
    report = measure(status_of(cluster), Load(ops=[op], clients=CLIENTS, requests=REQUESTS), None)
    ((error, count),) = report["operations"][0]["errors"].items()
    assert error.endswith("no reply for 0.5 s, outcome unknown")
    assert (report["operations"][0]["operations"], count <= 2 * CLIENTS) == (0, True)
    assert (report["nodes_down"], report["keys_deleted"]) == ([int(leader[1:])], False)


def test_writes_whose_connection_is_lost_leave_the_deletion_in_doubt(
    cluster: Cluster, client: Redis, monkeypatch, capsys
) -> None:
    """The benchmark cannot tell a node that has died from one that will still pass them on."""
    leader = cluster.wait_for_leader(1)
    pid = cluster.node(leader)["pid"]
    send = load_generator._Client.send
    numbers = itertools.count(1)

    def send_last_to_dying_node(sender, commands) -> None:
        is_last = next(numbers) == REQUESTS
        if is_last:
            cluster.do("pause", leader)
        send(sender, commands)
        if is_last:
            os.kill(pid, signal.SIGKILL)

    monkeypatch.setattr(load_generator._Client, "send", send_last_to_dying_node)
    report = measure(status_of(cluster), Load(ops=["set"], clients=1, requests=REQUESTS), None)
    (error,) = report["operations"][0]["errors"]
    assert error.endswith("connection lost, outcome unknown")
    assert report["keys_deleted"] is False
    assert "may be left, as a node has not answered" in capsys.readouterr().err


def test_keys_that_cannot_be_deleted_are_named(cluster: Cluster, client: Redis, tmp_path) -> None:
    result = as_user(cluster, client, tmp_path, "-del", "set")
    (name,) = {it.split(b":")[1].decode() for it in contents(client).keys() - OTHERS}
    assert (result.returncode, "\nset " in result.stdout) == (1, True)
    assert f"keys whose names contain {name} may be left" in result.stderr


def test_the_benchmark_loads_database_0(cluster: Cluster, client: Redis, tmp_path) -> None:
    """Without the right to delete, the run leaves its counters, which show each of its INCRs."""
    as_user(cluster, client, tmp_path, "-del", "incr")
    assert sum(map(int, client.mget(client.keys("counter:eraft-bench-*")))) == REQUESTS


def as_user(cluster: Cluster, client: Redis, path, rule: str, ops: str):
    """Run the benchmark as a user who may use only its prefixes, and lacks one command."""
    user = rule.removeprefix("-")
    keys = ("~key:*", "~counter:*", "~hits:*", "~{bench}:*")
    client.execute_command("ACL", "SETUSER", user, "on", ">secret", *keys, "+@all", rule)
    (path / "password").write_text("secret")
    login = ("--user", user, "--password-file", path / "password")
    return eraft("bench", "--dir", cluster.directory, *login, "--ops", ops, *SHORT)


def test_the_default_has_a_queue_and_nodes_that_are_down_are_named(
    cluster: Cluster, client: Redis
) -> None:
    cluster.do("kill", "n3")
    cluster.wait_for_leader(1)
    result = eraft("bench", "--dir", cluster.directory, *SHORT)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "\nlist  50 " in result.stdout
    assert "!! node 3 is down" in result.stdout
    assert contents(client) == OTHERS

    cluster.do("kill", "n2")
    wait_until(lambda: cluster.groups("n1")[1]["role"] != "leader", "the group has no leader")
    result = eraft("bench", "--dir", cluster.directory, *SHORT)
    assert result.returncode == 1
    assert "nodes 2 and 3 are down, so group 1 has no leader" in result.stderr
