"""Clusters that speak TLS, and one that changes to it while clients write."""

import json
import shutil
import signal
import ssl
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from random import randrange
from typing import Any

import pytest
from redis import Redis
from redis.cluster import RedisCluster

from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin
from tests.cli.local import ERAFT, WAIT_S, eraft, wait_until
from tests.cluster.nodes import Node, Wire

pytestmark = pytest.mark.slow


NODES = (1, 2, 3)


class Secured(Node):
    """A node on a machine with a certificate, of which it can make use."""

    def __init__(self, certs: Path, number: int) -> None:
        super().__init__(certs / f"n{number}")
        self.machine = f"m{number}"
        self.files = certs
        """Where the machine has its certificate, its key, and ca.crt."""

    @property
    def tls_port(self) -> int:
        """The port for clients with TLS."""
        return int(self.client_tls.rpartition(":")[2])

    def copy(self, certs: Path, *names: str) -> None:
        """Copy files to the machine, by default all that it needs."""
        self.files = certs / f"of {self.machine}"
        self.files.mkdir(exist_ok=True)
        for name in names or ("ca.crt", f"{self.machine}.key", f"{self.machine}.crt"):
            shutil.copy(certs / name, self.files)

    def run(self, *flags: str) -> None:
        """Start the node with TLS and these flags."""
        files = {"cert": f"{self.machine}.crt", "key": f"{self.machine}.key", "ca": "ca.crt"}
        self.flags = [f"--tls-{kind}={self.files / name}" for kind, name in files.items()]
        self.flags += ["--client-tls", self.client_tls, "--machine", self.machine]
        self.flags += flags
        since = len(self.text()) if self.log.exists() else 0
        self.spawn()
        self.wait_text("serves clients at", since)


@pytest.fixture
def certs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(ca, "PATH_LENGTH", 0)  # as commit 040397c has made them
    made = ca.make(tmp_path, "test")
    for number in NODES:
        made.issue(f"m{number}", ["127.0.0.1", "localhost"], 30)
    return tmp_path


@pytest.fixture
def nodes(certs: Path) -> Iterator[list[Secured]]:
    found = [Secured(certs, number) for number in NODES]
    founders = dict(zip(NODES, [node.peer for node in found], strict=True))
    for number, node in zip(NODES, found, strict=True):
        node.format(number, founders)
    try:
        yield found
    finally:
        for node in found:
            node.end()


def operator(certs: Path, machine: str = "m1") -> tuple[object, ...]:
    """The flags with which an operator on a machine reaches nodes that speak TLS."""
    files = {"ca": "ca.crt", "cert": f"{machine}.crt", "key": f"{machine}.key"}
    return tuple(f"--tls-{kind}={certs / name}" for kind, name in files.items())


def wait_served(node: Node, how: tuple[object, ...] = ()) -> None:
    """Wait until all nodes answer operators, and all buckets are served."""

    def is_served() -> bool:
        result = eraft(*how, "status", "--json", "--node", node.admin)
        report = json.loads(result.stdout or '{"served": false}')
        return report["served"] and not any("error" in it for it in report["nodes"])

    wait_until(is_served, "the cluster is served")


def with_tls(certs: Path, port: int, **options: Any) -> Any:
    ca_file = str(certs / "ca.crt")
    options = {"ssl_ca_certs": ca_file, **options}
    return RedisCluster(host="127.0.0.1", port=port, decode_responses=True, ssl=True, **options)


@pytest.mark.system
def test_a_cluster_changes_to_tls_node_by_node_and_renews_its_ca(
    nodes: list[Secured], certs: Path
) -> None:
    for node in nodes:
        node.copy(certs)
        node.start()
    nodes[0].open(*NODES)
    port = int(nodes[1].client.rpartition(":")[2])
    with Redis(host="127.0.0.1", port=port) as seed:
        wait_until(lambda: seed.execute_command("CLUSTER", "SLOTS"), "node 2 knows the slots")
    client = RedisCluster(host="127.0.0.1", port=port, decode_responses=True)
    keys = []
    for flags in ((), ("--tls-only",)):
        for node in nodes:
            node.stop(signal.SIGTERM)
            node.run(*flags)
            for number in range(20):
                keys.append(f"{node.machine}{flags}{number}")
                client.set(keys[-1], keys[-1])
        wait_served(nodes[0], operator(certs) if flags else ())
    encrypted = with_tls(certs, nodes[2].tls_port)
    assert [encrypted.get(key) for key in keys] == keys
    known = {node.port for node in encrypted.get_nodes()}
    assert known == {node.tls_port for node in nodes}
    load_with_a_certificate(nodes[0], certs, encrypted, len(keys))
    renew_ca(nodes, certs, encrypted)


