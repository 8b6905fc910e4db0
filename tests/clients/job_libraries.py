"""Each job library that eraft knows, with one stock worker on the queue `mail`.

A program enqueues the jobs in its arguments. Without any, it prints the counts of its library's own
API as JSON. A job appends `NAME began` and `NAME done` to the file `journal`. Its name tells its
fate: `later` is due in an hour, `hanging` never ends, and `doomed` fails for good. Any other job
fails, and is retried, while the file `failing` exists.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.cli.local import WAIT_S
from tests.clients import laravel
from tests.clients.application import end_group
from tests.clients.library import HERE, build_go, build_node, install_packages, require

_WORKERS = {
    "celery": "celery --app celery_jobs worker --concurrency 1",
    "rq": "rq.cli worker --with-scheduler --url $URL mail",
    "dramatiq": "dramatiq dramatiq_jobs --processes 1 --threads 1",
    "huey": "huey.bin.huey_consumer huey_jobs.huey",
    "arq": "arq arq_jobs.worker",
}
NAMES = (*_WORKERS, "sidekiq", "bullmq", "bull", "laravel", "asynq")


def _commands(name: str, url: str) -> tuple[list[str], list[str]]:
    """Return the program and the worker of a library; `Missing` if it cannot be installed."""
    if name == "sidekiq":
        require("sidekiq")
        # The time to stop exceeds that of an idle thread's pop.
        worker = "sidekiq --require ./sidekiq_jobs.rb --queue mail --concurrency 1 --timeout 5"
        return ["ruby", "sidekiq_jobs.rb"], worker.split()
    if name in _WORKERS:
        packages = install_packages("arq_libraries" if name == "arq" else "python_libraries")
        python = ["env", f"PYTHONPATH={packages}", sys.executable, "-m"]
        return [*python, f"{name}_jobs"], [*python, *_WORKERS[name].replace("$URL", url).split()]
    if name == "asynq":
        program = build_go("asynq")
    elif name == "laravel":
        program = ["php", "laravel_jobs.php"]
    else:
        modules = Path(build_node("bull_producers" if name == "bull" else name)[1]).with_name(
            "node_modules"
        )
        program = ["env", f"NODE_PATH={modules}", "node", f"{name}_jobs.js"]
    return program, [*program, "--work"]


def install(name: str) -> None:
    """Download a library, unless it is there; raises `Missing`."""
    _commands(name, "")


class JobLibrary(ExitStack):
    """A context in which a library's programs run. Its directory gets the log of the workers."""

    def __init__(self, name: str, directory: Path, url: str) -> None:
        super().__init__()
        self.name = name
        self.directory = directory / name
        self._program, self._worker = _commands(name, url)
        self._options = {"cwd": self.directory, "env": os.environ | {"URL": url}}
        shutil.copytree(HERE / "job_programs", self.directory)
        if name == "laravel":
            self._options["env"] |= laravel.install(self.directory)
        (self.directory / "journal").touch()

    def run(self, *jobs: str) -> subprocess.CompletedProcess[str]:
        command = [*self._program, *jobs]
        return subprocess.run(
            command, capture_output=True, text=True, timeout=WAIT_S, check=False, **self._options
        )

    def send(self, *jobs: str) -> None:
        done = self.run(*jobs)
        assert done.returncode == 0, done.stderr

    def counts(self) -> dict[str, int]:
        done = self.run()
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def start_worker(self) -> subprocess.Popen[bytes]:
        with (self.directory / "worker.log").open("a") as log:
            worker = subprocess.Popen(
                self._worker, stdout=log, stderr=log, process_group=0, **self._options
            )
        self.callback(end_group, worker)
        self.callback(self._end_children, worker)
        return worker

    @staticmethod
    def _end_children(worker: subprocess.Popen[bytes]) -> None:
        """RQ runs a job in a process group of its own."""
        if worker.poll() is None:
            worker.send_signal(signal.SIGSTOP)  # or it would record the job's failure
            for child in Path(f"/proc/{worker.pid}/task/{worker.pid}/children").read_text().split():
                subprocess.run(["kill", "-KILL", child], check=False, capture_output=True)

    def events(self, event: str) -> list[str]:
        """Return the job of each such event."""
        lines = map(str.split, (self.directory / "journal").read_text().splitlines())
        return [it[0] for it in lines if it[1:] == [event]]
