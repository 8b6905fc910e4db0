"""Connections break anywhere in a backup, a restore, an export and an import.

A command that succeeds has brought every key, and none twice. One that fails says why, and works
when it is repeated.
"""

from __future__ import annotations

import random
import shutil
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest

from eraft import limits
from eraft.cli.main import main
from eraft.tools.backup import command_sender
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK, Command
from eraft.tools.cluster_client import admin
from eraft.tools.importer.occupancy import MARKER
from tests.cli.local import wait_until
from tests.cluster.nodes import Cluster, Node, command, running

pytestmark = pytest.mark.slow


KEYS = {b"key%d" % n: b"%d" % n * (1 + 4000 * (n % 50 == 0)) for n in range(2000)}
BREAKS = 6
ATTEMPTS = BREAKS + 1


class Breaking(socket.socket):
    """A connection that breaks after so many bytes, in either direction."""

    left_bytes = 0
    on_break: Callable[[], None]

    def _take(self, size_bytes: int) -> int:
        taken = min(size_bytes, self.left_bytes)
        self.left_bytes -= taken
        return taken

    def _break(self) -> None:
        self.on_break()
        self.shutdown(socket.SHUT_RDWR)

    def sendall(self, data: Any, flags: int = 0) -> None:
        taken = self._take(len(data))
        super().sendall(memoryview(data)[:taken], flags)
        if taken < len(data):
            self._break()
            raise ConnectionResetError(104, "Connection reset by peer")

    def recv_into(self, buffer: Any, size_bytes: int = 0, flags: int = 0) -> int:
        taken = self._take(size_bytes or len(buffer))
        if not taken:
            self._break()
            return 0
        return super().recv_into(buffer, taken, flags)


