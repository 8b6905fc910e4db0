"""Rounds of the benchmarks that have a table of their own: on types, and on standalone mode."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Any, NamedTuple

from bench import large_collections, pubsub, queues
from bench.clients import LoadFailed
from bench.commands import number
from bench.comparison import running
from bench.garbage import Compacting
from bench.goals import Figure, Figures, Goal
from bench.programs import say
from bench.standalone import Relayed, Standalone, measure_failover, measure_loads
from bench.systems import Eraft, Redis, System
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns

QUICK_SCALE = 0.02
REPLICAS = partial(Redis, "replicas", "Redis+2", replicas=2)
CLUSTER_MODE = partial(Eraft, "cluster", "cluster mode", "cython")


class Part(NamedTuple):
    """A benchmark, and the systems on which it runs."""

    measure: Callable[[Any, float], Figures]
    """Gets an empty system, and a factor for its sizes."""
    eraft: Callable[[], System] = partial(Compacting, "eraft", "eraft", "cython")
    baseline: Callable[[], System] | None = REPLICAS


ON_TYPES = {
    "list": Part(large_collections.measure_list),
    "zset": Part(large_collections.measure_sorted_set),
    "memory": Part(large_collections.measure_memory),
    "blocked": Part(queues.measure_blocked_pop),
}
ON_STANDALONE = {
    "leader": Part(partial(measure_loads, {"SET": Goal(1.2)}), Standalone, CLUSTER_MODE),
    "relayed": Part(
        partial(measure_loads, {"SET": Goal(1.4), "GET": Goal(1.4)}), Relayed, CLUSTER_MODE
    ),
    "failover": Part(measure_failover, Standalone, None),
    "pubsub": Part(pubsub.measure, Standalone, None),
}
PARTS = ON_TYPES | ON_STANDALONE

Rounds = dict[str, list[float]]
"""The values of one figure in all rounds, by system."""


def compare(
    part: str, names: list[str], rounds: int, directory: str | None, *, quick: bool
) -> dict[str, Rounds]:
    """Measure a part on the named systems, print its table, and return the values by title."""
    found: dict[Figure, Rounds] = defaultdict(lambda: defaultdict(list))
    measure, eraft, baseline = PARTS[part]
    if baseline is REPLICAS and "replicas" not in names:
        baseline = None
    for index in range(rounds):
        systems = [eraft(), baseline()] if baseline else [eraft()]
        for system in systems:
            say(f"round {index + 1} of {rounds}, {part}: {system.title}")
            with running([system], directory) as machine:
                try:
                    figures = measure(system, QUICK_SCALE if quick else 1.0)
                except LoadFailed as error:
                    raise CommandFailed(f"{system.title}, {part}: {error}") from error
            for figure, value in figures.items():
                found[figure][system.name].append(value)
    table = [row for figure, values in found.items() for row in rows(figure, values, systems)]
    print(f"median of {rounds} rounds; {machine}")
    titles = part, *(system.title for system in systems), "goal"
    print(*columns(titles, table), "", sep="\n", flush=True)
    return {figure.title: values for figure, values in found.items()}


def rows(figure: Figure, rounds: Rounds, systems: list[System]) -> list[tuple[str, ...]]:
    """Return the row of a figure, and for a relative one that of its ratio to the baseline."""

    def verdict(value: float) -> str:
        return figure.goal.verdict(value) if figure.goal else ""

    ours = rounds["eraft"]
    cells = figure.title, *(cell(rounds.get(system.name)) for system in systems)
    if not figure.relative:
        return [(*cells, verdict(median(ours)))]
    table = [(*cells, "")]
    for baseline in systems[1:]:
        ratio = median(one / two for one, two in zip(ours, rounds[baseline.name], strict=True))
        table.append((f"  x {baseline.title}", number(ratio), "", verdict(ratio)))
    return table


def cell(values: list[float] | None) -> str:
    if not values:
        return "-"
    return number(median(values), ".2f" if median(values) < 10 else ",.0f")