@pytest.mark.system
def test_a_certificate_does_not_suffice_to_read_jobs(nodes: list[Secured], certs: Path) -> None:
    for node in nodes:
        node.run()
    nodes[0].wait_answers().open(*NODES)
    admin.ask(nodes[0].admin, "META", "WATCH", 0, "mail", 60)
    admin.ask(nodes[0].admin, "META", "SETUSER", "default", "resetpass", ">secret")

    def error() -> str:
        return eraft(*operator(certs), "queues", "show", "mail", "--node", nodes[0].admin).stderr

    wait_until(lambda: "a certificate is not enough" in error(), "the command asks for a user")


def renew_ca(nodes: list[Secured], certs: Path, client: Any) -> None:
    """Do so while the cluster serves, and the machine of the last node is forgotten."""
    before = (certs / "ca.crt").read_text()
    (certs / "before.crt").write_text(before)
    *others, forgotten = nodes

    def do(step: Callable[[ca.CertificateAuthority], object]) -> None:
        """Do one step, and copy the files to all machines but one."""
        client.ping(target_nodes=client.ALL_NODES)  # later it may no longer trust the last machine
        issuer = ca.read(certs, "test")
        assert issuer is not None
        step(issuer)
        sizes = [len(node.text()) for node in others]
        for node in others:
            node.copy(certs)
        for node, since in zip(others, sizes, strict=True):
            node.wait_text("loaded a new certificate", since)
        for node in others:
            client.set(node.machine, "x")

    do(lambda it: it.renew())
    do(lambda it: [it.issue(name, hosts, 30) for name, hosts in it.issued().items()])
    others[0].stop(signal.SIGTERM)  # so that all connect with their new certificates
    others[0].run("--tls-only")
    wait_served(forgotten, operator(forgotten.files, "m3"))
    for name in ("before.crt", "ca.crt"):
        again = with_tls(certs, others[1].tls_port, ssl_ca_certs=str(certs / name))
        assert again.get("m1") == "x"
    do(lambda it: it.drop_old())
    forgotten.stop(signal.SIGTERM)
    forgotten.run("--tls-only")
    others[1].wait_text("peer port: no TLS with 127.0.0.1: ")
    forgotten.copy(certs)
    wait_served(forgotten, operator(certs))
    assert forgotten.files.joinpath("ca.crt").read_text() != before


def load_with_a_certificate(node: Node, certs: Path, client: Any, keys: int) -> None:
    """Clients' ports want a user once there is a password, but an operator needs none."""

    asked = client.get_random_node()  # a new connection to another one would need the password

    def change_default(rule: str) -> None:
        client.execute_command("ACL", "SETUSER", "default", rule, target_nodes=asked)

    change_default(">p")
    for command in (["export"], ["import", "--merge"], ["import", "--replace"]):
        result = eraft(*operator(certs), *command, certs / "keys.resp", "--node", node.admin)
        assert result.stdout.startswith(f"{keys} keys"), result.stderr
    change_default("nopass")
    wait_until(
        lambda: len(client.execute_command("ACL", "USERS", target_nodes=asked)) == 1,
        "the user of the import is gone",
    )


def answer(address: str, context: ssl.SSLContext) -> bytes:
    """Send a PING, and return what comes back before the connection ends."""
    with Wire(address) as wire:
        try:
            with context.wrap_socket(wire.socket, server_hostname="127.0.0.1") as sock:
                sock.sendall(b"PING\r\n")
                return sock.recv(100)
        except (ssl.SSLError, ConnectionError):
            return b""


@pytest.mark.ci
def test_who_has_no_certificate_of_the_cluster_stays_outside(
    nodes: list[Secured], certs: Path, tmp_path: Path
) -> None:
    for node in nodes:
        node.run("--tls-only")
    wait_until(lambda: "connected" in nodes[0].text(), "the nodes have found each other")
    with Wire(nodes[0].admin) as plain:
        assert plain.ask("STATUS") == b"-ERR this port takes only TLS\r\n"
    strangers = tmp_path / "strangers"
    strangers.mkdir()
    ca.make(strangers, "test").issue("m1", ["127.0.0.1"], 30)
    context = ssl.create_default_context(cafile=str(certs / "ca.crt"))
    context.load_cert_chain(strangers / "m1.crt", strangers / "m1.key")
    for address in (nodes[0].peer, nodes[0].admin):
        assert answer(address, context) == b""
    nodes[0].wait_text("peer port: no TLS with 127.0.0.1: ")


