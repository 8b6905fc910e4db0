"""Backups of clusters that are in use, and what becomes of them."""

import itertools
import os
import signal
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from redis import Redis

from eraft._impl import hashing
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK
from eraft.tools.backup.group_copies import copy_group, leaders, moves_held
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.supervisor.local_cluster.free_ports import choose_base_port
from eraft.tools.terminal.progress_bar import ProgressBar
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster.nodes import Cluster, running
from tests.shardkv.commands.redis_server import SERVER, redis_server

pytestmark = pytest.mark.slow


LIBRARY = """#!lua name=reading
redis.register_function('read', function(keys) return redis.call('get', keys[1]) end)
"""


def ok(*words: object) -> str:
    result = eraft(*words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def acl(client: Any, *words: str) -> Any:
    return client.execute_command("ACL", *words, target_nodes=client.get_random_node())


@pytest.fixture
def empty(tmp_path: Path) -> Any:
    """A cluster of another shape."""
    with running(tmp_path / "empty", "--nodes", 1, "--groups", 3, "--replicas", 1) as cluster:
        yield cluster


@pytest.mark.system
def test_a_backup_of_a_cluster_in_use_brings_everything_back(
    cluster: Cluster, empty: Cluster, tmp_path: Path
) -> None:
    """All writes before it are there, and none tears: of two keys in a group, which are written
    one after the other, the second one is never newer."""
    node = cluster.node("n1")["admin"]
    client = cluster.client()
    client.flushall()
    for number in range(2000):
        client.set(f"key{number}", number, ex=1000 if number % 2 else None)
    client.set(b"\r\n\xff", bytes(3_000_000))
    acl(client, "SETUSER", "app", "on", ">p", "~app:*", "+@read")
    client.function_load(LIBRARY)  # redis-py sends it to every node
    done = threading.Event()
    written = []

    def write() -> None:
        with cluster.client() as writer:
            for number in itertools.count():
                writer.set("{pair}first", number)
                writer.set("{pair}second", number)
                written.append(number)
                if done.is_set():
                    return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        ok("meta", "move", 2, "0-400", "--node", node)
        before = len(written)
        ok("backup", "create", tmp_path / "b", "--node", node)
    finally:
        done.set()
        thread.join()
    assert "backup OK: 2003 keys" in ok("backup", "verify", tmp_path / "b")

    other = empty.node("n1")["admin"]
    assert "2003 keys were restored" in ok("backup", "restore", tmp_path / "b", "--node", other)
    with empty.client() as restored:
        assert restored.dbsize(target_nodes="all") == 2003 or restored.dbsize() == 2003
        assert restored.fcall("read", 1, "key8") == "8"
        for number in range(0, 2000, 97):
            assert restored.get(f"key{number}") == str(number)
            assert (restored.ttl(f"key{number}") > 900) == bool(number % 2)
        first, second = int(restored.get("{pair}first")), int(restored.get("{pair}second"))
        assert first - 1 <= second <= first
        assert second >= before - 1
        assert acl(restored, "LIST") == acl(client, "LIST")
    refused = eraft("backup", "restore", tmp_path / "b", "--node", other)
    assert "has 2003 keys: a restore needs an empty one" in refused.stderr
    acl(client, "DELUSER", "app")


def test_a_restore_replaces_only_the_libraries_that_clash_and_names_them(
    cluster: Cluster, empty: Cluster, tmp_path: Path
) -> None:
    with cluster.client() as client:
        client.flushall()
        client.function_load(LIBRARY, replace=True)
        ok("backup", "create", tmp_path / "b", "--dir", cluster.directory)
        client.function_delete("reading")
    with empty.wire() as wire:
        for own in (LIBRARY.replace("reading", "rival"), LIBRARY.replace("read", "other")):
            assert wire.ask("FUNCTION", "LOAD", own).startswith(b"$")
            wire.line()
        restored = eraft("backup", "restore", tmp_path / "b", "--dir", empty.directory)
        assert restored.returncode == 0
        assert restored.stderr == 'eraft: the backup replaces the function library "rival"\n'
        assert wire.ask("FCALL", "other", 1, "k") == wire.ask("FCALL", "read", 1, "k") == b"$-1\r\n"
        assert wire.ask("FUNCTION", "LIST", "LIBRARYNAME", "rival") == b"*0\r\n"


@pytest.mark.system
def test_a_cluster_serves_nobody_until_its_backup_is_restored(
    cluster: Cluster, empty: Cluster, tmp_path: Path
) -> None:
    with cluster.client() as client:
        client.flushall()
        for number in range(500):
            client.set(f"key{number}", number)
    ok("backup", "create", tmp_path / "b", "--node", cluster.node("n1")["admin"])
    node = empty.node("n1")
    with empty.wire() as wire:
        assert wire.ask("SET", "other", 1) == b"+OK\r\n"
        # An interruption before it was clear that the cluster is empty: nothing is deleted.
        assert wire.ask("ACL", "SETUSER", "eraft-look-1", "on", "+@all", "~*") == b"+OK\r\n"
        assert reserve(node["admin"], "eraft-look-1") == b"$"
        refused = eraft("backup", "restore", tmp_path / "b", "--node", node["admin"])
        assert "the cluster has 1 key:" in refused.stderr
        assert wire.ask("EXISTS", "other") == b":1\r\n"
        # One after that: it is reserved, and has some of the keys.
        assert wire.ask("ACL", "SETUSER", "eraft-restore-1", "on", "+@all", "~*") == b"+OK\r\n"
        ok("meta", "query", "--node", node["admin"])
        assert reserve(node["admin"], "eraft-restore-1") == b"$"
        assert wire.ask("GET", "other") == b"-LOADING a backup is being restored\r\n"
        ok("backup", "restore", tmp_path / "b", "--node", node["admin"])
        assert wire.ask("EXISTS", "other") == b":0\r\n"
        assert wire.ask("EXISTS", "key499") == b":1\r\n"


def reserve(address: str, user: str) -> bytes:
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), WAIT_S) as sock:
        sock.sendall(f"META RESERVE {user}\r\n".encode())
        return sock.recv(1)


