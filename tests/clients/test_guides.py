"""The examples of docs/guides, taken from the pages; not of .NET, which would need NuGet."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis

from eraft.cli.certificates import ca
from eraft.cli.local_cluster import cluster_file
from eraft.types import split_address
from tests.chaos.jobs.libraries import GUIDED
from tests.chaos.namespaces import Network, run
from tests.chaos.privileges import real
from tests.cli.local import wait_until
from tests.clients.guide import PRODUCTION, Guide, install_java, install_python, read, rule_of_app
from tests.clients.library import Missing
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.ci


ADMIN_PASSWORD = "not for applications"
INSTALLERS = {name: it.install for name, it in GUIDED.items()}
INSTALLERS |= {"django": install_python, "java": install_java}
DOWNLOADING = [pytest.param(name, marks=pytest.mark.downloads) for name in INSTALLERS]

PYTHON_SENDER = """python -uc '
import runpy, time, traceback
%s
while True:
    try:
        %s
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
    # `get()` would wait for ever on its subscription at the silent node, as the page says.
    "celery": PYTHON_SENDER
    % (
        "import tasks",
        "it = tasks.add.delay(2, 3); assert any(time.sleep(0.1) or it.ready() for _ in range(50))",
    ),
    "rq": PYTHON_SENDER
    % (
        "from enqueue import queue",
        'it = queue.enqueue("os.getpid"); assert any(it.latest_result(4) for _ in range(5))',
    ),
    "bullmq": """node -e '
        const { Queue, QueueEvents } = require("bullmq"), connection = require("./connection");
        const queue = new Queue("sums", { connection }).on("error", console.error);
        const events = new QueueEvents("sums", { connection }).on("error", console.error);
        const send = () => queue.add("add", { x: 2, y: 3 })
          .then((job) => job.waitUntilFinished(events, 10000))
          .then(() => console.log("ok"), console.error).then(() => setTimeout(send, 200));
        send();'""",
    "sidekiq": """ruby -r ./jobs -e '
        $stdout.sync = true
        loop do
          sleep 0.2
          Add.perform_async(2, 3)
          puts "ok" if Sidekiq.redis { |redis| redis.blpop("sums", timeout: 2) }
        rescue => error
          warn error.inspect
        end'""",
    "django": "DJANGO_SETTINGS_MODULE=settings "
    + PYTHON_SENDER % ("", 'runpy.run_path("visit.py")'),
    "locks": PYTHON_SENDER % ("", 'runpy.run_path("report.py")'),
    "java-jedis": JAVA_SENDER % "WithJedis.java",
    "java-lettuce": JAVA_SENDER % "WithLettuce.java",
}
"""Unlike the commands of a page, these applications are connected when their node falls silent."""

SERVICE_PORT = 7379
RULES = """
table ip guides {
    chain service { type nat hook output priority -100; }
    chain silence { type filter hook input priority 0; }
}
"""


def installed(name: str, directory: Path) -> dict[str, str]:
    try:
        return INSTALLERS[name](directory) if name in INSTALLERS else {}
    except Missing as why:
        pytest.skip(str(why))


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


def ports_of_hosts(cluster: Cluster, victim: str) -> dict[str, int]:
    """Make the victim the first sentinel. The name of all nodes leads to one that survives."""
    by_name = tls_ports(cluster)
    first, second, third = by_name.pop(victim), *by_name.values()
    return {"eraft-1": first, "eraft-2": second, "eraft-3": third, "eraft": third, "127.0.0.1": 0}


def route_service(port: int) -> None:
    """Send new connections to a node, and leave the old ones, as a Kubernetes Service does."""
    run("nft", f"insert rule ip guides service tcp dport {SERVICE_PORT} redirect to :{port}")


@pytest.mark.system
@pytest.mark.parametrize("name", [*DOWNLOADING, "locks", "tests"])
def test_the_first_example_works_on_one_node(name: str, eraft_url: str, tmp_path: Path) -> None:
    text, _, _ = read(name).partition(PRODUCTION)
    ports = {"127.0.0.1": int(eraft_url.rpartition(":")[2])}
    with Guide(text, tmp_path, ports, installed(name, tmp_path)) as guide:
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
    ports = ports_of_hosts(secured, victim)
    shutil.copy(secured.directory.with_name("ca.crt"), tmp_path)
    with Guide(read(name), tmp_path, ports, variables) as guide:
        guide.start_workers()
        guide.check()
        secured.do("kill", victim)
        (tmp_path / "trust.p12").unlink(missing_ok=True)  # keytool imports a CA only once
        guide.check()


@real
@pytest.mark.downloads
class TestASilentMaster:
    """A class, so that the thread leaves the network of these tests when they end."""

    @pytest.fixture(scope="class")
    @classmethod
    def isolated(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
        with Network([]), secured_cluster(tmp_path_factory.mktemp("silent")) as cluster:
            run("nft", "-f", "-", text=RULES)
            yield cluster

    @pytest.fixture
    def cluster(self, isolated: Cluster) -> Iterator[Cluster]:
        yield isolated
        run("nft", "flush table ip guides")
        isolated.repair()

    @pytest.mark.parametrize("sender", SENDERS)
    @pytest.mark.parametrize("fault", ["power_cut", "frozen"])
    def test_the_production_example_recovers(
        self, sender: str, fault: str, cluster: Cluster, tmp_path: Path
    ) -> None:
        name, _, _ = sender.partition("-")
        text, variables = read(name), installed(name, tmp_path)
        victim = master(cluster)
        ports = ports_of_hosts(cluster, victim)
        with connect(cluster, victim) as client:
            client.flushall()
        route_service(ports["eraft-1"])
        shutil.copy(cluster.directory.with_name("ca.crt"), tmp_path)
        with Guide(text, tmp_path, {**ports, "eraft": SERVICE_PORT}, variables) as guide:
            guide.start_workers(supervised=name == "rq")
            guide.start_sender(SENDERS[sender])
            guide.await_round_trips(3)
            if fault == "power_cut":  # the kernel of a frozen node still acknowledges packets
                for end in ("sport", "dport"):
                    run("nft", f"add rule ip guides silence tcp {end} {ports['eraft-1']} drop")
            cluster.do("pause", victim)
            route_service(ports["eraft"])
            guide.await_round_trips(20)
