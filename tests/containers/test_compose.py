"""deploy/compose.yaml: its containers run with their own settings, volumes and published ports."""

import json
import os
import select
import shutil
import signal
import socket
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
import redis

from tests.cli.local import WAIT_S, wait_until
from tests.containers.image import ROOT
from tests.containers.runtime import Container, Mount, Runtime, Spec
from tests.containers.tools import need

pytestmark = pytest.mark.slow


KEYS = {f"key{number}": b"%d" % number for number in range(100)}


def services(*flags: str) -> dict[str, dict]:
    need("docker-compose")
    words = [
        "docker-compose",
        "-f",
        ROOT / "deploy/compose.yaml",
        *flags,
        "config",
        "--format=json",
    ]
    return json.loads(subprocess.run(words, capture_output=True, check=True).stdout)["services"]


class Project:
    """What `docker compose` does with the file."""

    def __init__(self, runtime: Runtime, stack: ExitStack) -> None:
        self._runtime = runtime
        self._services = services()
        self.containers: dict[str, Container] = {}
        for name, service in self._services.items():
            for port in service["ports"]:
                stack.enter_context(server := self._publish(name, port))
                stack.callback(server.shutdown)

    def _publish(self, name: str, port: dict) -> ThreadingTCPServer:
        """Forward a port of the host, as docker-proxy does."""
        containers = self.containers

        class Forward(BaseRequestHandler):
            def handle(self) -> None:
                target = containers[name].address, port["target"]
                with suppress(OSError), socket.create_connection(target, WAIT_S) as inner:
                    other = {inner: self.request, self.request: inner}
                    while data := (ready := select.select(other, [], [])[0][0]).recv(65536):
                        other[ready].sendall(data)

        server = ThreadingTCPServer((port["host_ip"], int(port["published"])), Forward)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever).start()
        return server

    def start(self, name: str) -> Container:
        service, runtime = self._services[name], self._runtime
        mounts = [Mount(runtime.path / it["source"], it["target"]) for it in service["volumes"]]
        for mount in mounts:
            mount.source.mkdir(exist_ok=True)
            owner = (runtime.image.root / mount.target.lstrip("/")).stat()
            os.chown(mount.source, owner.st_uid, owner.st_gid)
        spec = Spec(service["hostname"], runtime.new_host(), (), (), service["environment"], mounts)
        self.containers[name] = runtime.start(spec)
        runtime.resolve(name, self.containers[name].address)
        return self.containers[name]

    def up(self) -> None:
        """Start what does not run, and wait until all are healthy."""
        for name in self._services:
            if name not in self.containers or self.containers[name].status is not None:
                self.start(name)
        _, *check = self._runtime.image.config["Healthcheck"]["Test"]
        for name, container in self.containers.items():
            wait_until(lambda it=container: it.run(*check).returncode == 0, f"{name} is healthy")

    def down_with_volumes(self) -> None:
        for name, container in self.containers.items():
            assert container.stop() == 0
            shutil.rmtree(self._runtime.path / name)


@pytest.fixture(params=["", "cluster"], ids=["default", "cluster"])
def project(runtime: Runtime, request, monkeypatch) -> Iterator[Project]:
    monkeypatch.setenv("ERAFT_MODE", request.param)
    with ExitStack() as stack:
        yield Project(runtime, stack)


def connect(port: int) -> redis.Redis | redis.RedisCluster:
    return (redis.RedisCluster if os.environ["ERAFT_MODE"] else redis.Redis)("127.0.0.1", port)


def stored(port: int) -> dict[str, bytes]:
    with connect(port) as client:
        return {key: client.get(key) for key in KEYS}


@pytest.mark.containers
def test_a_client_on_the_host_uses_it_through_a_crash_and_a_restore(project: Project) -> None:
    first = project.start("m1")
    wait_until(lambda: b"m2 does not answer" in first.run("eraft", "ready").stdout, "m1 says why")
    project.up()
    with connect(6379) as client:
        if isinstance(client, redis.RedisCluster):
            assert {node.port for node in client.get_nodes()} == {6379, 6380, 6381}
        assert all(client.set(key, value) for key, value in KEYS.items())
    with urllib.request.urlopen("http://127.0.0.1:8380/cluster.json") as page:
        assert b"127.0.0.1:8381" in page.read()
    first.stop(signal.SIGKILL)
    second = project.containers["m2"]
    wait_until(lambda: second.run("eraft", "status").returncode == 0, "the others serve")
    assert stored(6380) == KEYS
    project.up()
    backup = second.run("eraft", "backup", "create", "-")
    assert backup.returncode == 0, backup.stderr
    project.down_with_volumes()
    project.up()
    second = project.containers["m2"]
    assert "100 keys" in second.do("eraft", "backup", "restore", "-", stdin=backup.stdout)
    assert stored(6381) == KEYS
    assert "3 nodes" in second.do("eraft", "bench", "--ops", "set", "--requests", "300")


@pytest.mark.containers
def test_the_monitoring_profile_mounts_valid_files_and_scrapes_every_machine(
    tmp_path: Path,
) -> None:
    need("promtool")
    every = services("--profile", "monitoring")
    assert every.keys() - services().keys() == {"prometheus", "grafana"}
    files = [it for name in ("prometheus", "grafana") for it in every[name]["volumes"]]
    for volume in [it for it in files if it["type"] == "bind"]:
        target = tmp_path / volume["target"].lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(volume["source"], target)
    config = tmp_path / "etc/prometheus/prometheus.yml"
    subprocess.run(["promtool", "check", "config", config], check=True)
    assert all(f'"{name}:8379"' in config.read_text() for name in services())
