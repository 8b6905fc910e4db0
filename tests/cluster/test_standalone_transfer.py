"""Import, export, backup and restore with real clusters in standalone mode."""

import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from redis import Redis

from eraft.cli.main import main
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK
from eraft.tools.backup.redis_commands import library_command
from eraft.tools.cluster_client import admin
from tests.cli.local import ERAFT, wait_until
from tests.cluster.nodes import Cluster
from tests.shardkv.commands.redis_server import SERVER, redis_server
from tests.tools.importer.make_dumps import LIBRARY

pytestmark = pytest.mark.slow


JOBS = [b"%04d" % number * 250 for number in range(600)]


def run(cluster: Cluster, *words: object) -> int:
    return main([*map(str, words), "--node", cluster.node("n2")["admin"]])


def piped(cluster: Cluster, data: bytes, *words: str) -> subprocess.CompletedProcess[bytes]:
    command = [*ERAFT, *words, "-", "--node", cluster.node("n2")["admin"]]
    return subprocess.run(command, input=data, capture_output=True, check=False)


def fill(where: str) -> None:
    for number in range(16):
        with Redis.from_url(f"redis://{where}/{number}") as client:
            client.set("number", number, ex=1000)
    with Redis.from_url(f"redis://{where}/12") as client:
        client.rpush("{db1}jobs", *JOBS)
        client.function_load(LIBRARY.decode())


def check(where: str) -> None:
    for number in range(16):
        with Redis.from_url(f"redis://{where}/{number}") as client:
            assert (client.get("number"), client.dbsize()) == (b"%d" % number, 1 + (number == 12))
            assert 500 < client.ttl("number") <= 1001
    with Redis.from_url(f"redis://{where}/12") as client:
        assert client.lrange("{db1}jobs", 0, -1) == JOBS
        assert client.fcall("seven", 0) == 7


def clear(where: str) -> None:
    with Redis.from_url(f"redis://{where}") as client:
        client.flushall()
        client.function_flush()


@pytest.fixture
def front(standalone: Cluster) -> Iterator[str]:
    """A client address of the cluster, which is empty."""
    clear(where := standalone.node("n1")["client"])
    yield where
    clear(where)


@pytest.mark.ci
@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_all_databases_come_from_redis_and_go_back(standalone, front, tmp_path: Path) -> None:
    flags = ("--repl-diskless-sync-delay", "0")
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        source, cli = f"127.0.0.1:{redis.port}", ("redis-cli", "-p", str(redis.port))
        fill(source)
        assert run(standalone, "import", f"redis://{source}") == 0
        check(front)
        clear(front)
        result = piped(standalone, subprocess.check_output([*cli, "--rdb", "-"]), "import")
        assert (result.returncode, result.stdout[:19]) == (0, b"17 keys were loaded"), result.stderr
        clear(source)
        assert run(standalone, "export", tmp_path / "all") == 0
        subprocess.run([*cli, "--pipe"], input=(tmp_path / "all").read_bytes(), check=True)
        check(source)


@pytest.mark.system
def test_keys_go_from_one_mode_to_the_other(standalone, front, cluster, tmp_path, capsys) -> None:
    fill(front)
    file = tmp_path / "all"
    with cluster.client(decode_responses=False) as client:
        client.flushall()
        assert run(standalone, "export", file, "--without-functions") == 0
        assert run(cluster, "import", file) == 1
        assert "2 keys in database 12: cluster mode has one database" in capsys.readouterr().err
        assert run(cluster, "import", file, "--database", 12, "--replace") == 0
        assert client.lrange("{db1}jobs", 0, -1) == JOBS
    with Redis.from_url(standalone.url(database=12)) as client:
        client.flushdb()
    assert run(cluster, "export", file) == 0
    assert LIBRARY not in file.read_bytes()
    assert run(standalone, "import", file, "--database", 0, "--into", 12) == 0
    check(front)


@pytest.mark.system
def test_a_backup_is_restored_only_in_its_mode(standalone, front, cluster, tmp_path, capsys):
    fill(front)
    stream = piped(standalone, b"", "backup", "create").stdout
    for name, source, other in (("s", standalone, cluster), ("c", cluster, standalone)):
        assert run(source, "backup", "create", tmp_path / name) == 0
        assert run(other, "backup", "restore", tmp_path / name) == 1
        assert "restore it into a cluster with --mode" in capsys.readouterr().err
    clear(front)
    cut = piped(standalone, stream[: stream.index(b"manifest.json")], "backup", "restore")
    assert b"refuses clients" in cut.stderr
    assert run(standalone, "backup", "restore", tmp_path / "s") == 0
    check(front)


def test_a_cluster_is_not_imported_into_itself(standalone, front, capsys) -> None:
    assert run(standalone, "import", f"redis://{front.replace('127.0.0.1', 'localhost')}") == 2
    assert "is this cluster itself" in capsys.readouterr().err


def test_a_library_that_is_refused_is_named(standalone, tmp_path, capsys) -> None:
    (tmp_path / "f").write_bytes(BEGIN_MARK + library_command(b"#!js name=x\n1") + END_MARK)
    assert run(standalone, "import", tmp_path / "f") == 1
    assert '"#!js name=x", which FUNCTION LOAD refused: Engine' in capsys.readouterr().err


