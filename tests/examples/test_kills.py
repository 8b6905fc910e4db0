"""The two programs of the manual lose and double nothing while each member is killed in turn."""

import http.client
import json
import os
import re
import subprocess
import sys
from collections import Counter
from contextlib import closing
from itertools import count, cycle

import pytest

from tests.cli.local import WAIT_S, wait_until
from tests.clients.library import Missing, install_packages
from tests.examples.pages import install_examples

pytestmark = pytest.mark.system
IDS = (1, 2, 3)


class Members:
    """Three processes, whose output goes to a file for each."""

    def __init__(self, path, command_of, environment_of=lambda _: {}):
        self._path = path
        self._command_of = command_of
        self._environment_of = environment_of
        self._processes = {}
        for node_id in IDS:
            self.start(node_id)

    def start(self, node_id):
        with (self._path / f"n{node_id}.log").open("ab") as log:
            self._processes[node_id] = subprocess.Popen(
                [sys.executable, *self._command_of(node_id)],
                cwd=self._path,
                env=os.environ | self._environment_of(node_id),
                stdout=log,
                stderr=log,
            )

    def kill(self, node_id):
        assert self._processes[node_id].poll() is None, self.output(node_id)
        self._processes[node_id].kill()
        self._processes[node_id].wait()

    def close(self):
        for process in self._processes.values():
            process.kill()
            process.wait()

    def output(self, *node_ids):
        return "".join((self._path / f"n{it}.log").read_text() for it in node_ids or IDS)


def test_the_locked_dict_counts_each_visit_once(tmp_path):
    install_examples(tmp_path)
    program = tmp_path / "examples/locked_dict.py"
    program.write_text(program.read_text().replace("time.sleep(1)", "time.sleep(0)"))

    def visits(*node_ids):
        return [int(it) for it in re.findall(r"^\d+$", members.output(*node_ids), re.MULTILINE)]

    def wait_for_visits(*node_ids):
        for node_id in node_ids:
            goal = len(visits(node_id)) + 50
            wait_until(lambda it=node_id, goal=goal: len(visits(it)) > goal, "a member counts")

    with closing(Members(tmp_path, lambda it: [program, str(it)])) as members:
        for node_id in IDS:
            wait_for_visits(*IDS)
            members.kill(node_id)
            wait_for_visits(*{*IDS} - {node_id})
            members.start(node_id)
        wait_for_visits(*IDS)
    printed = visits()
    assert len(printed) == len({*printed})
    assert max(printed) - len(printed) <= 2 * len(IDS)  # A kill can come before a `print`.


@pytest.mark.downloads
def test_the_scheduler_runs_each_job_once_unless_it_is_killed_with_it(tmp_path):
    try:
        packages = install_packages("fastapi_libraries")
    except Missing as why:
        pytest.skip(str(why))
    with_ports = install_examples(tmp_path)
    peers = with_ports("1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003")
    ports = {it: with_ports(f"800{it}") for it in IDS}
    numbers, servers = count(), cycle(ports.values())

    def put(name):
        body = json.dumps({"text": "text", "delay_s": 0.5})
        with closing(http.client.HTTPConnection("127.0.0.1", int(next(servers)), WAIT_S)) as server:
            try:
                server.request("PUT", f"/jobs/{name}", body, {"Content-Type": "application/json"})
                return server.getresponse().status == 200
            except OSError:
                return False

    def add_jobs():
        for name in (next(numbers) for _ in range(12)):
            for _ in range(2):  # as a client does that has got no answer
                wait_until(lambda name=name: put(name), "a member takes the job")

    def runs():
        return Counter(map(int, re.findall(r"running (\d+): text", members.output())))

    members = Members(
        tmp_path,
        lambda it: ["-m", "uvicorn", "--app-dir=examples", f"--port={ports[it]}", "scheduler:app"],
        lambda it: {"NODE_ID": str(it), "PEERS": peers, "PYTHONPATH": packages},
    )
    in_hand = set()
    with closing(members):
        for node_id in IDS:
            add_jobs()
            members.kill(node_id)
            in_hand.update(map(int, re.findall(r"running (\d+)", members.output(node_id))[-1:]))
            add_jobs()
            members.start(node_id)
            before = members.output(node_id).count("Uvicorn running")
            wait_until(
                lambda it=node_id, before=before: (
                    members.output(it).count("Uvicorn running") > before
                ),
                "the member is back",
            )
        added = next(numbers)
        wait_until(lambda: len(runs()) == added, "all jobs have run")
    assert {name for name, times in runs().items() if times > 1} <= in_hand
