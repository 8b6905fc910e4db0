"""A producer, and workers that block on lists, a sorted set and a stream, or poll."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from math import inf
from typing import Any

from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.tickets.records import State, Ticket
from tests.linear.collection_model import Command, Error
from tests.sim.callers import Call, Caller, Form
from tests.sim.check_queues import Jobs, check_elements, check_stream
from tests.sim.check_tickets import has_jobs, stored_tickets
from tests.sim.clients import Histories
from tests.sim.portable_random import PortableRandom
from tests.sim.workers import Pop, Worker

PRODUCER_PAUSE_US = (10_000, 600_000)
WORKER_PAUSE_US = (1_000, 150_000)
POLL_PAUSE_US = (10_000, 400_000)
TIMEOUTS_MS = (0, 200, 5000)
HANG_UP_SHARE = 0.005
"""Of the moments at which a worker looks at its connection."""
AIMED_HANG_UP_SHARE = 0.1
"""Of the pushes: a blocked worker hangs up while the job is on its way."""
HANG_UP_US = (0, 30_000)
KEEPS_SHARE = 0.3
"""Of the scripts and transactions that push to a list: they also pop from it."""
ACKNOWLEDGED = 0.8
"""The share of a stream's entries that its workers acknowledge."""
NOTES = {"popped": "SET <note> 1", "ranked": "SET <note> 1", "scheduled": "RPUSH <due> 1"}
"""By queue: the command that its workers send before they begin a job, or to pass it on."""
LAST = (
    *(
        f"LRANGE <{it}{kept}> 0 -1"
        for it in ("popped", "polled", "moved")
        for kept in ("", ".kept")
    ),
    "LRANGE <done> 0 -1",
    "ZRANGE <ranked> 0 -1",
    "ZRANGE <scheduled> 0 -1",
    "XRANGE <stream> - +",
    "XPENDING <stream> workers - + 10000",
)
"""What is read at the end."""
SCHEDULER = (
    b"local job = redis.call('ZRANGE', KEYS[1], 0, 0)[1] "
    b"if job then redis.call('ZREM', KEYS[1], job) end return job"
)
"""A script like that of Sidekiq's scheduler. In a command, the word SCHEDULER stands for it."""


@dataclass(slots=True)
class Queue:
    """A key, its commands and its workers."""

    name: str
    jobs: Jobs
    push: str
    pops: tuple[str, ...]
    """One for each worker."""
    keep: str = ""
    """A pop for scripts and transactions, which loses nothing with its reply."""
    workers: list[Worker] = field(default_factory=list)

    @property
    def is_polled(self) -> bool:
        """Whether its workers never block. They end with the producer."""
        return self.name in ("polled", "scheduled")


def _queues(redeliver: Redeliver) -> list[Queue]:
    blocking, plain = redeliver is not Redeliver.NEVER, redeliver is Redeliver.ALL
    scheduled = Queue(
        "scheduled", Jobs(plain), "ZADD <scheduled> 0 {job}", ("EVAL SCHEDULER 1 <scheduled>",) * 2
    )
    return [
        Queue(
            "popped",
            Jobs(blocking),
            "RPUSH <popped> {job}",
            ("BLPOP <popped> {s}", "BLPOP <none> <popped> {s}", "BLMPOP {s} 1 <popped> LEFT"),
            "LMOVE <popped> <popped.kept> LEFT LEFT",
        ),
        Queue(
            "polled",
            Jobs(plain),
            "RPUSH <polled> {job}",
            ("LPOP <polled>",) * 2,
            "LMOVE <polled> <polled.kept> LEFT LEFT",
        ),
        Queue(
            "moved",
            Jobs(blocking),
            "LPUSH <moved> {job}",
            ("BRPOPLPUSH <moved> <done> {s}", "BLMOVE <moved> <done> RIGHT RIGHT {s}"),
            "RPOPLPUSH <moved> <moved.kept>",
        ),
        Queue("ranked", Jobs(blocking), "ZADD <ranked> 0 {job}", ("BZPOPMIN <ranked> {s}",) * 2),
        Queue(
            "stream",
            Jobs(is_covered=False),
            "XADD <stream> * field {job}",
            ("XREADGROUP GROUP workers worker COUNT 1 BLOCK {ms} STREAMS <stream> >",) * 2,
        ),
        *([scheduled] if plain else ()),
    ]


