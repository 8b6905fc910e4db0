"""The rules by which a suite passes on a restless cluster.

An election delays replies, and many tests allow for only a tenth of a second. So a failed test is
repeated. That must not hide a rare fault: an error reply or a broken connection is never excused.
"""

import re
import tomllib
from collections.abc import Callable, Iterable, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from tests.clients.suites.runners import HERE, Outcomes

REPEATS = 3
ERROR_OF_CLIENT = re.compile(
    r"redis\.exceptions\.(?!TimeoutError|WatchError|Lock)|ReplyError|ECONNRESET|ECONNREFUSED"
)
"""The text of a failure that no delay explains. A move may abort a transaction with WATCH."""


class Verdict(NamedTuple):
    passed: list[str]
    repeated: Outcomes
    """The tests that have passed at a later attempt, with their first failure."""
    left_out: list[str]
    failed: Outcomes


def left_out_of(suite: str) -> list[str]:
    """Return the patterns of the tests that may fail: a name, or `name => text of the failure`."""
    reasons = tomllib.loads((HERE / "left_out" / f"{suite}.toml").read_text())
    return [pattern for patterns in reasons.values() for pattern in patterns]


def matches(test: str, why: str, patterns: Iterable[str]) -> bool:
    return any(
        fnmatchcase(test.partition("[")[0], f"*::{name}") and text in why
        for name, _, text in (it.partition(" => ") for it in patterns)
    )


def judge(
    run: Callable[[Sequence[str]], Outcomes], tests: Sequence[str], patterns: Sequence[str]
) -> Verdict:
    """Run the tests, and repeat those that may have failed by a delay."""
    outcomes = run(tests)
    passed = [it for it, why in outcomes.items() if not why]
    left_out = [it for it, why in outcomes.items() if why and matches(it, why, patterns)]
    failed = first = {it: why for it, why in outcomes.items() if why and it not in left_out}
    for _ in range(REPEATS):
        if delayed := [it for it, why in failed.items() if not ERROR_OF_CLIENT.search(why)]:
            failed = {it: why for it, why in (failed | run(delayed)).items() if why}
    repeated = {it: why for it, why in first.items() if it not in failed}
    return Verdict(passed, repeated, left_out, failed)
