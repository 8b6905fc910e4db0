"""The commands of docs/operations.md upgrade a running cluster of the previous release."""

import gc
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis.cluster import RedisCluster

import eraft
from eraft._impl import bulk_ops
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, Local, alarms, wait_until

PREVIOUS, PREVIOUS_VERSION = "fe358ae", "0.1.0"
ROOT = Path(__file__).parents[2]
SOURCES = ("eraft", "pyproject.toml", "setup.py", "README.md", "LICENSE")
PREFIX = "/opt/eraft"
"""The virtual environment in the manual."""


def attempt(*words: object) -> subprocess.CompletedProcess[str]:
    """Run a command for an eraft without compiled modules."""
    return subprocess.run(
        [*map(str, words)],
        env={**os.environ, "ERAFT_ONLY": "none", "ERAFT_IMPL": "python", "PYTHONPATH": ""},
        cwd="/",
        capture_output=True,
        text=True,
        timeout=WAIT_S,
        check=False,
    )


def run(*words: object) -> str:
    result = attempt(*words)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def wheel_of(source: Path) -> Path:
    run(
        sys.executable,
        "-m",
        "build",
        "--wheel",
        "--no-isolation",
        "--skip-dependency-check",
        source,
    )
    return next(source.glob("dist/*.whl"))


def previous_wheel(directory: Path) -> Path:
    archive = directory.with_suffix(".tar")
    git = ("git", "-C", ROOT, "archive", "--output", archive, PREVIOUS, *SOURCES)
    if not shutil.which("git") or attempt(*git).returncode:
        pytest.skip(f"the git history with commit {PREVIOUS} is not here")
    directory.mkdir()
    run("tar", "-xf", archive, "-C", directory)
    return wheel_of(directory)


def present_wheel(directory: Path) -> Path:
    built = shutil.ignore_patterns("*.so", "*.c", "__pycache__")
    shutil.copytree(ROOT / "eraft", directory / "eraft", ignore=built)
    for name in SOURCES[1:]:
        shutil.copy(ROOT / name, directory)
    return wheel_of(directory)


def install_command(prefix: Path, wheel: Path) -> list[str]:
    """Return the manual's command that installs a new version."""
    section = (ROOT / "docs" / "operations.md").read_text().partition("\n## Upgrading\n")[2]
    command = re.search(r"\$ (\S*pip install .*)", section)[1]
    return re.sub(r"\S+\.whl", str(wheel), command.replace(PREFIX, str(prefix))).split()


@pytest.fixture
def prefix(tmp_path: Path) -> Path:
    """An environment with the previous release, but without lupa, as `--no-deps` has left it."""
    wheel, prefix = previous_wheel(tmp_path / "previous"), tmp_path / "venv"
    run(sys.executable, "-m", "venv", prefix)
    installed = attempt(prefix / "bin/pip", "install", "--no-compile", "--retries", 1, wheel)
    if installed.returncode:
        pytest.skip(f"pip cannot get the dependencies: {installed.stderr.splitlines()[-1:]}")
    run(prefix / "bin/pip", "uninstall", "--yes", "lupa")
    return prefix


@pytest.fixture
def local(tmp_path: Path) -> Iterator[Local]:
    local = Local(tmp_path / "cluster")
    yield local
    local.end()


@pytest.mark.downloads
def test_the_manual_upgrades_the_previous_release(
    prefix: Path, local: Local, tmp_path: Path
) -> None:
    program, where = prefix / "bin/eraft", ("--dir", local.directory)
    settings = ("--groups", 3, "--segment-size-bytes", SEGMENT_SIZE_BYTES, "--check-ticks", 5)
    run(program, "cluster", "start", *where, *settings, "--balance-interval-s", 0.2)
    run(program, "backup", "create", tmp_path / "backup", *where)
    with connect(local) as client:
        client.set("old", "kept")

    run(*install_command(prefix, present_wheel(tmp_path / "present")))
    assert run(program, "--version").split()[1] == eraft.__version__ != PREVIOUS_VERSION
    assert f"made by eraft {PREVIOUS_VERSION}" in run(
        program, "backup", "verify", tmp_path / "backup"
    )

    run(program, "cluster", "restart", "n1", *where)
    wait_until(lambda: led_by_n1(local), "the upgraded node leads a group")
    status = run(program, "status", *where)
    assert f"eraft {PREVIOUS_VERSION} on nodes 2, 3; eraft {eraft.__version__} on node 1" in status
    assert not alarms(status)
    with connect(local) as client:
        key = use_what_is_new(client, local)
        let_reads_ride(client, key)
    commits = {group["gid"]: group["commit"] for group in local.status()["groups"]}
    wait_until(lambda: agree(local, commits), "old and new replicas have the same digests")

    for name in ("n2", "n3"):
        run(program, "cluster", "restart", name, *where)
    if "eraft upgrade finish" in run(program, "upgrade", "status", *where):
        run(program, "upgrade", "finish", *where)
    wait_until(lambda: local.status()["served"], "all groups have leaders")
    with connect(local) as client:
        infos = client.info("eraft", target_nodes=RedisCluster.ALL_NODES).values()
        assert {info["eraft_version"] for info in infos} == {eraft.__version__}
        assert client.eval("return redis.call('get', KEYS[1])", 1, "old") == b"kept"
        assert client.get(key) == b"hello"
    gc.collect()  # a connection that is left open fails this test, not the next one


def connect(local: Local) -> RedisCluster:
    """Not by `from_url`, whose connections stay open after `close`."""
    host, _, port = local.node("n1")["client"].rpartition(":")
    return RedisCluster(host=host, port=int(port))


def led_by_n1(local: Local) -> bool:
    report = local.status()
    return report["served"] and any(it["leader"] == 1 for it in report["groups"] if it["gid"])


def agree(local: Local, commits: dict[int, int]) -> bool:
    """Return whether the replicas of each group have one digest, at or behind that commit index."""
    for group in local.status()["groups"]:
        first, *others = (replica["digest"] for replica in group["replicas"])
        if others != [first, first] or first["index"] < commits[group["gid"]]:
            return False
    return True


def let_reads_ride(client: RedisCluster, key: str) -> None:
    """Let the leader of a key log reads, which the previous release has only in transactions."""
    own, missing = f"{{{key}}}own", f"{{{key}}}missing"
    pipeline = client.get_node_from_key(key).redis_connection.pipeline(transaction=False)
    pipeline.get(own).set(own, 1, ex=900).get(own).exists(own).ttl(own).pttl(missing).touch(own)
    assert pipeline.execute() == [None, True, b"1", 1, 900, -2, 1]


def use_what_is_new(client: RedisCluster, local: Local) -> str:
    """Let n1 log what the previous release refuses at admission; return the restored key."""
    n1 = client.get_node(node_name=local.node("n1")["client"])
    key = next(it for it in map(str, range(100)) if client.get_node_from_key(it) == n1)
    data = b"\0\5hello" + (80).to_bytes(2, "little")
    client.restore(key, 0, data + bulk_ops.crc64(data).to_bytes(8, "little"))
    rules = ("%R~k", "%W~k", "alldbs", "+@all", "-debug", "-@array", "+select|0")
    client.execute_command("ACL SETUSER", "hardened", *rules, target_nodes=n1)
    return key
