"""Whole profiles in a file, so that a comparison need not count the older code again."""

from __future__ import annotations

import json
from pathlib import Path

from bench.counts.charging import Account
from bench.counts.runs import Case, Counts
from eraft.errors import ConfigError


def write(path: Path, unit: str, counts: Counts) -> None:
    path.write_text(json.dumps({unit: [(case, [*it.items()]) for case, it in counts.items()]}))


def read(path: Path, unit: str) -> Counts:
    try:
        cases = json.loads(path.read_text())[unit]
        return {Case(*case): {Account(*it): cost for it, cost in rows} for case, rows in cases}
    except (ValueError, KeyError, TypeError) as error:
        raise ConfigError(f"{path} has no {unit} that --save has written") from error
