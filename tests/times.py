"""The time of each test, in the file that `--times` names, and the sum for each folder."""

from collections import Counter
from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--times", type=Path, metavar="FILE", help="keep the seconds of each test")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    path: Path | None = terminalreporter.config.getoption("times")
    if path is None:
        return
    seconds: Counter[str] = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):  # one each for setup, call and teardown
                seconds[report.nodeid] += report.duration
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{it:.3f}\t{test}\n" for test, it in seconds.most_common()))

    tests, sums = Counter(map(_folder, seconds)), Counter()
    for test, it in seconds.items():
        sums[_folder(test)] += it
    terminalreporter.section(f"seconds by folder ({path} has each test)")
    for folder, it in sums.most_common():
        terminalreporter.line(f"{it:7.1f} s {tests[folder]:6} tests  {folder}")


def _folder(test: str) -> str:
    """Return `tests/node` for `tests/node/disk/test_writing.py::test_name`."""
    return "/".join(Path(test.partition("::")[0]).parent.parts[:2]) or "."
