"""The option `--restless` of pytest, and the count of its changes."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sim.restless import scope
from tests.sim.restless.mode import KINDS, Restless


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--restless", choices=KINDS, help="change the cluster between all commands")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("restless"):
        config.pluginmanager.register(RestlessRun())


class RestlessRun:
    """The hooks of a run with that option."""

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        return not any(it.is_relative_to(collection_path) for it in scope.FILES) or None

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list) -> None:
        config.hook.pytest_deselected(items=[it for it in items if not scope.includes(it)])
        items[:] = filter(scope.includes, items)

    @pytest.fixture(autouse=True)
    def _restless(self, request: pytest.FixtureRequest) -> Iterator[None]:
        with pytest.MonkeyPatch.context() as patch:  # a test may undo its own `monkeypatch`
            restless = Restless(request.config.getoption("restless"), request.node.name, patch)
            yield
        request.node.user_properties.append(("restless", dict(restless.counts)))

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        totals, tests = Counter(), Counter()
        for report in terminalreporter.getreports(""):
            counts = dict(report.user_properties).get("restless", {})
            totals.update(counts)
            tests.update(counts.keys())
        terminalreporter.section("changes of the restless cluster")
        for name, count in totals.most_common():
            terminalreporter.line(f"{count:7} in {tests[name]:4} tests: {name}")
