"""The commands of docs/operate/upgrades.md upgrade a running cluster of an earlier release."""

import gc
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from redis import Redis

import eraft
from eraft import databases
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.tools.cluster_client import admin
from eraft.types import PROTOCOL
from tests.cli.local import SEGMENT_SIZE_BYTES, WAIT_S, Local, await_no_alarms, wait_until
from tests.cli.local import eraft as local_eraft
from tests.cluster.archives import Archiver, ok
from tests.docs.pages import blocks, script

from .workers import BACKLOG, BlockedWorkers, Workers

pytestmark = pytest.mark.slow


class Release(NamedTuple):
    commit: str
    version: str
    redeliver: str
    """The setting of a cluster that this release has started."""


RELEASES = (
    Release("35ac6e2f", "0.7.0", "never"),
    Release("a67341e8", "0.12.0", "blocking"),
    Release("83fff8b4", "0.18.0", "blocking"),
    Release("b3035a2c", "0.24.0", "blocking"),
    Release("8b3574ae", "0.30.0", "blocking"),
)
WITH_ARCHIVER = RELEASES[2:]
WITH_LENIENT_ARCHIVER = RELEASES[2:4]
"""Their archivers go on in a newer cluster. Later ones exit."""
LIBRARY = "#!lua name=%s\nredis.register_function('%s', function() return 1 end)"
SETTINGS = {"cache-databases": "1=64mb", "max-returns": "3", "lease-reads": "yes"}
"""The first two releases with an archiver each lack some of these."""
STANDALONE = ("--mode", "standalone", "--groups", 2, "--segment-size-bytes", SEGMENT_SIZE_BYTES)
READS = {
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"hash": ("HGETALL",),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
}
"""By type, the command that returns a whole key."""
PURE = ("env", "ERAFT_ONLY=none", "ERAFT_IMPL=python", "PYTHONPATH=")
"""Runs a command for an eraft without compiled modules."""
ROOT = Path(__file__).parents[2]
SOURCES = ("eraft", "pyproject.toml", "setup.py", "README.md", "LICENSE")
PREFIX = "/opt/eraft"
"""The virtual environment in the manual."""


