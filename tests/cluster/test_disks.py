"""Damaged logs, full disks, and disks that cannot be written to."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.storage.segments import HEADER_BYTES, HEADER_USED_BYTES
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster.free_ports import is_free
from tests.cli.local import WAIT_S, eraft, wait_until
from tests.cluster.damage import bad_syncs, durable_byte, flipped, tear, used_bytes
from tests.cluster.nodes import Cluster, Node, Wire, command, segments

pytestmark = pytest.mark.system


MIB = limits.MIB
SHUT_DOWN_S = 0.5
IMPATIENT = (
    *(sys.executable, "-P", "-c"),
    f"import sys; from eraft import limits; limits.SHUT_DOWN_S = {SHUT_DOWN_S};"
    "from eraft.cli.main import main; sys.exit(main(sys.argv[sys.argv.index('serve') :]))",
)
"""Runs `eraft serve` with a short timeout for disks that do not answer."""


def follower(cluster: Cluster) -> str:
    """Return a node that leads no data group."""
    leaders = {cluster.wait_for_leader(gid) for gid in (1, 2)}
    return next(name for name in cluster.names() if name not in leaders)


def test_a_flipped_bit_quarantines_the_node_while_the_others_go_on(cluster: Cluster) -> None:
    with cluster.client() as client:
        for n in range(100):
            client.set(f"before{n}", n)
        victim = follower(cluster)
        cluster.do("kill", victim)
        path, offset = durable_byte(Path(cluster.node(victim)["data_dir"]), Random(1))
        before = path.read_bytes()
        with flipped(path, offset):
            damaged = path.read_bytes()
            cluster.do("restart", victim)
            why = cluster.node_status(victim)["quarantined"]
            assert path.name in why
            assert cluster.node_status(victim)["groups"] == []
            assert why in eraft("status", "--dir", cluster.directory).stdout
            assert f"QUARANTINED: {why}" in cluster.log(victim)
            for n in range(100):
                assert client.set(f"after{n}", n)
                assert client.get(f"before{n}") == str(n)
            with cluster.wire(victim) as wire:
                assert wire.ask("SET", "a", "1").startswith((b"-MOVED ", b"+OK"))
            cluster.do("restart", victim)
            assert cluster.node_status(victim)["quarantined"] == why
            assert (
                path.read_bytes() == damaged
            )  # the damage is evidence, which the node must not change
            cluster.do("kill", victim)
        assert path.read_bytes() == before
        cluster.repair()
        cluster.wait_equal()
        assert cluster.node_status(victim)["quarantined"] is None


def test_a_missing_segment_quarantines_the_node(cluster: Cluster, tmp_path: Path) -> None:
    victim = follower(cluster)
    cluster.do("kill", victim)
    path = segments(cluster.node(victim)["data_dir"])[0]
    path.rename(tmp_path / path.name)
    try:
        cluster.do("restart", victim)
        assert cluster.node_status(victim)["quarantined"]
        with cluster.client() as client:
            assert client.set("without", "it")
        cluster.do("kill", victim)
    finally:
        (tmp_path / path.name).rename(path)
    cluster.repair()
    cluster.wait_equal()


def test_a_torn_tail_is_dropped_and_the_node_goes_on(cluster: Cluster) -> None:
    """The node was killed while it wrote its last record, which was never acknowledged."""
    with cluster.client() as client:
        for n in range(100):
            client.set(f"torn{n}", n)
        victim = follower(cluster)
        cluster.do("kill", victim)
        name = tear(Path(cluster.node(victim)["data_dir"]))
        cluster.do("restart", victim)
        assert cluster.node_status(victim)["quarantined"] is None
        assert f"{name}: a torn tail of " in cluster.log(victim)
        cluster.wait_equal()
        assert [client.get(f"torn{n}") for n in range(100)] == [str(n) for n in range(100)]


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGTERM])
def test_what_lost_acknowledged_entries_is_quarantined(
    cluster: Cluster, end: signal.Signals
) -> None:
    """The log does not show the loss, but others know what was there.

    After a kill that is the leader, who knows what the replica acknowledged, or the node's own
    store, if that was flushed in between. A node that stops flushes its store.
    """

    def why() -> str:
        status = cluster.node_status(victim)
        return next(
            (it["quarantined"] for it in [status, *status["groups"]] if it["quarantined"]), ""
        )

    with cluster.client() as client:
        assert client.set("acknowledged", "x" * 100)
        cluster.wait_equal()
        victim = follower(cluster)
        pid, data_dir = cluster.node(victim)["pid"], cluster.node(victim)["data_dir"]
        os.kill(pid, end)
        assert processes.wait_gone(pid, WAIT_S)
        paths = reversed(segments(data_dir))
        path = next(path for path in paths if used_bytes(path) > HEADER_BYTES)
        before = path.read_bytes()
        lost = before.rfind(b"x" * 100)
        with path.open("r+b") as file:
            file.seek(lost)
            file.write(bytes(used_bytes(path) - lost))
        try:
            cluster.cluster("restart", victim)
            wait_until(lambda: why() != "", "the replica is quarantined")
            own, leaders = "is outside of the log", "an acknowledged entry stays"
            assert own in why() or (end == signal.SIGKILL and leaders in why())
            assert client.strlen("acknowledged") == 100
        finally:
            cluster.cluster("kill", victim)
            path.write_bytes(before)
    cluster.repair()
    cluster.wait_equal()


def test_a_lost_database_is_rebuilt_from_the_log(node: Node) -> None:
    node.start().open()
    with Wire(node.client) as wire:
        for n in range(100):
            assert wire.ask("SET", f"key{n}", "x" * n) == b"+OK\r\n"
    assert node.stop(signal.SIGTERM) == 0
    for file in (node.path / "state").iterdir():
        file.unlink()
    node.start()
    node.wait_serves()
    with Wire(node.client) as wire:
        lengths = [wire.ask("STRLEN", f"key{n}") for n in range(100)]
    assert lengths == [b":%d\r\n" % n for n in range(100)]


# Full and read-only disks


@pytest.fixture
def small_node(small_disk: Path, make_node: Callable[..., Node]) -> Node:
    """A formatted node on the small disk, which keeps 8 MiB free; its output goes elsewhere."""
    node = make_node("n1", "--free-disk-bytes", 8 * MIB, directory=small_disk).format()
    node.log = small_disk.parent / "n1.log"
    return node


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of 48 MiB."""
    path = tmp_path / "disk"
    path.mkdir()
    mounted = (
        os.geteuid() == 0
        and not subprocess.run(
            ["mount", "-t", "tmpfs", "-o", "size=48m", "none", path],
            check=False,
            capture_output=True,
        ).returncode
    )
    if not mounted:
        pytest.skip("only root can mount a small file system")
    yield path
    subprocess.run(["umount", "-l", path], check=True)


