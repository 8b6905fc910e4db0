"""`eraft up` on a machine whose address comes late and whose memory does not suffice."""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from eraft import limits
from eraft.tools.supervisor.machines import cgroups
from tests.chaos.namespaces import Network, run
from tests.chaos.privileges import real
from tests.cli.local import ERAFT, WAIT_S, wait_until

pytestmark = pytest.mark.system


LIMIT_BYTES = 240 * limits.MIB
LIMITS = {"memory.max", "memory.limit_in_bytes"}
HALF_A_SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8000000\r\n" + bytes(7_000_000)


@pytest.fixture
def group() -> Iterator[Path]:
    """A control group with little memory."""
    for parent in reversed([*cgroups.groups("memory")]):
        path = parent / f"eraft-test-{os.getpid()}"
        with suppress(OSError):
            path.mkdir()
            for name in LIMITS & {*os.listdir(path)}:
                (path / name).write_text(str(LIMIT_BYTES))
                yield path
                path.rmdir()
                return
            path.rmdir()
    pytest.skip("control groups for memory cannot be made here")


@pytest.fixture
def network() -> Iterator[Network]:
    with Network(["m1"], subnet="10.0.0") as network:
        yield network


@real
def test_it_waits_for_its_address_and_starts_again_what_the_kernel_kills(
    network: Network, group: Path, tmp_path: Path
) -> None:
    def address(change: str) -> None:
        run("ip", "-n", network.namespace("m1"), "address", change, "10.0.0.1/24", "dev", "eth0")

    log = tmp_path / "log"
    words = ("up", "--machine=m1", "--machines=m1=10.0.0.1", "--data-dir", str(tmp_path / "data"))
    command = [*network.prefix("m1"), *ERAFT, *words, "--insecure", "--mode=cluster"]
    address("del")
    with log.open("w") as output:
        process = subprocess.Popen(
            ["sh", "-c", f'echo $$ >{group}/cgroup.procs; exec "$@"', "sh", *command],
            stdout=output,
            stderr=output,
        )
    try:
        wait_until(lambda: "waiting: machine address 10.0.0.1:" in log.read_text(), "it waits")
        address("add")
        wait_until(lambda: "the cluster is open" in log.read_text(), "it serves")
        lines = log.read_text().splitlines()
        assert f"1 node on {len(os.sched_getaffinity(0))} CPUs" in lines[1]
        assert f"{LIMIT_BYTES >> 20} MiB of memory ({group}/" in lines[1]
        assert f"up to 640 MiB of memory, but have only {LIMIT_BYTES >> 20} MiB" in log.read_text()
        assert any("INFO [node 1] node 1 of cluster" in line for line in lines)
        with ExitStack() as stack:
            for _ in range(LIMIT_BYTES // len(HALF_A_SET)):
                client = stack.enter_context(socket.create_connection(("10.0.0.1", 6379), WAIT_S))
                try:
                    client.sendall(HALF_A_SET)
                except ConnectionError:
                    break
        killed = "node 1 exited (SIGKILL: the kernel killed it for lack of memory)"
        wait_until(lambda: killed in log.read_text(), "the log says who did it")
        wait_until(lambda: log.read_text().count("node 1 of cluster") == 2, "it serves again")
    finally:
        process.terminate()
        assert process.wait(WAIT_S) == 0
