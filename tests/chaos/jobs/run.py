"""Stock job libraries under faults: does each job that a producer had acknowledged run?

Each fault meets a batch of jobs, while the producer and the workers are busy with it. The next
batch begins when the application has come to rest.
"""

from __future__ import annotations

import math
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.chaos.cluster import CLIENTS
from tests.chaos.jobs.application import Application
from tests.chaos.jobs.libraries import LIBRARIES
from tests.chaos.jobs.library import Library
from tests.chaos.jobs.report import Report, Round, Scenario
from tests.chaos.jobs.servers import Nodes, OneRedis, serving
from tests.chaos.jobs.upgrade import UPGRADE
from tests.cli.local import WAIT_S
from tests.clients import guide

ROUTES = ("sentinels", "balancer", "redis")
LENGTHS_S = (0.5, 30.0)
FOR_GOOD = math.inf
"""The length of a fault that lasts until the application works in spite of it."""
OWN_SHARE = 0.75
"""Of the faults, which hit the application's busiest node."""
KILL_SHARE = 0.5
"""Of the faults, during which a worker is killed too."""
KILL_WITHIN_S = 2.0
"""From the beginning of a fault. Later, the worker might have finished the batch."""
QUIET_S = 3.0
"""Without an event, after which the next batch begins although jobs are missing."""
LAST_QUIET_S = 90.0
"""The same before the verdict: a worker may hold a job until the guides' longest timeout ends."""
IMPATIENT_QUIET_S = LAST_QUIET_S - guide.LONGER_TIMEOUT_S
POLL_S = 0.5
ATTEMPTS = 10
DEAD_LISTS = "eraft:dead:*"


class Step(NamedTuple):
    fault: str
    is_own: bool
    length_s: float
    kills_worker: bool = False
    is_early: bool = False
    """Whether it begins while the jobs are enqueued. Quick workers send all their retries before
    a tenth is done."""


class Stuck(Exception):
    """The application has stopped working, although the servers have recovered."""


def draw(seed: int, count: int, names: Sequence[str], lengths_s: Sequence[float]) -> list[Step]:
    """Return a plan with the faults in turn. Each doubling of a length is equally likely."""
    rng = Random(seed)
    order = rng.sample(names, len(names))
    lengths = [math.exp(rng.uniform(*map(math.log, lengths_s))) for _ in range(count)]
    return [
        Step(order[n % len(order)], rng.random() < OWN_SHARE, length_s, rng.random() < KILL_SHARE)
        for n, length_s in enumerate(lengths)
    ]


