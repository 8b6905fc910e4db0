"""A cluster that starts with an earlier eraft, and the steps that upgrade it during a run."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from eraft.types import PROTOCOL
from tests.chaos import faults
from tests.chaos.cluster import ChaosCluster, ChaosNode
from tests.chaos.faults import Target
from tests.cli.local import ERAFT, SEGMENT_SIZE_BYTES, WAIT_S, wait_until


class OldNode(ChaosNode):
    """A node whose program can be replaced."""

    def __init__(self, tree: Path, *args: Any) -> None:
        super().__init__(*args)
        self.program = [str(tree / ".venv/bin/python"), "-I", "-m", "eraft"]

    @property
    def command(self) -> list[str]:
        return [*self.program, *super().command[len(ERAFT) :]]

    def format(self, node_id: int = 1, metaserver: dict[int, str] | None = None) -> Self:
        founders = ",".join(f"{it}={peer}" for it, peer in (metaserver or {}).items())
        flags = ["--data-dir", self.path, "--cluster-id", "test", "--node-id", node_id]
        flags += ["--metaserver", founders, "--segment-size-bytes", SEGMENT_SIZE_BYTES]
        _run(*self.program, "init", *flags)
        return self


class OldCluster(ChaosCluster):
    """A cluster whose nodes run the eraft of another built checkout."""

    def __init__(self, tree: Path, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._tree = tree

    def _make_node(self, node_id: int) -> OldNode:
        return OldNode(self._tree, node_id, self.directory, self.network, self._disk_bytes)


@contextmanager
def upgrade_node(target: Target) -> Iterator[None]:
    """Restart a node with this eraft: the victim, or another one if that is done."""
    node = next(it for it in (target.victim, *target.others) if it.program != ERAFT)
    with faults.stop(Target(target.cluster, node, target.rng)):
        node.program = ERAFT
    yield


@contextmanager
def finish_upgrade(target: Target) -> Iterator[None]:
    cluster = target.cluster
    before = cluster.table()["protocol"]
    if before < PROTOCOL:  # otherwise the command fails, as there is nothing to finish
        _run(*ERAFT, "upgrade", "finish", "--node", target.victim.admin)
    wait_until(lambda: cluster.table()["protocol"] == PROTOCOL, "the upgrade is finished")
    print(f"the cluster has gone from protocol {before} to {PROTOCOL}", flush=True)
    yield


UPGRADE = (*[upgrade_node.__name__] * 3, finish_upgrade.__name__)
"""The names of the steps, in their order."""


def _run(*words: object) -> None:
    result = subprocess.run(
        [*map(str, words)], capture_output=True, text=True, timeout=WAIT_S, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