def attempt(*words: object) -> subprocess.CompletedProcess[str]:
    """Run a command for an eraft without compiled modules."""
    return subprocess.run(
        [*PURE, *map(str, words)],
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


@pytest.fixture(scope="module", params=RELEASES, ids=lambda it: it.commit)
def previous(request: pytest.FixtureRequest) -> Release:
    return request.param


@pytest.fixture(scope="module")
def previous_wheel(previous: Release, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("previous")
    archive = directory.with_suffix(".tar")
    git = ("git", "-C", ROOT, "archive", "--output", archive, previous.commit, *SOURCES)
    if not shutil.which("git") or attempt(*git).returncode:
        pytest.skip(f"the git history with commit {previous.commit} is not here")
    run("tar", "-xf", archive, "-C", directory)
    return wheel_of(directory)


@pytest.fixture(scope="module")
def present_wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("present")
    built = shutil.ignore_patterns("*.so", "*.c", "__pycache__")
    shutil.copytree(ROOT / "eraft", directory / "eraft", ignore=built)
    for name in SOURCES[1:]:
        shutil.copy(ROOT / name, directory)
    return wheel_of(directory)


def install_command(prefix: Path, wheel: Path) -> list[str]:
    """Return the manual's command that installs a new version."""
    command = script(blocks("operate/upgrades.md", "console")[0]).splitlines()[0]
    return re.sub(r"\S+\.whl", str(wheel), command.replace(PREFIX, str(prefix))).split()


@pytest.fixture
def prefix(previous_wheel: Path, tmp_path: Path) -> Path:
    """An environment with the previous release."""
    prefix = tmp_path / "venv"
    run(sys.executable, "-m", "venv", prefix)
    options = ("--no-compile", "--retries", 1)
    installed = attempt(prefix / "bin/pip", "install", *options, previous_wheel)
    if installed.returncode:
        pytest.skip(f"pip cannot get the dependencies: {installed.stderr.splitlines()[-1:]}")
    return prefix


@pytest.fixture
def local(tmp_path: Path) -> Iterator[Local]:
    local = Local(tmp_path / "cluster")
    yield local
    local.end()


@pytest.mark.downloads
@pytest.mark.parametrize("mode", databases.MODES)
def test_the_manual_upgrades_the_previous_release_under_writes(
    mode: str, previous: Release, prefix: Path, present_wheel: Path, local: Local, tmp_path: Path
) -> None:
    program, where = prefix / "bin/eraft", ("--dir", local.directory)
    settings = ("--groups", 3, "--segment-size-bytes", SEGMENT_SIZE_BYTES, "--check-ticks", 5)
    run(program, "cluster", "start", *where, "--mode", mode, *settings, "--balance-interval-s", 0.2)
    workers = Workers(local, mode)
    blocked = BlockedWorkers(local).running() if mode == databases.STANDALONE else nullcontext()
    with workers.running(), blocked:
        workers.wait_for_rounds(BACKLOG)
        run(program, "backup", "create", tmp_path / "backup", *where)

        run(prefix / "bin/pip", "uninstall", "--yes", "cryptography")  # as if it were a new one
        run(*install_command(prefix, present_wheel))
        run(prefix / "bin/pip", "check")
        assert run(program, "--version").split()[1] == eraft.__version__ != previous.version
        verified = run(program, "backup", "verify", tmp_path / "backup")
        assert f"made by eraft {previous.version}" in verified

        run(program, "cluster", "restart", "n1", *where)
        wait_until(lambda: led_by_n1(local), "the upgraded node leads a group")
        status = run(program, "status", *where)
        versions = f"eraft {previous.version} on nodes 2 and 3; eraft {eraft.__version__} on node 1"
        assert versions in status
        await_no_alarms(lambda: run(program, "status", *where))
        check_replicas(local, workers)

        for name in ("n2", "n3"):
            run(program, "cluster", "restart", name, *where)
            check_replicas(local, workers)
        if "eraft upgrade finish" in run(program, "upgrade", "status", *where):
            run(program, "upgrade", "finish", *where)
        assert admin.ask(local.node("n1")["admin"], "META", "QUERY")["protocol"] == PROTOCOL
        check_replicas(local, workers)
    assert {node["version"] for node in local.status()["nodes"]} == {eraft.__version__}
    with Redis.from_url(f"redis://{local.node('n1')['client']}") as client:
        assert client.config_get("redeliver") == {"redeliver": previous.redeliver}
    gc.collect()  # a connection that is left open fails this test, not the next one


@pytest.mark.downloads
@pytest.mark.parametrize("previous", WITH_ARCHIVER, ids=lambda it: it.commit, indirect=True)
def test_the_manual_upgrades_the_archiver_so_that_a_restore_has_everything(
    previous: Release, prefix: Path, present_wheel: Path, local: Local, tmp_path: Path
) -> None:
    program, where, url = prefix / "bin/eraft", ("--dir", local.directory), tmp_path / "archive"
    start_archiver = partial(Archiver, local, url, program=[*PURE, str(program)])
    run(program, "cluster", "start", *where, *STANDALONE)
    change(local, "before")
    archiver = start_archiver()
    archiver.wait_for()
    workers = Workers(local, databases.STANDALONE)
    with workers.running():
        load_lua(local)
        run(*install_command(prefix, present_wheel))
        for name in ("n1", "n2", "n3"):
            run(program, "cluster", "restart", name, *where)
            workers.wait_for_rounds()
        assert "The archiver is older" not in run(program, "status", *where)
        forgetful = attempt(program, "upgrade", "finish", *where)
        assert forgetful.returncode == 1
        assert f"the archiver runs eraft {previous.version}" in forgetful.stderr

        restart, finish = (script(it) for it in blocks("operate/upgrades.md", "console")[1:3])
        assert restart == "systemctl restart eraft-archive\n"
        archiver.stop()
        archiver = start_archiver()
        run(program, *finish.split()[1:], *where)
        change(local, "after")
        with client_of(local) as client:
            client.acl_deluser("before")
            client.config_set(*(it for pair in SETTINGS.items() for it in pair))
        workers.wait_for_rounds()
    wait_until(lambda: "archiving to" in archiver.log.read_text(), "the new archiver runs")
    archiver.stop()
    wanted = contents(local)
    assert (wanted["users"].keys(), len(wanted["functions"])) == ({"default", "after"}, 2)
    local.end()

    extracted = attempt(program, "archive", "extract", url, tmp_path / "backup", "--latest")
    assert (extracted.returncode, extracted.stderr) == (0, "")
    fresh = Local(tmp_path / "fresh")
    try:
        run(program, "cluster", "start", "--dir", fresh.directory, *STANDALONE)
        run(program, "backup", "restore", tmp_path / "backup", "--dir", fresh.directory)
        assert contents(fresh) == wanted
    finally:
        fresh.end()


@pytest.mark.downloads
@pytest.mark.parametrize("previous", WITH_LENIENT_ARCHIVER, ids=lambda it: it.commit, indirect=True)
def test_a_released_archiver_of_a_newer_cluster_is_named_by_the_status_and_by_an_extract(
    previous: Release, prefix: Path, local: Local, tmp_path: Path
) -> None:
    assert local.start(*STANDALONE).returncode == 0
    archiver = Archiver(local, tmp_path / "archive", program=[*PURE, str(prefix / "bin/eraft")])
    archiver.wait_for()
    status = partial(ok, "status", "--dir", local.directory)
    wait_until(lambda: f"It runs eraft {previous.version}" in status(), "the status names it")
    assert "!! The archiver is older than the cluster" in status()
    archiver.process.kill()
    extracted = local_eraft("archive", "extract", archiver.url, tmp_path / "backup", "--latest")
    assert extracted.returncode == 0
    assert f"may be out of date: eraft {previous.version} has archived" in extracted.stderr


def load_lua(local: Local) -> None:
    """Let each node run a script while it has its own files, as on a machine of its own.

    These nodes share one installation, and up to 0.24.0 they load Lua at their first script.
    """
    for node in local.file()["nodes"]:
        with Redis.from_url(f"redis://{node['client']}") as client:
            client.script_load(f"return '{node['name']}'")


def client_of(local: Local, database: int = 0) -> Redis:
    url = f"redis://{local.node('n1')['client']}/{database}"
    return Redis.from_url(url, protocol=2)


def change(local: Local, name: str) -> None:
    """Add a key, a user and a function of this name."""
    with client_of(local) as client:
        client.set(name, "value")
        client.execute_command("ACL", "SETUSER", name, "on", f">{name}", "+get", "~*")
        client.function_load(LIBRARY % (name, name))


def contents(local: Local) -> dict[str, Any]:
    """Return all that a restore has to bring back."""
    keys = {}
    for database in range(databases.DATABASES):
        with client_of(local, database) as client:
            for key in client.keys("*"):
                name, *args = READS[client.type(key)]
                keys[database, key] = client.execute_command(name, key, *args)
    with client_of(local) as client:
        return {
            "keys": keys,
            "users": {it: client.acl_getuser(it) for it in client.acl_users()},
            "functions": client.function_list(withcode=True),
            "settings": client.config_get(*(it.decode() for it in CLUSTER_SETTINGS)),
        }


def check_replicas(local: Local, workers: Workers) -> None:
    """Let the workers write, and wait until the replicas have compared the results."""
    workers.wait_for_rounds()
    report = wait_until(lambda: served(local), "all groups have leaders")
    for group in report["groups"]:
        wait_until(partial(agree, local, group), f"group {group['gid']} has one digest")


def served(local: Local) -> dict[str, Any] | None:
    report = local.status()
    return report if report["served"] else None


def led_by_n1(local: Local) -> bool:
    report = local.status()
    return report["served"] and any(it["leader"] == 1 for it in report["groups"] if it["gid"])


def agree(local: Local, before: dict[str, Any]) -> bool:
    """Return whether the replicas of a group have one digest, at or behind its commit `before`."""
    (group,) = (it for it in local.status()["groups"] if it["gid"] == before["gid"])
    first, *others = (replica["digest"] for replica in group["replicas"])
    return others == [first, first] and first["index"] >= before["commit"]