def with_upgrade(plan: Sequence[Step]) -> list[Step]:
    """Spread the steps of an upgrade over a plan, so that faults meet each mixture of versions."""
    steps = list(plan)
    for number, name in reversed(list(enumerate(UPGRADE, 1))):
        steps.insert(number * len(plan) // (len(UPGRADE) + 1), Step(name, True, 0))
    return steps


def run(directory: Path, scenario: Scenario, plan: Sequence[Step], jobs: int, seed: int) -> Report:
    """Let each fault of the plan meet its share of the jobs."""
    with started(directory, scenario, seed) as trial:
        return trial.run(
            partial(trial.harm, step, len(range(number, jobs, len(plan))))
            for number, step in enumerate(plan)
        )


@contextmanager
def started(
    directory: Path, scenario: Scenario, seed: int, producer_host: str = CLIENTS
) -> Iterator[Trial]:
    """Run the servers and the application. `Missing` if a tool is missing."""
    library, route = LIBRARIES[scenario.library], scenario.route
    library = replace(library, kinds=scenario.kinds or library.kinds)
    text = guide.read(library.guide, route != "sentinels")
    if not scenario.is_patient:
        text = guide.without_patience(text).replace(*library.impatient_edit)
    home = directory / "application"
    home.mkdir()
    variables = library.install(home)  # the network of the servers reaches no registry
    with serving(directory, text, route, scenario.old_tree) as servers:
        prefixes = servers.network.prefix(producer_host), servers.network.prefix(CLIENTS)
        app = Application(library, text, home, variables, servers.hosts, prefixes)
        shutil.copy(directory / "ca.crt", home)
        with app:
            yield Trial(library, servers, app, Report(scenario, app.journal), Random(seed))


class Trial:
    """The faults of a running application, and the count of its jobs."""

    def __init__(
        self,
        library: Library,
        servers: Nodes | OneRedis,
        app: Application,
        report: Report,
        rng: Random,
    ) -> None:
        self._library, self.servers, self._app = library, servers, app
        self.report, self._journal, self._rng = report, app.journal, rng

    def run(self, harms: Iterable[Callable[[], None]]) -> Report:
        library, report = self._library, self.report
        try:
            self._prove_working()
            for harm in harms:
                harm()
            self._prove_working()
            self._settle(QUIET_S)
            self._recover()
            self._settle(LAST_QUIET_S if report.scenario.is_patient else IMPATIENT_QUIET_S)
        except Stuck as why:
            report.stuck = str(why)
        report.places = self._jobs_in(*library.waiting, *library.recovered, *library.failed)
        self._note_set_aside()
        report.errors, report.exits = self._app.errors(), len(self._app.exits)
        if library.results and (done := [*self._journal.runs]):
            with self.servers.connect() as client:
                results = zip(done, library.results(client, done), strict=True)
            report.without_result = {job: it for job, it in results if it != job}
        return report

    def dropped(self) -> list[str]:
        """Return the jobs that have not run, and are in no key."""
        library = self._library
        kept = self._jobs_in(*library.waiting, *library.recovered, *library.failed, DEAD_LISTS)
        return [it for it in self._journal.read().missing() if it not in kept]

    def _prove_working(self) -> None:
        """Wait until a new job has run."""
        first = self._app.ordered
        self._app.order(len(self._library.kinds))
        self._wait(lambda: self._done_since(first), "a new job runs")
        self._wait(lambda: not self._app.is_producing(), "the producer enqueues")

    def harm(self, step: Step, jobs: int) -> None:
        """Begin the fault when a tenth of one kind of jobs is done: a scheduler is then at work."""
        kinds, first = self._library.kinds, self._app.ordered
        harm = self.servers.harm(step.fault, step.is_own, self._rng)
        kind = self._rng.randrange(len(kinds))

        def is_under_way() -> bool:
            if step.is_early:
                return len(self._journal.acknowledged) - first >= jobs // 2
            numbers = [int(it.removeprefix("job-")) for it in self._done_since(first)]
            done = sum(it % len(kinds) == kind for it in numbers)
            return done > jobs // len(kinds) // 10 or len(numbers) == jobs

        self._app.order(jobs)
        self._wait(is_under_way, "the batch is under way")
        left, began_s = jobs - len(self._done_since(first)), time.time()
        length = "good" if step.length_s == FOR_GOOD else f"{step.length_s:.1f} s"
        name = f"{step.fault} at {harm.victim}, for {length}"
        kills_worker = step.kills_worker and self._library.recovered
        name += ", and a worker is killed" if kills_worker else ""
        print(
            f"{self.report.scenario.library}: {name}, with {left} of {jobs} jobs left", flush=True
        )
        batch = slice(first, first + jobs)
        self.report.rounds.append(Round(name, step.fault, harm.hits_clients, began_s, batch))
        with harm.context:
            time.sleep(before_s := self._rng.uniform(0, min(step.length_s, KILL_WITHIN_S)))
            if kills_worker:
                self._app.kill_workers(1)
                self.report.kills += 1
            if step.length_s == FOR_GOOD:
                self._prove_working()
            else:
                time.sleep(step.length_s - before_s)
        self.servers.wait_recovered()
        if step.fault == "refuse_pushes" and self._library.needs_restart:
            self._app.add_worker()  # a refusal can end all of dramatiq's threads for delayed jobs
        self._settle(QUIET_S)

    def kill_busy_workers(self) -> None:
        """Kill the workers while one of them runs a job."""
        self._settle(LAST_QUIET_S)
        with self._app.stalling():
            self._app.order(1)
            self._wait(lambda: not self._app.is_producing(), "the job is enqueued")
            events = self._journal.events[self._journal.acknowledged[-1]]
            self._wait(lambda: any(it.text == "stalled" for it in events), "the job has begun")
            self._wait(lambda: not self.servers.holds_popped_jobs(), "the pop is confirmed")
            old = self.servers.connections().keys()
            self._app.kill_workers()
        # A worker that is still dying would take the next job with it.
        left = int(self.report.scenario.route == "balancer")  # it hides the producer's host
        self._wait(lambda: len(old & {*self.servers.connections()}) <= left, "the workers end")

    def lose_idle_machine(self) -> None:
        """Send a job to a dead machine. The producer needs a host of its own.

        A pop of Celery waits for only a second, so a job may come too late for it.
        """
        servers = self.servers
        for _ in range(ATTEMPTS):
            self._settle(LAST_QUIET_S)
            with servers.without_workers():
                self._app.order(len(self._library.kinds))
                self._app.kill_workers()
                self._wait(lambda: not self._app.is_producing(), "the jobs are enqueued")
                was_sent = servers.holds_popped_jobs()
                self._wait(lambda: not servers.holds_popped_jobs(), "the jobs return", POLL_S)
            if was_sent:
                return
        raise Stuck("no job was sent to the dead machine")

    def _recover(self) -> None:
        """Let the library take back the jobs that it would recover after a long time."""
        library = self._library

        def held() -> set[str]:
            return self._jobs_in(*library.recovered).keys() & self._journal.acknowledged

        if held():
            if library.needs_restart:
                self._app.kill_workers()
            with self.servers.connect() as client:
                library.pass_time(client)
            self._app.add_worker()
            self._wait(lambda: not held(), "the library recovers jobs", POLL_S)

    def _settle(self, quiet_s: float) -> None:
        """Wait until no job waits. If jobs are missing, nothing may have happened for a while."""
        journal, busy_s, size_bytes = self._journal, time.monotonic(), -1

        def is_settled() -> bool:
            nonlocal busy_s, size_bytes
            is_busy = (
                size_bytes != journal.size_bytes
                or self._app.is_producing()
                or self.servers.holds_popped_jobs()
                or self._jobs_in(*self._library.waiting).keys() - self.report.held.keys()
            )
            if is_busy:
                busy_s, size_bytes = time.monotonic(), journal.size_bytes
                return False
            self._note_set_aside()
            return not self.report.lost or time.monotonic() - busy_s > quiet_s

        self._wait(is_settled, "all jobs are enqueued and taken", POLL_S)
        held = self._jobs_in(*self._library.recovered)
        self.report.held |= {it: held[it] for it in journal.missing() if it in held}

    def _note_set_aside(self) -> None:
        self.report.set_aside = self._jobs_in(DEAD_LISTS)

    def _wait(self, condition: Callable[[], object], what: str, poll_s: float = 0.01) -> None:
        """Wait for a condition as long as jobs go on."""
        size_bytes, deadline_s = -1, math.inf
        while self._journal.read() and not condition():
            if size_bytes != self._journal.size_bytes:
                size_bytes, deadline_s = self._journal.size_bytes, time.monotonic() + WAIT_S
            if time.monotonic() > deadline_s:
                raise Stuck(f"no event for {WAIT_S:.0f} s while waiting until {what}")
            time.sleep(poll_s)

    def _done_since(self, first: int) -> list[str]:
        return [it for it in self._journal.acknowledged[first:] if self._journal.runs[it]]

    def _jobs_in(self, *keys: str) -> dict[str, str]:
        with self.servers.connect() as client:
            return self._library.jobs_in(client, keys)
