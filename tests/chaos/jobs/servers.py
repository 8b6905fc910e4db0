"""The servers of a run and their faults: three nodes of eraft, or one Redis for comparison."""

from __future__ import annotations

import re
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple, Self

from redis import Redis, RedisError

from eraft import databases, limits
from eraft.tools.certificates import ca
from tests.chaos import faults
from tests.chaos.balancer import Balancer
from tests.chaos.cluster import BALANCER, CLIENTS, PORTS, TLS_PORT, ChaosCluster, ChaosNode
from tests.chaos.faults import Target
from tests.chaos.jobs.upgrade import OldCluster, finish_upgrade, upgrade_node
from tests.chaos.namespaces import Network
from tests.cli.local import WAIT_S, wait_until
from tests.clients import guide
from tests.clients.library import require

DISK_BYTES = 1024 * limits.MIB
BREAKS, BREAK_S = 20, 0.2


@contextmanager
def lose_majority(target: Target) -> Iterator[None]:
    """Kill all nodes but the victim."""
    for node in target.others:
        node.kill()
    yield
    target.cluster.start()


@contextmanager
def move(target: Target) -> Iterator[None]:
    """Move database 0 to the other group."""
    cluster = target.cluster
    (gid,) = {*cluster.groups()} - {_group_of_jobs(cluster)}
    cluster.ask("MOVE", gid, "{0}-{0}".format(databases.BUCKET_OF[0]))
    yield
    cluster.wait_moved()


@contextmanager
def rolling_restart(target: Target) -> Iterator[None]:
    for node in (target.victim, *target.others):
        with faults.stop(Target(target.cluster, node, target.rng)):
            pass
        target.cluster.wait_healthy()
    yield


def _group_of_jobs(cluster: ChaosCluster) -> int:
    bucket = databases.BUCKET_OF[0]
    return next(gid for start, end, gid in cluster.table()["buckets"] if start <= bucket <= end)


OUTAGES = (faults.kill, faults.pause, faults.cut_off, faults.away, lose_majority)
_PLANNED = (move, rolling_restart, upgrade_node, finish_upgrade)
FAULTS = {it.__name__: it for it in (*OUTAGES, faults.cut_all, faults.answers_lost, *_PLANNED)}


class Harm(NamedTuple):
    """A fault that is ready to begin."""

    context: AbstractContextManager[None]
    victim: str
    hits_clients: bool
    """Whether the application has connections to the victim, or opens its new ones there."""


class Nodes(ExitStack):
    """A context with three nodes. A balancer runs on the application's host, as is advised."""

    def __init__(
        self, directory: Path, is_balanced: bool, patience_s: float, old_tree: Path | None
    ) -> None:
        super().__init__()
        flags = ("--patience-s", patience_s) if patience_s else ()
        make = partial(OldCluster, old_tree) if old_tree else ChaosCluster
        self._cluster = make(
            directory, *flags, disk_bytes=DISK_BYTES, mode=databases.STANDALONE, tls=True
        )
        self._is_balanced = is_balanced

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            cluster = stack.enter_context(self._cluster)
            cluster.wait_ready()
            self.network = cluster.network
            self.hosts = {f"eraft-{it.node_id}": it.client_tls for it in cluster.nodes}
            if self._is_balanced:
                balancer = stack.enter_context(Balancer(cluster, CLIENTS))
                self.hosts = {"eraft": f"{balancer.address}:{TLS_PORT}"}
            self.push(stack.pop_all())
        return self

    def connect(self) -> Redis:
        return self._cluster.nodes[0].connect()

    def configure(self, name: str, value: str) -> None:
        with self.connect() as client:
            client.config_set(name, value)

    def harm(self, fault: str, is_own: bool, rng: Random) -> Harm:
        """Aim at the application's busiest node, or else at one without it, the leader first."""
        cluster, own = self._cluster, wait_until(self._own_nodes, "the application is connected")
        leader = cluster.wait_for_leader(_group_of_jobs(cluster))
        free = [it for it in (leader, *cluster.nodes) if it not in own]
        victim = own[0] if is_own else next(iter(free), None) or rng.choice(own)
        role = f"{victim.name}, {'the leader' if victim is leader else 'a follower'}"
        role += " with clients" if victim in own else " without clients"
        return Harm(FAULTS[fault](Target(cluster, victim, rng)), role, victim in own)

    def _own_nodes(self) -> list[ChaosNode]:
        """Return the nodes that get the application's commands, the busiest one first.

        The master is one of them even while it has no connection. RQ opens one there for each job,
        and its worker can stay with an earlier master.
        """
        counts = Counter(
            node for node, it in self.connections().values() if not it.startswith("sentinel")
        )
        if counts and not self._is_balanced:
            counts.setdefault(self._master(), 0)
        return [node for node, _ in counts.most_common()]

    def _master(self) -> ChaosNode:
        with self.connect() as client:
            address = client.sentinel_master("mymaster", return_responses=True)["ip"]
        addresses = self.network.addresses
        return next(it for it in self._cluster.nodes if addresses[it.name] == address)

    def connections(self) -> dict[str, tuple[ChaosNode, str]]:
        """Return the node and the last command of each connection from the workers' host."""
        host, found = self.network.addresses[CLIENTS] + ":", {}
        for node in self._cluster.nodes:
            with node.connect() as client:
                listed = client.execute_command("CLIENT LIST", "LOCAL")
            own = [it for it in listed if it["addr"].startswith(host)]
            found |= {it["addr"]: (node, it["cmd"]) for it in own}
        return found

    @contextmanager
    def without_workers(self) -> Iterator[None]:
        """Wait until a worker pops, and then drop all packets from and to the workers' host."""
        wait_until(self._has_waiting_pop, "a worker waits for a job")
        self.network.cut(faults.both_ways(CLIENTS, [it.name for it in self._cluster.nodes]))
        yield
        self.network.heal()

    def _has_waiting_pop(self) -> bool:
        with ExitStack() as stack:
            clients = (stack.enter_context(it.connect()) for it in self._cluster.nodes)
            return any(it.info("clients")["tickets_waiting"] for it in clients)

    def wait_recovered(self) -> None:
        self._cluster.wait_healthy()
        self._cluster.wait_ready()

    def holds_popped_jobs(self) -> bool:
        """Return whether a job may still return to its queue."""
        return any(it.undelivered() for it in self._cluster.nodes)


