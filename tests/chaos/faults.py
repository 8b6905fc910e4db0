"""The faults. Each is a context: entering it breaks something, leaving it repairs that.

Each also proves that it happened. Otherwise it raises an AssertionError, and the run is invalid.
"""

from __future__ import annotations

import shutil
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from itertools import permutations
from math import inf
from random import Random

from eraft import limits
from eraft.tools.cluster_client import admin
from eraft.tools.supervisor.lifecycle.member_changes import Members
from tests.chaos.cluster import CLIENTS, ChaosCluster, ChaosNode
from tests.chaos.fill import VALUE_BYTES, fill
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.damage import bad_syncs, durable_byte, flipped, tear

LEFT_BEHIND_BYTES = 24 * limits.MIB


@dataclass(slots=True)
class Target:
    """What a fault hits: the cluster, and in it a victim, often a leader."""

    cluster: ChaosCluster
    victim: ChaosNode
    rng: Random

    @property
    def others(self) -> list[ChaosNode]:
        return [node for node in self.cluster.nodes if node is not self.victim]

    @property
    def names(self) -> list[str]:
        return [node.name for node in self.cluster.nodes]


Fault = Callable[[Target], AbstractContextManager[None]]


# Processes


@contextmanager
def kill(target: Target) -> Iterator[None]:
    """Kill the node by SIGKILL; the page cache survives."""
    target.victim.kill()
    yield
    target.victim.start()


@contextmanager
def stop(target: Target) -> Iterator[None]:
    """Stop the node by SIGTERM: it hands over its leaderships and ends."""
    assert target.victim.stop(signal.SIGTERM) == 0
    yield
    target.victim.start()


@contextmanager
def kill_all(target: Target) -> Iterator[None]:
    """Kill all nodes at once by SIGKILL."""
    for node in target.cluster.nodes:
        node.send(signal.SIGKILL)
    for node in target.cluster.nodes:
        node.kill()
    yield
    target.cluster.start()


@contextmanager
def pause(target: Target) -> Iterator[None]:
    """Pause the node by SIGSTOP. The kernel still acknowledges data that arrives."""
    target.victim.send(signal.SIGSTOP)
    wait_until(lambda: target.victim.paused, "the node is paused")
    try:
        yield
        assert target.victim.paused
    finally:
        target.victim.send(signal.SIGCONT)


@contextmanager
def sleep_and_wake_alone(target: Target) -> Iterator[None]:
    """Pause the node until others lead its groups, and wake it cut off from the other nodes.

    Until it notices that, it believes that it still leads, and clients send it requests.
    """
    victim, cluster = target.victim, target.cluster
    led = [gid for gid, group in victim.groups().items() if group["serving"]]

    def is_settled(gid: int) -> bool:
        """A group that was leaving may be gone instead."""
        is_gone = not any(gid in node.groups() for node in target.others if node.running)
        return is_gone or cluster.leader(gid) is not None

    with cut_off(target):
        with pause(target):
            wait_until(lambda: all(map(is_settled, led)), "its groups have new leaders")
        yield


# Disks


@contextmanager
def power_cut(target: Target) -> Iterator[None]:
    """Cut the power of one node: it loses all data that it had not synced."""
    target.victim.power_off()
    yield
    target.victim.start()


@contextmanager
def power_cut_all(target: Target) -> Iterator[None]:
    """Cut the power of all nodes at once."""
    for node in target.cluster.nodes:
        node.send(signal.SIGSTOP)
    for node in target.cluster.nodes:
        node.power_off()
    yield
    target.cluster.start()


@contextmanager
def full_disk(target: Target) -> Iterator[None]:
    """Fill a disk, completely or except for 4 MiB, and make room again later."""
    with _full([target.victim], target.rng):
        yield


@contextmanager
def two_full_disks(target: Target) -> Iterator[None]:
    """Fill the disks of a majority."""
    with _full([target.victim, target.rng.choice(target.others)], target.rng):
        yield


@contextmanager
def _full(nodes: list[ChaosNode], rng: Random) -> Iterator[None]:
    try:
        for node in nodes:
            node.disk.fill(rng.choice((0, 0, 4 * limits.MIB)))
        for node in nodes:
            wait_until(
                lambda node=node: refuses_writes(node) or not node.running, "the disk is full"
            )
        yield
    finally:
        for node in nodes:
            node.disk.empty()
    for node in nodes:
        if not node.running:
            node.start()
        wait_until(lambda node=node: not refuses_writes(node), "the node takes writes again")


def refuses_writes(node: ChaosNode) -> bool:
    try:
        return admin.ask(node.admin, "STATUS", answer_s=1.0)["refuses_writes"] is not None
    except (admin.Unreachable, admin.Refused):
        return False


@contextmanager
def failing_sync(target: Target) -> Iterator[None]:
    """Let the next fdatasync of the node fail with EIO. The node must stop; it is started again."""
    victim = target.victim
    assert victim.process is not None
    said = len(victim.text())
    with bad_syncs(victim.process.pid, "error=EIO"):
        wait_until(lambda: not victim.running, "the node stops")
    assert victim.process.wait() == 1
    assert "fsync is not retried" in victim.text()[said:]
    yield
    victim.start()


@contextmanager
def torn_tail(target: Target) -> Iterator[None]:
    """Kill the node and leave half of a new record, which was never acknowledged, in its log."""
    victim = target.victim
    victim.kill()
    said = len(victim.text())
    name = tear(victim.path)
    yield
    victim.start()
    assert f"{name}: a torn tail of " in victim.text()[said:]


