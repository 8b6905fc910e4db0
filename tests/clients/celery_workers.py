"""Real Celery workers with and without eraft's file, which log in as the manual's user."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from redis import Redis

from tests.cli.local import WAIT_S, wait_until
from tests.clients import celery_file
from tests.clients.application import end_group
from tests.clients.guide import PASSWORD, rule_of_app, skipping
from tests.clients.library import HERE, install_packages

LEASE_S = 3.0
CHECKS = 6
"""In the time of a lease."""
QUIET = ("--without-mingle", "--without-gossip", "--without-heartbeat")
BREAK_A_DECLARATION = """
import redis
send = redis.Connection.send_packed_command
def send_or_break(connection, command, *args, **kwargs):
    if b"_kombu.binding" in b"".join(command):
        redis.Connection.send_packed_command = send
        print("broken")
        connection._sock.close()
    return send(connection, command, *args, **kwargs)
redis.Connection.send_packed_command = send_or_break
"""
"""Python that breaks a sender's connection once, when it declares a queue."""
Worker = subprocess.Popen[bytes]


class App(ExitStack):
    """A context with workers, and with an administrator's client."""

    def __init__(self, directory: Path, address: str) -> None:
        super().__init__()
        with skipping():
            self._variables = os.environ | celery_file.install(directory)
        self._variables["URL"] = f"redis://app:{quote(PASSWORD, '')}@{address}"
        self.directory = directory
        self.arguments: dict[str, Any] = {
            "address": address,
            "username": "app",
            "password": PASSWORD,
            "lease_s": LEASE_S,
        }
        """For `eraft_celery.configure`."""
        self.options: dict[str, Any] = {}
        """The app's own transport options."""
        self.client = Redis.from_url(f"redis://{address}", decode_responses=True)
        self.enter_context(self.client).execute_command("ACL SETUSER app reset")
        self.client.execute_command(*rule_of_app())
        program = (HERE / "job_programs/celery_faults.py").read_text()
        (directory / "faults.py").write_text(program)
        self.touch("journal", "log")
        self.callback(lambda: print(self.log()))

    def key(self, name: str) -> str:
        return self.options.get("global_keyprefix", "") + name

    def touch(self, *names: str) -> None:
        for name in names:
            (self.directory / name).touch()

    def resume(self, name: str = "stall") -> None:
        (self.directory / name).unlink()

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def _environment(self, is_stock: bool = False, **settings: Any) -> dict[str, str]:
        options = self.options | settings.pop("options", {})
        variables = {"SETTINGS": json.dumps({"broker_transport_options": options, **settings})}
        if not is_stock:
            variables["CONFIGURE"] = json.dumps(self.arguments)
        return self._variables | variables

    def start(self, pool: str = "prefork", concurrency: int = 1, **settings: Any) -> Worker:
        """Start a worker. The settings may include `is_stock`, and transport `options`."""
        words = ["--app", "faults", "worker", f"--pool={pool}", f"--concurrency={concurrency}"]
        variables = self._environment(**settings)
        if pool == "gevent":
            with skipping():
                variables["PYTHONPATH"] += os.pathsep + install_packages("gevent_libraries")
        with (self.directory / "log").open("a") as log:
            worker = subprocess.Popen(
                [sys.executable, "-m", "celery", "--quiet", *words, *QUIET],
                cwd=self.directory,
                env=variables,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        self.callback(end_group, worker)
        return worker

    def start_ready(self, *args: Any, **settings: Any) -> Worker:
        worker = self.start(*args, **settings)
        wait_until(lambda: str(worker.pid) in self.events("ready"), "the worker is ready")
        return worker

    def start_stalled(self, *args: Any, **settings: Any) -> Worker:
        """Return a worker that runs the task `a` until `resume`."""
        self.touch("stall")
        worker = self.start(*args, **settings)
        self.send("a")
        self.await_events("began", 1)
        return worker

    def run(self, code: str, **settings: Any) -> subprocess.CompletedProcess[str]:
        """Run Python in the app's directory."""
        return subprocess.run(
            [sys.executable, "-c", code],
            cwd=self.directory,
            env=self._environment(**settings),
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )

    def send(self, *jobs: str, **options: Any) -> None:
        calls = [f"work.apply_async([{it!r}], **{options!r})" for it in jobs]
        result = self.run("\n".join(["from faults import work", *calls]))
        assert result.returncode == 0, result.stderr

    def events(self, event: str) -> list[str]:
        lines = map(str.split, (self.directory / "journal").read_text().splitlines())
        return [it[0] for it in lines if it[1:] == [event]]

    def await_events(self, event: str, count: int) -> list[str]:
        wait_until(lambda: len(self.events(event)) >= count, f"{count} times {event}")
        return self.events(event)

    def await_held(self, count: int) -> None:
        wait_until(lambda: self.client.hlen(self.key("unacked")) == count, f"{count} are held")

    def leases(self) -> dict[str, str]:
        return self.client.hgetall(self.key("unacked.eraft.leases"))

    def await_leases(self, count: int = 2) -> None:
        """Wait until a worker that takes no tasks has renewed for the time of so many leases."""
        before = wait_until(self.leases, "a worker has a lease")

        def renewals() -> int:
            return max(int(it) - int(before.get(name, 0)) for name, it in self.leases().items())

        wait_until(lambda: renewals() > count * CHECKS, "a worker renews its lease")

    def await_end(self, *jobs: str) -> None:
        """Wait until exactly these tasks have run, and no trace of a task is left."""
        self.await_events("done", len(jobs))
        keys = [self.key(it) for it in ("celery", "unacked", "unacked_index")]
        keys.append(self.key("unacked.eraft.owners"))
        wait_until(lambda: not self.client.exists(*keys), "no task is left")
        assert sorted(self.events("done")) == sorted(jobs)

    @contextmanager
    def refusing(self, command: str) -> Iterator[None]:
        self.client.execute_command("ACL SETUSER app", f"-{command}")
        yield
        self.client.execute_command("ACL SETUSER app", f"+{command}")
