"""`eraft bench`: its commands, redirections, measurements, and the builds that it refuses."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Callable
from math import inf

import pytest
import uvloop

from eraft._impl import TRACED, hashing
from eraft.errors import ConfigError, EraftError
from eraft.tools.bench import returning_jobs
from eraft.tools.bench.load_generator import (
    Latencies,
    LoadGenerator,
    Outcome,
    Topology,
    Workload,
    reply_end,
)
from eraft.tools.bench.measuring import admin_ports, client_addresses, is_here, measurable
from eraft.tools.bench.operations import NAMES
from eraft.tools.cluster_client import admin, status_report
from tests.cli.local import SEGMENT_SIZE_BYTES, Local, eraft, wait_until
from tests.cluster.nodes import Wire, command

measures = pytest.mark.skipif(TRACED, reason="traced: refused, as test_a_traced_build tells")

KEYS = [b"key:%d" % n for n in range(200)]


def load(topology: Topology, workload: Workload, requests: int, **how: float) -> Outcome:
    generator = LoadGenerator(
        topology,
        workload,
        range(len(workload.heads)),
        int(how.get("clients", 4)),
        int(how.get("pipeline", 4)),
        requests,
        None,
        how.get("per_s", inf),
    )
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        outcome = runner.run(generator.run())
    assert generator.share_done == 1.0
    assert outcome.finished + outcome.errors.total() == requests
    return outcome


def writes(value: bytes) -> Workload:
    return Workload.make("set", b"SET", KEYS, value)


@pytest.fixture(scope="module")
def local(tmp_path_factory):
    local = Local(tmp_path_factory.mktemp("bench"))
    try:
        flags = ("--segment-size-bytes", SEGMENT_SIZE_BYTES, "--balance-interval-s", 3600)
        result = local.start(*flags)  # leaders stay where they are
        assert result.returncode == 0, result.stderr
        yield local
    finally:
        local.end()


@pytest.mark.system
@measures
def test_a_run_reports_every_operation(local, tmp_path):
    path = tmp_path / "figures.json"
    every = [*NAMES, "1:10"]
    words = (
        "--ops",
        ",".join(every),
        "--requests",
        300,
        "--clients",
        8,
        "--keys",
        50,
        "--json",
        path,
    )
    result = eraft("bench", "--dir", local.directory, *words)
    assert result.returncode == 0, result.stderr
    report = json.loads(path.read_bytes())
    assert [row["op"] for row in report["operations"]] == every
    for row in report["operations"]:
        assert row["operations"] == 300
        assert row["errors"] == {}
        assert 0 < row["p50_ms"] <= row["p99_ms"] <= row["p999_ms"]
        assert row["nodes_cpu_us_per_op"] >= row["busiest_cpu_us_per_op"] >= 0
        assert row["ops_per_s"] > 0
        assert f"\n{row['op']} " in result.stdout
        assert row["zipf"] == (0.99 if row["op"].startswith("ycsb") else 0)
    assert "3 nodes" in result.stdout
    assert (report["nodes_down"], report["keys_deleted"]) == ([], True)
    assert "values of 1000 bytes, zipf 0.99 for YCSB" in result.stdout


@pytest.mark.ci
@measures
def test_a_run_of_some_seconds_ends(local):
    where = local.node("n2")["admin"]
    result = eraft("bench", "--node", where, "--seconds", "0.3", "--ops", "get", "--pipeline", 16)
    assert result.returncode == 0, result.stderr
    assert "\nget " in result.stdout


@pytest.mark.slow
@measures
def test_another_implementation_is_refused(local):
    impl = local.status()["nodes"][0]["impl"]
    other = "python" if impl == "cython" else "cython"
    result = eraft("bench", "--dir", local.directory, "--impl", other, "--requests", 1)
    assert result.returncode == 2
    assert f"runs the implementation {impl}, not {other}" in result.stderr
    assert result.stdout == ""


@pytest.mark.slow
def test_a_pop_from_a_queue_of_the_run_is_awaited_in_cluster_mode(local, monkeypatch):
    monkeypatch.setattr(returning_jobs, "_PATIENCE_S", 0.0)
    status = status_report.gather({0: local.node("n1")["admin"]})
    topology = Topology([local.node("n1")["client"]])
    topology.learn()
    key = b"{bench}:mine:list"
    with Wire(topology.owners[hashing.bucket_of(key)]) as worker:
        worker.send(command("BRPOP", key, 0))
        wait_until(
            lambda: any(admin.ask(it["admin"], "STATUS")["tickets"] for it in status["nodes"]),
            "the worker waits",
        )
        with pytest.raises(EraftError, match="popped jobs can still return"):
            returning_jobs.wait_for_all(admin_ports(status), [key.decode()])


@pytest.mark.slow
def test_redirections_are_followed_to_every_key(local):
    report = local.status()
    leaders = {group["leader"] for group in report["groups"] if group["gid"]}
    follower = next(node for node in report["nodes"] if node["node_id"] not in leaders)
    value = b"%d" % random.Random(7).randrange(10**9)
    topology = Topology(
        [follower["client"]]
    )  # without `learn`, this node counts as the owner of all buckets
    outcome = load(topology, writes(value), len(KEYS))
    assert (outcome.finished, dict(outcome.errors)) == (len(KEYS), {})
    assert outcome.retries > 0
    learnt = Topology([follower["client"]])
    learnt.learn()
    assert load(learnt, Workload.make("get", b"GET", KEYS), 2 * len(KEYS)).retries == 0
    for key in KEYS:
        bucket = hashing.bucket_of(key)
        assert topology.owners[bucket] == learnt.owners[bucket]


def test_all_commands_of_a_workload_share_the_value():
    workload = Workload.make("set", b"SET", [b"a", b"key:12"], b"v" * 11)
    sent = [head + workload.tail for head in workload.heads]
    assert sent == [
        b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$11\r\n" + b"v" * 11 + b"\r\n",
        b"*3\r\n$3\r\nSET\r\n$6\r\nkey:12\r\n$11\r\n" + b"v" * 11 + b"\r\n",
    ]
    assert workload.buckets == [hashing.bucket_of(b"a"), hashing.bucket_of(b"key:12")]
    assert Workload.make("get", b"GET", [b"a"]).heads == [b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n"]


@pytest.mark.parametrize(
    "reply",
    [
        *(b"+OK\r\n", b"-ERR x\r\n", b":12\r\n", b"$-1\r\n", b"_\r\n", b"$4\r\n\r\n\r\n\r\n"),
        *(b"*0\r\n", b"*-1\r\n", b"*2\r\n*1\r\n$2\r\n\r\n\r\n:1\r\n"),
    ],
)
def test_the_end_of_a_reply(reply):
    for size in range(len(reply)):
        assert reply_end(b"+before\r\n" + reply[:size], 9) == 0
    assert reply_end(b"+before\r\n" + reply + b"+after\r\n", 9) == 9 + len(reply)


@pytest.mark.parametrize("reply", [b"%1\r\n", b"HTTP/1.1\r\n", b"$x\r\n", b"\r\n"])
def test_replies_that_no_operation_gets(reply):
    with pytest.raises((ValueError, IndexError)):
        reply_end(reply, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "errors"),
    [
        (b"-TIMEOUT outcome unknown\r\n", {"TIMEOUT outcome unknown": 1}),
        (b"-MOVED 99999 a:1\r\n", {"MOVED 99999 a:1": 1}),
        (b"-\r\n", {"": 1}),
        (b"HTTP/1.1 400 Bad Request\r\n", {"{where}: connection lost, outcome unknown": 1}),
        (b"$100\r\nhalf", {"{where}: connection lost, outcome unknown": 1}),
        (b"*-1\r\n", {"a worker has waited for a job in vain": 1}),
        (b"+OK\r\n", {}),
    ],
)
def test_error_replies_are_counted_and_end_the_command(
    answering: Callable[[bytes], str], answer: bytes, errors: dict[str, int]
):
    where = answering(answer)
    outcome = load(Topology([where]), writes(b"v"), 1, clients=1, pipeline=1)
    assert dict(outcome.errors) == {
        text.format(where=where): count for text, count in errors.items()
    }
    assert outcome.retries == 0


def test_a_refused_command_is_tried_again(answering: Callable[[bytes], str], monkeypatch):
    monkeypatch.setattr("eraft.tools.bench.load_generator.GIVE_UP_S", 0.1)
    where = answering(b"-TRYAGAIN not now\r\n")
    outcome = load(Topology([where]), writes(b"v"), 1, clients=1, pipeline=1)
    # The next attempt either gets the same answer or finds the connection closed.
    assert outcome.retries >= 1
    assert outcome.errors.total() == 1


@pytest.mark.ci
def test_a_run_keeps_to_its_rate(local):
    topology = Topology([local.node("n1")["client"]])
    topology.learn()
    outcome = load(topology, writes(b"v"), 200, clients=8, pipeline=1, per_s=200.0)
    assert not outcome.errors
    assert outcome.elapsed_s > 0.9999  # so it never reports more than its rate


def test_commands_for_an_unreachable_node_are_given_up(monkeypatch):
    monkeypatch.setattr("eraft.tools.bench.load_generator.GIVE_UP_S", 0.1)
    outcome = load(Topology(["127.0.0.1:1"]), writes(b"v"), 3, clients=2, pipeline=2)
    assert outcome.finished == 0
    assert outcome.errors.total() == 3
    with pytest.raises(EraftError):
        Topology(["127.0.0.1:1"]).learn()


@pytest.mark.slow
def test_percentiles_are_those_of_the_sorted_latencies():
    chance = random.Random(3)
    seen = [chance.expovariate(100) for _ in range(5000)] + [2.5, 3600.0]
    latencies = Latencies()
    for value_s in seen:
        latencies.add(value_s)
    seen.sort()
    found = latencies.percentiles_s((0.5, 0.99, 0.999))
    for fraction, value_s in zip((0.5, 0.99, 0.999), found, strict=True):
        exact_s = seen[max(0, -int(-fraction * len(seen) // 1) - 1)]
        assert value_s == pytest.approx(exact_s, abs=2e-6)
    assert latencies.percentiles_s((1.0,)) == [pytest.approx(59.999)]
    assert Latencies().percentiles_s((0.5, 0.99)) == [0.0, 0.0]


@pytest.mark.slow
def test_a_file_that_cannot_be_written_is_refused_before_the_run(tmp_path):
    result = eraft("bench", "--compare", "--json", tmp_path / "missing" / "figures.json")
    assert result.returncode == 2
    assert f"there is no directory {tmp_path / 'missing'}" in result.stderr
    assert "it is a directory" in eraft("bench", "--compare", "--chart", tmp_path).stderr


def test_a_traced_build_is_refused():
    good = {"node_id": 1, "traced": False, "impl": "cython"}
    assert measurable([good], "cython") == [good]
    with pytest.raises(ConfigError, match="node 2 runs a build with line tracing"):
        measurable([good, {"node_id": 2, "traced": True, "impl": "cython"}], None)


def test_nodes_with_only_tls_ports_need_the_ca():
    with pytest.raises(ConfigError, match="give --tls-ca"):
        client_addresses([{"client": "", "client_tls": "127.0.0.1:1"}])


def test_addresses_of_this_machine():
    assert is_here("127.0.0.1")
    assert not is_here("192.0.2.1")  # TEST-NET-1, nobody's


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (("--ops", "set,fly"), "there is no operation 'fly'"),
        (("--ops", "0:0"), "such as 1:10"),
        (("--zipf", "1"), "1 is not a number from 0 to 0.999"),
        (("--warm-up", "nan"), "nan is not a number from 0 to"),
        (("--rate", "9" * 400), ": at most 100000000"),
        (("--compare",), "not allowed with"),
        (("--clients", "0"), "0 is not a positive whole number"),
        (("--requests", "5", "--seconds", "5"), "not allowed with"),
        (("--clients", "99999999999"), "--clients 99999999999: at most"),
        (("--pipeline", "10000000"), "--pipeline 10000000 with 64 clients: at most"),
        (("--keys", "10000001"), "--keys 10000001: at most"),
        (("--value-bytes", "99999999"), "--value-bytes 99999999: at most"),
    ],
)
def test_wrong_usage(cli, words, complaint):
    result = cli("bench", "--node", "127.0.0.1:1", *words)
    assert result.status == 2
    assert complaint in result.err
