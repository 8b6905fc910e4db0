"""The quickstart and the move from Redis, with exactly their commands but for the ports."""

import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from redis import Redis

from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from tests.cli.local import WAIT_S, Local, wait_until
from tests.docs.pages import DOCS, ROOT, blocks, script
from tests.shardkv.commands.redis_server import SERVER, redis_server

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif(SERVER is None, reason="redis-server is not installed"),
]


class Terminal:
    """A reader's shell, in which the ports from 7001 on stand for free ones."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.base_port = directory, choose_base_port(3)

    def with_ports(self, text: str) -> str:
        return re.sub(r"\b70\d\d\b", lambda port: str(int(port[0]) - 7001 + self.base_port), text)

    def start(self, block: str, output=subprocess.PIPE) -> subprocess.Popen[str]:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        return subprocess.Popen(
            ["bash", "-ec", self.with_ports(script(block))],
            cwd=self.directory,
            env={**os.environ, "PATH": path, "XDG_STATE_HOME": str(self.directory)},
            stdout=output,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def do(self, block: str) -> str:
        process = self.start(block)
        output, _ = process.communicate(timeout=WAIT_S)
        assert process.returncode == 0, output
        return output

    def url(self, page: str, scheme: str) -> str:
        """Return the first URL of a node on a page."""
        found = re.search(rf"{scheme}://127.0.0.1:70\d\d/\d*", (DOCS / page).read_text())
        return self.with_ports(found[0])


@pytest.fixture
def terminal(tmp_path):
    yield Terminal(tmp_path)
    for file in tmp_path.glob("*/cluster.json"):
        Local(file.parent).end()


def test_the_quickstart_keeps_a_job_through_a_crash(terminal):
    page = "start/quickstart.md"
    start, crash, restart, _celery, stop = blocks(page, "sh|console")  # see test_applications.py
    terminal.do(start)
    output = terminal.do(crash).splitlines()
    assert (output[0], output[-1]) == ("1", "first")
    with urllib.request.urlopen(terminal.url(page, "http"), timeout=WAIT_S) as console:
        assert b"eraft" in console.read()
    assert "standalone mode" in terminal.do(restart)
    with Redis.from_url(terminal.url(page, "redis")) as client:
        assert client.llen("jobs") == 0
    assert "stopped 3 nodes" in terminal.do(stop)


def test_the_session_of_the_readme_pops_its_job(terminal):
    (session,) = blocks(ROOT / "README.md", "console")
    assert terminal.do(session).splitlines()[-1] == "first"


def test_the_data_moves_to_eraft_and_back(terminal, tmp_path):
    page, log = "move/data.md", tmp_path / "follow.log"
    (tmp_path / "old").mkdir()
    flags = ["--repl-diskless-sync-delay", "0"]
    with redis_server(tmp_path / "old", cluster=False, flags=flags) as old:
        port = old.execute(b"CONFIG", b"GET", b"port")[1].decode()
        check, start, follow, cut_over, copy, export = (
            block.replace("6379", port) for block in (*blocks("move/check.md"), *blocks(page))
        )
        old.execute(b"RPUSH", b"jobs", b"before")
        assert "standalone" in terminal.do(check)
        terminal.do(start)
        with log.open("w") as output, terminal.start(f"exec {follow}", output) as follower:
            try:
                wait_until(lambda: "caught up" in log.read_text(), "the importer has caught up")
                old.execute(b"RPUSH", b"jobs", b"meanwhile")
                old.close()  # the application stops
                terminal.do(cut_over)
                assert follower.wait(WAIT_S) == 0
            finally:
                follower.kill()
        with Redis.from_url(terminal.url(page, "redis")) as new:
            assert new.lrange("jobs", 0, -1) == [b"before", b"meanwhile"]
            new.flushall()
            terminal.do(copy)
            assert new.rpush("jobs", "after") == 3
    terminal.do(export)
    with redis_server(tmp_path, cluster=False) as back:
        assert back.execute(b"LRANGE", b"jobs", b"0", b"-1") == [b"before", b"meanwhile", b"after"]
