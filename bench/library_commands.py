"""The commands that libraries send for a job, as MONITOR shows them on Redis, and their costs."""

from __future__ import annotations

import shlex
import socket
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import cliffs, forms
from bench.clients import HOST
from bench.commands import number
from bench.comparison import running
from bench.part_rounds import REPLICAS
from bench.programs import say
from bench.standalone import Standalone
from bench.systems import System
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal.layout import columns
from tests.clients.application import Application, JobsFailed
from tests.clients.library import Missing

LIBRARIES = ("celery", "rq", "sidekiq", "bullmq", "django", "limits")
WARM_UP_JOBS, JOBS = 5, 50
RARE = 0.5
"""A command with fewer calls for a job is a heartbeat, or part of the test's producer."""
TITLES = ("calls for a job", "CPU us", "leader", "x SET or GET", "x Redis+2")
_END = "end-of-recording"


def record(library: str, redis: System) -> list[list[str]]:
    """Return the commands of JOBS jobs, with those that their scripts call."""
    port = redis.target().port
    with (
        tempfile.TemporaryDirectory() as directory,
        Application(library, Path(directory), [f"{HOST}:{port}"]) as application,
        ThreadPoolExecutor(1) as pool,
    ):
        application.run(WARM_UP_JOBS)
        with socket.create_connection((HOST, port)) as monitor, monitor.makefile("rb") as lines:
            monitor.sendall(admin.encode("MONITOR"))
            lines.readline()
            commands = pool.submit(list, _commands(lines))
            try:
                application.run(JOBS)
            finally:
                with admin.Connection(f"{HOST}:{port}") as connection:
                    connection.call("ECHO", _END)
            return commands.result()


def _commands(lines: Iterator[bytes]) -> Iterator[list[str]]:
    for line in lines:
        words = shlex.split(line.decode().partition("] ")[2])
        if words[1:] == [_END]:
            return
        yield words


def form_of(words: list[str]) -> forms.Form | None:
    """Return the shortest form with most of a command's options, None unless it is on keys."""
    name, *others = map(str.upper, words)
    specs = {it.name.decode(): it for it in forms.declared()}
    spec = specs.get("|".join([name, *others[:1]])) or specs.get(name)
    if spec is None:
        return None
    fitting = [it for it in forms.forms_of(spec) if _options(it) <= {name, *others}]
    return max(fitting or forms.forms_of(spec)[:1], key=lambda it: len(_options(it)))


def _options(form: forms.Form) -> set[str]:
    return set(filter(str.isupper, form.title.split()))


def compare(rounds: int, directory: str | None) -> dict[str, object]:
    """Print a table for each library, and return their rows."""
    eraft, redis = Standalone(), REPLICAS()
    found: dict[str, object] = {}
    samples: dict[str, cliffs.Sample] = {}
    with running([eraft, redis], directory) as machine:
        print(f"standalone mode, at the leader, with pipelines; {machine}\n")
        for library in LIBRARIES:
            try:
                sent = [(words[0].upper(), form_of(words)) for words in record(library, redis)]
            except Missing as why:
                say(f"{library} is left out: {why}")
                continue
            except JobsFailed as error:
                raise CommandFailed(f"{library}: {error}") from error
            counts = Counter(form.title if form else name for name, form in sent)
            calls = {it: count / JOBS for it, count in counts.most_common() if count >= RARE * JOBS}
            new = {it.title: it for _, it in sent if it and it.title in calls.keys() - samples}
            samples.update(cliffs.measure(eraft, redis, [*new.values()], rounds))
            rows = [
                (title, *(number(it, ".1f") for it in (count, *samples.get(title, [None] * 4))))
                for title, count in calls.items()
            ]
            print(*columns((library, *TITLES), rows), "", sep="\n", flush=True)
            found[library] = {title: dict(zip(TITLES, row, strict=True)) for title, *row in rows}
    return found