@contextmanager
def flipped_bit(target: Target) -> Iterator[None]:
    """Flip a bit of the log: the node is quarantined until the bit is restored."""
    victim = target.victim
    victim.kill()
    with flipped(*durable_byte(victim.path, target.rng)):
        victim.start()
        assert admin.ask(victim.admin, "STATUS")["quarantined"]
        yield
        assert admin.ask(victim.admin, "STATUS")["quarantined"]
        victim.kill()
    victim.start()


@contextmanager
def wipe(target: Target) -> Iterator[None]:
    """Replace the node's directory by an empty one: the other nodes refuse it until it is back."""
    victim = target.victim
    victim.kill()
    kept = victim.path.with_name("kept")
    victim.path.rename(kept)
    said = len(victim.text())
    victim.format(victim.node_id, {node.node_id: node.peer for node in target.cluster.nodes})
    victim.start()
    victim.wait_text(f"node {victim.node_id} comes with another store", said)
    yield
    victim.end()
    shutil.rmtree(victim.path)
    kept.rename(victim.path)
    victim.start()


@contextmanager
def left_behind(target: Target) -> Iterator[None]:
    """Keep the node down until the logs no longer have all that it lacks: it needs snapshots."""
    victim = target.victim
    victim.kill()
    said = len(victim.text())
    addresses = [node.client for node in target.others]
    fill(addresses, LEFT_BEHIND_BYTES // VALUE_BYTES, mode=target.cluster.mode)
    # After a full disk, a node keeps its log until it can flush.
    wait_until(lambda: _longest_logs_bytes(target.others) < LEFT_BEHIND_BYTES, "the logs are cut")
    yield
    victim.start()
    victim.wait_text(": receiving a snapshot as of entry ", said)


def _longest_logs_bytes(nodes: list[ChaosNode]) -> float:
    """Return the sum, over all groups, of the longest log that one of these nodes has."""
    reports = [node.groups() for node in nodes]
    if not all(reports):
        return inf
    gids = {gid for report in reports for gid in report}
    return sum(max(it[gid]["log_size_bytes"] for it in reports if gid in it) for gid in gids)


@contextmanager
def replace(target: Target) -> Iterator[None]:
    """Delete the node's directory, and replace the node by a new one, as an operator would."""
    victim, nodes = target.victim, target.cluster.nodes
    old_id = victim.node_id
    victim.kill()
    shutil.rmtree(victim.path)
    yield
    victim.node_id = max(node.node_id for node in nodes) + 1
    victim.format(victim.node_id, {node.node_id: node.peer for node in target.others})
    victim.start()
    members = Members({node.node_id: node.admin for node in nodes}, lambda _: None, WAIT_S)
    members.wait_registered(victim.node_id)
    members.move(old_id, lambda *_: victim.node_id)
    members.forget(old_id)
    assert {group["role"] for group in victim.groups().values()} <= {"follower", "leader"}


# The network


@contextmanager
def _cut(target: Target, pairs: list[tuple[str, str]]) -> Iterator[None]:
    network = target.cluster.network
    before = network.dropped()
    network.cut(pairs)
    try:
        yield
        wait_until(lambda: network.dropped() > before, "packets are dropped")
    finally:
        network.heal()


def mute(target: Target) -> AbstractContextManager[None]:
    """Drop all packets from the node to the other nodes."""
    return _cut(target, [(target.victim.name, other.name) for other in target.others])


def deaf(target: Target) -> AbstractContextManager[None]:
    """Drop all packets from the other nodes to the node."""
    return _cut(target, [(other.name, target.victim.name) for other in target.others])


def cut_off(target: Target) -> AbstractContextManager[None]:
    """Drop all packets between the node and the other nodes. Clients still reach all nodes."""
    return _cut(target, both_ways(target.victim.name, [other.name for other in target.others]))


def cut_all(target: Target) -> AbstractContextManager[None]:
    """Drop all packets between any two nodes. Clients still reach all nodes."""
    return _cut(target, [*permutations(target.names, 2)])


def away(target: Target) -> AbstractContextManager[None]:
    """Drop all packets from and to the node, those of clients too."""
    others = [*(other.name for other in target.others), CLIENTS]
    return _cut(target, both_ways(target.victim.name, others))


def one_link(target: Target) -> AbstractContextManager[None]:
    """Drop all packets from the node to one other node."""
    return _cut(target, [(target.victim.name, target.rng.choice(target.others).name)])


def answers_lost(target: Target) -> AbstractContextManager[None]:
    """Drop all packets from the node to clients: commands arrive, but no replies come back."""
    return _cut(target, [(target.victim.name, CLIENTS)])


def both_ways(name: str, others: list[str]) -> list[tuple[str, str]]:
    return [pair for other in others for pair in ((name, other), (other, name))]


CUTS: list[Fault] = [mute, deaf, cut_off, away, one_link, answers_lost]
ALL: list[Fault] = [
    kill,
    kill_all,
    stop,
    pause,
    sleep_and_wake_alone,
    power_cut,
    power_cut_all,
    full_disk,
    two_full_disks,
    failing_sync,
    torn_tail,
    flipped_bit,
    wipe,
    left_behind,
    replace,
    *CUTS,
]
WITH_CUTS: list[Fault] = [kill, kill_all, stop, pause, power_cut, power_cut_all, full_disk]


def failed_nodes(fault: Fault, target: Target, *, is_alone: bool = True) -> list[str]:
    """Return the client addresses of the nodes that a fault may keep from confirming a reply."""
    if fault is answers_lost or (fault is stop and is_alone):
        return []
    hits_others = fault in (kill_all, power_cut_all, two_full_disks, one_link)
    return [node.client for node in (target.cluster.nodes if hits_others else [target.victim])]
