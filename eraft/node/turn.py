"""Shared by all parts of a node: the time, and the work of a turn with its limits."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Sequence
from itertools import count
from math import inf
from typing import Any, Protocol

from eraft import limits
from eraft._shared import base_classes, pending_replies
from eraft.node.timings import Timings
from eraft.raft import RaftReplica
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import Message

JOB_SLICES = 16
Budget = base_classes.Budget


class Job:
    """A generator that is advanced one slice a turn; `on_done` is called with what it returns.

    The job ends early once `gone` says that nobody waits for it any longer.
    """

    __slots__ = ("_gone", "_on_done", "_slices")

    def __init__(
        self,
        slices: Generator[object, None, Any],
        on_done: Callable[[Any], None],
        gone: Callable[[], bool] = bool,
    ) -> None:
        self._slices = slices
        self._on_done = on_done
        self._gone = gone

    def advance(self) -> bool:
        """Do one slice; return False if it was the last one."""
        if self._gone():
            self._slices.close()
            return False
        try:
            next(self._slices)
        except StopIteration as stop:
            self._on_done(stop.value)
            return False
        return True


class Resumable(Protocol):
    """A connection, or the request of a front, that waits with work left."""

    def resume(self) -> None:
        """Continue where the work stopped."""

    def close_on_error(self, error: Exception) -> None:
        """End the connection or the request because of an error in `resume`."""


class Drainable(Protocol):
    """A replica, or another part of the node that sends in the first half of a turn."""

    gid: int
    """From `Turn.new_gid` if it is no replica."""

    def drain(self) -> None: ...


class LocalReplica(Drainable, Protocol):
    """A replica on this node, as the turn, the log and the state store keep it while it has work.

    Replicas lie above these three; see `Replica` for the methods.
    """

    raft: RaftReplica
    rows: ReplicaRows
    retired: bool

    @property
    def applied(self) -> int: ...
    def apply(self) -> None: ...
    def answer_next(self) -> None: ...
    def extend_deadlines(self) -> None: ...
    def on_logged(self, token: int) -> None: ...
    def send_released(self, messages: Sequence[Message]) -> None: ...


def hold_of(election_s: float) -> float:
    """Return how long commands wait for a leader: for an election, if clients wait that long."""
    return max(limits.HOLD_NO_LEADER_S, min(3 * election_s, limits.HOLD_LONGEST_S))


class Turn(base_classes.TurnBase):
    """The time of the turn that is under way, its budgets, and the work for it and the next one."""

    def __init__(self, wall_ms: int, now_s: float, hold_s: float = limits.HOLD_NO_LEADER_S) -> None:
        answer_s = limits.ANSWER_DEADLINE_S + hold_s - limits.HOLD_NO_LEADER_S
        super().__init__(wall_ms, now_s, answer_s, Budget(limits.ANSWER_WORK_BYTES))
        self.hold_s = hold_s
        """How long a command may wait for a leader, or to be proposed."""
        self.slow_s = limits.SLOW_COMMAND_S
        """The minimum duration of a command in the SLOWLOG."""
        self.timings = Timings()
        self.counts = pending_replies.Counts()
        self.apply_budget = Budget(limits.APPLY_WORK_BYTES)
        self.read_budget = Budget(limits.READ_WORK_BYTES)
        self.scripts_s = 0.0
        """The CPU time that scripts have taken in this turn; between turns there is none."""
        self.woken = False
        """Whether something other than a replica has work for a turn."""
        self.throttled = False
        """Whether replicas begin to apply no further entry: see `eraft.node.disk.throttle`."""
        self.jobs: deque[Job] = deque()
        """Work that takes several turns."""
        self.to_drain: dict[int, Drainable] = {}
        """By group: replicas that have something to do in the first half of a turn."""
        self.to_apply: dict[int, LocalReplica] = {}
        """By group: replicas that have entries to apply, or reads to serve, in the second half."""
        self.lingering: dict[int, Drainable] = {}
        """By group: replicas whose next entry or read index lingers for more commands."""
        self._lingers_until_s: dict[int, float] = {}
        """By group: when that ends."""
        self.linger_until_s = inf
        """When the shell has to call `end_linger`."""
        self._gids = count(-1, -1)

    def new_gid(self) -> int:
        """Return a number that no group has."""
        gid: int = next(self._gids)
        return gid

    def touch(self, replica: Drainable) -> None:
        """Drain the replica in this turn."""
        self.to_drain[replica.gid] = replica

    def apply_later(self, replica: LocalReplica) -> None:
        """Let the replica apply and serve reads in the second half of this turn."""
        self.to_apply[replica.gid] = replica

    def linger(self, replica: Drainable, until_s: float) -> None:
        """Drain the replica at that time, unless something else drains it before."""
        gid = replica.gid
        if gid not in self.lingering or until_s < self._lingers_until_s[gid]:
            self.lingering[gid] = replica
            self._lingers_until_s[gid] = until_s
        self.linger_until_s = min(self.linger_until_s, until_s)

    def end_linger(self) -> None:
        """Drain the replicas that have lingered for their time."""
        self.linger_until_s = inf
        for gid in list(self.lingering):
            until_s = self._lingers_until_s[gid]
            if until_s <= self.now_s:
                self.to_drain[gid] = self.lingering.pop(gid)
            else:
                self.linger_until_s = min(self.linger_until_s, until_s)

    def drain_replicas(self) -> None:
        """Let replicas propose, replicate, and ask for read indexes.

        The shell also calls this between two turns, and then flushes the frames and the log record.
        Other resulting work waits for the next turn.
        """
        dirty, self.to_drain = self.to_drain, {}
        for gid, replica in dirty.items():
            self.lingering.pop(gid, None)
            replica.drain()

    @property
    def scripts_wait(self) -> bool:
        """Whether the next script has to wait for the next turn."""
        return self.scripts_s >= limits.TURN_SCRIPTS_S

    def count_script(self, used_s: float) -> None:
        """Count the CPU time of a script, or of its compilation."""
        self.scripts_s += used_s

    def wake(self) -> None:
        """Schedule a turn for something other than a replica."""
        self.woken = True

    def start(self, job: Job) -> None:
        """Advance a job by a slice each turn until it ends."""
        self.jobs.append(job)

    def start_now(self, job: Job) -> None:
        """Do the next slice of a job at once, and any others in later turns."""
        if job.advance():
            self.jobs.append(job)

    def advance_jobs(self) -> None:
        """Do a slice of each job, but of no more than JOB_SLICES jobs."""
        for _ in range(min(len(self.jobs), JOB_SLICES)):
            self.start_now(self.jobs.popleft())
