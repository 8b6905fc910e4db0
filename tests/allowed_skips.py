"""In a step of `make release-check`, a skip fails the run unless allowed_skips.toml lists it.

ci/steps.sh names the step in a variable. So the check covers every pytest that a step starts with
the project's conftest.py, whichever script or copy of the tree it comes from.
"""

import os
import sys
import tomllib
from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

STEP_VARIABLE = "ERAFT_RELEASE_STEP"
LIST = Path(__file__).with_suffix(".toml")
EXIT_STATUS = 7
"""None of pytest's own. `make mutations` takes a status of 1 for a planted bug that was found."""


class Allowed(NamedTuple):
    """An entry of the list, which explains its fields."""

    steps: list[str]
    tests: list[str]
    messages: list[str]
    why: str

    def covers(self, test: str, message: str) -> bool:
        return _matches(test, self.tests) and _matches(message, self.messages)


def _matches(text: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(text, it) for it in patterns)


@cache
def read_list() -> list[Allowed]:
    return [Allowed(**it) for it in tomllib.loads(LIST.read_text())["skip"]]


def is_allowed(step: str, test: str, message: str) -> bool:
    return any(step in it.steps and it.covers(test, message) for it in read_list())


def report_skip(name: str, message: str) -> None:
    """Print what a program without pytest leaves out. End it if its step forbids that."""
    print(f"SKIPPED {name}: {message}")
    step = os.environ.get(STEP_VARIABLE)
    if step and not is_allowed(step, name, message):
        sys.exit(f"FAILED: the step {step} forbids this skip, as tests/{LIST.name} lacks it")


def pytest_configure(config: pytest.Config) -> None:
    # Child processes must not inherit the step: tests start pytest too, and so does pytest-xdist,
    # whose workers report their skips to this process.
    if step := os.environ.pop(STEP_VARIABLE, ""):
        config.pluginmanager.register(SkipCheck(step))


class SkipCheck:
    """The plugin that collects the skips which the list lacks for a step."""

    def __init__(self, step: str) -> None:
        self._step = step
        self._unlisted: dict[str, str] = {}
        """The message by the test or file."""

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self._note(report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._note(report)

    def _note(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        if not report.skipped or hasattr(report, "wasxfail"):  # an expected failure has run
            return
        message = report.longrepr[2].removeprefix("Skipped: ")
        if not is_allowed(self._step, report.nodeid, message):
            self._unlisted[report.nodeid] = message

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._unlisted and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = EXIT_STATUS

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if not self._unlisted:
            return
        terminalreporter.section(f"FAILED: skips that the step {self._step} forbids", red=True)
        for test, message in self._unlisted.items():
            terminalreporter.line(f"{test}: {message}")
        terminalreporter.line(f"Let these tests run, or list them in tests/{LIST.name}.")
