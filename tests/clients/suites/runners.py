"""How to get each library's suite, and how to run its tests against localhost:6379."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Protocol

from tests import guard
from tests.clients.application import end_group
from tests.clients.library import cached, download, install_packages, run

HERE = Path(__file__).parent
PORT = 6379
URL = f"redis://localhost:{PORT}/0"
RUN_S = 7200
BULLMQ_VARIABLE = "ERAFT_BULLMQ_SOURCE"

Outcomes = dict[str, str]
"""For each test that was not skipped, as `file::name`: why it has failed, "" if it has passed."""


class Suite(Protocol):
    files: Sequence[str]
    database: int

    def run(self, tests: Sequence[str], log: Path) -> Outcomes:
        """Run these files or single tests."""


def execute(command: Sequence[str], directory: Path, log: Path, **variables: str) -> None:
    """Run a test runner without the caller's variables, which could name other servers."""
    inherited = {name: os.environ[name] for name in ("PATH", guard.MARK)}
    with log.open("w") as output:
        process = subprocess.Popen(
            command,
            cwd=directory,
            env={"LANG": "C.UTF-8", **inherited, **variables},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        )
    try:
        assert process.wait(RUN_S) in (0, 1), f"the suite has not run to its end: see {log}"
    finally:
        end_group(process)


def unpack_sources(source: Path, place: Path) -> None:
    pip = [sys.executable, "-m", "pip", "download", "--no-deps", "--no-binary", "celery,redis,rq"]
    download([*pip, "--dest", str(place), "-r", "requirements.txt"], source)
    for archive in list(place.iterdir()):
        run(["tar", "--no-same-owner", "-xf", archive.name], place)
        archive.unlink()


class Pytest:
    """The suite in a Python source package. It runs in a copy, because tests write files."""

    def __init__(
        self,
        scratch: Path,
        package: str,
        files: Sequence[str],
        flags: Sequence[str] = (),
        database: int = 0,
        **variables: str,
    ) -> None:
        self.files, self.database, self._flags = files, database, flags
        (source,) = cached("suite_sources", unpack_sources).glob(f"{package}-*")
        self._source = shutil.copytree(source, scratch / "source")
        libraries = install_packages()
        paths = (self._source, HERE / "plugins", libraries, install_packages("suite_libraries"))
        self._variables = variables | {
            "PYTHONPATH": os.pathsep.join(map(str, paths)),
            "PATH": os.pathsep.join((f"{libraries}/bin", f"{sys.prefix}/bin", os.defpath)),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        }

    def run(self, tests: Sequence[str], log: Path) -> Outcomes:
        report = log.with_suffix(".jsonl")
        flags = ("-v", "--tb=short", "-p", "outcomes", "-p", "timeout", "--timeout=300")
        command = [sys.executable, "-m", "pytest", *flags, *self._flags, *tests]
        execute(command, self._source, log, OUTCOMES=str(report), **self._variables)
        outcomes: Outcomes = {}
        for name, why in map(json.loads, report.read_text().splitlines()):
            outcomes[name] = outcomes.get(name) or why
        return outcomes


class BullMQ:
    """The default suite of a checkout that is ready for its own tests."""

    files = ("tests",)
    database = 0

    def __init__(self, _scratch: Path) -> None:
        self._source = Path(os.environ[BULLMQ_VARIABLE]).resolve()

    def run(self, tests: Sequence[str], log: Path) -> Outcomes:
        report = log.with_suffix(".json")
        files, _, names = zip(*(it.partition("::") for it in tests), strict=True)
        pattern = "|".join(f"^{re.escape(it)}$" if it else "." for it in names)
        flags = ("--no-file-parallelism", "--reporter=verbose", "--reporter=json", "-t", pattern)
        command = ["node_modules/.bin/vitest", "run", *flags, f"--outputFile={report}", *{*files}]
        execute(command, self._source, log, NO_COLOR="1")
        outcomes: Outcomes = {}
        for file in json.loads(report.read_text())["testResults"]:
            path = os.path.relpath(file["name"], self._source)
            if file["message"]:
                outcomes[path] = file["message"]
            for test in file["assertionResults"]:
                if test["status"] in ("passed", "failed"):
                    name = f"{path}::{test['fullName']}"
                    messages = (it or "no message" for it in test["failureMessages"])
                    outcomes[name] = outcomes.get(name) or "\n".join(messages)
        return outcomes


REDIS_PY_SUBJECTS = "commands connection_pool encoding lock monitor pipeline pubsub scripting"
REDIS_PY_FILES = (
    *(f"tests/test_{it}.py" for it in REDIS_PY_SUBJECTS.split()),
    *(f"tests/test_asyncio/test_{it}.py" for it in REDIS_PY_SUBJECTS.split()),
    *(f"tests/test_{it}.py" for it in ("command_parser", "function", "hash", "multiprocessing")),
)
"""The others need a later Redis, modules, a cluster, TLS or client-side caching, or use mocks."""
REDIS_PY_MARKS = "not (onlycluster or redismod or replica or ssl or cp_integration)"
CELERY_FILES = (
    *("beat.py", "canvas.py", "connection_recovery.py", "group_chains.py", "inspect.py"),
    *("loader.py", "redis_backend.py", "security.py", "tasks.py"),
    "worker.py::test_pidbox_reset_after_repeated_control_errors",
)
"""The other tests use other brokers and backends, or none."""

SUITES: dict[str, Callable[[Path], Suite]] = {
    "redis-py": partial(
        Pytest,
        package="redis",
        files=REDIS_PY_FILES,
        flags=("-p", "asyncio", "-m", REDIS_PY_MARKS, f"--redis-mod-url={URL}"),
    ),
    "rq": partial(Pytest, package="rq", files=("tests",), database=4, RUN_SLOW_TESTS_TOO="1"),
    "celery": partial(
        Pytest,
        package="celery",
        files=[f"t/integration/test_{it}" for it in CELERY_FILES],
        flags=("-p", "celery.contrib.pytest", "-m", "not amqp"),
        TEST_BROKER=URL,
        TEST_BACKEND=URL,
    ),
    "bullmq": BullMQ,
}
