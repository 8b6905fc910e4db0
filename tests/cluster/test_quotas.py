"""A disk quota is treated as a full disk."""

from __future__ import annotations

import os
import shutil
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft.limits import MIB
from tests.chaos.disks import Subvolume
from tests.cli.local import wait_until
from tests.cluster.nodes import Node, Wire

pytestmark = pytest.mark.system


LEFT = """
import os, sys
from eraft.storage.free_space import FileSystem
print(FileSystem(os.open(sys.argv[1], os.O_RDONLY)).free_bytes())
"""
KIB_BLOCKS = 1024


@pytest.fixture
def subvolume(tmp_path: Path) -> Iterator[Subvolume]:
    if os.geteuid() != 0 or not shutil.which("mkfs.btrfs"):
        pytest.skip("only root can set a quota, and btrfs-progs has to be installed")
    try:
        subvolume = Subvolume(tmp_path / "disk", 160 * MIB)
    except AssertionError as error:
        pytest.skip(f"btrfs cannot be had here: {error}")
    yield subvolume
    subvolume.unmount()


def test_a_node_refuses_writes_before_its_quota_is_exceeded(subvolume: Subvolume) -> None:
    node = Node(subvolume.path / "n1", "--free-disk-bytes", 32 * MIB).format()
    node.log = subvolume.path.parents[1] / "n1.log"
    try:
        node.start().open()
        with Wire(node.client) as wire:
            assert wire.ask("SET", "a", 1) == b"+OK\r\n"
            subvolume.fill(leave_bytes=24 * MIB)
            wait_until(lambda: node.status()["refuses_writes"] is not None, "writes are refused")
            refusal = wire.ask("SET", "a", 2)
            assert refusal.startswith(b"-MISCONF eraft refuses writes: free disk space 2")
            assert wire.ask("GET", "a") + wire.line() == b"$1\r\n1\r\n"
            subvolume.empty()
            wait_until(lambda: node.status()["refuses_writes"] is None, "there is room again")
            assert wire.ask("SET", "a", 3) == b"+OK\r\n"
    finally:
        node.end()


@pytest.mark.skipif(not shutil.which("strace"), reason="strace plays a kernel with quotas")
@pytest.mark.parametrize(
    ("hard_mib", "soft_mib", "used_mib", "left_mib"),
    [(500, 0, 100, 400), (500, 300, 100, 200), (500, 300, 400, 0)],
)
def test_quotas_of_users_count(
    tmp_path: Path, hard_mib: int, soft_mib: int, used_mib: int, left_mib: int
) -> None:
    """Few kernels for virtual machines have them."""
    blocks = (it * MIB // KIB_BLOCKS for it in (hard_mib, soft_mib))
    answer = struct.pack("=3Q48x", *blocks, used_mib * MIB)
    injected = f"inject=quotactl_fd:retval=0:poke_exit=@arg4={answer.hex()}"
    done = subprocess.run(
        ["strace", "-qq", "-o", "/dev/null", "-e", injected, sys.executable, "-c", LEFT, tmp_path],
        capture_output=True,
        text=True,
        check=True,
    )
    assert int(done.stdout) == left_mib * MIB
