"""Imports and restores into databases that have a size."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from redis import OutOfMemoryError, Redis

from eraft.tools.backup import command_sender
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK
from eraft.tools.cluster_client import admin
from tests.cli.local import ERAFT, wait_until
from tests.cluster.nodes import Cluster
from tests.shardkv.commands.redis_server import SERVER, redis_server

pytestmark = pytest.mark.slow
needs_redis = pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")

VALUE = b"v" * 2**17
KEYS = 192
"""They have 24 MiB, and the databases of these tests 16 MiB."""
TOO_LARGE = "db0 has a size of 16 MiB, but its keys will need about"
ALL_KEYS = "it gets all keys, and then refuses producers with OOM"


@pytest.fixture
def ours(standalone: Cluster) -> Iterator[Redis]:
    """A client of database 0. The cluster is empty, and has no sizes afterwards."""
    with Redis.from_url(standalone.url(database=0)) as client:
        client.flushall()
        yield client
        client.config_set("database-sizes", "")
        client.flushall()


@pytest.fixture
def run(standalone: Cluster, cli):
    return lambda *words: cli(*map(str, words), "--node", standalone.node("n2")["admin"])


def fill(client: Redis, keys: int = KEYS) -> None:
    for number in range(keys):
        client.set(number, VALUE)


def export(path: Path, *options: str, keys: int = KEYS) -> Path:
    commands = (admin.encode("SET", f"k{it}", VALUE, *options) for it in range(keys))
    path.write_bytes(b"".join((BEGIN_MARK, *commands, END_MARK)))
    return path


def is_full(client: Redis) -> bool:
    try:
        client.set("probe", VALUE)
    except OutOfMemoryError:
        return True
    return False


@pytest.mark.parametrize("policy", ["noeviction", "volatile"])
def test_an_export_that_cannot_fit_is_refused_before_its_first_key(ours, run, tmp_path, policy):
    ours.config_set("database-sizes", f"0=16mb:{policy}")
    result = run("import", export(tmp_path / "e"))
    assert (result.status, ours.dbsize()) == (1, 0)
    assert "without a TTL need at least 24.0 MiB" in result.err
    result = run("import", export(tmp_path / "e", keys=8))
    assert (result.status, ours.dbsize(), "OOM" in result.err) == (0, 8, False)


@needs_redis
def test_the_collections_of_a_dump_count_for_the_database_that_gets_them(ours, run, tmp_path):
    with redis_server(tmp_path, cluster=False) as redis, Redis(port=redis.port) as source:
        source.rpush("jobs", *[VALUE] * KEYS)
        source.save()
    ours.config_set("database-sizes", "3=16mb")
    result = run("import", tmp_path / "dump.rdb", "--database", 0, "--into", 3)
    assert result.status == 1
    assert "db3 has a size of 16 MiB, but the keys without a TTL" in result.err
    assert run("import", tmp_path / "dump.rdb").status == 0
    assert ours.llen("jobs") == KEYS


def test_an_import_that_meets_oom_has_warned_and_ends(ours, run, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(command_sender, "_FULL_TIMEOUT_S", 0.5)
    ours.config_set("database-sizes", "0=16mb")
    result = run("import", export(tmp_path / "e", "PX", "900000"))
    warning, error = result.err.splitlines()
    assert result.status == 1
    assert TOO_LARGE in warning
    assert "Database 0 has a size of 16 MiB" in error
    assert "keys were loaded" in error


@needs_redis
def test_an_import_that_meets_oom_keeps_the_old_value_of_its_key(ours, run, tmp_path, monkeypatch):
    monkeypatch.setattr(command_sender, "_FULL_TIMEOUT_S", 0.5)
    with redis_server(tmp_path, cluster=False) as redis, Redis(port=redis.port) as source:
        source.rpush("jobs", *[VALUE] * 16)
        source.save()
    ours.rpush("jobs", "old")
    fill(ours)
    ours.config_set("database-sizes", "0=16mb:volatile")
    wait_until(lambda: is_full(ours), "the database is full")
    assert run("import", tmp_path / "dump.rdb", "--merge").status == 1
    assert ours.lrange("jobs", 0, -1) == [b"old"]


def test_an_import_into_a_cache_does_not_claim_that_its_keys_stay(ours, run, tmp_path) -> None:
    ours.config_set("database-sizes", "0=16mb:allkeys")
    result = run("import", export(tmp_path / "e"))
    assert result.status == 0
    assert "so some will be evicted" in result.err
    assert "db0 is a cache, so it may evict any keys that it got" in result.out
    assert ours.dbsize() < KEYS


def test_an_import_from_a_pipe_names_the_quota(standalone, ours, tmp_path) -> None:
    ours.config_set("database-sizes", "0=16mb")
    command = [*ERAFT, "import", "-", "--node", standalone.node("n2")["admin"]]
    data = export(tmp_path / "e", keys=1).read_bytes()
    result = subprocess.run(command, input=data, capture_output=True, check=True)
    assert b"If that fills up, the import may stop with OOM" in result.stderr


@needs_redis
def test_the_size_of_a_server_is_only_an_estimate(ours, run, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(command_sender, "_FULL_TIMEOUT_S", 0.5)
    ours.config_set("database-sizes", "0=16mb")
    flags = ("--repl-diskless-sync-delay", "0")
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        with Redis(port=redis.port) as source:
            fill(source)
        url = f"redis://127.0.0.1:{redis.port}"
        plain = run("import", url)
        ours.flushall()
        at_once = ("--follow", "--cut-over", "--ignore-clients")
        live = run("import", url, *at_once, "--spool", tmp_path / "spool")
    assert (plain.status, live.status, ours.dbsize()) == (1, 0, KEYS)
    assert TOO_LARGE in plain.err
    assert "the import may stop with OOM" in plain.err
    assert ALL_KEYS in live.err


@pytest.mark.parametrize("flags", [(), ("--database", 0, "--replace")])
def test_a_restore_warns_of_a_quota_and_brings_all_keys(ours, run, tmp_path, flags) -> None:
    fill(ours)
    ours.config_set("database-sizes", "0=16mb")
    wait_until(lambda: is_full(ours), "the quota holds")
    ours.delete("probe")
    assert run("backup", "create", tmp_path / "b").status == 0
    if not flags:
        ours.config_set("database-sizes", "")
        ours.flushall()
    for more in ("--dry-run",), ():
        result = run("backup", "restore", tmp_path / "b", *flags, *more)
        assert result.status == 0, result.err
        assert TOO_LARGE in result.err
        assert ALL_KEYS in result.err
    assert ours.dbsize() == KEYS
    wait_until(lambda: is_full(ours), "the quota holds again")
