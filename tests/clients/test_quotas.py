"""A stock producer fills its quota, and stops no other application. Its workers then drain it."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from redis import OutOfMemoryError, Redis

from eraft import limits
from tests.chaos.draining import TOOLS, program, until_done
from tests.cli.local import wait_until
from tests.cluster.nodes import running

QUOTA_BYTES = limits.MIN_DATABASE_BYTES
JOB_BYTES = 16 * limits.KIB

pytestmark = [pytest.mark.downloads, pytest.mark.usefixtures("packages")]


@pytest.mark.parametrize("tool", TOOLS["standalone"])
def test_a_runaway_producer_stops_only_itself(tmp_path: Path, tool: str) -> None:
    added, done = tmp_path / "added", tmp_path / "done"
    with (
        running(tmp_path / "cluster", "--mode", "standalone", "--groups", 1) as cluster,
        Redis.from_url(cluster.url("n2", 0)) as own,
        Redis.from_url(cluster.url("n3", 2)) as other,
    ):
        own.config_set("database-sizes", f"0={QUOTA_BYTES}:noeviction")
        nodes = [SimpleNamespace(client=cluster.node("n1")["client"])]
        pushes = 0
        with program(tool, ["produce", str(JOB_BYTES)], added, nodes) as producer:
            while producer.poll() is None:
                pushes = other.lpush("jobs", pushes)
            assert producer.returncode == 0, added.with_suffix(".log").read_text()
        for _ in range(200):
            with pytest.raises(OutOfMemoryError, match="Database 0 has a size of 16 MiB"):
                own.lpush("more", bytes(JOB_BYTES))
            pushes = other.lpush("jobs", pushes)
        assert other.llen("jobs") == pushes
        wait_until(lambda: own.info("memory")["used_memory"] > QUOTA_BYTES, "INFO shows it full")

        sizes_bytes = []
        with program(tool, ["work"], done, nodes) as worker:
            for _ in until_done(set(added.read_bytes().split()), done):
                assert worker.poll() is None, done.with_suffix(".log").read_text()
                sizes_bytes.append(own.info("memory")["used_memory"])
        assert "maxmemory" not in done.with_suffix(".log").read_text()
        assert max(sizes_bytes) <= 1.25 * QUOTA_BYTES
        own.lpush("more", "job")
