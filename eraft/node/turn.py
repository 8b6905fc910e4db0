"""The state of a turn, which all parts of a node share: the time, the budgets, the pending work.

A turn is one pass of the event loop's work (see `node.py`). The parts of a node never read a clock,
and do not call the shell. They take the time from the node's one `Turn`, and register there that
they have work: a replica with `touch` or `apply_later`, and any other part with `wake` or with a
`Job`. The budgets bound the work of one turn, so that it cannot delay heartbeats.
"""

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

JOB_SLICES = 16  # the max number of jobs that advance in one turn
Budget = base_classes.Budget


class Job:
    """Background work: a generator that advances by one step (a *slice*) in each turn.

    `on_done` is called with the generator's return value. The job ends early, without that call,
    once `gone` returns True, which means that nobody waits for the result. The default of `gone`,
    `bool`, always returns False.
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
    """The id of the replica's group. A part that is no replica gets one from `Turn.new_gid`."""

    def drain(self) -> None: ...


class LocalReplica(Drainable, Protocol):
    """The methods of a replica that the turn, the log and the state store call.

    These three lie in lower layers, and so cannot import `Replica`, which documents the methods.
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
    """Return how long a command waits for a leader: three election timeouts, within bounds."""
    return max(limits.HOLD_NO_LEADER_S, min(3 * election_s, limits.HOLD_LONGEST_S))


class Turn(base_classes.TurnBase):
    """The time of the turn that is under way, its budgets, and the work for it and the next one."""

    def __init__(self, wall_ms: int, now_s: float, hold_s: float = limits.HOLD_NO_LEADER_S) -> None:
        # The time in which a command has to be answered grows by as much as the hold time does.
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
        """The CPU time that scripts have taken in this turn. Between two turns it is set to the
        limit, so that scripts wait for the next turn.
        """
        self.woken = False
        """Whether something other than a replica has work for a turn."""
        self.throttled = False
        """Whether replicas must not begin to apply another entry: see `disk/throttle.py`."""
        self.jobs: deque[Job] = deque()
        """Work that takes several turns."""
        self.to_drain: dict[int, Drainable] = {}
        """By group: replicas that have something to do in the first half of a turn."""
        self.to_apply: dict[int, LocalReplica] = {}
        """By group: replicas that have entries to apply, or reads to serve, in the second half."""
        self.lingering: dict[int, Drainable] = {}
        """By group: replicas whose next entry or read index lingers for more commands."""
        self._lingers_until_s: dict[int, float] = {}
        """By group: the time at which the replica stops lingering."""
        self.linger_until_s = inf
        """When the shell has to call `end_linger`."""
        self._gids = count(-1, -1)

    def new_gid(self) -> int:
        """Return a negative number, which serves as the gid of a part that is no replica."""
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
