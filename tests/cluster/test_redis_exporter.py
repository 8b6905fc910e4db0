"""What Prometheus's redis_exporter and redis-py read at a node that leads no database."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from urllib.request import urlopen

import pytest
import redis

from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import Cluster

pytestmark = pytest.mark.system


EXPORTER = shutil.which("prometheus-redis-exporter")
NOT_ZERO = [
    "up",
    "uptime_in_seconds",
    "connected_clients",
    "memory_used_bytes",
    "commands_processed_total",
    "keyspace_hits_total",
    "keyspace_misses_total",
    "expired_keys_total",
    "net_input_bytes_total",
    "net_output_bytes_total",
    'db_keys{db="db0"}',
    'db_keys_expiring{db="db0"}',
    'commands_total{cmd="get"}',
    'commands_duration_seconds_total{cmd="get"}',
    'commands_total{cmd="set"}',
    'commands_duration_seconds_total{cmd="set"}',
]
PRESENT = ("memory_max_bytes", "evicted_keys_total", "blocked_clients", "slowlog_length")
"""With `NOT_ZERO`, the series of the exporter's Grafana dashboard."""


@pytest.fixture
def url(standalone: Cluster) -> str:
    leader = standalone.wait_for_leader(standalone.group_of(0))
    return standalone.url(next(it for it in standalone.names() if it != leader))


@contextmanager
def exporter(url: str) -> Iterator[str]:
    """The URL of the metrics of an exporter for one node."""
    address = f"127.0.0.1:{choose_base_port(1)}"
    command = [EXPORTER, "-redis.addr", url, "-web.listen-address", address]
    with subprocess.Popen(command) as process:
        try:
            yield f"http://{address}/metrics"
        finally:
            process.kill()


def scrape(url: str) -> dict[str, float]:
    """Return the series without their prefix; none before the exporter listens."""
    with suppress(OSError), urlopen(url, timeout=WAIT_S) as response:
        found = re.findall(r"^redis_(.*) (\S+)$", response.read().decode(), re.MULTILINE)
        return {name: float(value) for name, value in found}
    return {}


@pytest.mark.skipif(EXPORTER is None, reason="prometheus-redis-exporter is not installed")
def test_the_dashboard_has_all_its_series(url: str) -> None:
    with redis.Redis.from_url(url) as client, exporter(url) as metrics:
        client.set("kept", 1, ex=1000)
        client.set("short", 1, px=1)
        client.get("kept")
        client.get("none")
        wait_until(lambda: all(map(scrape(metrics).get, NOT_ZERO)), "no series is 0")
        series = scrape(metrics)
        client.delete("kept")
    assert series['exporter_last_scrape_error{err=""}'] == 0
    assert series.keys() >= set(PRESENT)


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_reads_the_reports_on_memory_and_latency(url: str, protocol: int) -> None:
    with redis.Redis.from_url(url, protocol=protocol) as client:
        client.set("counted", 1)
        wait_until(lambda: "db.0" in client.memory_stats(), "the key is announced")
        stats = client.memory_stats()
        client.delete("counted")
        assert 0 < stats["dataset.bytes"] <= stats["total.allocated"] <= stats["peak.allocated"]
        assert stats["db.0"]["overhead.hashtable.main"] == 0
        assert b"resident memory" in client.execute_command("MEMORY", "DOCTOR")
        assert b"99th percentile" in client.execute_command("LATENCY", "DOCTOR")
