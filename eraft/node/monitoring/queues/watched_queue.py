"""One job queue over time: its counts, the age of its oldest job, its rates and its workers.

`GroupQueues` calls `WatchedQueue.sample` for each sample. It counts the jobs in the queue's keys,
asks the library's declaration for `Signs` of workers, and compares both with earlier samples. The
result is `figures`, which a leader reports.

A queue is *attended* while a worker shows life, blocks on the queue, or takes jobs. A job in
progress is *abandoned* once it has had no live worker for limits.QUEUE_STUCK_S.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from eraft import limits
from eraft.diagnosis.job_records import COHORTS, Abandoned, Cohort, Figures, JobQueue
from eraft.jobs.backlog import Backlog, LastMinute
from eraft.jobs.declaration import MAX_COUNT, QueueId, Signs
from eraft.jobs.libraries import LIBRARIES, layout_of
from eraft.jobs.libraries.unknown import REGISTERED, UNKNOWN
from eraft.jobs.reader import Reader, or_unknown
from eraft.jobs.sources import InGroup, Source, State

_EARLIEST_MS: Final = 1_600_000_000_000
"""The earliest plausible time of a job, in 2020. A lower number is no time: it may come from a
stream id such as 1-1."""
_AHEAD_MS: Final = 10_000
"""How far a job's time may be ahead of the sample's clock. The job may have arrived after the
sample began. A time that is further ahead is ignored."""
_WITH_HISTORY: Final = (State.WAITING, State.FAILED)


@dataclass(slots=True)
class Siblings:
    """The queues that a library has with one prefix in one database. They share their workers."""

    keys: dict[bytes, bytes] = field(default_factory=dict)
    """The first key of each, by its shown name."""
    all_idle_s: float = -inf
    """When a sample of any of them has last found all workers blocked."""


class WatchedQueue:
    """The samples of one queue on one replica."""

    def __init__(self, queue: QueueId, origin: bytes | None, now_s: float) -> None:
        self.id = queue
        self.layout = layout_of(queue)
        self.origin = origin
        """The key that has revealed it, None if it is only named."""
        self.max_age_s: int | None = limits.QUEUE_MAX_AGE_S
        self.figures = Figures()
        self.cohorts: tuple[Cohort, ...] = ()
        self.abandoned = Abandoned()
        self.unprotected_workers: int | None = None
        self.lengths: dict[Source, int | None] = {}
        self.sampled_ms = self.index = 0
        """The wall time and the applied index of the last sample."""
        self.used_s = now_s
        """When it had jobs or workers last, or was found."""
        self.is_awaited = True
        """Whether its last sample has found a worker, or it has been found again since."""
        self.siblings = Siblings()
        self._suspect_until_s = -inf
        """Until when it counts as in trouble because another replica has reported that."""
        self._is_suspect = False
        self._library = LIBRARIES[queue.library]
        self._backlogs: dict[Source, Backlog] = {}
        self._arrived = self._left = self._failed = 0
        """How many jobs have arrived, have left and have failed since the first sample."""
        self._rates = LastMinute(), LastMinute(), LastMinute()
        """The rates at which jobs arrive, leave and fail."""
        self._attended_s = now_s
        """When it was first sampled, was empty last, or had a sign of a worker."""
        self._attended_index = 0
        """The applied index at that time."""
        self._is_idle = True
        """Whether the last sample found no waiting job, and no scheduled job that was overdue."""
        self._position: int | None = None
        """The last `Signs.position`. A change of it shows that a worker has taken a job."""
        self._overdue: tuple[float, int] | None = None
        """The monotonic time and the wall time since which a due job has not been promoted."""
        self._abandoned_s: dict[Hashable, float] = {}
        """Since when each sample has found these jobs without a live worker."""
        self._confirmed_s: dict[Hashable, float] = {}
        """The entries of `_abandoned_s` that are old enough to count as abandoned."""

    @property
    def is_doubtful(self) -> bool:
        """Whether it may be a key on which a client waits for a single reply."""
        if self.id.library != UNKNOWN or self.id.variant == REGISTERED:
            return False
        if self._suspect_until_s > -inf:  # the other replica has seen more of it
            return False
        # A reply is a single element, so a second one shows that the key is a queue.
        return (sum(it.arrived for it in self._backlogs.values()) or self.figures.waiting or 0) < 2

    @property
    def has_jobs(self) -> bool:
        """Whether it has jobs, and they are not just a reply."""
        return self.figures.has_jobs and not self.is_doubtful

    @property
    def has_had_jobs(self) -> bool:
        """Whether jobs have arrived in the last minute."""
        return bool(self.figures.in_per_minute) and not self.is_doubtful

    @property
    def is_in_trouble(self) -> bool:
        """Whether it is stuck or has an old job, by its own samples or another replica's report."""
        if self._is_suspect:
            return True
        is_stuck = self.figures.stuck_s(self.abandoned, self.max_age_s) is not None
        return (is_stuck or self.figures.is_old(self.max_age_s)) and not self.is_doubtful

    def suspect(self, until_s: float) -> None:
        """Called when another replica reports trouble, of which this one may know nothing yet."""
        self._suspect_until_s = until_s
        self._is_suspect = True

    def peek(self, read: Reader) -> None:
        """Count the jobs of a queue that has no sample yet, or was empty in its last one."""
        self.figures = Figures(self.count_now(read), self.count_now(read, State.ACTIVE))

    def count_now(self, read: Reader, state: State = State.WAITING) -> int:
        """Return the present number of jobs in a state, as far as its keys can be read."""
        sources = (it for it in self.layout.sources if it.state is state)
        return sum(or_unknown(it.count, read) or 0 for it in sources)

    def has_other_type(self, read: Reader) -> bool:
        """Return whether its key does not fit its variant."""
        return or_unknown(self.layout.sources[0].count, read) is None

    def sample(self, read: Reader, now_s: float, index: int) -> None:
        """Read the queue. Only the parts that cannot be read become unknown."""
        left_before = self._left
        self._is_suspect = now_s < self._suspect_until_s
        self.sampled_ms = read.now_ms
        self.index = index
        self.lengths = {it: self._measure(read, it, now_s) for it in self.layout.sources}
        self.cohorts = self._cohorts(now_s)
        probed = or_unknown(self._library.probe, read, self.id)
        signs = probed or Signs()
        counts = {it: signs.counts.get(it, self._count(it)) for it in State}
        waiting = counts[State.WAITING]
        idle_workers = self._idle_workers(read)
        is_taken = self._left > left_before
        if signs.position is not None:
            is_taken = self._position not in (None, signs.position)
        self._position = signs.position
        is_attended = self._is_alive(signs, now_s) or idle_workers or is_taken
        self.is_awaited = bool(is_attended)
        if is_attended or any(counts.values()):
            self.used_s = now_s
        oldest_s, is_bound = self._age_s(read, now_s, signs) if waiting else (0.0, False)
        overdue_s = self._overdue_s(read, now_s)
        was_idle = self._is_idle
        self._is_idle = not (waiting or overdue_s)
        # The time without a worker counts only while jobs have waited in two samples in a row, the
        # queue is not paused, and its workers could be probed.
        if is_attended or signs.is_paused or self._is_idle or was_idle or not probed:
            self._attended_s = now_s
            self._attended_index = index
        self.abandoned = self._find_abandoned(signs, now_s, is_attended=bool(is_attended))
        self.unprotected_workers = signs.unprotected_workers
        has_age = waiting is not None or overdue_s or self.abandoned.jobs
        self.figures = Figures(
            waiting,
            counts[State.ACTIVE],
            counts[State.SCHEDULED],
            counts[State.FAILED],
            int(max(oldest_s, overdue_s)) if has_age else None,
            is_bound,
            signs.workers,
            idle_workers,
            int(now_s - self._attended_s) if has_age and probed else None,
            signs.is_paused,
            *self._per_minute(now_s, counts, probed),
        )

    def inherit(self, record: JobQueue, now_s: float) -> None:
        """Take over the older history of a leader, as far as it still holds."""
        backlogs = dict(enumerate(map(self._backlogs.get, self.layout.sources)))
        for cohort in record.cohorts:
            if backlog := backlogs.get(cohort.source):
                backlog.inherit(cohort.jobs, now_s - cohort.age_s, record.applied)
        # The leader's figure holds only if this replica has seen no worker since that sample.
        if self._attended_index <= record.applied <= self.index:
            self._attended_s = min(self._attended_s, now_s - (record.figures.unattended_s or 0))
        if record.abandoned.age_s:
            for it in [*self._abandoned_s][: record.abandoned.jobs]:
                self._abandoned_s[it] = min(self._abandoned_s[it], now_s - record.abandoned.age_s)

    def on_cut_off(self) -> None:
        """Called while the replica has no leader, and so cannot see the signs of live workers."""
        self._abandoned_s = dict(self._confirmed_s)

    def _find_abandoned(self, signs: Signs, now_s: float, *, is_attended: bool) -> Abandoned:
        """Return the jobs that have had no live worker for long. Libraries recover most sooner."""
        known = self._abandoned_s
        long_ago_s = now_s - limits.QUEUE_STUCK_S
        found = signs.abandoned or signs.held or {}
        # These workers give no sign of life, so a job is suspect once it is held beyond the max
        # age.
        if signs.delivered_ms:
            late_ms = self.sampled_ms - 1000 * (self.max_age_s or inf)
            found = Counter(it for it in signs.delivered_ms if it < late_ms)
        if signs.held and is_attended:  # a new worker does not hold the jobs of the dead ones
            found = {it: count for it, count in found.items() if it in self._confirmed_s}
        self._abandoned_s = {it: known.get(it, now_s) for it, count in found.items() if count}
        self._confirmed_s = {
            it: at_s for it, at_s in self._abandoned_s.items() if at_s <= long_ago_s
        }
        if signs.abandoned is None and signs.held is None and signs.delivered_ms is None:
            return Abandoned()
        age_s = now_s - min(self._confirmed_s.values(), default=now_s)
        return Abandoned(sum(found[it] for it in self._confirmed_s), int(age_s))

    def _cohorts(self, now_s: float) -> tuple[Cohort, ...]:
        found = (
            Cohort(self.layout.sources.index(source), *it)
            for source, backlog in self._backlogs.items()
            if source.state is State.WAITING and backlog.length
            for it in backlog.cohorts(now_s).items()
        )
        return tuple(sorted(found, key=lambda it: -it.age_s)[:COHORTS])

    def _is_alive(self, signs: Signs, now_s: float) -> bool:
        """Return whether a worker may be busy with a long job, and not just between two pops.

        If all workers were blocked a moment ago, none of them can be in a long job.
        """
        if signs.are_all_idle:
            self.siblings.all_idle_s = now_s
        return signs.is_alive and now_s - self.siblings.all_idle_s > limits.QUEUE_STUCK_S / 2

    def _measure(self, read: Reader, source: Source, now_s: float) -> int | None:
        """Return the length of a source, and add it to the history."""
        length = or_unknown(source.count, read)
        if source.state not in _WITH_HISTORY:
            return length
        arrivals = or_unknown(source.arrivals, read)
        if length is None or arrivals is None:
            self._backlogs.pop(source, None)
        elif (backlog := self._backlogs.get(source)) is None:
            self._backlogs[source] = Backlog(now_s, length, arrivals, self.index)
        else:
            arrived = backlog.arrived
            left = backlog.left
            backlog.note(now_s, length, arrivals, self.index)
            if source.state is State.FAILED:
                self._failed += backlog.arrived - arrived
            else:
                self._arrived += backlog.arrived - arrived
                self._left += backlog.left - left
        return length

    def _count(self, state: State) -> int | None:
        lengths = [it for source, it in self.lengths.items() if source.state is state]
        return None if not lengths or None in lengths else sum(filter(None, lengths))

    def _idle_workers(self, read: Reader) -> int:
        first = self.layout.sources[0]
        group = first.group if isinstance(first, InGroup) else None
        signal = self.layout.signal
        # huey's consumers block on either key, depending on their settings.
        return (read.blocked(signal) if signal else 0) or read.blocked(first.key, group)

    def _age_s(self, read: Reader, now_s: float, signs: Signs) -> tuple[float, bool]:
        """Return the age of the oldest job, and whether its arrival was before the history."""
        waiting = [it for source, it in self._backlogs.items() if source.state is State.WAITING]
        age_s = max((it.age_s(now_s) for it in waiting), default=0.0)
        is_inherited = any(it.is_inherited for it in waiting)
        time_ms: float | None = signs.due_ms
        if time_ms is None and is_inherited:
            time_ms = or_unknown(self._library.enqueued_ms, read, self.id)
        if time_ms is None or not _EARLIEST_MS <= time_ms <= read.now_ms + _AHEAD_MS:
            return age_s, is_inherited
        # `told_s` is the age by the library's own timestamp. A due time may lie before the job's
        # arrival, so it may only lower the measured age, unless that arrival was not seen.
        told_s = max(read.now_ms - time_ms, 0) / 1000
        if signs.due_ms is None:
            return max(age_s, told_s), False
        return told_s if is_inherited else min(age_s, told_s), False

    def _overdue_s(self, read: Reader, now_s: float) -> float:
        """Return for how long a scheduled job has been seen due. Only workers promote such jobs."""
        # Keep the earlier moment while a job that was due then is still there. Otherwise try now.
        for since in filter(None, (self._overdue, (now_s, read.now_ms))):
            since_s, since_ms = since
            scheduled = (source for source, length in self.lengths.items() if length)
            if any(or_unknown(it.count_due, read, since_ms) for it in scheduled):
                self._overdue = since
                return now_s - since_s
        self._overdue = None
        return 0.0

    def _per_minute(
        self, now_s: float, counts: dict[State, int | None], probed: Signs | None
    ) -> list[int | None]:
        """Return how many jobs have arrived, have left and have failed in the last minute."""
        has_waiting = counts[State.WAITING] is not None
        has_failed = probed and counts[State.FAILED] is not None  # else a counter may be missing
        signs = probed or Signs()
        totals = (
            self._arrived if has_waiting else None,
            self._left if has_waiting else signs.processed,
            self._failed if has_failed and signs.failures is None else signs.failures,
        )
        changes = (it.change(now_s, total) for it, total in zip(self._rates, totals, strict=True))
        # Clients can set a library's counters to any value, so the rates are clamped.
        return [it and min(max(it, 0), MAX_COUNT) for it in changes]
