"""A producer of Celery's tasks, and workers that pop them and write their notes as kombu does.

A worker pops on one connection and notes on another, often at another node. It may die or stall
between the two, and it dies at each poisoned task. It never pops again without a note.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

from eraft.databases import BUCKET_OF
from eraft.metaserver.cluster_settings import ClusterSettings
from eraft.shardkv.tickets import dead_lists, notes
from tests.jobs.payloads import tag, tagged_celery
from tests.sim.check_state import Violation
from tests.sim.clients import Histories
from tests.sim.commands import Reply
from tests.sim.link import Link
from tests.sim.portable_random import PortableRandom

DATABASE = 3
QUEUE = b"tasks"
KEYS = (QUEUE, QUEUE + b"\x06\x163")
"""Those of the queue's priorities. The producer uses only the first."""
WORKERS = 2
POLL_US = (2_000, 40_000)
PRODUCER_POLLS = (5, 40)
STALL_POLLS = (30, 250)
POISON_SHARE = 0.04
DEATH_SHARE = 0.1
STALL_SHARE = 0.05
LEAVE_SHARE = 0.3
"""Of the notes: the worker then hangs up, so that its front gives the noted task back."""
MAX_RETURNS = ClusterSettings().max_returns


@dataclass(slots=True)
class Task:
    """What the clients know of a task."""

    number: int
    is_poisoned: bool
    is_pushed: bool = False
    """Whether its push was acknowledged."""
    is_noted: bool = False
    """Whether a note was acknowledged."""
    has_returned: bool = False


class TaskClients:
    """An `Application`. In half of the seeds, the queue is marked before its first task."""

    def __init__(self, histories: Histories, rng: PortableRandom) -> None:
        self.limits: dict[str, object] = {}
        self._world = histories.world
        self._rng = rng
        self._is_marked = rng.random() < 0.5
        self._tasks: dict[bytes, Task] = {}
        self._is_producing = True
        self._is_working = True
        self._running = 0
        self._left: list[Reply] | None = None

    def start(self) -> None:
        contexts = [it.service.context for it in self._world.nodes.values()]
        if all(it.redeliver != "never" for it in contexts):
            self._run(self._produce())
            for _ in range(WORKERS):
                self._run(self._work())

    def stop(self) -> None:
        self._is_producing = False

    def finish(self) -> bool:
        if self._is_working:
            self._is_working = False
            self._run(self._read_what_is_left())
        return not self._running

    def on_returned(self, element: bytes) -> None:
        """Called when a ticket gives an element back. Its first ticket must have seen its note."""
        if task := self._tasks.get(element):
            if task.is_noted and not task.has_returned:
                raise Violation(f"notes: task {task.number} returns after its note")
            task.has_returned = True

    def check(self) -> None:
        assert self._left is not None, "`finish` comes first"
        waiting, noted, dead, records = self._left
        if twice := [it for it, times in Counter(waiting + dead).items() if times > 1]:
            raise Violation(f"tasks: task {self._tasks[twice[0]].number} is stored twice")
        returns = [json.loads(it)["returns"] for it in records]
        allowed = {MAX_RETURNS} if self._is_marked else {notes.TRIAL_RETURNS, MAX_RETURNS}
        if len(returns) != len(dead) or not allowed.issuperset(returns):
            raise Violation(f"dead list: {len(dead)} tasks are set aside after {returns} returns")
        if notes.TRIAL_RETURNS in returns:
            return  # the queue was taken for one without notes, and was not protected for a while
        for element, task in self._tasks.items():
            if task.is_pushed and element not in waiting + dead and tag(task.number) not in noted:
                raise Violation(f"tasks: task {task.number} is lost")

    def _run(self, script: Iterator[None]) -> None:
        self._running += 1
        self._resume(script)

    def _resume(self, script: Iterator[None]) -> None:
        if next(script, script) is script:
            self._running -= 1
        else:
            self._world.later(self._rng.within(POLL_US), 0, self._resume, script)

    def _pause(self, polls: tuple[int, int]) -> Iterator[None]:
        for _ in range(self._rng.within(polls)):
            yield

    def _produce(self) -> Iterator[None]:
        link, numbers = Link(self._world, self._rng, DATABASE), count()
        while self._is_marked and self._is_producing:
            if (yield from link.ask([b"HSET", notes.MARKS, QUEUE, notes.WITH_NOTES])):
                break
            yield
        while self._is_producing:
            task = Task(next(numbers), self._rng.random() < POISON_SHARE)
            element = tagged_celery(task.number)
            self._tasks[element] = task
            task.is_pushed = bool((yield from link.ask([b"LPUSH", QUEUE, element])))
            yield from self._pause(PRODUCER_POLLS)
        link.hang_up()

    def _work(self) -> Iterator[None]:
        rng = self._rng
        pops, writes = Link(self._world, rng, DATABASE), Link(self._world, rng, DATABASE)
        while self._is_working:
            yield
            replies = yield from pops.ask([b"BRPOP", *KEYS, b"1"])
            if not replies or replies[0] is None:
                continue
            element = replies[0][1]
            task = self._tasks[element]
            if rng.random() < STALL_SHARE and self._is_producing:
                yield from self._pause(STALL_POLLS)
            dies = task.is_poisoned or rng.random() < DEATH_SHARE
            is_noted = not dies and (yield from writes.ask(*self._note(task, element)))
            task.is_noted |= bool(is_noted)
            if not is_noted or rng.random() < LEAVE_SHARE:
                pops.hang_up()
        pops.hang_up()
        writes.hang_up()

    def _note(self, task: Task, element: bytes) -> list[list[bytes]]:
        note = [b"HSET", b"unacked", tag(task.number), b'[%b, "", "tasks"]' % element]
        index = [b"ZADD", b"unacked_index", b"1", tag(task.number)]
        return self._rng.choice(([index, note], [[b"MULTI"], index, note, [b"EXEC"]]))

    def _read_what_is_left(self) -> Iterator[None]:
        link = Link(self._world, self._rng, DATABASE)
        reads = (
            [b"LRANGE", QUEUE, b"0", b"-1"],
            [b"HKEYS", b"unacked"],
            [b"LRANGE", dead_lists.dead_key(QUEUE, standalone=True), b"0", b"-1"],
            [b"HVALS", dead_lists.reasons_key(QUEUE, standalone=True)],
        )
        while self._running > 1 or self._has_tickets():
            yield
        while self._left is None:
            yield
            self._left = yield from link.ask(*reads)
        link.hang_up()

    def _has_tickets(self) -> bool:
        world, bucket = self._world, BUCKET_OF[DATABASE]
        gid = world.table.owner(bucket)
        # `World.ready` would wait for ever for a wiped node, which the others do not let in.
        if not (leader := world.leader(gid)):
            return True
        shard = world.nodes[leader].replicas[gid]
        return not shard.serves(bucket) or bucket in shard.state_machine.tickets.index.buckets()