@pytest.mark.system
def test_a_node_with_the_certificate_of_another_machine_is_refused(
    nodes: list[Secured], certs: Path
) -> None:
    for node in nodes:
        node.run("--tls-only")
    wait_until(lambda: "connected" in nodes[0].text(), "the nodes have found each other")
    nodes[1].stop(signal.SIGTERM)
    nodes[1].machine = "m3"
    nodes[1].run("--tls-only", "--machine", "m2")
    why = "is on machine 'm2', and comes with the certificate of 'm3'"
    nodes[0].wait_text(why)

    def shown() -> bool:
        result = eraft(*operator(certs), "status", "--node", nodes[0].admin)
        return result.returncode == 1 and f"takes no part: refused by nodes 1 and 3: {why}" in (
            result.stdout
        )

    wait_until(shown, "the status names the node and the reason")


def test_a_renewed_certificate_counts_without_a_restart(nodes: list[Secured], certs: Path) -> None:
    node = nodes[0]
    node.run()
    file = certs / "m1.crt"

    def shown() -> str:
        return ssl.get_server_certificate(("127.0.0.1", node.tls_port))

    before = file.read_text()
    assert shown() == before
    file.write_text(before[:300])
    node.wait_text("keeping the previous certificate: tls_cert: ")
    assert shown() == before
    other = certs / "other"
    other.mkdir()
    ca.make(other, "test").issue("m1", ["127.0.0.1"], 30)
    known = (certs / "ca.crt").read_text()
    for name in ("m1.crt", "m1.key", "ca.crt"):
        shutil.copy(other / name, certs / name)
    node.wait_text("ca.crt: it has only new CAs: keep the old one in the file too")
    assert shown() == before
    (certs / "ca.crt").write_text(known)
    issuer = ca.read(certs, "test")
    assert issuer is not None
    issuer.issue("m1", ["127.0.0.1"], 30)
    node.wait_text("loaded a new certificate")
    assert shown() == file.read_text() != before


@pytest.mark.ci
def test_a_node_says_which_of_its_files_is_wrong(nodes: list[Secured], certs: Path) -> None:
    node = nodes[0]
    other = certs / "other"
    other.mkdir()
    ca.make(other, "another").issue("m1", ["127.0.0.1"], 30)
    (certs / "half.crt").write_bytes((certs / "m1.crt").read_bytes()[:300])
    ca.read(certs, "test").issue("old", ["127.0.0.1"], 0)
    files = {"cert": certs / "m1.crt", "key": certs / "m1.key", "ca": certs / "ca.crt"}
    for wrong, complaint in (
        ({"cert": certs / "none.crt"}, "none.crt: No such file or directory"),
        ({"cert": certs / "half.crt"}, "half.crt: this is not a PEM certificate"),
        ({"cert": certs / "old.crt", "key": certs / "old.key"}, "it has expired at "),
        ({"cert": other / "m1.crt"}, "it is for cluster 'another', not 'test'"),
        ({"key": certs / "m2.key"}, "KEY_VALUES_MISMATCH"),
        ({"ca": certs / "m1.key"}, "tls_ca: "),
    ):
        node.flags = [f"--tls-{kind}={file}" for kind, file in (files | wrong).items()]
        assert complaint in node.refused()


def test_a_machine_that_waits_for_others_takes_renewed_certificates_over(
    certs: Path, tmp_path: Path
) -> None:
    log, net = tmp_path / "log", f"127.{randrange(1, 255)}.{randrange(255)}"
    words = ["--machine=m1", f"--machines=m1={net}.1,m2={net}.2", "--cluster-id=test", "--nodes=1"]
    command = [*ERAFT, "up", *words, f"--certs={certs}", f"--data-dir={tmp_path / 'data'}"]
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        wait_until(lambda: "waiting: m2" in log.read_text(), "it waits")
        issuer = ca.read(certs, "test")
        assert issuer is not None
        issuer.issue("m1", [f"{net}.1"], 30)
        wait_until(lambda: "loaded a new certificate" in log.read_text(), "it has looked")
    finally:
        process.terminate()
        process.wait(WAIT_S)
