"""Producers and consumers with blocking pops, and the check that each job arrives once.

No acknowledged job may be lost, whatever fails. A push of unknown outcome is not sent again, so
a job may come twice only if the node that delivered it failed just then, and never from a stream.
"""

from __future__ import annotations

import select
import socket
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from tests.chaos.clients import BACK_OFF_S, REFUSED_S, UNKNOWN, Client, Words, group_of
from tests.cli.local import WAIT_S
from tests.sim.commands import Refusal, Reply

PUSH_INTERVAL_S = 0.015
"""The pause of a producer. Consumers are faster, so they are blocked most of the time."""
CREATE_GROUP = b"redis.pcall('xgroup', 'create', KEYS[1], 'group', 0, 'mkstream')"
READ_GROUP = [b"XREADGROUP", b"GROUP", b"group", b"consumer"]
SHOWN_JOBS = 10
CONFIRM_S = 3.0
"""How long a node on a busy machine may need to confirm a reply."""


class Delivery(NamedTuple):
    job: bytes
    consumer: str
    node: str
    """The address of the node that has sent it."""
    at_s: float


class Outage(NamedTuple):
    """A fault, with the addresses of the nodes that it may have kept from confirming a reply."""

    nodes: frozenset[str]
    began_s: float
    ended_s: float

    def explains(self, delivery: Delivery) -> bool:
        in_time = self.began_s - CONFIRM_S <= delivery.at_s <= self.ended_s
        return in_time and delivery.node in self.nodes


@dataclass(slots=True)
class Ledger:
    """The jobs of one queue, as its clients know them. Threads only append to these lists."""

    sent: list[bytes] = field(default_factory=list)
    pushed: list[bytes] = field(default_factory=list)
    """The sent jobs whose push was acknowledged."""
    deliveries: list[Delivery] = field(default_factory=list)
    removed: list[bytes] = field(default_factory=list)
    """The delivered jobs whose removal was answered."""
    absent: list[bytes] = field(default_factory=list)
    """Those of them that were not there."""

    @property
    def delivered(self) -> list[bytes]:
        return [it.job for it in self.deliveries]

    def repeats(self, kept: list[bytes]) -> Counter[bytes]:
        """Return how often each job has come back, if the queue has these jobs at the end."""
        copies = Counter(self.delivered) | Counter([*self.removed, *kept])
        return copies - Counter(copies.keys())

    def violations(self, kept: list[bytes], outages: Sequence[Outage] = ()) -> list[str]:
        """Return what is wrong. An outage excuses one repeat for each consumer at its nodes."""
        repeats, used = self.repeats(kept), set()
        unexcused = repeats.copy()
        for delivery in self.deliveries:
            for outage in outages if unexcused[delivery.job] else ():
                if outage.explains(delivery) and (outage, delivery.consumer) not in used:
                    used.add((outage, delivery.consumer))
                    unexcused[delivery.job] -= 1
                    break
        wrong = {
            "lost": set(self.pushed) - set(self.delivered) - set(kept),
            "twice": set(+unexcused) | repeated(kept),
            "gone before their removal": set(self.absent) - set(repeats),
            "never sent": {*self.delivered, *kept} - set(self.sent),
        }
        return [
            f"{len(jobs)} jobs {what}: {sorted(jobs)[:SHOWN_JOBS]}"
            for what, jobs in wrong.items()
            if jobs
        ]


def repeated(jobs: list[bytes]) -> set[bytes]:
    return {job for job, count in Counter(jobs).items() if count > 1}


class ListQueue:
    """A list with BRPOP. Other kinds of queues change its commands."""

    name = "BRPOP"
    """Also the hash tag of its keys."""
    returns_jobs = True
    """Whether a job comes back if its node does not confirm the reply."""

    def __init__(self) -> None:
        self.ledger = Ledger()
        self.key = f"{{{self.name}}}jobs".encode()

    def create(self) -> list[Words]:
        """Return the commands that a consumer sends first; they may be repeated."""
        return []

    def push(self, job: bytes) -> Words:
        return [b"LPUSH", self.key, job]

    def pop(self, timeout_s: float) -> Words:
        return [b"BRPOP", self.key, b"%g" % timeout_s]

    def delivery(self, reply: Any) -> tuple[bytes, Words | None]:
        """Return the job in the reply to a pop, and the command that removes it, if any must."""
        return reply[1], None

    def kept(self, ask: Callable[[list[Words]], Any]) -> list[bytes]:
        """Return the jobs that wait, or are delivered and not removed."""
        return list(ask([[b"LRANGE", self.key, b"0", b"-1"]]))


