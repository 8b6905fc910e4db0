"""The tables of counts: totals, the largest costs, and the differences between two trees."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from statistics import median

from bench.counts.charging import Account
from bench.counts.runs import ROLES, Case, Counts, Profile
from eraft.tools.terminal.layout import columns

SHOWN_CAUSES = 4
GROUPINGS: dict[str, Callable[[Account], str]] = {
    "cause": lambda it: it.cause,
    "module": lambda it: it.module,
    "function": lambda it: f"{it.module.rpartition('/')[2]} {it.function}",
}


def total(profile: Profile) -> float:
    return sum(profile.values())


def typical(runs: list[Counts]) -> Counts:
    """Return the median run of each case."""
    return {case: sorted((it[case] for it in runs), key=total)[len(runs) // 2] for case in runs[0]}


def spreads(runs: list[Counts]) -> dict[Case, float]:
    """Return the range of each case's totals, as a share of their median."""
    found = {case: [total(it[case]) for it in runs] for case in runs[0]}
    return {case: (max(it) - min(it)) / median(it) for case, it in found.items()}


def grid(cells: Mapping[Case, str]) -> list[str]:
    """Return a table with a row for each load, and a column for each role."""
    roles = [role for role in ROLES if any(case.role == role for case in cells)]
    loads = dict.fromkeys(case.load for case in cells)
    rows = [(load, *(cells.get(Case(load, role), "-") for role in roles)) for load in loads]
    return columns(("", *roles), rows)


def totals(counts: Counts, older: Counts) -> list[str]:
    cells = {case: _number(total(profile)) for case, profile in counts.items()}
    for case in counts.keys() & older.keys():
        cells[case] += f" ({total(counts[case]) / total(older[case]) - 1:+.1%})"
    return grid(cells)


def largest(profile: Profile, older: Profile, rows: int) -> Iterator[str]:
    """Yield the largest costs in each grouping, or the largest changes from an older profile."""
    sign = "+" if older else ""
    changes = {it: profile.get(it, 0) - older.get(it, 0) for it in profile | older}
    for title, name_of in GROUPINGS.items():
        groups: dict[str, dict[str, float]] = defaultdict(lambda: defaultdict(float))
        for account, change in changes.items():
            groups[name_of(account)][account.cause] += change
        ranked = _ranked({name: sum(causes.values()) for name, causes in groups.items()})
        if ranked:
            yield f"  by {title}"
        for name, cost in ranked[:rows]:
            causes = _ranked(groups[name])[:SHOWN_CAUSES]
            parts = ", ".join(f"{it} {_number(part, sign)}" for it, part in causes if it != name)
            yield f"  {_number(cost, sign):>9}  {name}" + (f": {parts}" if parts else "")


def _ranked(costs: Mapping[str, float]) -> list[tuple[str, float]]:
    shown = [(name, cost) for name, cost in costs.items() if name and round(cost, 2)]
    return sorted(shown, key=lambda it: -abs(it[1]))


def _number(value: float, sign: str = "") -> str:
    return f"{value:{sign},.{2 if abs(value) < 100 else 0}f}"
