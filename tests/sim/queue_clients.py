"""A producer, and workers that block on lists, a sorted set and a stream."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any

from tests.linear.collection_model import Command, Error
from tests.sim.callers import Call, Caller, Form
from tests.sim.check_queues import check_elements, check_stream
from tests.sim.check_state import Violation
from tests.sim.clients import Histories
from tests.sim.portable_random import PortableRandom

PRODUCER_PAUSE_US = (10_000, 600_000)
WORKER_PAUSE_US = (1_000, 150_000)
TIMEOUTS_MS = (200, 5000, 5000)
WORKERS = 2
"""Of each queue."""
ACKNOWLEDGED = 0.8
"""The share of a stream's entries that its workers acknowledge."""
LAST = (
    "LRANGE <popped> 0 -1",
    "LRANGE <moved> 0 -1",
    "LRANGE <done> 0 -1",
    "ZRANGE <ranked> 0 -1",
    "XRANGE <stream> - +",
    "XPENDING <stream> workers - + 10000",
)
"""What is read at the end."""


@dataclass(slots=True)
class Queue:
    """A key, its commands, and all calls of them."""

    key: bytes
    push: str
    pop: str
    pushes: list[Call] = field(default_factory=list)
    pops: list[Call] = field(default_factory=list)
    workers: list[Caller] = field(default_factory=list)


class QueueClients:
    """The clients of four queues in the bucket of a key."""

    def __init__(self, histories: Histories, tag: bytes, number: int, rng: PortableRandom) -> None:
        """Make the clients from `number` on."""
        self._world = world = histories.world
        self._rng = rng
        self._tag = b"{%b}" % tag
        self.prefix = self._tag + b"queue."
        """That of all their keys."""
        self.queues = [
            Queue(self.prefix + b"popped", "RPUSH <popped> {job}", "BLPOP <popped> {s}"),
            Queue(self.prefix + b"moved", "LPUSH <moved> {job}", "BRPOPLPUSH <moved> <done> {s}"),
            Queue(self.prefix + b"ranked", "ZADD <ranked> 0 {job}", "BZPOPMIN <ranked> {s}"),
            Queue(
                self.prefix + b"stream",
                "XADD <stream> * field {job}",
                "XREADGROUP GROUP workers worker COUNT 1 BLOCK {ms} STREAMS <stream> >",
            ),
        ]
        numbers = count(number)
        self.producer = Caller(world, histories, next(numbers), rng)
        for queue in self.queues:
            queue.workers = [Caller(world, histories, next(numbers), rng) for _ in range(WORKERS)]
        self._jobs = count()
        self._acknowledgements: list[Call] = []
        self._creation = self._call("XGROUP CREATE <stream> workers 0 MKSTREAM")
        self._last: Call | None = None
        self.producing = self.working = True

    def start(self) -> None:
        """Let the clients send while they are `producing` and `working`."""
        self._produce()
        for queue in self.queues:
            for worker in queue.workers:
                self._work(queue, worker)

    def finish(self) -> bool:
        """Try to read what is left once the workers have ended; return whether that is done."""
        callers = [self.producer, *(it for queue in self.queues for it in queue.workers)]
        for caller in callers:
            caller.look()
        if self._last is not None and self._last.known:
            return True
        if not any(caller.waiting for caller in callers):
            self._last = Call.of([self._command(form) for form in LAST], Form.TRANSACTION)
            self.producer.call(self._tag, [self._last])
        return False

    def check(self) -> None:
        """Raise Violation unless each job is accounted for."""
        assert self._last is not None, "`finish` comes first"
        popped, moved, ranked, stream = self.queues
        left_popped, left_moved, done, left_ranked, entries, pending = self._last.result
        for queue, left in ((popped, left_popped), (ranked, left_ranked)):
            taken = [reply[1] for reply in _replies(queue.pops)]
            unknown = sum(not (call.known or call.refused) for call in queue.pops)
            check_elements(queue.pushes, taken + left, unknown)
        check_elements(moved.pushes, left_moved + done, 0)
        if Counter(_replies(moved.pops)) - Counter(done):
            raise Violation(f"jobs: workers have moved {_replies(moved.pops)}, but only {done}")
        check_elements(stream.pushes, [fields[1] for _, fields in entries], 0)
        delivered = [reply[0][1][0][0] for reply in _replies(stream.pops)]
        check_stream(stream.pushes, delivered, self._acknowledgements, entries, pending)

    def _command(self, form: str, **words: object) -> Command:
        text = form.format(**words).encode()
        return tuple(it.replace(b"<", self.prefix).rstrip(b">") or it for it in text.split())

    def _call(self, form: str, **words: object) -> Call:
        return Call.of([self._command(form, **words)])

    def _produce(self) -> None:
        rng, producer = self._rng, self.producer
        producer.look()
        if producer.waiting:
            pass
        elif not self._creation.known:
            self._creation = Call.of(self._creation.commands)
            producer.call(self._tag, [self._creation])
        elif self.producing:
            queues = [rng.choice(self.queues) for _ in range(rng.choice((1, 3, 6)))]
            producer.call(self._tag, [self._push(queue) for queue in queues])
        if self.working:
            self._world.later(rng.within(PRODUCER_PAUSE_US), 0, self._produce)

    def _push(self, queue: Queue) -> Call:
        call = self._call(queue.push, job=f"job{next(self._jobs)}-of-some-length")
        call.form = self._rng.choice((*Form, Form.ALONE, Form.ALONE))
        queue.pushes.append(call)
        return call

    def _work(self, queue: Queue, worker: Caller) -> None:
        if not self.working:
            worker.leave("at the end")
            return
        rng = self._rng
        worker.look()
        if self.producing and rng.random() < 0.005:
            worker.leave("by chance")
        if not worker.waiting:
            timeout_ms = rng.choice(TIMEOUTS_MS)
            call = self._call(queue.pop, s=timeout_ms / 1000, ms=timeout_ms)
            if queue is self.queues[-1]:
                call.on_executed = partial(self._acknowledge, worker)
            queue.pops.append(call)
            worker.call(self._tag, [call])
        self._world.later(rng.within(WORKER_PAUSE_US), 0, self._work, queue, worker)

    def _acknowledge(self, worker: Caller, pop: Call) -> None:
        for reply in _replies([pop]):
            if self.producing and self._rng.random() < ACKNOWLEDGED:
                call = self._call("XACK <stream> workers {id}", id=reply[0][1][0][0].decode())
                self._acknowledgements.append(call)
                self._world.later(0, 0, worker.call, self._tag, [call])


def _replies(pops: list[Call]) -> list[Any]:
    """Return the replies that have an element."""
    replies = (call.result[0] for call in pops if call.known)
    return [reply for reply in replies if reply is not None and reply != Error(b"NOGROUP")]