def resize(disk: Path, size_mib: int) -> None:
    subprocess.run(["mount", "-o", f"remount,size={size_mib}m", disk], check=True)


def fill(disk: Path, leave_bytes: int = 0) -> Path:
    """Fill a disk with another file, except for `leave_bytes`. Return the file."""
    filler = disk / "filler"
    usage = os.statvfs(disk)
    size = usage.f_bavail * usage.f_frsize - leave_bytes
    with filler.open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, size)
    return filler


def test_init_on_a_full_disk_leaves_nothing_behind(small_disk: Path) -> None:
    filler = fill(small_disk, 1 * MIB)
    node = Node(small_disk / "n1")
    with pytest.raises(ConfigError, match="the disk of .* is full"):
        node.format()
    assert not node.path.exists() or list(node.path.iterdir()) == []
    filler.unlink()
    node.format()


def test_a_cluster_is_not_begun_on_a_disk_that_is_too_small(small_disk: Path) -> None:
    result = eraft("cluster", "start", "--dir", small_disk / "try")
    assert result.returncode == 2
    assert "48 MiB of its disk are free, and 3 nodes need 398 MiB" in result.stderr
    assert not (small_disk / "try/n1").exists()


def test_a_node_names_its_full_disk_at_start_or_refuses_writes(
    small_disk: Path, small_node: Node
) -> None:
    node = small_node
    filler = fill(small_disk)
    error = node.refused()
    assert str(node.path) in error
    assert "full" in error or "No space left" in error
    filler.unlink()
    node.start()