class QueueClients:
    """The clients of the queues in the bucket of the first text."""

    def __init__(
        self, histories: Histories, number: int, rng: PortableRandom, redeliver: Redeliver
    ) -> None:
        """Make the clients from `number` on."""
        self._world = world = histories.world
        self._histories = histories
        self._rng = rng
        self._tag = b"{%b}" % histories.texts[0]
        self._prefix = self._tag + b"queue."
        """That of all their keys."""
        self._bucket = world.bucket_of(self._prefix)
        self._redeliver = redeliver
        self.queues = _queues(redeliver)
        numbers = count(number)
        self._producer = Caller(world, histories, next(numbers), rng)
        for queue in self.queues:
            queue.workers = [Worker(world, histories, next(numbers), rng) for _ in queue.pops]
        self._workers = [it for queue in self.queues for it in queue.workers]
        self._jobs = count()
        self._reads: list[Call] = []
        self._acknowledgements: list[Call] = []
        self._creation = self._call("XGROUP CREATE <stream> workers 0 MKSTREAM")
        self._last: Call | None = None
        self.producing = self.working = True
        self.on_job_sent: Callable[[int], object] = bool
        """Called with each node that sends a job."""
        self.on_push: Callable[[int], object] = bool
        """Called with the node of a blocked worker when a job for it is pushed."""

    def start(self) -> None:
        """Let the clients send while they are `producing` and `working`."""
        self._produce()
        for queue in self.queues:
            for worker, form in zip(queue.workers, queue.pops, strict=True):
                self._work(queue, worker, form)

    def on_outage(self, node_id: int) -> None:
        """Called with a front that is away, and with 0 when it is back."""
        if self._redeliver is Redeliver.NEVER:  # a popped job waits for its second commit
            for worker in self._workers:
                worker.excused_node = node_id

    def on_returned(self, job: bytes) -> None:
        """Called when a ticket puts an element back."""
        for queue in self.queues:
            if job in queue.jobs.pushes:
                self._world.trace(f"{job.decode()} returns to its queue")
                queue.jobs.returns.append((job, self._histories.now()))
                for pop in queue.jobs.pops:
                    if pop.job == job:
                        pop.on_returned()

    # The end

    def are_idle(self) -> bool:
        """Return whether blocked workers have taken all jobs, and just they have tickets."""
        leader = self._leader()
        if leader is None or self._producer.waiting or not self._creation.known:
            return False
        keys = (self._prefix + it.name.encode() for it in self.queues if not it.is_polled)
        if any(has_jobs(leader, self._world.stored(key)) for key in keys):
            return False
        blocked = Counter((it.node_id, State.WAITING) for it in self._workers if it.is_blocked)
        return Counter((it.node, it.state) for it in self._tickets(leader)) == blocked

    def have_left(self) -> bool:
        """Return whether the workers have ended, and their tickets are gone."""
        leader = self._leader()
        has_workers = any(it.waiting for it in self._workers)
        return leader is not None and not has_workers and not self._tickets(leader)

    def _leader(self) -> ShardReplica | None:
        """Return the replica that serves the queues, if it is between two entries."""
        world = self._world
        gid = world.table.owners()[self._bucket]
        if not (node_id := world.leader(gid)):
            return None
        replica = world.nodes[node_id].replicas[gid]
        serves = replica.state_machine.ownership.served[self._bucket]
        return replica if serves and not replica.rows.partial else None

    def _tickets(self, leader: ShardReplica) -> list[Ticket]:
        """Leave out the moves that were not undone: they outlast a dead front by minutes."""
        tickets = (it for it in stored_tickets(leader) if it.state is not State.LASTING)
        return [it for it in tickets if it.bucket == self._bucket]

    def finish(self) -> bool:
        """Try to read what is left once the workers have ended; return whether that is done."""
        self._producer.look()
        if self._last is not None and self._last.known:
            return True
        if not self._producer.waiting:
            self._last = Call.of([self._command(form) for form in LAST], Form.TRANSACTION)
            self._producer.call(self._tag, [self._last])
        return False

    def check(self) -> None:
        """Raise Violation unless each job is accounted for."""
        assert self._last is not None, "`finish` comes first"
        popped, polled, moved, ranked, stream, *scheduled = (it.jobs for it in self.queues)
        *lists, done, left_ranked, left_scheduled, entries, pending = self._last.result
        for jobs, left, kept in zip((popped, polled, moved), lists[::2], lists[1::2], strict=True):
            jobs.check(left + kept, done if jobs is moved else None)
            jobs.check_order(left, kept + done)
        ranked.check(left_ranked)
        for jobs in scheduled:
            jobs.check(left_scheduled)
        check_elements(stream.pushes, [fields[1] for _, fields in entries], 0)
        delivered = [reply[0][1][0][0] for reply in _replies(self._reads)]
        check_stream([*stream.pushes.values()], delivered, self._acknowledgements, entries, pending)

    # The clients

    def _command(self, form: str, **words: object) -> Command:
        text = form.format(**words).encode()
        args = (it.replace(b"<", self._prefix).rstrip(b">") or it for it in text.split())
        return tuple(SCHEDULER if it == b"SCHEDULER" else it for it in args)

    def _call(self, form: str, **words: object) -> Call:
        return Call.of([self._command(form, **words)])

    def _produce(self) -> None:
        rng, producer = self._rng, self._producer
        producer.look()
        if producer.node_id in self._world.paused and rng.random() < 0.3:
            producer.leave("its node does not answer")
        is_ready = not producer.waiting
        if is_ready and not self._creation.known:
            self._creation = Call.of(self._creation.commands)
            producer.call(self._tag, [self._creation])
        if is_ready and self.producing:
            some = rng.sample(self.queues, rng.choice((1, 3)))
            queues = [rng.choice(some) for _ in range(rng.choice((1, 3, 6)))]
            producer.call(self._tag, [self._push(queue) for queue in queues])
        if self.working:
            self._world.later(rng.within(PRODUCER_PAUSE_US), 0, self._produce)

    def _push(self, queue: Queue) -> Call:
        rng, job = self._rng, f"job{next(self._jobs)}-of-some-length"
        call = queue.jobs.pushes[job.encode()] = self._call(queue.push, job=job)
        call.form = rng.choice((*Form, Form.SCRIPT, Form.ALONE))
        if queue.keep and call.form is not Form.ALONE and rng.random() < KEEPS_SHARE:
            call.commands += (self._command(queue.keep),)
        worker = rng.choice(queue.workers)
        if worker.is_blocked:
            self.on_push(worker.node_id)
            if rng.random() < AIMED_HANG_UP_SHARE:
                self._world.later(rng.within(HANG_UP_US), 0, worker.leave, "as a job comes")
        return call

    def _work(self, queue: Queue, worker: Worker, form: str) -> None:
        if not self.working:
            worker.leave("at the end")
            return
        rng = self._rng
        worker.look()
        if self.producing and rng.random() < HANG_UP_SHARE:
            worker.leave("by chance")
        if not worker.waiting and (self.producing or not queue.is_polled):
            timeout_ms = rng.choice(TIMEOUTS_MS)
            call = self._call(form, s=timeout_ms / 1000, ms=timeout_ms)
            self._pop(queue, worker, call, 0 if queue.is_polled else timeout_ms / 1000 or inf)
            worker.is_patient = worker.is_blocked and not timeout_ms
        pause_us = rng.within(POLL_PAUSE_US if queue.is_polled else WORKER_PAUSE_US)
        self._world.later(pause_us, 0, self._work, queue, worker, form)

    def _pop(self, queue: Queue, worker: Worker, call: Call, timeout_s: float) -> None:
        if queue.name == "stream":
            call.on_executed = partial(self._acknowledge, worker)
            self._reads.append(call)
            worker.call(self._tag, [call])
        elif pop := worker.pop(self._tag, call, timeout_s, partial(self._on_sent, queue)):
            queue.jobs.pops.append(pop)
            if queue.jobs.is_covered and queue.name in NOTES:
                call.on_executed = partial(self._note, NOTES[queue.name], worker, pop)

    def _note(self, form: str, worker: Worker, pop: Pop, _: Call) -> None:
        if pop.job is not None:
            self._world.later(0, 0, worker.note, self._tag, self._call(form), pop)

    def _on_sent(self, queue: Queue, pop: Pop) -> None:
        if pop.job is not None:
            self._world.trace(f"node {pop.front.node_id} sends {pop.job.decode()}")
            queue.jobs.on_sent(pop.job, pop, has_lease=not self._world.conditions.drift)
            self.on_job_sent(pop.front.node_id)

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
