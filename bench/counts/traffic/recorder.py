"""The recorded libraries, and a run of one behind the proxy."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from bench.clients import HOST, LoadFailed, output
from bench.counts.traffic.proxy import Proxy
from bench.counts.traffic.recording import Recording, Step
from bench.programs import program, say
from bench.systems import Redis
from eraft.errors import ConfigError
from tests.clients import sidekiq
from tests.clients.application import Application, JobsFailed
from tests.clients.library import CACHE, Missing

JOBS = 16
QUIET_S = 0.25
"""A job has ended when its result has come, and no request has followed for so long."""
QUEUE = "c0ffeec0ffee"
"""The name of the queue looks like an id, so that each copy in a replay gets another one."""
SCRIPTS = CACHE / "scripts"
"""The texts of scripts belong to their libraries, so a recording has only their digests."""


class Library(NamedTuple):
    title: str
    application: str
    """Its name in `tests.clients.application`."""
    variables: Callable[[Path], dict[str, str]] = lambda _: {}
    """Returns its environment variables, and may put files into a directory."""


def _with_fetch_class(directory: Path) -> dict[str, str]:
    return {**sidekiq.install(directory), "FETCH_CLASS": str(directory / sidekiq.FETCH.name)}


LIBRARIES = {
    "celery": Library("a job of Celery, with its result", "celery"),
    "rq": Library("a job of RQ, with its result", "rq"),
    "bullmq": Library("a job of BullMQ", "bullmq without events"),
    "sidekiq": Library("a job of Sidekiq", "sidekiq 8", sidekiq.install),
    "sidekiq-fetch": Library("the same with eraft's fetch class", "sidekiq 8", _with_fetch_class),
    "huey": Library("a job of huey, with its result", "huey"),
    "connection": Library("a new connection of redis-py, for one PING", "connections"),
}


def record(name: str) -> Recording:
    """Run a library, and keep the texts of its scripts in the cache."""
    library = LIBRARIES[name]
    with tempfile.TemporaryDirectory() as scratch, proxied_redis(Path(scratch)) as proxy:
        try:
            jobs = _run_jobs(library, proxy, Path(scratch))
        except Missing as why:
            raise ConfigError(f"{name} cannot be installed: {why}") from why
        except JobsFailed as error:
            raise LoadFailed(str(error)) from error
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    for digest, text in proxy.scripts.items():
        (SCRIPTS / digest.decode()).write_bytes(text)
    server = output([program("redis-server"), "--version"]).partition(" sha=")[0]
    return Recording.of_typical_job(f"{name}, as tests/clients installs it, on {server}", jobs)


def scripts_of(name: str, recording: Recording) -> list[bytes]:
    """Return the texts of a recording's scripts. The first call gets them from the library."""
    files = [SCRIPTS / digest.decode() for digest in sorted(recording.scripts)]
    if not all(file.exists() for file in files):
        say(f"running {name} once, to get its scripts")
        record(name)
    if not all(file.exists() for file in files):
        raise ConfigError(f"{name} has other scripts now: run `make bench-traffic ARGS={name}`")
    return [file.read_bytes() for file in files]


@contextmanager
def proxied_redis(directory: Path) -> Iterator[Proxy]:
    """Yield a proxy in front of a new Redis, whose files are in the directory."""
    redis = Redis("redis", "Redis", replicas=0)
    try:
        redis.start(directory)
        with closing(Proxy(redis.target().port)) as proxy:
            yield proxy
    finally:
        redis.stop()


def _run_jobs(library: Library, proxy: Proxy, directory: Path) -> list[list[Step]]:
    """Run one job after another, and return the steps of each."""
    variables = {"QUEUE": QUEUE, **library.variables(directory)}
    nodes = [f"{HOST}:{proxy.port}"]
    with (
        ThreadPoolExecutor(1) as pool,
        Application(library.application, directory, nodes, variables=variables) as application,
    ):
        for _ in range(JOBS):
            job = pool.submit(application.run, 1)
            while proxy.serve(QUIET_S) or not job.done():
                pass
            job.result()
            proxy.begin_job()
    return proxy.jobs[:JOBS]