def test_a_node_refuses_writes_while_its_disk_is_full(small_disk: Path, small_node: Node) -> None:
    node = small_node
    node.start().open()
    assert "is too small: it has 48 MiB, and a node with these settings needs 512" in node.text()
    with Wire(node.client) as wire:
        for n in range(50):
            assert wire.ask("SET", f"key{n}", n) == b"+OK\r\n"
        filler = fill(small_disk, 4 * MIB)
        wait_until(lambda: node.status()["refuses_writes"] is not None, "writes are refused")
        refusal = wire.ask("SET", "key0", "no")
        assert refusal.startswith(b"-MISCONF eraft refuses writes: free disk space ")
        for words in (("MSET", "a", "1"), ("INCR", "n"), ("FLUSHALL",), ("DEL", "key1")):
            assert wire.ask(*words) == refusal
        assert wire.ask("GET", "key0") == b"$1\r\n"
        assert wire.line() == b"0\r\n"
        assert wire.ask("STRLEN", "key49") == b":2\r\n"
        filler.unlink()
        wait_until(lambda: node.status()["refuses_writes"] is None, "there is room again")
        assert wire.ask("SET", "key0", "yes") == b"+OK\r\n"
        fill(small_disk)
        wait_until(lambda: node.status()["refuses_writes"] is not None, "writes are refused")
        assert wire.ask("SET", "key0", "no") == b"-MISCONF" + refusal_of(node)
    node.stop()
    (small_disk / "filler").unlink()
    node.start()
    node.wait_serves()
    with Wire(node.client) as wire:
        assert wire.ask("GET", "key0") == b"$3\r\n"
        assert wire.line() == b"yes\r\n"
        assert wire.ask("DBSIZE") == b":50\r\n"
    assert "Traceback" not in node.text()


def test_a_disk_that_a_queue_has_filled_is_backed_up_and_drained(
    small_disk: Path, small_node: Node
) -> None:
    node, jobs = small_node, [os.urandom(2000).hex() for _ in range(64)]
    resize(small_disk, 128)
    node.flags = ["--segment-size-bytes", str(MIB)]
    node.start().open()
    with Wire(node.client) as wire:

        def fill() -> int:
            while (reply := wire.ask("RPUSH", "jobs", *jobs)).startswith(b":"):
                pass
            assert reply.startswith(b"-MISCONF")
            return int(wire.ask("LLEN", "jobs")[1:])

        # The first refusal can come before a flush has freed the log's segments.
        wait_until(lambda: fill() * 4000 > 64 * MIB, "the log has given way")
        added = fill()
        backup = eraft("backup", "create", small_disk.parent / "backup", "--node", node.admin)
        assert backup.returncode == 0, backup.stderr
        for _ in range(added // len(jobs)):
            assert wire.ask("LTRIM", "jobs", len(jobs), -1) == b"+OK\r\n"
        wait_until(lambda: wire.ask("RPUSH", "jobs", "x") == b":1\r\n", "pushes resume")


@pytest.mark.parametrize("mode", ["cluster", "standalone"])
def test_large_jobs_are_taken_from_a_full_disk(
    small_disk: Path, small_node: Node, mode: str
) -> None:
    node, job = small_node, os.urandom(4 * MIB)
    resize(small_disk, 256)
    node.start().open(mode=mode)
    with Wire(node.client) as wire:
        while (reply := wire.ask("RPUSH", "jobs", job)).startswith(b":"):
            added = int(reply[1:])
        assert reply.startswith(b"-MISCONF")
        for _ in range(added):  # each job is copied, and the queues keep their size
            assert wire.ask("LMOVE", "jobs", "{jobs}active", "LEFT", "RIGHT") == b"$%d\r\n" % len(
                job
            )
            assert wire.file.read(len(job) + 2) == job + b"\r\n"
        assert wire.ask("LTRIM", "{jobs}active", 0, added // 2) == b"+OK\r\n"
        wait_until(lambda: wire.ask("RPUSH", "jobs", "x") == b":1\r\n", "pushes resume")


def refusal_of(node: Node) -> bytes:
    return f" eraft refuses writes: {node.status()['refuses_writes']}\r\n".encode()


def test_sigterm_on_a_full_disk_loses_nothing(small_disk: Path, small_node: Node) -> None:
    node = small_node
    node.start().open()
    with Wire(node.client) as wire:
        for n in range(200):
            assert wire.ask("SET", f"key{n}", "x" * 1000) == b"+OK\r\n"
    filler = fill(small_disk)
    assert node.stop(signal.SIGTERM) == 0
    assert "cannot flush the data" in node.text()
    assert "Traceback" not in node.text()
    filler.unlink()
    node.start()
    node.wait_serves()
    with Wire(node.client) as wire:
        assert wire.ask("DBSIZE") == b":200\r\n"


def test_a_node_names_its_read_only_disk(small_disk: Path, small_node: Node) -> None:
    node = small_node
    subprocess.run(["mount", "-o", "remount,ro", small_disk], check=True)
    error = node.refused()
    assert str(node.path) in error
    assert "Read-only file system" in error
    other = Node(small_disk / "n2")
    with pytest.raises(ConfigError, match="Read-only file system"):
        other.format()
    subprocess.run(["mount", "-o", "remount,rw", small_disk], check=True)
    assert is_free(int(node.client.rpartition(":")[2]))
    node.start()


@pytest.mark.skipif(os.geteuid() == 0, reason="root may write everywhere")
def test_a_node_names_a_directory_without_permission(node: Node) -> None:
    node.path.chmod(0o500)
    assert "Permission denied" in node.refused()
    node.path.chmod(0o700)


# Wrong settings and directories


def test_a_log_of_a_newer_version_is_refused(node: Node) -> None:
    (path,) = segments(node.path)
    with path.open("r+b") as file:
        data = bytearray(file.read(4096))
    offset = data.index(1, 8)  # the format version comes after the magic
    assert offset < 16
    data[offset] = 9
    data[HEADER_USED_BYTES - 4 : HEADER_USED_BYTES] = zlib.crc32(
        data[: HEADER_USED_BYTES - 4]
    ).to_bytes(4, "little")
    with path.open("r+b") as file:
        file.write(data)
    assert f"{path.name}: format version 9, this program knows 1" in node.refused()


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('data_dri = "/tmp"', "unknown key 'data_dri' (did you mean 'data_dir'?)"),
        ("client = 6379", "client = 6379 is not"),
        ('data_dir = "/a"\nclient = "here"', "client"),
        ('data_dir = "/a"\ntick_s = -1', "tick_s"),
        ("client = ", "this is not TOML"),
        ('data_dir = "/a"\nconnections = 99999999999999999999', "connections"),
        ("", "data_dir is missing"),
    ],
)
def test_errors_in_the_settings_file_are_named(tmp_path: Path, text: str, complaint: str) -> None:
    path = tmp_path / "eraft.toml"
    path.write_text(text)
    result = eraft("serve", "--config", path)
    assert result.returncode == 2
    assert str(path) in result.stderr
    assert complaint in result.stderr
    assert len(result.stderr.splitlines()) == 1


