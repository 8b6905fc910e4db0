"""Records an archive with real nodes: `python -m tests.compat.archives FILE.tar.xz`.

It has two bases of each group, a flush with its sender, a move, a restore and a user.
"""

import sys
import tarfile
import tempfile
from pathlib import Path

from redis import Redis

from eraft.databases import BUCKET_OF
from eraft.tools.times import now_ms
from tests.cli.local import wait_until
from tests.cluster.archives import Archiver, ok
from tests.cluster.nodes import running

JOBS = [b"job %d " % number * 200 for number in range(40)]


def record(directory: Path) -> None:
    with (
        running(directory / "site", "--mode", "standalone") as site,
        Redis.from_url(site.url("n1", 3), client_name="recorder") as client,
    ):
        where = ("--dir", site.directory)
        client.acl_setuser("app", enabled=True, passwords=["+secret"])
        client.rpush("jobs", *JOBS[:20])
        client.hset("hash", mapping={"a": 1})
        client.xadd("stream", {"a": 1}, id="1-1")
        archiver = Archiver(site, directory / "archive", "--base-every", "4s")
        archiver.wait_for()
        client.eval("return redis.call('rpush', 'jobs', unpack(ARGV))", 0, *JOBS[20:])
        client.zadd("scores", {"a": 1.5})
        client.sadd("set", "a")
        client.setbit("bits", 7, 1)
        target = 3 - site.group_of(3)
        ok("meta", "move", target, BUCKET_OF[3], *where)
        wait_until(lambda: site.group_of(3) == target, "the database has moved")
        ok("backup", "create", directory / "backup", *where)
        client.flushdb()
        ok("backup", "restore", directory / "backup", "--database", 3, "--match", "jobs", *where)
        client.lpop("jobs")
        archiver.wait_for(now_ms() + 4000)
        archiver.stop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        record(Path(scratch))
        with tarfile.open(sys.argv[1], "w:xz") as packed:
            packed.add(Path(scratch, "archive"), "archive")
