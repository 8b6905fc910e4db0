"""The steps of docs/runbooks/stuck-group.md, on three real nodes with a bug."""

import json
import re
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from urllib.request import urlopen

import pytest

from eraft.cli.main import main
from tests.cli.local import WAIT_S, wait_until
from tests.cluster.nodes import FLAGS, Cluster, command

pytestmark = pytest.mark.system

BUG = {"PYTHONPATH": str(Path(__file__).parent / "with_bug")}
HOSTILE = b'\x1b[2J"\n'


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path / "c")
    try:
        cluster.do("start", *FLAGS, "--groups", 1, "--mode", "standalone", **BUG)
        yield cluster
    finally:
        cluster.end()


def show(cluster: Cluster, name: str, *words: str) -> tuple[int, str]:
    with redirect_stdout(StringIO()) as text, redirect_stderr(text):
        status = main(["log", "show", "--data-dir", cluster.node(name)["data_dir"], *words])
    return status, text.getvalue()


def test_an_internal_error_stops_nothing_and_an_operator_skips_what_does(cluster: Cluster) -> None:
    cluster.wait_equal()  # a replica that lags would lack the entry, and could not skip it
    leader = cluster.wait_for_leader(1)
    with cluster.wire(leader) as wire:
        assert wire.ask("PFADD", "n", 1) == b"-BUG internal error\r\n"
        assert wire.ask("SET", "acknowledged", "1") == b"+OK\r\n"
        with urlopen(f"http://{cluster.node(leader)['http']}/metrics", timeout=WAIT_S) as page:
            assert b"\neraft_internal_errors_total 1.0\n" in page.read()
        assert "internal error in PFADD" in cluster.log(leader)
        assert "in use by another process" in show(cluster, leader)[1]
        wire.send(
            command("MULTI")
            + command("SET", "neighbour", HOSTILE)
            + command("PFADD", "n", 2)
            + command("EXEC")
        )
        stuck = re.compile(r"group 1 is stuck at entry (\d+), command 4\. .* DIR (1:\1:4)`")
        found = wait_until(lambda: stuck.search(cluster.log(leader)), "the group is stuck")
    index, position = found.groups()
    assert "`eraft cluster stop` first" in cluster.start("--skip-commands", position).stderr

    cluster.do("stop")
    status, text = show(cluster, leader, position)
    assert status == 0
    assert f'{position}      PFADD "{{db0}}n" "2"\n' in text
    assert "part of a transaction or script" in text and f"1:{index}:2 skips all" in text
    assert 'SET "{db0}neighbour" "\\x1b[2J\\"\\x0a"\n' in show(cluster, leader)[1]
    (group,) = json.loads(show(cluster, leader, f"1:{index}", "--json")[1])["groups"]
    names = [it["text"].split()[0] for it in group["entries"][0]["commands"]]
    assert names == ["_BATCH", "_EXEC", "SET", "PFADD"]
    assert show(cluster, leader, f"1:{index}:5") == (1, f"eraft: entry {index} has no command 5\n")

    cluster.do("start", "--skip-commands", position, **BUG)
    assert f"skip_commands: {position} will not be executed" in cluster.log(leader)
    for name in cluster.names():
        wait_until(lambda it=name: "skip_commands is done" in cluster.log(it), "all have flushed")
    cluster.do("kill", leader)
    assert "has already applied entry" in show(cluster, leader, position)[1]
    with cluster.wire(cluster.wait_for_leader(1)) as wire:
        assert wire.ask("EXISTS", "acknowledged", "neighbour") == b":2\r\n"
        assert wire.ask("EXISTS", "n") == b":0\r\n"

    cluster.do("stop")
    assert "has already applied entry" in show(cluster, leader, position)[1]
    cluster.do("start", "--skip-commands", "", **BUG)
    assert "--skip-commands" not in cluster.node(leader)["command"]
    cluster.wait_equal()
