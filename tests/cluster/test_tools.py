"""redis-cli, redis-benchmark and what monitoring asks, against the cluster."""

import shutil
import subprocess

import pytest
import redis

from tests.cli.local import WAIT_S
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.slow


CLI = shutil.which("redis-cli")
BENCHMARK = shutil.which("redis-benchmark")
needs_cli = pytest.mark.skipif(CLI is None, reason="redis-cli is not installed")
needs_benchmark = pytest.mark.skipif(BENCHMARK is None, reason="redis-benchmark is not installed")


def run(*words, **options):
    command = [str(word) for word in words]
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=WAIT_S, check=False, **options
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def port(cluster: Cluster, name="n1"):
    return cluster.node(name)["client"].rpartition(":")[2]


@pytest.mark.ci
@needs_cli
@pytest.mark.parametrize("protocol", ["-2", "-3"])
def test_redis_cli_follows_the_cluster(cluster: Cluster, protocol):
    keys = [f"cli{n}" for n in range(20)]
    for name in cluster.names():
        script = "".join(f"set {key} {name}-{key}\nget {key}\n" for key in keys)
        out = run(CLI, protocol, "-c", "-p", port(cluster, name), input=script)
        lines = [line for line in out.splitlines() if not line.startswith("-> Redirected")]
        assert lines == [line for key in keys for line in ("OK", f"{name}-{key}")]


@needs_cli
def test_redis_cli_checks_the_cluster(cluster: Cluster):
    with cluster.client() as client:
        client.flushall()
        for n in range(50):
            client.set(f"key{n}", n)
    where = cluster.node("n1")["client"]
    out = run(CLI, "--cluster", "check", where)
    assert "[OK] All nodes agree about slots configuration." in out
    assert "[OK] All 16384 slots covered." in out
    assert "[OK] 50 keys in" in run(CLI, "--cluster", "info", where)


@needs_cli
@pytest.mark.parametrize("protocol", ["-2", "-3"])
def test_redis_cli_shows_what_a_node_describes(cluster: Cluster, protocol):
    for command, part in (
        (("CLUSTER", "INFO"), "cluster_state:ok"),
        (("CLUSTER", "NODES"), "myself,"),
        (("COMMAND", "DOCS", "get"), "summary"),
        (("INFO",), "# Eraft"),
    ):
        assert part in run(CLI, "-p", port(cluster), protocol, *command)


@needs_cli
def test_redis_cli_gets_the_errors_of_redis(cluster: Cluster):
    out = run(CLI, "-p", port(cluster), input="get\nfoo bar\nset a b c\ncluster foo\nhello 9\n")
    assert out.splitlines() == [
        "ERR wrong number of arguments for 'get' command",
        "",
        "ERR unknown command 'foo', with args beginning with: 'bar' ",
        "",
        "ERR syntax error",
        "",
        "ERR unknown subcommand 'foo'. Try CLUSTER HELP.",
        "",
        "NOPROTO unsupported protocol version",
        "",
    ]


@pytest.mark.ci
@needs_benchmark
def test_redis_benchmark_loads_the_cluster(cluster: Cluster):
    masters = {cluster.wait_for_leader(gid) for gid in (1, 2)}
    words = ["-c", 50, "-P", 16, "-n", 20000, "-r", 1000, "-t", "set,get", "--csv"]
    if len(masters) > 1:  # redis-benchmark refuses a cluster of one master
        words.append("--cluster")
    with cluster.client() as client:
        client.flushall()
        out = run(BENCHMARK, "-p", port(cluster, masters.pop()), *words)
        rows = [line.split(",") for line in out.splitlines() if line.startswith(('"SET"', '"GET"'))]
        assert [row[0] for row in rows] == ['"SET"', '"GET"']
        assert all(float(row[1].strip('"')) > 0 for row in rows)
        assert client.dbsize(target_nodes="primaries") >= 990  # of 1000 keys, each drawn 20 times


# What redis_exporter, Telegraf, Datadog, New Relic, Netdata and Zabbix read of each node, besides
# what eraft cannot know.
READ = """
os arch_bits hz uptime_in_seconds connected_clients blocked_clients maxclients used_memory
used_memory_rss used_memory_peak used_memory_lua total_system_memory maxmemory maxmemory_policy
mem_fragmentation_ratio loading rdb_changes_since_last_save rdb_bgsave_in_progress
rdb_last_save_time rdb_last_bgsave_status aof_enabled aof_last_write_status
aof_last_bgrewrite_status total_connections_received total_commands_processed
instantaneous_ops_per_sec total_net_input_bytes
total_net_output_bytes rejected_connections expired_keys evicted_keys keyspace_hits keyspace_misses
pubsub_channels latest_fork_usec role connected_slaves master_repl_offset repl_backlog_histlen
used_cpu_sys used_cpu_user used_cpu_sys_children used_cpu_user_children cluster_enabled
"""


def test_monitoring_finds_what_it_reads(cluster: Cluster):
    others = {it["id"] for it in cluster.file()["nodes"]} - {1}
    with redis.Redis(port=int(port(cluster)), socket_timeout=WAIT_S) as client:
        info = client.info()
        assert set(READ.split()) <= info.keys()
        assert 0 < info["used_memory"] <= info["used_memory_peak"] < info["total_system_memory"]
        slow = client.slowlog_get(int(client.config_get("slowlog-max-len")["slowlog-max-len"]))
        assert isinstance(slow, list)
        links = client.execute_command("CLUSTER LINKS")
        fields = [dict(zip(link[::2], link[1::2], strict=True)) for link in links]
        started_ms = (info["rdb_last_save_time"] - 1) * 1000
        assert all(link[b"create-time"] >= started_ms for link in fields)
        ways = sorted((link[b"direction"], link[b"node"]) for link in fields)
        assert len({node for _, node in ways}) == len(others)
        assert [way for way, _ in ways] == [b"from"] * len(others) + [b"to"] * len(others)