def test_a_second_process_on_the_directory_is_refused(node: Node) -> None:
    node.start()
    assert node.process is not None
    second = Node(node.path)
    assert f"{node.path} is in use by another process, pid {node.process.pid}" in second.refused()
    assert node.status()["node_id"] == 1


def test_the_log_is_recovered_before_the_database_opens(node: Node) -> None:
    """Otherwise the compactions of the database would slow down the recovery."""
    node.start()
    node.stop()
    (node.path / "state" / "CURRENT").write_text("nonsense")
    error = node.refused()
    assert 0 < error.find("opened the Raft log") < error.find("the database is damaged")


def test_a_node_names_its_corrupt_database(node: Node) -> None:
    node.start().open()
    assert node.stop(signal.SIGTERM) == 0  # it flushes its state, so there are files
    tables = list((node.path / "state").glob("*.sst"))
    assert tables
    for table in tables:
        with table.open("r+b") as file:
            file.write(bytes(64))
    assert f"{node.path}/state: cannot read: Corruption" in node.refused()


@pytest.mark.skipif(not shutil.which("strace"), reason="strace makes the disk hang")
def test_a_sync_that_never_returns_does_not_keep_the_process_from_stopping(node: Node) -> None:
    node.start().open()
    assert node.process is not None
    with bad_syncs(node.process.pid, "delay_enter=600000000"):
        wait_until(lambda: traced(node.process), "it is traced")
        with Wire(node.client) as wire:
            wire.send(command("SET", "a", "1"))
            wait_until(lambda: "waiting for the disk" in node.text(), "the disk hangs")
        node.process.send_signal(signal.SIGTERM)
        wait_until(lambda: "stopping without a final flush" in node.text(), "the node gives up")
    # Only now can the thread end that waited for the disk.
    assert node.process.wait(10) == 1
    node.start()
    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(10) == 0


@pytest.mark.skipif(not shutil.which("strace"), reason="strace makes the disk slow")
def test_a_stop_does_not_wait_for_a_flush_that_hangs_and_loses_nothing(node: Node) -> None:
    node.start(IMPATIENT).open()
    assert node.process is not None
    with Wire(node.client) as wire:
        wire.ask("SET", "a", "1")
    with bad_syncs(node.process.pid, f"delay_enter={int(2e6 * SHUT_DOWN_S)}"):
        wait_until(lambda: traced(node.process), "it is traced")
        node.process.send_signal(signal.SIGTERM)
        node.wait_text("stopping without a final flush")
    assert node.process.wait(10) == 1
    node.start().wait_serves()
    with Wire(node.client) as wire:
        assert wire.ask("STRLEN", "a") == b":1\r\n"


def traced(process: subprocess.Popen[bytes] | None) -> bool:
    """Whether strace traces all threads of the process."""
    assert process is not None
    tasks = Path(f"/proc/{process.pid}/task").glob("*/status")
    return all("TracerPid:\t0\n" not in task.read_text() for task in tasks)
