"""The rules by which a library's suite passes on a restless cluster.

An election delays replies by about a second, and some tests allow for less. But a rare wrong reply
looks just like such a delay: the test fails once, and passes when it is repeated. So a failure is
excused only if the suite's file in `excuses/` lists that test together with that failure.

A file has two kinds of entries, with the fields of `Excuse`:

    [[repeat]]     A delay can fail these tests. Each of them has to pass at a later attempt.
    [[left_out]]   These tests need what eraft or the machine lacks, so they may fail every time.
"""

import re
import tomllib
from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple, Self

from tests.clients.suites.runners import HERE, Outcomes

REPEATS = 3
ERROR_OF_CLIENT = re.compile(
    r"redis\.exceptions\.(?!TimeoutError|WatchError|Lock)|ReplyError|ECONNRESET|ECONNREFUSED"
)
"""An error reply or a broken connection. No delay explains it, whatever else the failure shows."""


class Excuse(NamedTuple):
    why: str
    tests: list[str]
    """Patterns for the end of a test's id, without its parameters. `*` stands for any text."""
    failures: list[str]
    """Regular expressions, of which the report of the failure has to contain one."""

    def covers(self, test: str, failure: str) -> bool:
        name = test.partition("[")[0]
        is_listed = any(fnmatchcase(name, f"*::{it}") for it in self.tests)
        return is_listed and any(re.search(it, failure, re.MULTILINE) for it in self.failures)


class Excuses(NamedTuple):
    repeat: Sequence[Excuse] = ()
    left_out: Sequence[Excuse] = ()

    @classmethod
    def of(cls, suite: str) -> Self:
        tables = tomllib.loads((HERE / "excuses" / f"{suite}.toml").read_text())
        return cls(**{kind: [Excuse(**it) for it in entries] for kind, entries in tables.items()})

    def leave_out(self, test: str, failure: str) -> bool:
        return any(it.covers(test, failure) for it in self.left_out)

    def allow_repeat(self, test: str, failure: str) -> bool:
        if ERROR_OF_CLIENT.search(failure):
            return False
        return any(it.covers(test, failure) for it in self.repeat)


class Verdict(NamedTuple):
    passed: list[str]
    repeated: Outcomes
    """The tests that have passed at a later attempt, with their first failure."""
    left_out: list[str]
    failed: Outcomes


def judge(
    run: Callable[[Sequence[str]], Outcomes], tests: Sequence[str], excuses: Excuses
) -> Verdict:
    """Run the tests, and repeat each one for as long as its failure has an excuse."""
    outcomes = run(tests)
    passed = [it for it, why in outcomes.items() if not why]
    left_out = [it for it, why in outcomes.items() if why and excuses.leave_out(it, why)]
    first = {it: why for it, why in outcomes.items() if why and it not in left_out}
    failed = dict(first)
    for _ in range(REPEATS):
        delayed = [it for it, why in failed.items() if excuses.allow_repeat(it, why)]
        if not delayed:
            break
        # A runner may execute more tests than it was asked for. Their passes must excuse nothing.
        for test, why in run(delayed).items():
            if test not in delayed:
                continue
            if why:
                failed[test] = why
            else:
                del failed[test]
    repeated = {it: why for it, why in first.items() if it not in failed}
    return Verdict(passed, repeated, left_out, failed)
