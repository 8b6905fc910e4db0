"""Stock producers of Bull and BullMQ lose no job through a rolling restart in standalone mode.

Their bulks and flows are scripts in transactions. ioredis sends a script's text only once on each
connection, and the libraries overlook some errors in the reply to EXEC.
"""

import json
import select
from subprocess import PIPE, Popen

import pytest

from tests.clients.library import ANSWER_S, Missing, build_node
from tests.cluster.nodes import running

pytestmark = pytest.mark.downloads


@pytest.fixture
def program():
    try:
        return build_node("bull_producers")
    except Missing as why:
        pytest.skip(str(why))


def acknowledged(producers):
    """Wait for more calls of each producer. Return the number of all acknowledged jobs."""
    producers.stdin.write(b"\n")
    assert select.select([producers.stdout], [], [], ANSWER_S)[0], "a producer hangs"
    return int(producers.stdout.readline())


def test_every_acknowledged_job_of_bulks_and_flows_runs(program, tmp_path):
    with running(tmp_path / "cluster", "--mode", "standalone") as cluster:
        addresses = [node["client"] for node in cluster.file()["nodes"]]
        with Popen([*program, *addresses], bufsize=0, stdin=PIPE, stdout=PIPE) as producers:
            try:
                for name in cluster.names():
                    before = acknowledged(producers)
                    cluster.do("restart", name)
                    assert acknowledged(producers) > before
                result = json.loads(producers.communicate(timeout=ANSWER_S)[0])
            finally:
                producers.kill()
    assert not result["lost"], f"{len(result['lost'])} of more than {before} jobs are lost"
    assert not result["errors"]
