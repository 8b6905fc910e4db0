"""The mode and the password that a cluster gets from each command that creates or starts it."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import randrange

import pytest
from redis import AuthenticationError, Redis, RedisError

from eraft.tools.cluster_client import admin
from tests.cli.local import ERAFT, SEGMENT_SIZE_BYTES, WAIT_S, Local, eraft, wait_until
from tests.cluster.nodes import Node, Wire

pytestmark = pytest.mark.slow

SEGMENTS = ("--segment-size-bytes", str(SEGMENT_SIZE_BYTES))


def do(*words: object) -> str:
    result = eraft(*words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def mode_at(where: str, password: str | None = None) -> str:
    """Return the mode that a client is told, or "NOAUTH"; "" while the node does not serve."""
    with Redis.from_url(f"redis://{where}", password=password, protocol=2) as client:
        try:
            client.dbsize()
            return client.info("server")["redis_mode"]
        except AuthenticationError:
            return "NOAUTH"
        except RedisError:
            return ""


def wait_for(mode: str, where: str, password: str | None = None) -> None:
    wait_until(lambda: mode_at(where, password) == mode, f"{where} tells {mode}")


def password_file(directory: Path, password: str) -> Path:
    path = directory / password
    path.touch(0o600)
    path.write_text(password)
    return path


@pytest.fixture
def local(tmp_path: Path) -> Iterator[Local]:
    local = Local(tmp_path / "cluster")
    yield local
    local.end()


def start(local: Local, *flags: object) -> str:
    """Start a cluster without the mode that `Local` would add. Return a client address."""
    do("cluster", "start", "--dir", local.directory, "--nodes", 1, *SEGMENTS, *flags)
    return local.node("n1")["client"]


def test_a_local_cluster_is_in_standalone_mode_and_has_the_given_password(local, tmp_path):
    where = start(local, "--sentinel-ports", "--password-file", password_file(tmp_path, "secret"))
    assert (mode_at(where), mode_at(where, "secret")) == ("NOAUTH", "standalone")


def test_a_local_cluster_that_names_no_mode_keeps_cluster_mode_and_gets_a_password(local, tmp_path):
    start(local, "--mode", "cluster")
    do("cluster", "stop", "--dir", local.directory)
    file = local.file()
    del file["mode"]
    (local.directory / "cluster.json").write_text(json.dumps(file))
    where = start(local, "--password-file", password_file(tmp_path, "secret"))
    assert (mode_at(where), mode_at(where, "secret")) == ("NOAUTH", "cluster")


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    node = Node(tmp_path / "n1")
    try:
        node.format().start()
        wait_until(lambda: node.status()["table_version"], "the node has registered")
        yield node
    finally:
        node.end()


@pytest.mark.parametrize(
    ("steps", "mode"),
    [
        (["join 1 1"], "standalone"),
        (["mode cluster", "join 1 1"], "cluster"),
        (["join 1 1", "mode cluster", "join 2 1"], "cluster"),
        (["mode cluster", "mode standalone", "join 1 1"], "standalone"),
    ],
    ids=str,
)
def test_a_cluster_of_single_steps_is_in_standalone_mode_unless_told(node, steps, mode):
    for step in steps:
        do("meta", *step.split(), "--node", node.admin)
    assert f"open, in {mode} mode" in do("meta", "open", "--node", node.admin)
    wait_for(mode, node.client)


def test_a_cluster_whose_first_group_is_from_an_earlier_release_keeps_cluster_mode(node, tmp_path):
    admin.ask(node.admin, "META", "JOIN", 1, 1)  # That release's command sent nothing else.
    do("meta", "join", 2, 1, "--node", node.admin)
    do("meta", "open", "--node", node.admin, "--password-file", password_file(tmp_path, "secret"))
    wait_for("NOAUTH", node.client)
    wait_for("cluster", node.client, "secret")


class Machines:
    """Machines of `eraft up` at loopback addresses of their own."""

    def __init__(self, local: Local, directory: Path, count: int) -> None:
        network = f"127.{randrange(1, 255)}.{randrange(255)}"
        self.clients = [f"{network}.{number + 1}:6379" for number in range(count)]
        self._local = local
        self._directory = directory

    @contextmanager
    def up(self, number: int, *flags: object) -> Iterator[None]:
        listed = ",".join(f"m{it}={where}" for it, where in enumerate(self.clients))
        words = ["up", f"--machine=m{number}", f"--machines={listed}", "--nodes=1", *SEGMENTS]
        words += ["--no-loopback", f"--data-dir={self._directory}/m{number}", *map(str, flags)]
        process = self._local.serve([*ERAFT, *words], self._directory / f"m{number}.log")
        yield
        process.terminate()
        assert process.wait(WAIT_S) == 0


@pytest.mark.ci
def test_a_machine_sets_its_password_whenever_there_is_none(local, tmp_path):
    machines = Machines(local, tmp_path, 1)
    (where,) = machines.clients
    with machines.up(0):
        wait_for("standalone", where)
    with machines.up(0, "--password-file", password_file(tmp_path, "secret")):
        wait_for("NOAUTH", where)
        with Redis.from_url(f"redis://:secret@{where}") as client:
            client.execute_command("ACL SETUSER default nopass")
        wait_for("NOAUTH", where)
    with machines.up(0, "--password-file", password_file(tmp_path, "another")):
        wait_for("standalone", where, "secret")
        wait_until(lambda: "WRONGPASS" in (tmp_path / "m0.log").read_text(), "it has tried")
        assert mode_at(where, "another") == "NOAUTH"


@pytest.mark.system
def test_one_machine_protects_the_cluster_once_there_is_a_majority(local, tmp_path):
    machines = Machines(local, tmp_path, 3)
    with ExitStack() as running:
        for number in range(3):
            running.enter_context(machines.up(number, "--mode=cluster"))
        wait_until(lambda: "cluster is open" in (tmp_path / "m0.log").read_text(), "it is open")
    with machines.up(2, "--password-file", password_file(tmp_path, "secret")):
        wait_until(lambda: "cannot check yet" in (tmp_path / "m2.log").read_text(), "it has tried")
        with Wire(machines.clients[2]) as wire:
            assert wire.ask("INFO").startswith(b"-LOADING")
        with machines.up(1):
            wait_for("NOAUTH", machines.clients[1])
            wait_for("cluster", machines.clients[1], "secret")


def test_a_client_that_comes_before_the_password_does_not_get_in(node):
    node.open(mode="standalone")
    node.stop()
    node.flags.append("--awaits-password")
    with Wire(node.start().client) as early:
        early.send(b"GET key\r\n")
        admin.ask(node.admin, "META", "SETUSER", "default", ">secret")
        assert early.line().startswith((b"-NOAUTH", b"-LOADING"))
    wait_for("standalone", node.client, "secret")
