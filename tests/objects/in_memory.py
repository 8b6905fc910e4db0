"""The real client and state machine of replicated objects, with a list in place of the Raft log."""

import asyncio
from collections import deque
from itertools import count
from types import SimpleNamespace

from eraft.errors import NotLeader, OutcomeUnknown
from eraft.host import MemoryStore, ReplicaRows
from eraft.objects import Counter, Dict, Lock, Queue
from eraft.objects.client import GID, Client
from eraft.objects.machine import ObjectMachines
from tests.cli.local import WAIT_S

START_MS = 1_800_000_000_000
LOST_REPLY = OutcomeUnknown("lost"), True
LOST_REQUEST = OutcomeUnknown("lost"), False
REFUSED = NotLeader("no leader"), False


class InMemory:
    """A member, as the owner of objects. Make it in a running event loop."""

    def __init__(self, *classes, timeout_s=WAIT_S):
        self.classes = (Counter, Dict, Lock, Queue, *classes)
        self.machines = ObjectMachines(self.classes)
        self.rows = ReplicaRows(MemoryStore(), 1)
        self.machine = self.machines(GID, self.rows)
        self.clock_ms = START_MS
        self.log = []
        """The time and the payload of each applied entry."""
        self.faults = deque()
        """For each of the next proposals: its error, and whether it is applied all the same."""
        self.reads = 0
        self._ids = count()
        self._timeout_s = timeout_s
        self._route = self.peer()._route

    def peer(self):
        """Return another member of the group, as the owner of objects."""
        client = Client(self, self.machines, lambda: b"%d" % next(self._ids), self._timeout_s)
        client.start()
        return SimpleNamespace(_route=client)

    async def propose(self, gid, payload, *, forward=False):
        await asyncio.sleep(0)
        error, is_applied = self.faults.popleft() if self.faults else (None, True)
        reply = self.apply(payload) if is_applied else None
        if error is not None:
            raise error
        return reply

    async def read(self, gid, function):
        await asyncio.sleep(0)
        self.reads += 1
        return function(self.machine, self.rows)

    def apply(self, payload):
        replies = []
        self.machine.clock_ms = self.clock_ms
        self.machine.apply(self.rows, len(self.log) + 1, 1, payload, replies)
        self.log.append((self.clock_ms, payload))
        return replies[0]

    def pass_time(self, duration_s):
        self.clock_ms += round(1000 * duration_s)

    def pass_timeout(self):
        """Let the time of all writes that wait be over."""
        session = self._route._session
        for it in (*session._batch, *session._queue):
            it.deadline_s = 0
        session._time_out()

    def follower(self, *classes):
        """Return the rows of a member that applies the log without replies, with other classes."""
        rows = ReplicaRows(MemoryStore(), 1)
        machine = ObjectMachines(classes or self.classes)(GID, rows)
        for index, (machine.clock_ms, payload) in enumerate(self.log, 1):
            machine.apply(rows, index, 1, payload, None)
        return rows

    def keys(self, prefix):
        return [key for key, _ in self.rows.scan(prefix, prefix + b"\xff" * 9)]

    async def waiting(self, call):
        """Return the task of a call, once that waits for a change."""
        before = len(self.machines.watchers._all)
        task = asyncio.ensure_future(call)
        while len(self.machines.watchers._all) <= before:
            assert not task.done(), task.result()
            await asyncio.sleep(0)
        return task


async def settle():
    """Let all tasks run that can do so without a timer."""
    for _ in range(50):
        await asyncio.sleep(0)
