"""The rounds of the job queues: all systems run at the same time, and get each load in turn."""

from __future__ import annotations

import shutil
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import nan
from statistics import median
from typing import NamedTuple

from bench import queues
from bench.clients import LoadFailed
from bench.commands import number
from bench.comparison import running
from bench.goals import Figure, Figures, Goal
from bench.kvrocks import Kvrocks
from bench.loads import attempt
from bench.mix_rounds import wait_for_quiet
from bench.part_rounds import QUICK_SCALE, Rounds, cell
from bench.programs import say
from bench.queues import KVROCKS, LEADER_US, MAIN_US, RATE, VALKEY
from bench.redisraft import REDISRAFT
from bench.standalone import Relayed, Standalone
from bench.systems import DEFAULTS, OLDER, Redis, Store
from eraft.errors import EraftError
from eraft.tools.bench.jobs import JOBS, Job
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns

ERAFT, RELAYED, OLDER_RELAYED, BASE = "eraft", "relayed", "older-relayed", "replicas"
OLDER_OF = {ERAFT: OLDER, RELAYED: OLDER_RELAYED}
RELAYED_SHARE = 0.8
"""The part of a goal that is left at a node that does not lead."""
PEERS = (VALKEY, KVROCKS)
NO_LIBRARIES = (*PEERS, REDISRAFT)
"""Job libraries send no WAITAOF, and need commands that RedisRaft refuses."""


class Load(NamedTuple):
    """A load, and its goals as multiples of the rate of Redis+2."""

    title: str
    measure: Callable[[Store, float], Figures]
    goal: float | None = None
    relayed_share: float | None = RELAYED_SHARE
    without: tuple[str, ...] = ()
    """The systems that do not run it."""

    def verdict(self, system: str, ratio: float | None) -> str:
        share = {ERAFT: 1.0, RELAYED: self.relayed_share}.get(system)
        if ratio is None or not self.goal or not share:
            return ""
        return Goal(self.goal * share, at_least=True).verdict(ratio)


def _of(job: Job, clients: int) -> Callable[[Store, float], Figures]:
    return partial(queues.measure_jobs, job, clients)


def _of_library(name: str, workers: int, jobs: int) -> Callable[[Store, float], Figures]:
    return partial(queues.measure_application, name, workers, jobs)


GENERATED = {
    "queue-list": Load("LPUSH, BRPOP; 32 + 32 clients", _of(JOBS["list"], 32), 0.65),
    "queue-list-1": Load("LPUSH, BRPOP; 1 + 1 clients", _of(JOBS["list"], 1), 0.65),
    # At each XADD, Kvrocks ends the wait of all workers of a group. RedisRaft has no streams.
    "queue-stream": Load(
        "XADD, XREADGROUP, XACK; 32 + 32 clients",
        _of(JOBS["stream"], 32),
        0.55,
        without=(KVROCKS, REDISRAFT),
    ),
    "queue-zset": Load("ZADD, ZPOPMIN; 64 clients", _of(JOBS["zset"], 64), 0.6),
    # Kvrocks 2.14 fails these scripts with "value is not an integer". RedisRaft refuses their XADD.
    "queue-scripts": Load(
        "two scripts like BullMQ's; 32 clients",
        _of(JOBS["scripts"], 32),
        0.6,
        without=(KVROCKS, REDISRAFT),
    ),
    "queue-limiter": Load("a rate limiter as a script; 64 clients", _of(JOBS["limiter"], 64), 0.55),
    "queue-mixed": Load("SET:GET 1:1; 64 clients", queues.measure_mixed, without=PEERS),
    "queue-set": Load("SET; 1 client", _of(queues.WRITE, 1)),
    "queue-get": Load("GET; 1 client", _of(queues.GET, 1), 0.22, relayed_share=None),
    "queue-leased-get": Load(
        "GET with lease-reads; 1 client", queues.measure_leased_get, 0.65, None, (REDISRAFT,)
    ),
}
LIBRARIES = {
    "bullmq": Load("BullMQ", queues.measure_bullmq, 0.7, without=NO_LIBRARIES),
    "celery": Load("Celery", _of_library("celery", 1, 1000), 0.7, without=NO_LIBRARIES),
    # So many workers take long to start, so they run only at the leader.
    "celery-16": Load(
        "Celery; 16 workers",
        _of_library("celery", 16, 1600),
        without=(*NO_LIBRARIES, RELAYED, OLDER_RELAYED),
    ),
    "rq": Load("RQ", _of_library("rq", 1, 400), 0.7, without=NO_LIBRARIES),
}
LOADS = GENERATED | LIBRARIES