class MovingQueue(ListQueue):
    """A list from which BLMOVE takes each job to a list of active ones."""

    name = "BLMOVE"
    active = b"{BLMOVE}active"

    def pop(self, timeout_s: float) -> Words:
        return [b"BLMOVE", self.key, self.active, b"RIGHT", b"LEFT", b"%g" % timeout_s]

    def delivery(self, reply: Any) -> tuple[bytes, Words | None]:
        return reply, [b"LREM", self.active, b"0", reply]

    def kept(self, ask: Callable[[list[Words]], Any]) -> list[bytes]:
        reads = [[b"LRANGE", key, b"0", b"-1"] for key in (self.key, self.active)]
        waiting, active = ask([[b"MULTI"], *reads, [b"EXEC"]])
        delivered = set(self.ledger.delivered)  # nobody would ever do another active job
        return [*waiting, *(job for job in active if job in delivered)]


class StreamQueue(ListQueue):
    """A stream with a consumer group."""

    name = "XREADGROUP"
    returns_jobs = False

    def create(self) -> list[Words]:
        return [[b"EVAL", CREATE_GROUP, b"1", self.key]]

    def push(self, job: bytes) -> Words:
        return [b"XADD", self.key, b"*", b"job", job]

    def pop(self, timeout_s: float) -> Words:
        options = [b"COUNT", b"1", b"BLOCK", b"%d" % (timeout_s * 1000)]
        return [*READ_GROUP, *options, b"STREAMS", self.key, b">"]

    def delivery(self, reply: Any) -> tuple[bytes, Words | None]:
        [(_, [(entry_id, (_, job))])] = reply
        return job, [b"XACK", self.key, b"group", entry_id]

    def kept(self, ask: Callable[[list[Words]], Any]) -> list[bytes]:
        # The first read makes all waiting entries pending.
        reads = [[*READ_GROUP, b"STREAMS", self.key, start] for start in (b">", b"0")]
        _, [(_, pending)] = ask([[b"MULTI"], *reads, [b"EXEC"]])
        return [job for _, (_, job) in pending]


KINDS = (ListQueue, MovingQueue, StreamQueue)


class QueueClient(Client):
    """A client of the queues of a run."""

    def request(self, queue: ListQueue, commands: list[Words]) -> Reply:
        """Send commands until they are not refused. Return the last reply.

        That is a Refusal if the outcome is unknown, or if the run ends.
        """
        give_up_s = time.monotonic() + REFUSED_S
        while isinstance(reply := self.ask(queue.name, commands), Refusal):
            if reply.startswith(UNKNOWN[1:]) or self.stopping.wait(BACK_OFF_S):
                return reply
            self.refused += 1
            assert time.monotonic() < give_up_s, f"{commands} are refused for too long"
        self.answered[group_of(queue.name)] += 1
        return reply

    def insist(self, queue: ListQueue, commands: list[Words]) -> Reply:
        """Send commands that may be repeated, until they are answered or the run ends."""
        give_up_s = time.monotonic() + REFUSED_S
        while isinstance(reply := self.request(queue, commands), Refusal):
            if self.stopping.wait(BACK_OFF_S):
                break
            assert time.monotonic() < give_up_s, f"{commands} get no reply for too long"
        return reply


class Producer(QueueClient):
    """A client that pushes jobs to all queues."""

    def _work(self) -> None:
        while not self.stopping.wait(PUSH_INTERVAL_S):
            queue, job = self._chance.choice(self._load.queues), self._value()
            queue.ledger.sent.append(job)
            if not isinstance(self.request(queue, [queue.push(job)]), Refusal):
                queue.ledger.pushed.append(job)


class Consumer(QueueClient):
    """A client that takes the jobs of one queue. Two clients in a row have the same queue."""

    def _work(self) -> None:
        queue = self._load.queues[self._number // 2 % len(KINDS)]
        for words in queue.create():
            self.insist(queue, [words])
        while not self.stopping.is_set():
            self.take(queue)

    def take(self, queue: ListQueue) -> None:
        """Wait for a job, and remove it."""
        reply = self.request(queue, [queue.pop(self._answer_s / 2)])
        if reply is None or isinstance(reply, Refusal):
            return
        job, removal = queue.delivery(reply)
        node = self._leaders[group_of(queue.name)]
        queue.ledger.deliveries.append(Delivery(job, self.name, node, time.monotonic()))
        count = self.request(queue, [removal]) if removal else 1
        if not isinstance(count, Refusal):
            assert count in (0, 1), f"{queue.name} has {job!r} {count!r} times after its delivery"
            queue.ledger.removed.append(job)
            if not count:
                queue.ledger.absent.append(job)

    def _replies(self, where: str, count: int) -> list[Reply]:
        """Hang up if there is no reply in time, but still take one that the node has sent."""
        wire, _ = self._connections[where]
        if select.select([wire.socket], [], [], self._answer_s)[0]:
            return super()._replies(where, count)
        wire.socket.shutdown(socket.SHUT_WR)
        wire.socket.settimeout(WAIT_S)
        replies = super()._replies(where, count)
        self._connections.pop(where)[0].close()
        return replies


QUEUE_CLIENTS = (Producer, Producer, *2 * len(KINDS) * [Consumer])