class OneRedis(ExitStack):
    """A context with a Redis that syncs each write, so that it loses nothing itself.

    It has no peers. So a cut parts it from its clients, and for a lost majority it refuses writes,
    as a master does that has too few replicas.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__()
        require("redis-server")
        self._directory = directory

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.network = stack.enter_context(Network(["redis", CLIENTS, BALANCER]))
            self._address = self.network.addresses["redis"]
            self.hosts = {"eraft": f"{self._address}:{TLS_PORT}"}
            ca.make(self._directory, "test").issue("redis", [self._address], 30)
            (self._directory / "users.acl").touch()
            stack.callback(self._end)
            self._start()
            self.push(stack.pop_all())
        return self

    def _start(self) -> None:
        flags = f"""--protected-mode no --appendonly yes --appendfsync always --aclfile users.acl
            --tls-port {TLS_PORT} --tls-cert-file redis.crt --tls-key-file redis.key
            --tls-auth-clients no --logfile redis.log --bind {self._address}"""
        command = [*self.network.prefix("redis"), "redis-server", *flags.split()]
        self._process = subprocess.Popen(command, cwd=self._directory, start_new_session=True)
        self.wait_recovered()

    def _end(self) -> None:
        self._process.kill()
        self._process.wait()

    def connect(self) -> Redis:
        return Redis(self._address, PORTS[0], socket_timeout=WAIT_S)

    def configure(self, name: str, value: str) -> None:
        """Do nothing: the guides' settings are eraft's own."""

    def harm(self, fault: str, *_: object) -> Harm:
        killed = self._killed, "Redis, killed"
        parted = self._parted, "Redis, parted from its clients"
        paused = self._paused, "Redis, paused"
        alone = self._alone, "Redis, with too few replicas"
        by_name = {"kill": killed, "lose_majority": alone, "cut_off": parted, "away": parted}
        refusing = self._refusing_pushes, "Redis, which refuses pushes"
        mute = self._mute, "Redis, whose replies are lost"
        by_name |= {"pause": paused, "refuse_pushes": refusing, "answers_lost": mute}
        by_name["break_connections"] = self._breaking, "Redis, which closes connections"
        context, victim = by_name[fault]
        return Harm(context(), victim, True)

    @contextmanager
    def _killed(self) -> Iterator[None]:
        with self.connect() as client:
            client.acl_save()
        self._end()
        yield
        self._start()

    @contextmanager
    def _alone(self) -> Iterator[None]:
        with self.connect() as client:
            client.config_set("min-replicas-to-write", 1)
            yield
            client.config_set("min-replicas-to-write", 0)

    @contextmanager
    def _refusing_pushes(self) -> Iterator[None]:
        with self.connect() as client:
            client.execute_command("ACL SETUSER app -lpush -rpush")
            yield
            client.execute_command("ACL SETUSER app +lpush +rpush")

    @contextmanager
    def _paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        yield
        self._process.send_signal(signal.SIGCONT)

    @contextmanager
    def _parted(self) -> Iterator[None]:
        self.network.cut(faults.both_ways("redis", [CLIENTS]))
        yield
        self.network.heal()

    @contextmanager
    def _breaking(self) -> Iterator[None]:
        """Hold all writes back, and close the connections of pushes and scripts that wait."""
        with self.connect() as client:
            client.client_pause(int(WAIT_S * 1000), all=False)
            for _ in range(BREAKS):
                for it in client.client_list():
                    if "b" in it["flags"] and it["cmd"] in ("lpush", "sadd", "evalsha"):
                        client.client_kill_filter(_id=it["id"])
                time.sleep(BREAK_S)
            client.client_unpause()
        yield

    @contextmanager
    def _mute(self) -> Iterator[None]:
        self.network.cut([("redis", CLIENTS)])
        yield
        self.network.heal()

    def connections(self) -> dict[str, str]:
        """Return the last command of each connection from the workers' host."""
        host = self.network.addresses[CLIENTS] + ":"
        with self.connect() as client:
            listed = client.client_list()
        return {it["addr"]: it["cmd"] for it in listed if it["addr"].startswith(host)}

    def wait_recovered(self) -> None:
        def has_loaded() -> bool:
            with suppress(RedisError), self.connect() as client:
                return client.ping()
            return False

        wait_until(has_loaded, "Redis serves")

    def holds_popped_jobs(self) -> bool:
        return False


@contextmanager
def serving(
    directory: Path, text: str, route: str, old_tree: Path | None = None
) -> Iterator[Nodes | OneRedis]:
    """Run servers with the manual's user and the settings of a guide. The directory gets ca.crt."""
    servers = (
        OneRedis(directory)
        if route == "redis"
        else Nodes(directory, route == "balancer", guide.patience_s(text), old_tree)
    )
    with servers:
        with servers.connect() as client:
            client.execute_command(*guide.rule_of_app())
        for name, value in re.findall(r"CONFIG SET ([\w-]+) ([\w=]+)", text):
            servers.configure(name, value)
        yield servers
