"""The statements of docs/deploy/balancer.md, with the real HAProxy and deploy/haproxy.cfg."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random

import pytest
import redis

from eraft import databases
from tests.chaos import faults
from tests.chaos.balancer import Balancer
from tests.chaos.cluster import BALANCER, CLIENTS, TLS_PORT, ChaosCluster, ChaosNode
from tests.chaos.faults import Target
from tests.chaos.namespaces import SWITCH
from tests.chaos.privileges import real
from tests.cli.local import WAIT_S, wait_until
from tests.clients.library import Missing

pytestmark = [pytest.mark.system, real]

SOURCES = [f"127.0.1.{it}" for it in range(1, 61)]
"""So many that the balancer's draws reach each node."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ChaosCluster]:
    with ChaosCluster(tmp_path_factory.mktemp("it"), mode=databases.STANDALONE, tls=True) as it:
        yield it


@contextmanager
def started(cluster: ChaosCluster, host: str) -> Iterator[Balancer]:
    cluster.wait_ready()
    try:
        balancer = Balancer(cluster, host)
    except Missing as why:
        pytest.skip(str(why))
    with balancer:
        yield balancer


@pytest.fixture
def balancer(cluster: ChaosCluster) -> Iterator[Balancer]:
    with started(cluster, BALANCER) as it:
        yield it


@contextmanager
def connected(cluster: ChaosCluster, balancer: Balancer) -> Iterator[redis.Redis]:
    """Yield one connection from the clients' host. It checks the certificate, and never retries."""
    tls = {"ssl": True, "ssl_ca_certs": cluster.directory / "ca.crt"}
    options = {"retry": None, "socket_timeout": WAIT_S, "single_connection_client": True}
    cluster.network.enter(CLIENTS)
    try:
        client = redis.Redis(balancer.address, TLS_PORT, **tls, **options)
    finally:
        cluster.network.enter(SWITCH)
    with client:
        yield client


def node_of(cluster: ChaosCluster, client: redis.Redis) -> ChaosNode:
    return next(it for it in cluster.nodes if it.client_tls == client.client_info()["laddr"])


def reached(cluster: ChaosCluster, balancer: Balancer, sources=SOURCES) -> set[ChaosNode]:
    """Return the nodes at which a new connection from each of these addresses arrives."""
    tls = ssl.create_default_context(cafile=cluster.directory / "ca.crt")
    with ExitStack() as stack:
        cluster.network.enter(BALANCER)
        stack.callback(cluster.network.enter, SWITCH)
        told = ""
        for source in sources:
            plain = socket.create_connection((balancer.address, TLS_PORT), WAIT_S, (source, 0))
            client = stack.enter_context(tls.wrap_socket(plain, server_hostname=balancer.address))
            client.sendall(b"CLIENT INFO\r\n")
            told += client.recv(4096).decode()
    return {it for it in cluster.nodes if f"laddr={it.client_tls} " in told}


def blocked(node: ChaosNode) -> int:
    with node.connect() as client:
        return client.info("clients")["blocked_clients"]


def start_pop(cluster: ChaosCluster, client: redis.Redis, key: str) -> ChaosNode:
    """Let the client wait for a job without a timeout. Return its node."""
    node = node_of(cluster, client)
    client.connection.send_command("BRPOP", key, 0)
    wait_until(lambda: blocked(node), "the pop waits")
    return node


@contextmanager
def dark(cluster: ChaosCluster, host: str) -> Iterator[None]:
    cluster.network.cut(faults.both_ways(host, [*cluster.network.addresses.keys() - {host}]))
    try:
        yield
    finally:
        cluster.network.heal()


@pytest.mark.parametrize("fault", [faults.cut_off, faults.pause])
def test_new_connections_avoid_a_failed_node_until_it_is_back(cluster, balancer, fault) -> None:
    target = Target(cluster, cluster.nodes[0], Random(0))
    with fault(target):
        wait_until(lambda: balancer.down() == {"m1"}, "only the node fails its checks")
        assert reached(cluster, balancer) == {*target.others}
    wait_until(lambda: not balancer.down(), "all nodes pass their checks")
    assert reached(cluster, balancer) == {*target.others}
    newcomers = [it.replace(".1.", ".2.") for it in SOURCES]
    assert reached(cluster, balancer, newcomers) == {*cluster.nodes}