def erafts(older: str | None) -> list[Store]:
    """Return two clusters of each tree: one is loaded at its leader, one at another node."""
    found: list[Store] = [Standalone(), Relayed(RELAYED, "eraft, another node")]
    if older:
        found.append(Standalone(OLDER, OLDER, older))
        found.append(Relayed(OLDER_RELAYED, "older, another node", older))
    return found


def peers() -> list[Store]:
    """Return those of PEERS that are installed."""
    by_program = {
        "valkey-server": Redis(VALKEY, "Valkey+WAITAOF", replicas=2, server="valkey-server"),
        "kvrocks": Kvrocks(),
    }
    return [store for program, store in by_program.items() if shutil.which(program)]


class QueueRounds:
    """Measures loads, and prints the table of each when it has ended."""

    def __init__(self, stores: list[Store], rounds: int, *, quick: bool) -> None:
        self._stores = stores
        self._rounds = rounds
        self._scale = QUICK_SCALE if quick else 1.0
        self._repeated: list[str] = []
        self._failures: list[str] = []

    def measure(
        self, names: Sequence[str], directory: str | None
    ) -> Iterator[tuple[str, dict[str, Rounds]]]:
        """Yield the values of each load by title. One that fails does not stop the rest."""
        with running(self._stores, directory) as machine:
            print(f"median of {self._rounds} rounds; standalone mode; {machine}")
            print("us are CPU time for a job; x is a rate as a multiple of another's\n", flush=True)
            for name in names:
                stores = [it for it in self._stores if it.name not in LOADS[name].without]
                try:
                    found = self._measure_load(name, stores)
                except EraftError as error:
                    self._failures.append(f"{name}: {error}")
                    say(f"FAILED: {self._failures[-1]}")
                    continue
                print(f"{name}: {LOADS[name].title}")
                print(*table(LOADS[name], found, stores), "", sep="\n", flush=True)
                yield name, {figure.title: values for figure, values in found.items()}

    def check(self) -> None:
        """Raise CommandFailed if a load has failed."""
        if self._failures:
            raise CommandFailed("; ".join(self._failures))

    def _measure_load(self, name: str, stores: list[Store]) -> dict[Figure, Rounds]:
        found: dict[Figure, Rounds] = defaultdict(lambda: defaultdict(list))
        for index in range(self._rounds):
            # The order alternates, so that no system always comes first.
            for store in stores[::-1] if index % 2 else stores:
                run = partial(self._run, LOADS[name], store)
                for figure, value in attempt(f"{store.title} {name}", run, self._repeated).items():
                    found[figure][store.name].append(value)
        return found

    def _run(self, load: Load, store: Store) -> Figures:
        before = store.target()
        figures = load.measure(store, self._scale)
        store.settle()
        wait_for_quiet(store.pids())
        if store.target() != before:
            raise LoadFailed("the leader changed")
        return figures


def table(load: Load, found: dict[Figure, Rounds], stores: Sequence[Store]) -> list[str]:
    """Return a row for each system. Those of eraft have the ratios to the other systems."""

    def ratio(figure: Figure, name: str, other: str) -> float | None:
        if other not in found[figure]:
            return None
        pairs = zip(found[figure][name], found[figure][other], strict=True)
        return median(one / two if two else nan for one, two in pairs)

    others = [it for it in stores if it.name in (BASE, DEFAULTS, REDISRAFT, *PEERS)]
    against = (RATE, LEADER_US) if OLDER in found[RATE] else ()
    titles = ["", *(figure.title for figure in found), *(f"x {it.title}" for it in others)]
    titles += ["x older", "leader us x older"] if against else []
    mains = [it for it in stores if it.name in (OLDER, BASE) and MAIN_US in found]
    titles += (f"main thread x {it.title}" for it in mains)
    rows = []
    for store in stores:
        name = store.name
        cells = [store.title, *(cell(values[name]) for values in found.values())]
        cells += ("" if store in others else number(ratio(RATE, name, it.name)) for it in others)
        older = OLDER_OF.get(name)
        cells += (number(ratio(it, name, older)) if older else "" for it in against)
        bases = (older if it.name == OLDER else BASE for it in mains)
        cells += (number(ratio(MAIN_US, name, it)) if it and it != name else "" for it in bases)
        rows.append((*cells, load.verdict(name, ratio(RATE, name, BASE))))
    return columns((*titles, "goal, x Redis+2"), rows)
