"""Acknowledged writes survive kills, stops and pauses, and there are no stale reads."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator

import pytest
from redis.exceptions import RedisError

from eraft.tools.supervisor.lifecycle import processes
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import Cluster, Wire, command
from tests.cluster.writing import ClusterWriter

pytestmark = pytest.mark.slow


@pytest.fixture
def writer(cluster: Cluster) -> Iterator[ClusterWriter]:
    with ClusterWriter(cluster) as writer:
        yield writer


def test_no_write_is_lost_when_a_leader_is_killed_and_it_catches_up(
    cluster: Cluster, writer: ClusterWriter
) -> None:
    victim = cluster.wait_for_leader(1)
    cluster.do("kill", victim)
    killed_s = time.monotonic()
    writer.wait_more()
    assert cluster.wait_for_leader(1) != victim
    assert writer.gap_s(killed_s) < 10
    cluster.do("restart", victim)
    writer.wait_more()
    writer.stop()
    cluster.wait_equal()
    writer.check()


def test_no_write_is_lost_when_all_nodes_are_killed(
    cluster: Cluster, writer: ClusterWriter
) -> None:
    for name in cluster.names():
        cluster.do("kill", name)
    cluster.do("start")
    writer.wait_more()
    writer.check()


def test_no_write_is_lost_in_a_rolling_restart(cluster: Cluster, writer: ClusterWriter) -> None:
    """SIGTERM stops one node after the other under load."""
    for name in cluster.names():
        start = len(cluster.log(name))
        cluster.do("restart", name)
        writer.wait_more()
        log = cluster.log(name)[start:]
        assert "stopping: SIGTERM" in log
        assert "Traceback" not in log
    writer.check()
    cluster.wait_equal()


def test_a_paused_leader_serves_no_stale_reads(cluster: Cluster, writer: ClusterWriter) -> None:
    """Reads wait at the paused leader, while others write through its successor."""
    with cluster.client() as client:
        victim = cluster.wait_for_leader(1)
        key = next(f"register{n}" for n in range(100) if client.keyslot(f"register{n}") < 8192)
        assert client.set(key, 0)
        history = History(cluster, victim, key)
        history.start()
        wait_until(lambda: history.written > 20, "the register is written")
        cluster.do("pause", victim)
        # These wait in the socket of the paused leader until it goes on.
        with cluster.wire("n1" if victim != "n1" else "n2") as other:
            assert other.ask("PING") == b"+PONG\r\n"
        late = [Wire(cluster.node(victim)["client"], WAIT_S) for _ in range(8)]
        for wire in late:
            wire.send(command("GET", key))
        at_pause = history.written
        wait_until(lambda: history.written > at_pause + 20, "another leader takes writes")
        minimum = history.written
        cluster.do("resume", victim)
        for wire in late:
            with wire:
                answer = wire.line()
                if answer.startswith(b"$"):
                    assert int(wire.line()) >= minimum
                else:
                    assert answer.startswith((b"-MOVED", b"-CLUSTERDOWN", b"-TRYAGAIN"))
        at_resume = history.written
        wait_until(lambda: history.written > at_resume + 20, "the register is written")
        history.stop()
        assert history.complaints == []
        assert int(client.get(key)) >= history.written
    writer.wait_more()
    writer.check()


class History:
    """One client counts a register up; others read it, by routing and from the first leader.

    A read must return at least the last value acknowledged before it began, and at most the last
    value sent before it ended.
    """

    def __init__(self, cluster: Cluster, leader: str, key: str) -> None:
        self.written = 0
        self.complaints: list[str] = []
        self._begun = 0
        self._key = key
        self._cluster = cluster
        self._stopping = threading.Event()
        self._threads = [
            threading.Thread(target=self._run, args=(work, name), daemon=True)
            for work, name in (
                (self._write, "n1"),
                *((self._read, name) for name in cluster.names()),
                (self._read_at, leader),
            )
        ]

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join(WAIT_S)
            assert not thread.is_alive()

    def _run(self, work, name: str) -> None:
        try:
            work(name)
        except Exception as error:
            self.complaints.append(f"{work.__name__}: {error!r}")

    def _write(self, name: str) -> None:
        with self._cluster.client(name, socket_timeout=3) as client:
            while not self._stopping.is_set():
                self._begun += 1
                try:
                    client.set(self._key, self._begun)
                except RedisError:
                    continue  # the write may be executed; the next value is larger
                self.written = self._begun

    def _read(self, name: str) -> None:
        with self._cluster.client(name, socket_timeout=3) as client:
            while not self._stopping.is_set():
                minimum = self.written
                try:
                    value = client.get(self._key)
                except RedisError:
                    continue
                self._check(minimum, value)

    def _read_at(self, name: str) -> None:
        """Read on one connection to the first leader, without following redirections."""
        with Wire(self._cluster.node(name)["client"], WAIT_S) as wire:
            while not self._stopping.is_set():
                minimum = self.written
                answer = wire.ask("GET", self._key)
                if answer.startswith(b"$"):
                    self._check(minimum, wire.line())

    def _check(self, minimum: int, value) -> None:
        if not minimum <= int(value) <= self._begun:
            self.complaints.append(f"read {value!r}, {minimum}..{self._begun} were possible")


def test_replies_to_writes_at_a_paused_leader_are_true(cluster: Cluster) -> None:
    """The reply to each INCR says whether it was executed, was not, or has an unknown outcome."""
    with cluster.client() as client:
        victim = cluster.wait_for_leader(2)
        key = next(f"count{n}" for n in range(100) if client.keyslot(f"count{n}") >= 8192)
        client.delete(key)
        pid = cluster.node(victim)["pid"]
        cluster.do("pause", victim)
        assert processes.state(pid, cluster.node(victim)["data_dir"]) == "paused"
        wires = [Wire(cluster.node(victim)["client"], WAIT_S) for _ in range(20)]
        for wire in wires:
            wire.send(command("INCR", key))
        wait_until(lambda: cluster.leader(2) != "", "another node leads")
        cluster.do("resume", victim)
        executed = unknown = 0
        for wire in wires:
            with wire:
                answer = wire.line()
                executed += answer.startswith(b":")
                unknown += answer.startswith(b"-TIMEOUT")
                assert answer.startswith(
                    (b":", b"-TIMEOUT", b"-MOVED", b"-CLUSTERDOWN", b"-TRYAGAIN")
                )
        cluster.wait_equal()
        assert executed <= int(client.get(key) or 0) <= executed + unknown
