"""Stock clients with a list of sentinels are served after each change of the machines."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.types import split_address
from tests.cli.local import eraft, wait_until
from tests.clients.guide import skipping
from tests.clients.library import Library, build
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.downloads

NAMES = ("jedis", "lettuce", "go-redis", "redis-py")


class Site:
    """A cluster whose nodes are machines of the same names, and its applications."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.addresses = {it: cluster.node(it)["client"] for it in cluster.names()}
        self.machines = list(self.addresses)
        """Those that are not removed."""
        self.libraries: list[Library] = []
        self._counts = dict.fromkeys(NAMES, 0)

    def master(self) -> str:
        """Wait until the machines name one of them, and return that."""

        def agreed() -> str:
            named = set(map(self._named_by, self.machines))
            return next((it for it in self.machines if named == {self.addresses[it]}), "")

        return str(wait_until(agreed, "all nodes name the same master"))

    def _named_by(self, name: str) -> str:
        with redis.Redis(*split_address(self.addresses[name]), decode_responses=True) as client:
            found = client.sentinel_get_master_addr_by_name("mymaster", return_responses=True)
        return f"{found[0]}:{found[1]}" if found else ""

    def operate(self, *words: str) -> None:
        result = eraft("machine", *words, "--dir", self.cluster.directory)
        assert result.returncode == 0, result.stderr

    def remove(self, name: str) -> None:
        """Remove a machine, and end it only once it is of no use to clients."""

        def refuses() -> bool:
            with socket.socket() as sock:
                return sock.connect_ex(split_address(self.addresses[name])) != 0

        self.operate("remove", name)
        self.machines.remove(name)
        wait_until(refuses, "the removed node refuses connections")
        self.cluster.do("kill", name)

    def check(self, step: str) -> None:
        """Check that each application writes again, and has lost no write."""
        for library in self.libraries:
            name = library.name
            count = wait_until(
                lambda it=library: it.execute(("INCR", it.name))[0].value,
                f"{name} is served after {step}",
            )
            assert count > self._counts[name]
            self._counts[name] = count


def test_the_clients_are_served_after_a_drain_a_removal_and_a_replacement(tmp_path: Path) -> None:
    with skipping():
        for name in NAMES:
            build(name)
    flags = ("--nodes", 5, "--replicas", 3, "--groups", 1, "--mode", "standalone")
    with running(tmp_path / "cluster", *flags) as cluster, ExitStack() as stack:
        cluster.do("stop")
        with cluster_file.changing(cluster.directory) as file:
            for node in file.nodes:
                node.command += ["--machine", node.name]
        cluster.do("start")
        site = Site(cluster)
        site.master()
        for name in NAMES:
            log = stack.enter_context((tmp_path / f"{name}.log").open("w"))
            library = Library(name, site.addresses.values(), log, ("env", "CLIENT_MASTER=mymaster"))
            site.libraries.append(stack.enter_context(library))
        site.check("the start")

        master = site.master()
        site.remove(next(it for it in site.machines if it != master))
        site.check("the removal of another machine than the master")
        assert site.master() == master

        site.operate("drain", master)
        site.check("a drain of the master")
        cluster.do("kill", master)
        site.check("the end of the drained machine")
        cluster.do("restart", master)
        site.operate("balance")
        site.check("its return")

        site.remove(site.master())
        site.check("the removal of the master")

        cluster.do("replace-node", site.master())
        site.check("a replacement of the master")
