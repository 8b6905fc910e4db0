"""A producer and supervised workers, with the files and the command of a library's guide.

The programs run in one directory, and append what happens to each job to its file `journal`, in
lines of `TIME JOB EVENT`. Jobs are called job-0, job-1 and so on, and take the kinds in $KINDS in
turn. A producer reads a count from each line of its input, and enqueues jobs until so many more are
acknowledged. It never repeats a job that has failed to be enqueued, but its library may.
While the file `stall` exists, a job does not end.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple, Self

from tests.chaos.jobs.library import Library
from tests.clients import guide
from tests.clients.application import end_group

PROGRAMS = Path(__file__).with_name("programs")
WORKERS = 2
RESTART_S = 1.0


class Event(NamedTuple):
    at_s: float
    text: str


class Journal:
    """The events of all jobs, as far as `read` has got."""

    def __init__(self, path: Path) -> None:
        self.events: dict[str, list[Event]] = defaultdict(list)
        self.acknowledged: list[str] = []
        self.runs = Counter[str]()
        self.size_bytes = 0
        self._path = path
        path.touch()

    def read(self) -> Self:
        with self._path.open() as file:
            file.seek(self.size_bytes)
            lines = [it for it in file if it.endswith("\n")]
        for line in lines:
            self.size_bytes += len(line)
            at_s, job, text = line.rstrip().split(" ", 2)
            self.events[job].append(Event(float(at_s), text))
            if text == "acknowledged":
                self.acknowledged.append(job)
            elif text == "done":
                self.runs[job] += 1
        return self

    def missing(self) -> list[str]:
        return [it for it in self.acknowledged if not self.runs[it]]


class Application(ExitStack):
    """A context in which the programs run. The directory keeps their logs."""

    def __init__(
        self,
        library: Library,
        text: str,
        directory: Path,
        variables: Mapping[str, str],
        hosts: Mapping[str, str],
        prefixes: tuple[Sequence[str], Sequence[str]],
    ) -> None:
        """`text` is the guide. The `prefixes` come before the commands of producer and workers."""
        super().__init__()
        for old, new in library.edits.items():
            assert old in text, f"the guide has no {old!r}"
            text = text.replace(old, new)
        text = guide.with_addresses(text, hosts)
        shutil.copytree(PROGRAMS, directory, dirs_exist_ok=True)
        (directory / "failed").mkdir()
        guide.write_files(text, directory)
        (self._worker,) = guide.workers(text)
        self._library, self._directory = library, directory
        self._producer_prefix, self._worker_prefix = prefixes
        self._variables = {
            **guide.environment(variables),
            "KINDS": ",".join(library.kinds),
            "SSL_CERT_FILE": "ca.crt",  # Python would parse all public CAs for each connection
        }
        self._ending = threading.Event()
        self._workers = 0
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self.journal = Journal(directory / "journal")
        self.ordered = 0
        """How many acknowledged jobs the producer was asked for."""
        self.exits: list[int] = []
        """The status of each worker that has exited without being killed."""

    def __enter__(self) -> Self:
        words = [*self._producer_prefix, *guide.shell(self._library.producer)]
        self._producer = self._start(words, "producer", subprocess.PIPE)
        self.enter_context(self._producer)
        self.callback(end_group, self._producer)
        for _ in range(WORKERS):
            self.add_worker()
        return self

    def _start(self, words: Sequence[str], name: str, stdin: int) -> subprocess.Popen[bytes]:
        with (self._directory / f"{name}.log").open("a") as log:
            return subprocess.Popen(
                words,
                bufsize=0,
                cwd=self._directory,
                env=self._variables,
                process_group=0,  # workers fork
                stdin=stdin,
                stdout=log,
                stderr=log,
            )

    def add_worker(self) -> None:
        self._workers += 1
        supervisor = threading.Thread(target=self._supervise, args=[f"worker{self._workers}"])
        supervisor.start()
        self.callback(supervisor.join)
        self.callback(self._ending.set)

    def _supervise(self, name: str) -> None:
        """Run a worker as systemd would: if it exits, kill its children and start it again."""
        words = [*self._worker_prefix, *guide.shell(self._worker)]
        while not self._ending.is_set():
            worker = self._running[name] = self._start(words, name, subprocess.DEVNULL)
            while not self._ending.wait(RESTART_S):
                if end := os.waitid(os.P_PID, worker.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                    if (end.si_code, end.si_status) != (os.CLD_KILLED, signal.SIGKILL):
                        self.exits.append(end.si_status)
                    break
            end_group(worker)

    def kill_workers(self, count: int | None = None) -> None:
        for worker in [*self._running.values()][:count]:
            if worker.returncode is None:
                os.killpg(worker.pid, signal.SIGKILL)

    @contextmanager
    def stalling(self) -> Iterator[None]:
        (self._directory / "stall").touch()
        yield
        (self._directory / "stall").unlink()

    def order(self, jobs: int) -> None:
        """Let the producer begin to enqueue so many jobs."""
        self._producer.stdin.write(b"%d\n" % jobs)
        self.ordered += jobs

    def is_producing(self) -> bool:
        assert self._producer.poll() is None, "the producer has ended: see producer.log"
        return len(self.journal.acknowledged) < self.ordered

    def errors(self) -> int:
        """Return how many errors of their clients the programs have logged."""
        pattern = re.compile(f"{self._library.errors}|was not acknowledged")
        logs = (it.read_text(errors="replace") for it in self._directory.glob("*.log"))
        return sum(bool(pattern.search(line)) for log in logs for line in log.splitlines())
