"""Applications that know no cluster, as processes: a producer, and the stock worker of its tool.

A producer reads a JSON list of numbers from each line of its input, has a job square each number,
and prints the list of results. All processes have these environment variables:

    NODES    host:port,...
    MASTER   the name to ask these nodes for as sentinels; if empty, the first node is the Redis
    JOURNAL  a file to which each run of a job appends its number
    QUEUE    the name of the queue, for the applications whose traffic is recorded
"""

from __future__ import annotations

import json
import os
import re
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple, Self

from tests.cli.local import wait_until
from tests.clients.library import ANSWER_S, HERE, Missing, build_node, install_packages, require

SOURCES = HERE / "applications"
COMPLAINT = re.compile(r"Error|Exception|Traceback|ERROR|WARN|\berror\b")


class Programs(NamedTuple):
    """The command lines of an application. Without a worker, the producer does the jobs."""

    producer: Sequence[str]
    worker: Sequence[str] = ()


def python(module: str, worker: str = "", packages: str = "python_libraries") -> Programs:
    start = ["env", f"PYTHONPATH={install_packages(packages)}", sys.executable, "-u", "-m"]
    return Programs([*start, "producer", module], [*start, *worker.split()] if worker else ())


def sidekiq() -> Programs:
    require("sidekiq")
    return Programs(["ruby", "sidekiq_app.rb"], ["sidekiq", "--require", "./sidekiq_app.rb"])


def tagged_cache(framework: str, directory: str) -> Programs:
    require("php")
    if not Path("/usr/share/php", directory).exists():
        raise Missing(f"Debian's package of {framework} is not installed")
    return Programs(["php", "tagged_caches.php", framework])


APPLICATIONS: dict[str, Callable[[], Programs]] = {
    "celery": lambda: python("celery_app", "celery --app celery_app worker"),
    "rq": lambda: python("rq_app", "rq.cli worker --config rq_app"),
    "arq": lambda: python("arq_app", "arq arq_app.worker", "arq_libraries"),
    "huey": lambda: python("huey_app", "huey.bin.huey_consumer huey_app.huey"),
    "django": lambda: python("django_app"),
    "channels": lambda: python("channels_app"),
    "bullmq": lambda: Programs([*build_node("node_applications"), "bullmq"]),
    "socket.io": lambda: Programs([*build_node("node_applications"), "socket.io"]),
    "sidekiq": sidekiq,
}
"""Each installs an application, or raises `Missing`."""
LARGE_RESULTS = "large results"
_OTHERS = {
    LARGE_RESULTS: lambda: python("celery_large", "celery --app celery_large worker"),
    "pages": lambda: python("django_pages"),
    "lists": lambda: python("cached_lists"),
    "lock": lambda: python("locked_hashes"),
    "symfony": lambda: tagged_cache("symfony", "Symfony/Component/Cache"),
    "laravel": lambda: tagged_cache("laravel", "Illuminate"),
    "limits": lambda: python("limits_app"),
    "connections": lambda: python("connections_app"),
    "bullmq without events": lambda: Programs([*build_node("node_applications"), "bullmq-alone"]),
    "sidekiq 8": lambda: Programs(
        ["ruby", "sidekiq_8_app.rb"], ["sidekiq", "--require", "./sidekiq_8_app.rb"]
    ),
}


class JobsFailed(Exception):
    """Results are wrong or missing. The text has the end of the application's log."""


def end_group(process: subprocess.Popen[bytes]) -> None:
    """Kill a process and its children, unless that was done."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Application(ExitStack):
    """A context in which an application runs."""

    def __init__(
        self,
        name: str,
        directory: Path,
        nodes: Sequence[str],
        master: str = "",
        variables: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__()
        self.done = 0
        """The jobs below this number have returned their results."""
        self._programs = (APPLICATIONS | _OTHERS)[name]()
        self._log, self._journal = directory / "application.log", directory / "journal"
        self._variables = {
            "NODES": ",".join(nodes),
            "MASTER": master,
            "JOURNAL": str(self._journal),
            **(variables or {}),
        }

    def __enter__(self) -> Self:
        producer, worker = self._programs
        with self._log.open("a") as log:
            self._producer = self._start(producer, stdout=subprocess.PIPE, stderr=log)
            if worker:
                self._worker = self._start(worker, stdout=log, stderr=log)
        return self

    def _start(self, command: Sequence[str], **output: Any) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            command,
            bufsize=0,
            cwd=SOURCES,
            env=os.environ | self._variables,
            process_group=0,  # workers fork
            stdin=subprocess.PIPE,
            **output,
        )
        self.enter_context(process)
        self.callback(end_group, process)
        return process

    def run(self, jobs: int) -> None:
        """Enqueue so many jobs, and wait for their results; JobsFailed unless these are right."""
        numbers = list(range(self.done, self.done + jobs))
        self._producer.stdin.write(f"{numbers}\n".encode())
        answered, _, _ = select.select([self._producer.stdout], [], [], ANSWER_S)
        line = self._producer.stdout.readline() if answered else b""
        if not line or json.loads(line) != [number * number for number in numbers]:
            log = self._log.read_text()[-4000:]
            raise JobsFailed(f"the jobs from {self.done} on returned {line!r}\n{log}")
        self.done += len(numbers)

    def leave_jobs(self, jobs: int) -> range:
        """End the worker, and begin to enqueue jobs. Return their numbers."""
        end_group(self._worker)
        numbers = range(self.done, self.done + jobs)
        self._producer.stdin.write(f"{list(numbers)}\n".encode())
        self.done += jobs
        return numbers

    def runs(self) -> list[int]:
        """Return the number of a job for each time that it ran, sorted."""
        return sorted(map(int, self._journal.read_text().split()))

    def complaints(self) -> list[str]:
        """Return the errors and warnings that the processes have printed."""
        return list(filter(COMPLAINT.search, self._log.read_text().splitlines()))


@contextmanager
def busy(app: Application, batch: int = 10, pause_s: float = 0) -> Iterator[Callable[[int], None]]:
    """Run jobs all the time. Yield a function that waits for more jobs, and at least so many."""
    stopping = threading.Event()

    def produce() -> None:
        while not stopping.wait(pause_s):
            app.run(batch)

    def wait_for(jobs: int) -> None:
        enough = max(jobs, app.done + 1)
        while (done := app.done) < enough:
            wait_until(lambda: app.done > done or producer.done(), "more jobs are done")
            assert not producer.done()

    with ThreadPoolExecutor(1) as pool:
        producer = pool.submit(produce)
        try:
            yield wait_for
        finally:
            stopping.set()
            producer.result()
