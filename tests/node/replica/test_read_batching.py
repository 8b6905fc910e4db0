"""Batching of reads: all that arrive before a read index is requested share it."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from eraft import limits
from eraft.errors import NotLeader
from eraft.node.replica.read_queue import ReadQueue
from eraft.node.replica.read_request import LoneRead
from eraft.node.turn import Turn
from eraft.raft.rules import ReplicaRules


class Raft(ReplicaRules):
    """Counts the requests for a read index."""

    def __init__(self) -> None:
        self.asked = self.hurried = 0
        self.leaderless = False
        self._leadership, self.commit = None, 0  # it has no lease

    def read_index(self) -> int:
        if self.leaderless:
            raise NotLeader("it follows")
        self.asked += 1
        return self.asked

    def hurry_reads(self) -> None:
        self.hurried += 1


class Replica:
    """A replica that leads, and the reads that it has served."""

    leading = True

    def __init__(self) -> None:
        self.gid = 7
        self.turn = Turn(0, 100.0)
        self.turn.answer_s = 2.0
        self.raft = Raft()
        self.served: list[Any] = []
        self.rerouted: list[str] = []
        self.reads = ReadQueue(self)

    def serve_reads(self, reads: list[Any]) -> None:
        self.served.append(reads)

    def serve_read(self, read: Any) -> None:
        self.served.append(read)

    def come(self, name: str, barrier: int = 0) -> None:
        read = SimpleNamespace(
            name=name, barrier=barrier, deadline_s=101.5, reroute=lambda: self.rerouted.append(name)
        )
        self.reads.collecting.append(read)
        if len(self.reads.collecting) == 1:
            self.reads.on_first()

    def names(self) -> list[list[str]]:
        return [[read.name for read in reads] for reads in self.served]


@pytest.fixture
def replica() -> Replica:
    return Replica()


def test_reads_that_come_while_others_ask_share_the_next_position(replica: Replica) -> None:
    reads, turn = replica.reads, replica.turn
    replica.come("a")
    assert turn.to_drain == {7: replica}
    reads.ask(led=True)
    turn.to_drain.clear()
    replica.come("b")
    replica.come("c")
    assert (turn.to_drain, turn.lingering) == ({}, {7: replica})
    assert turn.linger_until_s == 100.0 + limits.BATCH_LINGER_S
    reads.ask(led=True)
    assert (replica.raft.asked, replica.raft.hurried) == (1, 0)
    reads.on_read_index(1, 0)
    reads.serve_applied(0)
    assert replica.names() == [["a"]]
    waits = replica.turn.timings.reads
    assert (waits.sum_s, sum(waits.counts)) == (0.5, 1)
    assert turn.to_drain == {7: replica}
    reads.ask(led=True)
    reads.on_read_index(2, 0)
    reads.serve_applied(0)
    assert replica.names() == [["a"], ["b", "c"]]


def test_reads_behind_a_barrier_keep_their_order_when_several_entries_are_applied(replica) -> None:
    reads = replica.reads
    for read_id, name, index in (1, "first", 58), (2, "second", 59):
        replica.come(name, barrier=60)
        reads.ask(led=True)
        reads.on_read_index(read_id, index)
        reads.serve_applied(58)
    assert not any(replica.names())
    reads.serve_applied(60)
    assert [it for it in replica.names() if it] == [["first"], ["second"]]


def test_on_a_slow_network_reads_do_not_wait_for_earlier_ones(replica: Replica) -> None:
    replica.come("a")
    replica.reads.ask(led=True)
    replica.come("b")
    replica.turn.now_s += limits.BATCH_LINGER_S
    replica.reads.ask(led=True)
    assert (replica.raft.asked, replica.raft.hurried) == (2, 1)


def test_reads_are_served_in_the_order_of_their_positions(replica: Replica) -> None:
    for name, index in (("a", 5), ("b", 3), ("c", 5), ("d", 4)):
        read = SimpleNamespace(name=name, deadline_s=101.5)
        replica.reads.confirm(index, [read])
    replica.reads.serve_applied(2)
    assert replica.names() == []
    replica.reads.serve_applied(4)
    assert replica.names() == [["b"], ["d"]]
    replica.reads.serve_applied(5)
    assert replica.names() == [["b"], ["d"], ["a"], ["c"]]
    assert not replica.reads.confirmed


@pytest.mark.parametrize(("led", "leaderless"), [(False, False), (True, True)])
def test_reads_go_to_others_if_this_replica_cannot_ask(
    replica: Replica, led: bool, leaderless: bool
) -> None:
    replica.come("a")
    replica.raft.leaderless = leaderless
    replica.reads.ask(led)
    assert replica.rerouted == ["a"]
    assert not replica.raft.asked


@pytest.mark.parametrize("large", [False, True])
def test_deferred_reads_are_served_too(replica: Replica, large: bool) -> None:
    read = LoneRead(replica.turn)
    read.reads_large = large
    replica.reads.deferred.add(read)
    replica.reads.serve_applied(0)
    assert replica.served == [read]
    assert not replica.reads.deferred
