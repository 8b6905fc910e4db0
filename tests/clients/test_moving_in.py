"""Celery and BullMQ move from a Redis to three nodes while they work, as docs/move/data.md says.

ERAFT_MOVED_KEYS=1000000 pytest -s tests/clients/test_moving_in.py   also prints the times
"""

import os
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.cli.local import WAIT_S, eraft, wait_until
from tests.clients.application import Application, busy
from tests.clients.library import Missing
from tests.cluster.migration import SERVERS, Following, call, contents, source
from tests.cluster.nodes import running

KEYS = int(os.environ.get("ERAFT_MOVED_KEYS", "10000"))
PACE = (10, 0.5)
"""Jobs, and the pause after them: at full speed the applications leave the importer no CPU."""
NAMES = ("celery", "bullmq")

pytestmark = pytest.mark.downloads


def applications(stack: ExitStack, directory: Path, where: str) -> list[Application]:
    try:
        for name in NAMES:
            (directory / name).mkdir(exist_ok=True)
        return [stack.enter_context(Application(it, directory / it, [where])) for it in NAMES]
    except Missing as why:
        pytest.skip(str(why))


def wait_for_snapshot(following: Following) -> None:
    """Wait for as long as it tells of progress."""
    while "snapshot is loaded" not in (said := following.log.read_text()):
        wait_until(lambda: following.log.read_text() != said, "the snapshot goes on")


def assert_same_keys(one: str, other: str) -> None:
    assert call(one, "DBSIZE") == call(other, "DBSIZE") > KEYS
    assert contents(one, 0, "[^~]*") == contents(other, 0, "[^~]*")
    for start in range(0, KEYS, 5000):
        command = ["MGET", *(f"~:{n}" for n in range(start, start + 5000))]
        assert call(one, *command) == call(other, *command)


@pytest.mark.parametrize("version", [it for it in ("7.0", "valkey") if it in SERVERS])
def test_no_job_is_lost_while_a_leader_and_the_importer_die(tmp_path: Path, version: str) -> None:
    with (
        running(tmp_path / "cluster", "--mode", "standalone") as cluster,
        source(tmp_path / "redis", "--enable-debug-command", "yes", version=version) as redis,
        ExitStack() as followers,
    ):
        call(redis, "DEBUG", "POPULATE", KEYS, "~", 100)
        flags = ("--dir", cluster.directory, "--spool", tmp_path / "spool")
        with ExitStack() as old:
            celery, bullmq = applications(old, tmp_path, redis)
            with busy(celery, *PACE) as more_tasks, busy(bullmq, *PACE) as more_jobs:
                began_s = time.monotonic()
                with Following(tmp_path, redis, *flags) as first:
                    wait_for_snapshot(first)
                    first.wait_for("caught up")
                    print(f"caught up after {time.monotonic() - began_s:.0f} s")
                    cluster.do("kill", cluster.leader(cluster.group_of(0)))
                    more_tasks(0)
                    cluster.repair()
                second = followers.enter_context(Following(tmp_path, redis, *flags))
                more_jobs(0)
                second.wait_for("caught up")
            left = celery.leave_jobs(50)
            wait_until(lambda: call(redis, "LLEN", "celery") == len(left), "jobs wait")
            stopped_s = time.monotonic()
        call(redis, "DEL", "bull:jobs:stalled-check")  # it would expire while keys are compared
        done = eraft("import", f"redis://{redis}", "--cut-over", *flags)
        print(f"cut over {time.monotonic() - stopped_s:.1f} s after the application's stop")
        assert (done.returncode, second.process.wait(WAIT_S)) == (0, 0), done.stderr
        front = cluster.node("n1")["client"]
        assert_same_keys(front, redis)
        with ExitStack() as new:
            moved = applications(new, tmp_path, front)
            wait_until(lambda: {*left} <= {*celery.runs()}, "the jobs that waited are done")
            for before, after in zip((celery, bullmq), moved, strict=True):
                after.done = before.done
                after.run(20)
                assert {*after.runs()} == {*range(after.done)}
