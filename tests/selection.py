"""The markers `slow` and `downloads`, which decide the make targets that run a test.

`make check` leaves out `slow` tests: those that start processes, or take more than a fifth of a
second with all their cases. `make test` leaves out only `downloads`, which `make test-clients`
runs, and the tests that need the container image, which `make test-containers` runs.
A test that starts a process or an installer without its marker fails.
"""

import os
import subprocess
from collections import Counter
from collections.abc import Generator
from functools import cache
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
SLOW_PATHS = (
    "**/test_differential_*.py",
    "chaos",
    "cli/backups/test_broken_connections.py",
    "cli/migration/test_redis_import.py",
    "cli/lifecycle/test_processes.py",
    "cli/local_cluster/test_cluster_command.py",
    "cli/machines/test_operations.py",
    "cli/test_dependencies.py",
    "cli/test_serve.py",
    "clients",
    "cluster",
    "compat/test_clusters.py",
    "compat/test_directories.py",
    "compat/test_machines.py",
    "compat/test_manual_upgrade.py",
    "compat/test_programs.py",
    "compat/test_surface.py",
    "containers",
    "deploy",
    "docs/test_learn.py",
    "examples",
    "fuzz",
    "host",
    "hot/client/test_resp_redis.py",
    "hot/test_collected_buffers.py",
    "learn/test_exercises.py",
    "learn/test_export.py",
    "learn/test_learn_command.py",
    "learn/test_page.py",
    "learn/test_shard_world.py",
    "metaserver/test_bucket_ranges.py",
    "net/clients",
    "net/http",
    "net/peers/test_peer_connections.py",
    "net/ports/test_wrong_protocol.py",
    "net/test_containment.py",
    "net/test_disk_work.py",
    "net/test_linger.py",
    "net/test_turns.py",
    "node/clients/test_errors_end_connections.py",
    "node/clients/test_limits.py",
    "node/clients/test_limits_together.py",
    "node/clients/test_reads_in_order.py",
    "node/commands/test_acl.py",
    "node/commands/test_declarations.py",
    "node/commands/test_against_redis.py",
    "node/leading/test_replacing_members.py",
    "node/moves",
    "node/snapshots/test_snapshot_transfer.py",
    "raft/test_fast_path.py",
    "raft/test_random.py",
    "scripting/test_functions_redis.py",
    "scripting/test_patterns.py",
    "scripting/test_safety.py",
    "scripting/test_scripts_redis.py",
    "shardkv/command_table/test_specs.py",
    "shardkv/commands/test_lcs.py",
    "shardkv/commands/test_redis.py",
    "shardkv/moves/test_bucket_transfer_random.py",
    "shardkv/test_fast_calls.py",
    "shardkv/test_fast_writes.py",
    "sim/test_*_scenarios.py",
    "sim/test_left_open.py",
    "sim/test_lost_groups.py",
    "sim/test_metaserver_recovery.py",
    "sim/test_recovery_races.py",
    "sim/test_seeds.py",
    "storage/test_disk_use.py",
    "storage/test_full_disk.py",
    "storage/test_lives.py",
    "test_bench_tools.py",
    "test_build_stamp.py",
    "test_guard.py",
    "test_trace_command.py",
)
"""Folders and files of which most tests are slow. `make check` does not even import them."""
SLOW = {path for pattern in SLOW_PATHS for path in TESTS.glob(pattern)}
SLOW_FIXTURES = {"redis", "redis_port", "standalone_port"}
"""Fixtures with a process that several tests share, and that only the first of them starts."""
INSTALLERS = (" npm ci ", " npm install ", " go mod ", " go build ", " pip install ")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--downloads", action="store_true", help="run tests that install packages")
    parser.addoption("--containers", action="store_true", help="run tests that need the image")


@cache
def in_slow_path(path: Path) -> bool:
    return not SLOW.isdisjoint([path, *path.parents])


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return (config.getoption("markexpr") == "not slow" and in_slow_path(collection_path)) or None


def pytest_itemcollected(item: pytest.Function) -> None:
    downloads = item.get_closest_marker("downloads")
    if downloads or SLOW_FIXTURES.intersection(item.fixturenames) or in_slow_path(item.path):
        item.add_marker("slow")
    if downloads and not item.config.getoption("downloads"):
        item.add_marker(pytest.mark.skip("installs packages: `make test-clients` runs it"))
    if "image" in item.fixturenames and not item.config.getoption("containers"):
        item.add_marker(pytest.mark.skip("builds the image: `make test-containers` runs it"))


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
