"""Stock producers fill the disks of three nodes, and stock workers empty them.

No job may be lost, no node or worker may end, and writes have to resume without an operator.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import redis

from eraft import limits
from tests.chaos.disks import Disk
from tests.cli.local import wait_until
from tests.clients.application import SOURCES
from tests.clients.library import build_node, install_packages
from tests.cluster.nodes import Node

TOOLS = {
    "standalone": ("stream", "list", "bullmq", "celery", "rq"),
    "cluster": ("stream", "list", "bullmq"),
}
"""By mode. Celery and RQ cannot use a Redis Cluster."""
DISKS_MIB = (1024, 3072)
JOBS_BYTES = (100, 4096)
FLAGS = ("--segment-size-bytes", limits.SEGMENT_SIZE_BYTES, "--election-ticks", 40)
"""The default in place of the tests' small segments, and no elections for lack of CPU time."""
STUCK_S = 120.0
"""Without a finished job, or without room again after the last one."""
FREED_SHARE = 0.5
"""Of each disk, which has to be free in the end."""


class NotDrained(Exception):
    """The scenario has failed. The text says how."""


class Scenario(NamedTuple):
    mode: str
    tool: str
    disk_mib: int
    job_bytes: int

    def __str__(self) -> str:
        return "{} mode, {}, disks of {} MiB, jobs of {} B".format(*self)


def show_drain(directory: Path, scenario: Scenario, kind: type[Disk] = Disk) -> bool:
    """Run the scenario, and print its result; return whether it has passed."""
    disks = [kind(directory / f"disk{it}", scenario.disk_mib * limits.MIB) for it in (1, 2, 3)]
    try:
        with _cluster(directory, scenario.mode, disks) as nodes:
            print(f"{scenario}: {_drain(directory, scenario, nodes, disks)}", flush=True)
    except NotDrained as why:
        print(f"{scenario}: FAILED: {why}", flush=True)
        return False
    return True


@contextmanager
def _cluster(directory: Path, mode: str, disks: list[Disk]) -> Iterator[list[Node]]:
    """Three nodes with the default sizes, each on a disk of its own."""
    with ExitStack() as stack:
        nodes = [Node(disk.path / "data", *FLAGS) for disk in disks]
        founders = {node_id: node.peer for node_id, node in enumerate(nodes, 1)}
        for node_id, (node, disk) in enumerate(zip(nodes, disks, strict=True), 1):
            disk.mount()
            stack.callback(disk.unmount)
            node.log = directory / f"n{node_id}.log"
            node.format(node_id, founders).spawn()
            stack.callback(node.stop)
        for node in nodes:
            node.wait_answers()
        nodes[0].open(*founders, mode=mode)
        yield nodes


def _drain(directory: Path, scenario: Scenario, nodes: list[Node], disks: list[Disk]) -> str:
    added, done, began_s = directory / "added", directory / "done", time.monotonic()
    mode, tool, _, job_bytes = scenario
    producers, workers = (nodes, nodes) if mode == "cluster" else (nodes[:1], nodes[1:2])
    with program(tool, ["produce", str(job_bytes)], added, producers) as producer:
        if producer.wait():
            raise NotDrained(f"the producer has failed: see {added}.log")
    jobs, filled_s = set(added.read_bytes().split()), time.monotonic()
    full_mib = min_mib = _free_mib(disks)
    with program(tool, ["work"], done, workers) as worker:
        for _ in until_done(set(jobs), done):
            min_mib = min(min_mib, _free_mib(disks))
            if any(
                it is None or it.poll() is not None for it in (worker, *(n.process for n in nodes))
            ):
                raise NotDrained("the worker or a node has ended")
    drained_s = time.monotonic()
    if "MISCONF" in done.with_suffix(".log").read_text():
        raise NotDrained(f"a worker was refused: see {done}.log")
    _await_room(nodes, disks)
    library = redis.RedisCluster if mode == "cluster" else redis.Redis
    with library.from_url(f"redis://{nodes[2].client}") as client:
        client.lpush("more", "job")
    return (
        f"{len(jobs)} jobs added in {filled_s - began_s:.0f} s and done in "
        f"{drained_s - filled_s:.0f} s; free MiB: {full_mib} when full, {min_mib} at least, "
        f"{_free_mib(disks)} after {time.monotonic() - drained_s:.0f} s more"
    )


@contextmanager
def program(
    tool: str, words: Sequence[str], journal: Path, nodes: list[Node]
) -> Iterator[subprocess.Popen[bytes]]:
    """A producer or worker, which notes its jobs in `journal` and has its output beside that.

    With several nodes it uses a cluster client.
    """
    addresses = [node.client for node in nodes]
    variables = {"NODES": ",".join(addresses), "MASTER": "", "JOURNAL": str(journal)}
    if tool == "bullmq":
        command = [*build_node("bullmq"), words[0], "".join(words[1:]), *addresses]
    else:
        command = [sys.executable, "-m", "backlog", tool, *words]
        variables["PYTHONPATH"] = install_packages()
    journal.touch()
    with journal.with_suffix(".log").open("w") as log:
        process = subprocess.Popen(
            command,
            cwd=SOURCES,
            env=os.environ | variables,
            stdout=log,
            stderr=log,
            process_group=0,
        )
    try:
        yield process
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)  # workers fork
        process.wait()


def until_done(left: set[bytes], journal: Path) -> Iterator[None]:
    """Yield several times a second, until the journal has all these jobs."""
    with journal.open("rb") as file:
        progress_s, rest = time.monotonic(), b""
        while left:
            *numbers, rest = (rest + file.read()).split(b"\n")
            left.difference_update(numbers)
            if numbers:
                progress_s = time.monotonic()
            elif time.monotonic() - progress_s > STUCK_S:
                raise NotDrained(f"{len(left)} jobs are lost or stuck, such as {min(left)!r}")
            yield
            time.sleep(0.2)


def _await_room(nodes: list[Node], disks: list[Disk]) -> None:
    size_mib = (disks[0].free_bytes + disks[0].used_bytes) >> 20
    end_s = time.monotonic() + STUCK_S
    while _free_mib(disks) < FREED_SHARE * size_mib:
        if time.monotonic() > end_s:
            raise NotDrained(f"only {_free_mib(disks)} MiB are free after the last job")
        time.sleep(0.2)
    wait_until(lambda: not any(it.status()["warnings"] for it in nodes), "no node warns")


def _free_mib(disks: list[Disk]) -> int:
    return min(disk.free_bytes for disk in disks) >> 20
