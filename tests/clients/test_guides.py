"""The examples of docs/guides, taken from the pages; not of .NET, which would need NuGet."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest
import redis

from eraft.tools.certificates import ca
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.types import split_address
from tests.chaos.cluster import CLIENTS
from tests.chaos.jobs.libraries import GUIDED
from tests.chaos.jobs.servers import serving
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.guide import (
    OUTAGE_S,
    PRODUCTION,
    Guide,
    install_java,
    install_python,
    read,
    rule_of_app,
    skipping,
)
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.ci


ADMIN_PASSWORD = "not for applications"
INSTALLERS = {name: it.install for name, it in GUIDED.items()}
INSTALLERS |= {"django": install_python, "java": install_java}
DOWNLOADING = [pytest.param(name, marks=pytest.mark.downloads) for name in INSTALLERS]

PYTHON_SENDER = """python -uc '
import runpy, time, traceback
while True:
    try:
        runpy.run_path("%s")
        print("ok")
    except Exception:
        traceback.print_exc(0)
    time.sleep(0.2)'"""
JAVA_SENDER = r"""
    keytool -importcert -noprompt -file ca.crt -keystore trust.p12 -storepass changeit
    loop='while (true) try { Thread.sleep(200); \1; System.out.println("ok"); }'
    loop+=' catch (Exception error) { System.err.println(error); }'
    sed "s/System.out.println(\(.*\));/$loop/" %s > Sender.java
    java -Djavax.net.ssl.trustStore=trust.p12 -Djavax.net.ssl.trustStorePassword=changeit \
        -cp 'lib/*' Sender.java"""
SENDERS = {
    "django": "DJANGO_SETTINGS_MODULE=settings " + PYTHON_SENDER % "visit.py",
    "locks": PYTHON_SENDER % "report.py",
    "java-jedis": JAVA_SENDER % "WithJedis.java",
    "java-lettuce": JAVA_SENDER % "WithLettuce.java",
}
"""Unlike the commands of a page, these applications are connected when their node fails.
test_job_faults.py does the same with the job libraries, and counts their jobs."""


def installed(name: str, directory: Path) -> dict[str, str]:
    with skipping():
        return INSTALLERS[name](directory) if name in INSTALLERS else {}


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with secured_cluster(tmp_path_factory.mktemp("guides")) as cluster:
        yield cluster


@contextmanager
def secured_cluster(path: Path) -> Iterator[Cluster]:
    """Three nodes in standalone mode. Their CA and password are files beside their directory."""
    (path / "password").touch(0o600)
    (path / "password").write_text(ADMIN_PASSWORD)
    ca.make(path, "shop").issue("local", ["127.0.0.1"], 30)
    flags = ("--nodes", 3, "--groups", 1, "--mode", "standalone", "--tls-ca", path / "ca.crt")
    identity = ("--tls-cert", path / "local.crt", "--tls-key", path / "local.key")
    with running(path / "cluster", *flags, *identity) as cluster:
        with connect(cluster, "n1", password=None) as client:
            client.execute_command(*rule_of_app())
            client.execute_command("ACL SETUSER default", f">{ADMIN_PASSWORD}")
        yield cluster


def tls_ports(cluster: Cluster) -> dict[str, int]:
    nodes = cluster_file.read(cluster.directory).nodes
    return {it.name: split_address(it.setting("client_tls"))[1] for it in nodes}


def connect(cluster: Cluster, name: str, password: str | None = ADMIN_PASSWORD) -> redis.Redis:
    port, ca_file = tls_ports(cluster)[name], cluster.directory.with_name("ca.crt")
    return redis.Redis("127.0.0.1", port, password=password, ssl=True, ssl_ca_certs=ca_file)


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


def hosts_of(cluster: Cluster, victim: str) -> dict[str, str]:
    """Make the victim the first sentinel. The name of all nodes leads to one that survives."""
    by_name = tls_ports(cluster)
    first, second, third = by_name.pop(victim), *by_name.values()
    ports = {"eraft-1": first, "eraft-2": second, "eraft-3": third, "eraft": third, "127.0.0.1": 0}
    return {host: f"127.0.0.1:{it}" for host, it in ports.items()}


@pytest.mark.system
@pytest.mark.parametrize("name", [*DOWNLOADING, "locks", "tests"])
def test_the_first_example_works_on_one_node(name, eraft_url, tmp_path: Path, monkeypatch) -> None:
    # Otherwise the guide's pytest would delete the gigabytes that earlier runs have left.
    monkeypatch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path))
    text, _, _ = read(name).partition(PRODUCTION)
    hosts = {"127.0.0.1": eraft_url.removeprefix("redis://")}
    with Guide(text, tmp_path, hosts, installed(name, tmp_path)) as guide:
        guide.start_workers()
        guide.check()


@pytest.mark.system
@pytest.mark.parametrize("name", [*DOWNLOADING, "locks"])
def test_the_production_example_works_before_and_after_the_master_dies(
    name: str, secured: Cluster, tmp_path: Path
) -> None:
    variables = installed(name, tmp_path)
    secured.do("start", "--password-file", secured.directory.with_name("password"))
    victim = master(secured)
    hosts = hosts_of(secured, victim)
    shutil.copy(secured.directory.with_name("ca.crt"), tmp_path)
    with Guide(read(name), tmp_path, hosts, variables) as guide:
        guide.start_workers()
        guide.check()
        secured.do("kill", victim)
        (tmp_path / "trust.p12").unlink(missing_ok=True)  # keytool imports a CA only once
        guide.check()


@real
@pytest.mark.downloads
@pytest.mark.parametrize("sender", SENDERS)
def test_the_production_example_outlives_its_master_and_a_majority(sender, tmp_path) -> None:
    name, _, _ = sender.partition("-")
    text, route = read(name), "balancer" if name == "django" else "sentinels"
    variables = installed(name, tmp_path)
    with skipping(), serving(tmp_path, text, route) as nodes:
        prefix = nodes.network.prefix(CLIENTS)
        with Guide(text, tmp_path, nodes.hosts, variables, prefix) as guide:
            guide.start_sender(SENDERS[sender])
            guide.await_round_trips(3)
            for fault in ("kill", "away", "pause"):
                with nodes.harm(fault, True, Random(1)).context:
                    guide.await_round_trips(20)
                nodes.wait_recovered()
            with nodes.harm("lose_majority", True, Random(1)).context:
                time.sleep(OUTAGE_S)
            guide.await_round_trips(20)
