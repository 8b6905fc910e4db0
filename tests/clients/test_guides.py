"""The examples of docs/guides, taken from the pages; not of .NET, which would need NuGet."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from eraft.cli.certificates import ca
from eraft.cli.local_cluster import cluster_file
from eraft.types import split_address
from tests.cli.local import wait_until
from tests.clients.guide import GUIDES, PRODUCTION, Guide
from tests.clients.library import Missing, build_node, install_jars, install_packages, require
from tests.cluster.nodes import Cluster, running

PASSWORD = "a/secret@with:signs"
DOWNLOADING = [
    pytest.param(name, marks=pytest.mark.downloads)
    for name in ("celery", "rq", "sidekiq", "bullmq", "django", "java")
]


def install(name: str, directory: Path) -> dict[str, str]:
    """Install the packages of a guide. Return the environment variables that its commands need."""
    paths = [str(GUIDES.parents[1])]
    try:
        if name in ("celery", "rq", "django"):
            paths.append(install_packages())
        elif name == "sidekiq":
            require("sidekiq")
        elif name == "bullmq":
            _, program = build_node("node_applications")
            (directory / "node_modules").symlink_to(Path(program).with_name("node_modules"))
        elif name == "java":
            (directory / "lib").symlink_to(install_jars("java_clients"))
    except Missing as why:
        pytest.skip(str(why))
    return {"PYTHONPATH": os.pathsep.join(paths), "REDIS_PASSWORD": PASSWORD}


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes in standalone mode. Their CA and password are files beside their directory."""
    path = tmp_path_factory.mktemp("guides")
    (path / "password").touch(0o600)
    (path / "password").write_text(PASSWORD)
    ca.make(path, "shop").issue("local", ["127.0.0.1"], 30)
    flags = ("--nodes", 3, "--groups", 1, "--mode", "standalone", "--tls-ca", path / "ca.crt")
    identity = ("--tls-cert", path / "local.crt", "--tls-key", path / "local.key")
    with running(path / "cluster", *flags, *identity) as cluster:
        with connect(cluster, "n1", password=None) as client:
            client.execute_command("ACL SETUSER default", f">{PASSWORD}")
        yield cluster


def tls_ports(cluster: Cluster) -> dict[str, int]:
    nodes = cluster_file.read(cluster.directory).nodes
    return {it.name: split_address(it.setting("client_tls"))[1] for it in nodes}


def connect(cluster: Cluster, name: str, password: str | None = PASSWORD) -> redis.Redis:
    port, authority = tls_ports(cluster)[name], cluster.directory.with_name("ca.crt")
    return redis.Redis("127.0.0.1", port, password=password, ssl=True, ssl_ca_certs=authority)


def master(cluster: Cluster) -> str:
    """Return the node to which all nodes send the clients of sentinels."""
    names = {port: name for name, port in tls_ports(cluster).items()}

    def agreed() -> str:
        named = set()
        for name in names.values():
            with connect(cluster, name) as client:
                _, port = client.sentinel_get_master_addr_by_name("mymaster")
            named.add(names[port])
        return named.pop() if len(named) == 1 else ""

    return str(wait_until(agreed, "all nodes name the same master"))


@pytest.mark.parametrize("name", [*DOWNLOADING, "locks", "tests"])
def test_the_first_example_works_on_one_node(name: str, eraft_url: str, tmp_path: Path) -> None:
    text, _, _ = (GUIDES / f"{name}.md").read_text().partition(PRODUCTION)
    ports = {"127.0.0.1": int(eraft_url.rpartition(":")[2])}
    with Guide(text, tmp_path, ports, install(name, tmp_path)) as guide:
        guide.start_workers()
        guide.check()


@pytest.mark.parametrize("name", [*DOWNLOADING, "locks"])
def test_the_production_example_works_before_and_after_the_master_dies(
    name: str, secured: Cluster, tmp_path: Path
) -> None:
    variables = install(name, tmp_path)
    secured.do("start", "--password-file", secured.directory.with_name("password"))
    victim, by_name = master(secured), tls_ports(secured)
    # The victim is the first sentinel. The name of all nodes leads to one that survives.
    first, second, third = by_name.pop(victim), *by_name.values()
    ports = {"eraft-1": first, "eraft-2": second, "eraft-3": third, "eraft": third, "127.0.0.1": 0}
    shutil.copy(secured.directory.with_name("ca.crt"), tmp_path)
    with Guide((GUIDES / f"{name}.md").read_text(), tmp_path, ports, variables) as guide:
        guide.start_workers()
        guide.check()
        secured.do("kill", victim)
        (tmp_path / "trust.p12").unlink(missing_ok=True)  # keytool imports a CA only once
        guide.check()
