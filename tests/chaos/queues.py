"""Producers and consumers with blocking pops, and the check that each job arrives once.

A push of unknown outcome is not sent again, so no job may ever be delivered twice. Only a BRPOP of
unknown outcome may lose one: BLMOVE and a consumer group keep a job until it is confirmed.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from tests.chaos.clients import BACK_OFF_S, REFUSED_S, UNKNOWN, Client, Words, group_of
from tests.sim.commands import Refusal, Reply

PUSH_INTERVAL_S = 0.015
"""The pause of a producer. Consumers are faster, so they are blocked most of the time."""
CREATE_GROUP = b"redis.pcall('xgroup', 'create', KEYS[1], 'group', 0, 'mkstream')"
READ_GROUP = [b"XREADGROUP", b"GROUP", b"group", b"consumer"]
SHOWN_JOBS = 10


@dataclass(slots=True)
class Ledger:
    """The jobs of one queue, as its clients know them. Threads only append to these lists."""

    sent: list[bytes] = field(default_factory=list)
    pushed: list[bytes] = field(default_factory=list)
    """The sent jobs whose push was acknowledged."""
    delivered: list[bytes] = field(default_factory=list)
    removed: list[bytes] = field(default_factory=list)
    """The delivered jobs whose removal was acknowledged."""
    unknown_pops: list[float] = field(default_factory=list)
    """The times of pops that may have removed a job without delivering it."""

    def violations(self, kept: list[bytes]) -> list[str]:
        """Return what is wrong, if the queue has these jobs at the end."""
        missing = set(self.pushed) - set(self.delivered) - set(kept)
        wrong = {
            "lost": missing if len(missing) > len(self.unknown_pops) else set(),
            "delivered twice": repeated(self.delivered),
            "kept twice, or after their removal": repeated([*kept, *set(self.removed)]),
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
    pop_removes = True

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
    pop_removes = False
    active = b"{BLMOVE}active"

    def pop(self, timeout_s: float) -> Words:
        return [b"BLMOVE", self.key, self.active, b"RIGHT", b"LEFT", b"%g" % timeout_s]

    def delivery(self, reply: Any) -> tuple[bytes, Words | None]:
        return reply, [b"LREM", self.active, b"0", reply]

    def kept(self, ask: Callable[[list[Words]], Any]) -> list[bytes]:
        reads = [[b"LRANGE", key, b"0", b"-1"] for key in (self.key, self.active)]
        waiting, active = ask([[b"MULTI"], *reads, [b"EXEC"]])
        return [*waiting, *active]


class StreamQueue(ListQueue):
    """A stream with a consumer group."""

    name = "XREADGROUP"
    pop_removes = False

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
        if isinstance(reply, Refusal):
            if queue.pop_removes and reply.startswith(UNKNOWN[1:]):
                queue.ledger.unknown_pops.append(time.monotonic())
        elif reply is not None:
            job, removal = queue.delivery(reply)
            queue.ledger.delivered.append(job)
            count = self.request(queue, [removal]) if removal else 1
            if not isinstance(count, Refusal):
                assert count == 1, f"{queue.name} has {job!r} {count!r} times after its delivery"
                queue.ledger.removed.append(job)


QUEUE_CLIENTS = (Producer, Producer, *2 * len(KINDS) * [Consumer])