@pytest.fixture(scope="module")
def full(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node that has the keys."""
    node = Node(tmp_path_factory.mktemp("full") / "n1").format()
    try:
        node.start().open()
        wait_until(lambda: node.serves, "it serves")
        with admin.Connection(node.client) as connection:
            sets = b"".join(command("SET", key, value) for key, value in KEYS.items())
            assert connection.pipeline(sets, len(KEYS)) == [b"OK"] * len(KEYS)
        yield node
    finally:
        node.end()


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    path = tmp_path_factory.mktemp("empty") / "c"
    with running(path, "--nodes", 2, "--groups", 2, "--replicas", 1) as cluster:
        yield cluster


@pytest.fixture
def empty(made: Cluster) -> Cluster:
    """A cluster of two nodes, each with half of the buckets."""
    for name in made.names():
        with admin.Connection(made.node(name)["client"]) as connection:
            connection.call("FLUSHALL")
    return made


@pytest.fixture(params=range(2))
def run(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Return a function that repeats a command until it succeeds, while connections break."""
    rng = random.Random(request.param)
    sleep = time.sleep
    monkeypatch.setattr(time, "sleep", lambda seconds: sleep(min(seconds, 0.02)))
    create = socket.create_connection

    def run(*words: object) -> None:
        breaks = 0

        def count() -> None:
            nonlocal breaks
            breaks += 1

        def connect(*args: Any) -> socket.socket:
            plain = create(*args)
            if breaks >= BREAKS or (breaks and rng.random() < 0.5):
                return plain
            breaking = Breaking(fileno=plain.detach())
            breaking.left_bytes = rng.choice((100, 5_000, 300_000, 300_000)) + rng.randrange(1000)
            breaking.on_break = count
            return breaking

        with monkeypatch.context() as patch:
            patch.setattr(socket, "create_connection", connect)
            results = []
            while 0 not in results:
                assert len(results) < ATTEMPTS, results
                if words[:2] == ("backup", "create"):
                    shutil.rmtree(str(words[2]), ignore_errors=True)  # as the last attempt says
                results.append(main([*map(str, words)]))
        assert breaks, "nothing was broken"

    return run


def keys_of(cluster: Cluster) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    for name in cluster.names():
        with admin.Connection(cluster.node(name)["client"]) as connection:
            keys: Any = connection.call("KEYS", "*")
            values: Any = connection.pipeline(
                b"".join(command("GET", it) for it in keys), len(keys)
            )
        assert len({*keys, *found}) == len(keys) + len(found), "a key is there twice"
        found |= zip(keys, values, strict=True)
    return found


@pytest.mark.system
def test_a_backup_comes_back_whole(
    full: Node, empty: Cluster, run: Callable[..., None], tmp_path: Path
) -> None:
    run("backup", "create", tmp_path / "b", "--node", full.admin)
    run("backup", "restore", tmp_path / "b", "--node", empty.node("n1")["admin"])
    assert keys_of(empty) == KEYS


def test_an_export_has_every_key_once(full: Node, run: Callable[..., None], tmp_path: Path) -> None:
    run("export", tmp_path / "all", "--node", full.admin)
    expected = sorted(command("SET", key, value) for key, value in KEYS.items())
    found = (tmp_path / "all").read_bytes().removesuffix(END_MARK).split(b"*3\r\n")[1:]
    assert sorted(b"*3\r\n" + it for it in found) == expected


def test_an_import_brings_every_key(full: Node, empty: Cluster, run: Callable[..., None]) -> None:
    run("import", f"redis://{full.client}", "--merge", "--node", empty.node("n1")["admin"])
    assert keys_of(empty) == KEYS


def test_connections_that_were_lost_meanwhile_are_made_again(
    empty: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command_sender, "_RETRY_TIMEOUT_S", 2.0)
    commands = [Command(key, command("SET", key, value)) for key, value in KEYS.items()]
    sender = command_sender.CommandSender({(where := empty.node("n1")["client"]): where})
    try:
        for _ in range(2):
            sender.send(commands)
            for connection in sender._connections.values():
                connection._socket.shutdown(socket.SHUT_RDWR)
        sender._owners = []
        sender.send(commands[:1])
    finally:
        sender.close()
    assert keys_of(empty) == KEYS


def test_refused_commands_are_not_forgotten_if_the_connection_breaks_after_them(
    empty: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node refuses the keys of the other one."""
    pipeline = admin.Connection.pipeline

    def break_after(connection: admin.Connection, *args: Any) -> Any:
        replies = pipeline(connection, *args)
        connection._socket.shutdown(socket.SHUT_RDWR)
        return replies

    commands = [Command(key, command("SET", key, value)) for key, value in KEYS.items()]
    where = empty.node("n1")["client"]
    sender = command_sender.CommandSender({where: where})
    with monkeypatch.context() as patch:
        patch.setattr(admin.Connection, "pipeline", break_after)
        left, _ = sender._deliver(where, commands, lambda *_: None)
    sender.close()
    assert keys_of(empty).keys() | {it.key for it in left} == KEYS.keys()


@pytest.fixture
def cut(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """An export that ends within a list, behind some of its pieces."""
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 100)
    path = tmp_path / "cut"
    path.write_bytes(BEGIN_MARK + command("DEL", "q") + command("RPUSH", "q", "a") * 20)
    return str(path)


def test_a_cut_export_leaves_no_part_of_a_collection(
    empty: Cluster, cut: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["import", cut, "--node", empty.node("n1")["admin"]]) == 2
    assert "the file is truncated; 0 keys were loaded\n" in capsys.readouterr().err
    assert not keys_of(empty)


def test_a_part_that_cannot_be_removed_is_named(
    empty: Cluster, cut: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    pipeline = admin.Connection.pipeline

    def break_at_del(connection: admin.Connection, data: bytes, count: int) -> Any:
        if data.startswith(b"*2\r\n$3\r\nDEL"):
            connection._socket.shutdown(socket.SHUT_RDWR)
        return pipeline(connection, data, count)

    monkeypatch.setattr(admin.Connection, "pipeline", break_at_del)
    monkeypatch.setattr(command_sender, "_REMOVAL_TIMEOUT_S", 0.0)
    assert main(["import", cut, "--node", empty.node("n1")["admin"]]) == 2
    assert "incomplete copies may be left, such as the key" in capsys.readouterr().err


@pytest.mark.ci
def test_a_key_whose_first_piece_is_refused_keeps_its_value(empty: Cluster, tmp_path: Path) -> None:
    path, where = tmp_path / "wrong", empty.node("n1")["admin"]
    path.write_bytes(
        command("SET", "q", "old") + command("ERAFT.FILL", "q", "zset", 0, "MORE", "nan", "a")
    )
    assert main(["import", str(path), "--node", where]) == 1
    assert keys_of(empty) == {b"q": b"old", MARKER: ANY}
