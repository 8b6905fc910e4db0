"""The example programs of releases run unchanged."""

import signal
import subprocess
import sys
from functools import partial

import pytest

from eraft.node.options import NodeOptions
from tests.cli.local import WAIT_S, wait_until
from tests.examples.cluster import IDS, Example

from .entries import RELEASES

pytestmark = pytest.mark.slow


COMMITS = [path.name.partition("-")[0] for path in sorted(RELEASES.glob("*-examples"))]
DIALOGUES = {
    "counter.py": (b"add hits 0", b"value 0"),
    "locks.py": (b'{"do":"release","lock":"door","owner":"ann"}', b'{"held": null}'),
}
"""By program: a request, and its answer."""


def program(commit, name):
    return RELEASES / f"{commit}-examples" / name


@pytest.mark.parametrize("commit", COMMITS)
def test_a_program_with_its_own_transport_runs(commit):
    command = [sys.executable, program(commit, "transport.py")]
    result = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=True)
    assert result.stdout.splitlines()[-1] == "replica 3 has one two three four"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("commit", "name"),
    [(commit, name) for commit in COMMITS for name in DIALOGUES if program(commit, name).exists()],
)
def test_a_program_on_the_ready_host_serves_until_a_signal(tmp_path, commit, name):
    line, answer = DIALOGUES[name]
    cluster = Example(tmp_path, str(program(commit, name)))
    try:
        cluster.start()
        wait_until(
            lambda: answer in [cluster.ask(node_id, line) for node_id in IDS], "the leader answers"
        )
        for node_id, number in ((1, signal.SIGTERM), (2, signal.SIGINT)):
            wait_until(partial(cluster.ask, node_id, line), "the program waits for its node")
            assert cluster.stop(node_id, number) == 0
    finally:
        cluster.end()


def test_settings_by_position_have_the_order_of_b6acc8a():
    options = NodeOptions("d", "h:1", "h:2", "h:3", "a:1", "a:2", "a:3", 0.1, 20)
    assert options == NodeOptions(
        data_dir="d",
        client="h:1",
        peer="h:2",
        admin="h:3",
        advertise_client="a:1",
        advertise_peer="a:2",
        advertise_admin="a:3",
        tick_s=0.1,
        election_ticks=20,
    )
