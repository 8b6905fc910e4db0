"""The suites of tests, and the markers that put each test into one of them.

| suite      | tier                 | its tests                                             |
| main       | `make test`          | have none of the markers below                        |
| ci         | CI                   | need more than a second of CPU time                   |
| system     | `make release-check` | take long, or set up disks, browsers or deployments   |
| timed      | `make release-check` | assert on a real clock, so they run alone             |
| downloads  | `make release-check` | install packages                                      |
| containers | `make release-check` | build the image                                       |

Of several such markers, the last one in this table counts. `make check` runs the main suite without
the `slow` tests: those that start processes, or take more than a fifth of a second with all their
cases. A test that starts a process or an installer without its marker fails.
"""

import os
import re
import subprocess
from collections import Counter
from collections.abc import Generator, Iterable
from pathlib import Path

import pytest

MAIN = "main"
SUITES = (MAIN, "ci", "system", "timed", "downloads", "containers")
ON_REQUEST = {
    "downloads": "installs packages: `make test-clients` runs it",
    "containers": "builds the image: `make test-containers` runs it",
}
"""The suites that only `--suite` runs, with the reason for the skip of their tests."""
SLOW_FIXTURES = {"redis", "redis_port", "standalone_port"}
"""Fixtures with a process that several tests share, and that only the first of them starts."""
INSTALLERS = (
    " npm ci ",
    " npm install ",
    " go mod ",
    " go build ",
    " pip install ",
    " apt-get update ",
    " micromamba create ",
)
_MODULE_MARKERS = re.compile(r"^pytestmark = (?:\[\n.*?^\]|[^\n]*)", re.MULTILINE | re.DOTALL)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", action="append", choices=SUITES, help="run only these suites")


def pytest_configure(config: pytest.Config) -> None:
    for marker in ("slow", *SUITES[1:]):
        config.addinivalue_line("markers", f"{marker}: see tests/selection.py")


def suite_of(markers: Iterable[str]) -> str:
    return max({MAIN, *markers}.intersection(SUITES), key=SUITES.index)


def _suite_of_test(item: pytest.Item) -> str:
    return suite_of(it.name for it in item.iter_markers())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Save the import of a file whose `pytestmark` rules out all of its tests."""
    if not collection_path.match("test_*.py"):
        return None
    declared = "".join(_MODULE_MARKERS.findall(collection_path.read_text()))
    markers = re.findall(r"\bmark\.(\w+)", declared)
    possible = SUITES[SUITES.index(suite_of(markers)) :]
    is_ruled_out = {*possible}.isdisjoint(config.getoption("suite") or SUITES)
    is_too_slow = "slow" in markers and config.getoption("markexpr") == "not slow"
    return is_ruled_out or is_too_slow or None


def pytest_itemcollected(item: pytest.Function) -> None:
    suite = _suite_of_test(item)
    if suite != MAIN or SLOW_FIXTURES.intersection(item.fixturenames):
        item.add_marker("slow")
    if suite in ON_REQUEST and not item.config.getoption("suite"):
        item.add_marker(pytest.mark.skip(ON_REQUEST[suite]))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    suites = config.getoption("suite") or SUITES
    config.hook.pytest_deselected(items=[it for it in items if _suite_of_test(it) not in suites])
    items[:] = [it for it in items if _suite_of_test(it) in suites]


def check_markers(item: pytest.Item) -> Generator[None, None, None]:
    """Fail a phase of a test if it starts a process that the test's markers do not allow."""
    commands: list[str] = []
    start = subprocess.Popen.__init__

    def record(process: subprocess.Popen, args: object, *rest: object, **named: object) -> None:
        words = args if isinstance(args, list | tuple) else [args]
        commands.append(" ".join(os.path.basename(str(word)) for word in words))
        start(process, args, *rest, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "__init__", record)
        yield
    for command in commands:
        installs = any(installer in f" {command} " for installer in INSTALLERS)
        marker = "downloads" if installs else "slow"
        if not item.get_closest_marker(marker):
            pytest.fail(f"starts `{command}`, so it needs @pytest.mark.{marker}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None, None, None]:
    yield from check_markers(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    yield from check_markers(item)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Tell why tests were skipped, in one line for each missing tool or other reason."""
    skipped = terminalreporter.stats.get("skipped", [])
    reasons = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in skipped)
    if reasons:
        terminalreporter.section("not tested (-rs shows where)", yellow=True)
    for reason, count in reasons.most_common():
        terminalreporter.line(f"{count:5} skipped: {reason}")