def test_all_connections_from_one_address_go_to_one_node_also_after_its_death(cluster, balancer):
    worker = SOURCES[:1] * 12
    (first,) = reached(cluster, balancer, worker)
    with faults.kill(Target(cluster, first, Random(0))):
        (second,) = reached(cluster, balancer, worker)
    cluster.wait_ready()
    wait_until(lambda: not balancer.down(), "all nodes pass their checks")
    assert reached(cluster, balancer, worker) == {second} != {first}


def test_a_killed_node_fails_no_new_connection_even_before_its_checks_fail(cluster, balancer):
    target = Target(cluster, cluster.nodes[0], Random(0))
    with faults.kill(target):
        assert reached(cluster, balancer) == {*target.others}


def test_a_pop_and_a_subscriber_outlast_failed_checks_of_their_node(cluster, balancer) -> None:
    with connected(cluster, balancer) as worker, connected(cluster, balancer) as subscriber:
        node = start_pop(cluster, worker, "kept")
        subscriber.connection.send_command("SUBSCRIBE", "news")
        subscriber.connection.read_response(push_request=True)
        with faults.pause(Target(cluster, node, Random(0))):
            wait_until(lambda: f"m{node.node_id}" in balancer.down(), "the node fails its checks")
        cluster.wait_healthy()
        with node.connect() as producer:
            producer.lpush("kept", "job")
            producer.publish("news", "text")
        assert worker.connection.read_response() == [b"kept", b"job"]
        assert subscriber.connection.read_response(push_request=True)[-1] == b"text"


@pytest.mark.parametrize("is_dark", [False, True], ids=["cut off", "dark"])
def test_a_waiting_client_loses_its_connection_to_a_lost_node(cluster, balancer, is_dark) -> None:
    with connected(cluster, balancer) as worker:
        node = start_pop(cluster, worker, "never")
        fault = dark(cluster, node.name) if is_dark else faults.cut_off(Target(cluster, node, None))
        with fault, pytest.raises(redis.ConnectionError):
            worker.connection.read_response()
    cluster.wait_ready()
    wait_until(lambda: not blocked(node), "the pop has ended")


def test_a_command_for_a_dead_node_ends_its_connection(cluster, balancer) -> None:
    """The kernel sends no keepalive probes while it retransmits."""
    with connected(cluster, balancer) as worker:
        node = node_of(cluster, worker)
        with dark(cluster, node.name):
            worker.connection.send_command("BRPOP", "never", 0)
            with pytest.raises(redis.ConnectionError):
                worker.connection.read_response()


def test_the_pop_of_a_dead_machine_ends_and_takes_no_later_job(cluster, balancer) -> None:
    with connected(cluster, balancer) as worker:
        node = start_pop(cluster, worker, "later")
        with dark(cluster, CLIENTS), node.connect() as producer:
            # The node's own probes would never end the pop: HAProxy's kernel answers them.
            wait_until(lambda: not blocked(node), "the pop has ended")
            producer.lpush("later", "job")
            wait_until(lambda: producer.llen("later"), "the job is in its queue")


def test_a_proxy_on_the_workers_machine_hides_no_dead_worker(cluster) -> None:
    with started(cluster, CLIENTS) as balancer, connected(cluster, balancer) as worker:
        node = start_pop(cluster, worker, "returned")
        with dark(cluster, CLIENTS), node.connect() as producer:
            producer.lpush("returned", "job")
            wait_until(lambda: producer.llen("returned"), "the job has returned")


def test_clients_still_connect_when_all_disks_are_full(cluster, balancer) -> None:
    try:
        for node in cluster.nodes:
            node.disk.fill()
        wait_until(lambda: len(balancer.down()) == len(cluster.nodes), "no node is ready")
        assert len(reached(cluster, balancer, SOURCES[:1] * 12)) == 1
    finally:
        for node in cluster.nodes:
            node.disk.empty()