@pytest.mark.system
@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_keys_go_to_redis_and_come_back(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.node("n1")["admin"]
    with cluster.client() as client, redis_server(tmp_path) as redis:
        client.flushall()
        for number in range(300):
            client.set(f"key{number}", number, ex=500 if number % 2 else None)
        ok("export", tmp_path / "all.resp", "--without-functions", "--node", node)
        with (tmp_path / "all.resp").open("rb") as file:
            words = ["redis-cli", "-p", str(redis.port), "--pipe"]
            piped = subprocess.run(words, stdin=file, capture_output=True, text=True, check=True)
        assert "errors: 0, replies: 302" in piped.stdout
        client.flushall()
        redis.execute(b"RPUSH", b"list", b"a")
        result = eraft("import", f"redis://127.0.0.1:{redis.port}", "--node", node)
        assert "301 keys were copied" in result.stdout
        assert client.lrange("list", 0, -1) == ["a"]
        assert client.get("key299") == "299"
        assert 400 < client.ttl("key299") <= 500
        assert client.ttl("key298") == -1


@pytest.fixture
def exported(cluster: Cluster, tmp_path: Path) -> Path:
    """A file of 300 keys of any kind, which the cluster has no longer."""
    with cluster.client(decode_responses=False) as client:
        client.flushall()
        for number in range(299):
            client.set(b"\xff\r\n%d" % number, number, ex=500 if number % 2 else None)
        client.set("large", bytes(5_000_000))
        ok(
            "export",
            tmp_path / "all.resp",
            "--without-functions",
            "--node",
            cluster.node("n1")["admin"],
        )
        client.flushall()
    return tmp_path / "all.resp"


@pytest.mark.system
def test_an_exported_file_can_be_loaded_again_and_again(cluster: Cluster, exported: Path) -> None:
    node = cluster.node("n1")["admin"]
    assert exported.stat().st_mode & 0o077 == 0, "others can read what the cluster protects"
    with cluster.client(decode_responses=False) as client:
        for flags in ((), ("--merge",), ("--replace",)):
            assert "300 keys were loaded" in ok("import", exported, *flags, "--node", node)
            assert client.get(b"\xff\r\n298") == b"298"
            assert 400 < client.ttl(b"\xff\r\n297") <= 500
            assert client.ttl(b"\xff\r\n298") == -1
            assert client.get("large") == bytes(5_000_000)
    exported.write_bytes(exported.read_bytes()[: -1 - len(END_MARK)])
    result = eraft("import", exported, "--merge", "--node", node)
    assert result.returncode == 2
    assert "this command is not complete: the end is missing; 299 keys were loaded" in result.stderr
    exported.write_bytes(admin.encode("SET", "huge", bytes(17_000_000)))
    ok("import", exported, "--merge", "--node", node)
    with cluster.client() as client:
        assert client.strlen("huge") == 17_000_000


@pytest.mark.system
def test_an_export_that_fails_leaves_the_old_file(cluster: Cluster, exported: Path) -> None:
    before = exported.read_bytes()
    with cluster.client() as client:
        client.set("a", bytes(3_000_000))
    # A file may have 1 MB here, so that the disk is full for this command.
    words = [*ERAFT, "export", str(exported), "--node", cluster.node("n1")["admin"]]
    script = 'trap "" XFSZ; ulimit -f 1000; exec "$@"'
    result = subprocess.run(["bash", "-c", script, "-", *words], capture_output=True, check=False)
    assert result.returncode == 2
    assert b"File too large" in result.stderr
    assert exported.read_bytes() == before
    assert [path.name for path in exported.parent.iterdir()] == [exported.name]


def test_an_export_whose_reader_has_seen_enough_ends_silently(cluster: Cluster) -> None:
    with cluster.client() as client:
        client.set("a", bytes(3_000_000))
    words = [*ERAFT, "export", "/dev/stdout", "--node", cluster.node("n1")["admin"]]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        assert process.stdout.read(4) == b"*2\r\n"
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait() == 1


@pytest.mark.ci
def test_a_backup_waits_for_buckets_on_their_way(cluster: Cluster) -> None:
    node = cluster.node("n1")["admin"]
    nodes = Nodes({1: node})
    with cluster.client() as client:
        for number in range(20):
            client.set(f"{{a}}{number}", bytes(100_000))

    def moves_of_a_backup() -> object:
        with moves_held(nodes):
            return nodes.ask("META", "QUERY")["moves"]

    bucket = hashing.bucket_of(b"a")
    buckets = nodes.ask("META", "QUERY")["buckets"]
    owner = next(gid for start, end, gid in buckets if start <= bucket <= end)
    ok("meta", "rate", "100000", "--node", node)
    try:
        ok("meta", "move", 3 - owner, bucket, "--node", node)
        wait_until(lambda: nodes.ask("META", "QUERY")["moves"], "a move is open")
        with ThreadPoolExecutor(1) as pool:
            moves = pool.submit(moves_of_a_backup)
            wait_until(lambda: nodes.ask("META", "QUERY")["held_until_ms"], "moves are held")
            assert nodes.ask("META", "QUERY")["moves"]
            ok("meta", "rate", "0", "--node", node)
            assert not moves.result()
    finally:
        ok("meta", "rate", "0", "--node", node)
        ok("meta", "move", owner, bucket, "--wait", "--node", node)


def test_an_export_that_is_empty_or_cut_between_commands_is_no_success(
    cluster: Cluster, tmp_path: Path
) -> None:
    node, file = cluster.node("n1")["admin"], tmp_path / "keys.resp"
    one = admin.encode("SET", "imported", "b")
    for data, status, message in (
        (b"", 2, "is empty"),
        (BEGIN_MARK + one, 2, "the export is not complete"),
        (one, 0, "has no end mark"),
    ):
        file.write_bytes(data)
        result = eraft("import", file, "--merge", "--node", node)
        assert (result.returncode, message in result.stderr) == (status, True), result.stderr


@pytest.mark.system
def test_a_backup_is_one_stream_that_is_checked_to_its_end(
    cluster: Cluster, empty: Cluster
) -> None:
    def piped(operation: str, data: bytes, *words: str) -> subprocess.CompletedProcess[bytes]:
        command = [*ERAFT, "backup", operation, "-", *words]
        return subprocess.run(command, input=data, capture_output=True, check=False)

    with cluster.client() as client:
        client.flushall()
        for number in range(30):
            client.set(f"key{number}", "value" * 10_000, ex=1000)
    made = piped("create", b"", "--node", cluster.node("n1")["admin"])
    assert (made.returncode, b"30 keys" in made.stderr) == (0, True), made.stderr
    target = ("--node", empty.node("n1")["admin"])
    assert b"do not match their" in piped("verify", made.stdout.replace(b"key7", b"kex7")).stderr
    cut = piped("restore", made.stdout[: len(made.stdout) // 2], *target)
    assert (cut.returncode, b"refuses clients" in cut.stderr) == (2, True), cut.stderr
    assert b"30 keys were restored" in piped("restore", made.stdout, *target).stdout
    with empty.client() as restored:
        assert restored.get("key7") == "value" * 10_000
        assert restored.ttl("key7") > 800


@pytest.mark.ci
def test_only_the_newest_backups_are_kept(cluster: Cluster, tmp_path: Path) -> None:
    unfinished = tmp_path / "20000101T000000.000Z"
    unfinished.mkdir()
    words = ("backup", "create", tmp_path, "--keep", 2, "--node", cluster.node("n1")["admin"])
    made = [Path(ok(*words).partition(":")[0]) for _ in range(3)]
    assert sorted(tmp_path.iterdir()) == [unfinished, *made[1:]]
    assert f"the newest is {made[-1]}" in eraft("backup", "verify", tmp_path).stderr
    with urlopen(f"http://{cluster.node('n2')['http']}/metrics") as page:
        (line,) = [it for it in page if it.startswith(b"eraft_last_backup_seconds")]
    assert float(line.split()[1]) == backup_format.read(made[-1]).began_ms / 1000


@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_an_import_brings_functions_and_names_the_databases_that_it_leaves(
    cluster: Cluster, tmp_path: Path
) -> None:
    node, socket_path = cluster.node("n1")["admin"], str(tmp_path / "redis")
    port = choose_base_port(1)
    words = [SERVER, "--bind", "127.0.0.1", "--port", str(port), "--unixsocket", socket_path]
    with subprocess.Popen(
        [*words, "--save", ""], cwd=tmp_path, stdout=subprocess.DEVNULL
    ) as server:
        try:
            wait_until(Path(socket_path).exists, "Redis listens")
            with Redis(port=port, db=3) as source:
                source.set("third", "3")
                source.function_load(LIBRARY.replace("read", "left"))
                result = eraft("import", f"redis://127.0.0.1:{port}", "--node", node)
                assert result.returncode == 1
                assert "1 key in database 3" in result.stderr
                assert "function libraries loaded: 1" in result.stdout
                source.function_flush()
            for end in ("/3", "?db=3"):
                url = f"redis://127.0.0.1:{port}{end}"
                assert "1 key was" in ok("import", url, "--merge", "--node", node)
        finally:
            server.kill()
    with cluster.client() as client:
        assert client.fcall("left", 1, "third") == "3"
        client.execute_command("FUNCTION DELETE", "lefting", target_nodes=client.get_random_node())


@pytest.mark.system
def test_a_copy_waits_for_the_election_of_a_leader(cluster: Cluster) -> None:
    nodes = Nodes({node["id"]: node["admin"] for node in cluster.file()["nodes"]})
    for read in (leaders, lambda nodes: copy_group(nodes, 1, len, ProgressBar("copy"))):
        cluster.repair()
        os.kill(cluster.node(cluster.wait_for_leader(1))["pid"], signal.SIGKILL)
        assert read(nodes)
