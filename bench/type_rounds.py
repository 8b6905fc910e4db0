"""Rounds of the benchmarks on large collections and queues, beside Redis with two replicas."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from statistics import median

from bench import large_collections, queues
from bench.clients import LoadFailed
from bench.commands import number
from bench.comparison import running
from bench.garbage import Compacting
from bench.goals import Figure, Figures
from bench.programs import say
from bench.systems import Redis, System
from eraft.cli.arguments import CommandFailed
from eraft.cli.status.status_report import columns

QUICK_SCALE = 0.02
PARTS: dict[str, Callable[[System, float], Figures]] = {
    "list": large_collections.measure_list,
    "zset": large_collections.measure_sorted_set,
    "memory": large_collections.measure_memory,
    "blocked": queues.measure_blocked_pop,
    "bullmq": queues.measure_bullmq,
}
"""Each gets an empty system, and a factor for its sizes."""

Rounds = dict[str, list[float]]
"""The values of one figure in all rounds, by system."""


def compare(
    part: str, names: list[str], rounds: int, directory: str | None, *, quick: bool
) -> dict[str, Rounds]:
    """Measure a part on the named systems, print its table, and return the values by title."""
    found: dict[Figure, Rounds] = defaultdict(lambda: defaultdict(list))
    for index in range(rounds):
        systems = Compacting("eraft", "eraft", "cython"), Redis("replicas", "Redis+2", replicas=2)
        for system in (it for it in systems if it.name in names):
            say(f"round {index + 1} of {rounds}, {part}: {system.title}")
            with running([system], directory) as machine:
                try:
                    figures = PARTS[part](system, QUICK_SCALE if quick else 1.0)
                except LoadFailed as error:
                    raise CommandFailed(f"{system.title}, {part}: {error}") from error
            for figure, value in figures.items():
                found[figure][system.name].append(value)
    table = [row for figure, values in found.items() for row in rows(figure, values)]
    print(f"median of {rounds} rounds; {machine}")
    print(*columns((part, "eraft", "Redis+2", "goal"), table), "", sep="\n", flush=True)
    return {figure.title: values for figure, values in found.items()}


def rows(figure: Figure, rounds: Rounds) -> list[tuple[str, ...]]:
    """Return the row of a figure, and that of its ratio if the goal is for the ratio."""
    ours, theirs = rounds["eraft"], rounds.get("replicas")
    cells = figure.title, cell(ours), cell(theirs)
    if figure.goal is None or (figure.relative and not theirs):
        return [(*cells, "")]
    if not figure.relative:
        return [(*cells, figure.goal.verdict(median(ours)))]
    ratio = median(one / two for one, two in zip(ours, rounds["replicas"], strict=True))
    return [(*cells, ""), ("  x Redis+2", number(ratio), "", figure.goal.verdict(ratio))]


def cell(values: list[float] | None) -> str:
    if not values:
        return "-"
    return number(median(values), ".2f" if median(values) < 10 else ",.0f")
