"""The Prometheus files in `deploy/`, checked with promtool and against `eraft up`."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from redis import Redis, RedisError, ResponseError

from eraft import limits
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.docs.pages import blocks
from tests.jobs.payloads import celery

DEPLOY = Path(__file__).parents[2] / "deploy"
BOARD = json.loads((DEPLOY / "grafana.json").read_text())
(USER,) = map(str.strip, blocks("operate/monitoring.md", "text"))
PANELS = {
    f"{panel['title']}: {target['legendFormat']}": target["expr"]
    for panel in BOARD["panels"]
    for target in panel["targets"]
}
pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus is not installed"),
]


def promtool(*words: object) -> str:
    # The tests of the rules simulate more than a day, and compute for long even on an idle machine.
    timeout_s = 5 * WAIT_S
    command = ["promtool", *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_every_alert_fires_when_it_should_and_only_then() -> None:
    promtool("check", "rules", DEPLOY / "alerts.yml")
    promtool("test", "rules", DEPLOY / "alerts_test.yml")


class Prometheus:
    """A server that scrapes a cluster."""

    def __init__(self, directory: Path, network: str, client: Redis) -> None:
        """Its settings are those of the manual, but for the addresses."""
        self.client = client
        self.address = f"127.0.0.1:{choose_base_port(1)}"
        (config,) = blocks("operate/monitoring.md", "yaml")
        config = config.replace("10.0.0.", network)
        config += "\nglobal: {scrape_interval: 1s, evaluation_interval: 1s}\n"
        (directory / "prometheus.yml").write_text(config)
        shutil.copy(DEPLOY / "alerts.yml", directory)
        self._process = subprocess.Popen(
            [
                "prometheus",
                f"--config.file={directory / 'prometheus.yml'}",
                f"--storage.tsdb.path={directory / 'data'}",
                f"--web.listen-address={self.address}",
            ],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def ask(self, path: str, **words: str) -> Any:
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(words)}"
        with urllib.request.urlopen(url, timeout=WAIT_S) as response:
            return json.load(response)["data"]

    def value_of(self, expr: str) -> list[Any]:
        found: list[Any] = self.ask("query", query=expr)["result"]
        return found

    def end(self) -> None:
        self._process.terminate()
        self._process.wait(WAIT_S)


@contextmanager
def machines(directory: Path, network: str) -> Iterator[Redis]:
    """Run three machines with TLS and a password; yield a client."""
    hosts = {f"m{n}": f"{network}{n}" for n in (1, 2, 3)}
    made = eraft("certs", "--cluster-id", "shop", "--dir", directory, *map("=".join, hosts.items()))
    assert made.returncode == 0, made.stderr
    (directory / "password.txt").write_text("secret\n")
    flags = (
        f"--machines {','.join(map('='.join, hosts.items()))}"
        f" --cluster-id shop --certs {directory} --password-file {directory}/password.txt"
        " --nodes 1 --mode standalone --no-loopback"
    )
    with ExitStack() as stack:
        for name in hosts:
            words = [
                *ERAFT,
                "up",
                *flags.split(),
                "--machine",
                name,
                "--data-dir",
                directory / name,
            ]
            log = stack.enter_context((directory / f"{name}.log").open("wb"))
            process = stack.enter_context(subprocess.Popen(words, stdout=log, stderr=log))
            stack.callback(process.terminate)
        url = f"rediss://:secret@{network}1:7379?ssl_ca_certs={directory}/ca.crt"
        client = stack.enter_context(Redis.from_url(url))

        def is_served() -> bool:
            with suppress(RedisError):
                return bool(client.set("greeting", "hello"))
            return False

        wait_until(is_served, "the cluster serves")
        yield client


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    """Scrapes a cluster in which a named queue has an old job."""
    directory = tmp_path_factory.mktemp("monitoring")
    network = (
        f"127.{1 + os.getpid() % 250}.{os.getpid() // 250 % 250}."  # so the ports are the usual
    )
    with machines(directory, network) as client:
        client.execute_command(*USER.replace("PASSWORD", "secret").split())
        client.xgroup_create("events", "readers", mkstream=True)
        client.config_set("watched-queues", "0:mail=2", "database-sizes", "0=1gb 1=16mb:allkeys")
        server = Prometheus(directory, network, client)

        def has_seen_it() -> bool:
            client.lpush("mail", client.get("greeting"))
            with suppress(ResponseError):
                client.get("mail")
            with suppress(OSError):  # it does not listen yet
                has_rates = len(server.value_of("rate(eraft_busy_seconds_total[30s]) > 0")) == 3
                late = 'ALERTS{alertname="EraftJobOld"}', "eraft_database_bytes"
                return has_rates and all(map(server.value_of, late))
            return False

        try:
            wait_until(has_seen_it, "Prometheus has seen the old job, a size, and each node twice")
            yield server
        finally:
            server.end()


def test_prometheus_scrapes_every_node(prometheus: Prometheus) -> None:
    assert [it["value"][1] for it in prometheus.value_of('up{job="eraft"}')] == ["1"] * 3
    assert {"eraft_clients", "eraft_command_seconds"} <= {*prometheus.ask("metadata")}


@pytest.mark.parametrize("name", PANELS)
def test_a_panel_of_the_board_shows_something(prometheus: Prometheus, name: str) -> None:
    expr = PANELS[name].replace("$__rate_interval", "30s")
    # A scrape that takes longer than its interval hides a series until the next one.
    wait_until(lambda: prometheus.value_of(expr.replace("$node", ".*")), "the panel has a series")


def test_the_board_shows_one_cluster_of_several() -> None:
    unfiltered = re.compile(r'\b(?:eraft|process)_\w+\b(?!{instance=~"\$node")')
    assert {
        name: found for name, expr in PANELS.items() if (found := unfiltered.findall(expr))
    } == {}


def test_only_the_old_job_raises_an_alert(prometheus: Prometheus) -> None:
    rules = prometheus.ask("rules")["groups"][0]["rules"]
    assert {rule["name"]: rule["health"] for rule in rules if rule["health"] == "err"} == {}
    ((alert,),) = (it["alerts"] for it in rules if it["state"] == "firing")
    assert (alert["labels"]["alertname"], alert["labels"]["severity"]) == (
        "EraftJobOld",
        "critical",
    )
    summary = r'the oldest job of queue "mail" in db0 of cluster shop\S* has waited for \d+s'
    assert re.fullmatch(summary, alert["annotations"]["summary"])


def test_the_query_for_keda_counts_the_tasks_that_workers_hold(prometheus: Prometheus) -> None:
    (recipe,) = blocks("operate/queues.md", "yaml")
    query = re.search(r"query: >(.*)threshold", recipe, re.DOTALL)[1].replace("mail", "video")
    client = prometheus.client

    def hold(queue: bytes, count: int) -> None:
        note = b'[%b, "", "%b"]' % (celery(), queue)
        client.sadd("_kombu.binding.tasks", b"%b::%b" % (queue, queue))
        client.hset("unacked", mapping={b"%b%d" % (queue, it): note for it in range(count)})

    def counts(tasks: int) -> bool:
        nodes = len(prometheus.value_of('eraft_queue_jobs{queue="video", state="waiting"}'))
        return nodes == 3 and prometheus.value_of(query)[0]["value"][1] == str(tasks)

    hold(b"other", 5)
    hold(b"video", 18)
    client.lpush("video:3", celery(), celery())
    wait_until(lambda: counts(20), "the query counts the queue's own tasks")
    hold(b"other", limits.QUEUE_UNACKED)
    wait_until(lambda: counts(20 + limits.QUEUE_UNACKED), "the query counts all held tasks")
