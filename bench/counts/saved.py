"""Whole profiles in a file, so that a comparison need not count the older code again."""

from __future__ import annotations

import json
from math import inf
from pathlib import Path

from bench.counts.charging import Account
from bench.counts.meters import Calls, Instructions
from bench.counts.report import total
from bench.counts.runs import Case, Counts
from eraft.errors import ConfigError


def write(path: Path, unit: str, counts: Counts) -> None:
    path.write_text(json.dumps({unit: [(case, [*it.items()]) for case, it in counts.items()]}))


def read(path: Path, unit: str) -> Counts:
    try:
        [(saved_unit, cases)] = json.loads(path.read_text()).items()
        counts = {Case(*case): {Account(*it): cost for it, cost in rows} for case, rows in cases}
        are_positive = all(0 < total(it) < inf for it in counts.values())
    except (ValueError, AttributeError, TypeError) as error:
        raise ConfigError(f"{path} has no {unit} that --save has written") from error
    if saved_unit != unit:
        advice = {Calls.unit: ": add --calls", Instructions.unit: ": leave out --calls"}
        raise ConfigError(f"{path} has no {unit}{advice.get(saved_unit, '')}")
    if not are_positive:
        raise ConfigError(f"{path} has counts that are not positive numbers: save them again")
    return counts
