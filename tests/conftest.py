"""For every test session: its header, the end of its processes, and the release of its memory."""

import ctypes
import gc
import os
import signal
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import eraft
from eraft._sources import PACKAGE
from eraft.tools.supervisor.local_cluster.free_ports import PORTS_VARIABLE, port_range
from tests import (
    forking,
    guard,
    live_limits,  # noqa: F401
)
from tests.sim.internal_errors import raise_internal_errors

pytest_plugins = [
    "tests.allowed_skips",
    "tests.cli.fixtures",
    "tests.client_sockets",
    "tests.selection",
    "tests.sim.restless.plugin",
    "tests.times",
]

LONGEST = ("cluster", "clients", "sim", "fuzz", "deploy")
"""These directories come first, so that no worker is left alone with one at the end."""
SHARED_CLUSTERS = {"shared", "shared_standalone"}
"""The fixtures with a cluster for all tests of a directory."""
SPREAD_FILES = ("test_job_faults.py",)
"""Their tests share nothing, and would take one worker hours."""
RUN_PORTS = "ERAFT_TEST_PORTS"
GROWTH_BYTES = 200 * 1024 * 1024
"""A collection takes a tenth of a second, so it has to be much rarer than tests."""

_collected_at_bytes = 0

# Hypothesis would fail a test for the time that a busy machine takes to draw or run an example.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


def pytest_configure() -> None:
    _take_signals()
    guard.start()
    raise_internal_errors()
    os.environ[PORTS_VARIABLE] = _ports_of_worker()
    forking.install()


@pytest.fixture(scope="module")
def real_starts() -> Iterator[None]:
    """For the modules that test imports, or the start itself."""
    with forking.real_starts():
        yield


def pytest_runtest_setup() -> None:
    """Take the signals back from a node that an earlier test has run in this process.

    uvloop leaves its handlers behind when it closes, and these ignore the signals.
    """
    _take_signals()


def _take_signals() -> None:
    """Let SIGTERM interrupt as Ctrl-C does, so that tests clean up."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)


class NotCompiled:
    """Skips tests that import a compiled module, with ERAFT_IMPL=python.

    Most of them cimport `_shared`, which is interpreted then.
    """

    @staticmethod
    def find_spec(name: str, *_: object) -> None:
        is_stamp = name == "eraft._core.stamp" and any(PACKAGE.glob("_core/stamp.*.so"))
        if name.startswith("eraft._core.") and not is_stamp:
            pytest.skip(f"{name} is not loaded with ERAFT_IMPL=python", allow_module_level=True)


if os.environ.get("ERAFT_IMPL") == "python":
    sys.meta_path.insert(0, NotCompiled)


@pytest.fixture(scope="session")
def compiled() -> None:
    """For tests that start processes with the compiled modules."""
    import_module("eraft._core.stamp")


def _ports_of_worker() -> str:
    """Return a range of ports that no other worker of pytest-xdist gives to its nodes.

    It is a part of the range that the whole run has: so two runs can go on at the same time.
    """
    first, below = port_range(os.environ.get(RUN_PORTS, ""))
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    count = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    size = (below - first) // count
    first += worker * size
    return f"{first}-{first + size}"


def pytest_report_header() -> str:
    return f"eraft {eraft.__version__}, implementation: {eraft.IMPL}"


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    items.sort(key=lambda item: item.path.parent.name not in LONGEST)
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_group(item)))


def _group(item: pytest.Function) -> str:
    """Return the tests that one worker of pytest-xdist takes: those of a cluster, or of a file."""
    if item.path.name in SPREAD_FILES:
        return item.name
    clusters = sorted(SHARED_CLUSTERS.intersection(item.fixturenames))
    return f"{item.path.parent.name}.{clusters[0]}" if clusters else item.nodeid.partition("::")[0]


def pytest_collection_finish() -> None:
    """Spare each garbage collection the modules and the tests, which stay until the end."""
    gc.collect()
    gc.freeze()


def pytest_runtest_logfinish() -> None:
    """Free memory after a test if the process has grown.

    A simulated cluster is a reference cycle of few but large objects, which Python collects late.
    And malloc keeps freed memory until `malloc_trim` gives it back.
    """
    global _collected_at_bytes
    if _resident_bytes() > _collected_at_bytes + GROWTH_BYTES:
        gc.collect()
        ctypes.CDLL(None).malloc_trim(0)
        _collected_at_bytes = _resident_bytes()


def _resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@pytest.fixture
def short_overload(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let deadlines pass at once while disks stall, as they do after limits.OVERLOAD_S."""
    monkeypatch.setattr("eraft.limits.OVERLOAD_S", 0)