@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_the_password_of_a_source_goes_into_its_url(standalone, tmp_path, capsys) -> None:
    with redis_server(tmp_path, cluster=False) as redis, Redis(port=redis.port) as client:
        client.config_set("requirepass", "secret")
        assert run(standalone, "import", f"redis://127.0.0.1:{redis.port}") == 1
        assert "the source requires a password" in capsys.readouterr().err
        assert run(standalone, "import", f"redis://:secret@127.0.0.1:{redis.port}") == 0


@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_imported_hyperloglogs_count_at_once(standalone, front, tmp_path) -> None:
    with redis_server(tmp_path, cluster=False) as redis, Redis(port=redis.port) as client:
        client.pfadd("sparse", 1)
        client.pfadd("dense", *range(5000))
        client.save()
        count = client.pfcount("sparse", "dense")
        for source in (f"redis://127.0.0.1:{redis.port}", tmp_path / "dump.rdb"):
            clear(front)
            assert run(standalone, "import", source) == 0
            with Redis.from_url(f"redis://{front}") as ours:
                assert ours.pfcount("sparse", "dense") == count


@pytest.mark.ci
def test_a_restore_turns_notifications_on_again(standalone, front, tmp_path) -> None:
    name = "notify-keyspace-events"
    with Redis.from_url(f"redis://{front}") as client:
        client.config_set(name, "xE")
        assert run(standalone, "backup", "create", tmp_path / "b") == 0
        client.config_set(name, "")
    assert run(standalone, "backup", "restore", tmp_path / "b") == 0
    assert not any(standalone.node_status(it)["reserved_for"] for it in standalone.names())
    with Redis.from_url(f"redis://{front}") as client:
        assert client.config_get(name) == {name: "xE"}
        client.config_set(name, "")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "declared", "own"),
    [
        ("cache-databases", f"1={2**30}", ""),
        ("cache-databases", "", f"1={2**24}"),
        ("database-sizes", f"1={2**30}:volatile", f"2={2**24}:allkeys"),
        ("database-sizes", "", f"1={2**24}:allkeys"),
    ],
)
def test_a_restore_declares_just_the_sizes_of_its_backup(
    standalone, front, tmp_path, capsys, name, declared, own
) -> None:
    with Redis.from_url(f"redis://{front}/1") as client:
        client.config_set(name, declared)
        client.set("page", "v")
        assert run(standalone, "backup", "create", tmp_path / "b") == 0
        client.config_set(name, own)
        client.flushdb()
    assert run(standalone, "backup", "restore", tmp_path / "b") == 0
    with Redis.from_url(f"redis://{front}/1") as client:
        restored = client.config_get(name), client.get("page")
        client.config_set(name, "")
    assert restored == ({name: declared}, b"v")
    assert (f'changes {name} from "{own}"' in capsys.readouterr().err) == bool(own)


@pytest.mark.ci
def test_a_restore_says_that_it_replaces_the_zones(standalone, front, tmp_path, capsys) -> None:
    name, said = "leader-zones", 'the backup changes leader-zones from "north" to "east/west"'
    with Redis.from_url(f"redis://{front}") as client:
        client.flushall()
        assert run(standalone, "backup", "create", tmp_path / "without") == 0
        client.config_set(name, "east/west")
        assert run(standalone, "backup", "create", tmp_path / "with") == 0
        client.config_set(name, "north")
    for words in ["without"], ["with", "--dry-run"], ["with"]:
        assert run(standalone, "backup", "restore", tmp_path / words[0], *words[1:]) == 0
        changes = [it for it in capsys.readouterr().err.splitlines() if "changes" in it]
        assert changes == ([f"eraft: {said}"] if "with" in words else [])
    with Redis.from_url(f"redis://{front}") as client:
        restored = client.config_get(name)
        client.config_set(name, "")
    assert restored == {name: "east/west"}


@pytest.mark.ci
def test_a_load_into_a_cache_says_that_keys_may_not_stay(standalone, front, tmp_path, capsys):
    with Redis.from_url(f"redis://{front}/2") as client:
        client.set("session", "v")
        assert run(standalone, "backup", "create", tmp_path / "b", "--without-users") == 0
        assert run(standalone, "backup", "create", tmp_path / "u") == 0
        assert run(standalone, "export", tmp_path / "e") == 0
        client.config_set("cache-databases", "7=16mb")
        usage = partial(admin.ask, standalone.node("n2")["admin"], "STATUS", "USAGE")
        wait_until(
            lambda: any(it["cache"] and it["database"] == 7 for it in usage()["databases"]),
            "a node reports it",
        )
        warned = []
        for command in ("backup", "restore", tmp_path / "u"), ("import", tmp_path / "e", "--merge"):
            for into in (6, 7):
                assert run(standalone, *command, "--database", 2, "--into", into) == 0
                warned.append("db7 is a cache, and keeps only 16 MiB" in capsys.readouterr().err)
        client.flushall()
    for name, said in ("u", 'cache-databases from "7=16777216" to ""'), ("b", "db7 is a cache"):
        assert run(standalone, "backup", "restore", tmp_path / name, "--dry-run") == 0
        assert said in capsys.readouterr().err
    assert run(standalone, "backup", "restore", tmp_path / "b") == 0
    with Redis.from_url(f"redis://{front}") as client:
        client.config_set("cache-databases", "")
        client.flushall()
    assert "db7 is a cache" in capsys.readouterr().err
    assert warned == [False, True] * 2
