"""Each port that looks at certificates, with some in which a single thing is wrong."""

from __future__ import annotations

import asyncio
import shutil
import ssl
import time
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace
from datetime import datetime, timedelta, tzinfo
from pathlib import Path
from typing import Any, Self

import orjson
import pytest

from eraft import limits
from eraft._impl import frames
from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.operations import Register
from eraft.net.server import Server
from eraft.net.tls.certificates import Certificates
from eraft.node.monitoring.node_status import of_node
from eraft.node.peers import handshake
from eraft.storage.directory import Identity
from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.supervisor.machines import port
from eraft.types import NodeAddress
from tests.cluster.nodes import Node
from tests.net.serving import Stream, certificate_of, serving, until

HOSTS = ["127.0.0.1"]
SECOND = Identity("test", 2, "a", {})
NOT_VERIFIED = ""
"""TLS itself refuses these, and the other end hears no reason."""
STRANGERS = {"another cluster": "other", "another CA": NOT_VERIFIED, "late": NOT_VERIFIED}
"""Names of certificates of machine m2 that are not the right one, with what refuses them."""


@pytest.fixture
def certs(tmp_path: Path) -> Path:
    """Return a directory with a right certificate, "right", and with others."""
    ours = ca.make(tmp_path, "test")
    ours.issue("m1", HOSTS, 30)
    others = {
        "right": ours,
        "another cluster": replace(ours, cluster_id="other"),
        "late": ours,
        "another machine": ours,
    }
    for name in (*others, "another CA"):
        (tmp_path / name).mkdir()
    others["another CA"] = ca.make(tmp_path / "another CA", "test")
    for name, issuer in others.items():
        machine = "m3" if name == "another machine" else "m2"
        replace(issuer, directory=tmp_path / name).issue(
            machine, HOSTS, 0 if name == "late" else 30
        )
        for kind in ("crt", "key"):
            (tmp_path / name / f"{machine}.{kind}").rename(tmp_path / name / f"it.{kind}")
    return tmp_path


def context(certs: Path, name: str, purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH) -> Any:
    """Return what a connection with this certificate needs; "" stands for none."""
    made = ssl.create_default_context(purpose, cafile=str(certs / "ca.crt"))
    if name:
        made.load_cert_chain(certs / name / "it.crt", certs / name / "it.key")
    return made


@asynccontextmanager
async def serving_tls_only(certs: Path) -> AsyncIterator[Server]:
    """A node of machine m1 that takes only TLS."""
    node = Node(certs / "n1").format()
    options = node.options(machine="m1", tls_only=True, http="127.0.0.1:0", **certificate_of(certs))
    async with serving(options) as server:
        await until(lambda: 1 in server.node.table.nodes and server.node.leader_of(0))
        yield server


async def register(server: Server, peer: str = "127.0.0.1:1") -> None:
    """Let the config table have node 2, on machine m2."""
    other = "127.0.0.1:1"
    address = NodeAddress(2, SECOND.store_id, other, peer, other, machine="m2", encrypts=True)
    server.shell.set_time()
    server.node.meta.request(Register(address), lambda answer: None)
    server.shell.schedule_if_needed()
    await until(lambda: 2 in server.node.table.nodes)


def hello_frame(to: int, channel: int = handshake.MAIN) -> bytes:
    return handshake.encode(SECOND, to, channel, 1)


@pytest.mark.slow
async def test_a_node_is_let_in_only_with_the_certificate_of_its_machine_and_cluster(
    certs: Path,
) -> None:
    async with serving_tls_only(certs) as server:
        await register(server)
        for name, why in {
            "right": None,
            **STRANGERS,
            "another machine": "is on machine 'm2', and comes with the certificate of 'm3'",
            "": NOT_VERIFIED,
        }.items():
            data = b""
            with suppress(OSError):
                stream = await Stream.to(server.options.peer, context(certs, name))
                stream.writer.write(hello_frame(to=1))
                data = await stream.reader.read(10_000)
                stream.writer.close()
            if why == NOT_VERIFIED:
                assert data == b"", name
            else:
                ((_, body),) = frames.FrameReader(10_000).feed(data)
                assert (why or "") in orjson.loads(body).get("error", ""), name
                assert ("error" in orjson.loads(body)) == (why is not None), name


@pytest.mark.slow
async def test_a_node_talks_only_to_the_certificate_of_the_machine_and_cluster_that_it_dials(
    certs: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(limits, "DIAL_LAST_DELAY_S", 0.05)
    shown = context(certs, "right", ssl.Purpose.CLIENT_AUTH)

    writers: list[asyncio.StreamWriter] = []

    async def answer_handshake(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        ((_, body),) = frames.FrameReader(10_000).feed(await reader.read(10_000))
        writer.write(hello_frame(to=1, channel=orjson.loads(body)["channel"]))
        await reader.read()
        writer.close()

    async def be_refused(server: Server, number: int) -> None:
        for name, why in {
            "another cluster": "comes with a certificate of cluster 'other'",
            "another CA": "certificate verify failed",
            "late": "certificate has expired",
            "another machine": "is on machine 'm2', and comes with the certificate of 'm3'",
        }.items():
            caplog.clear()  # before any dial, as each reason is logged once
            shown.load_cert_chain(certs / name / "it.crt", certs / name / "it.key")
            if 2 not in server.node.table.nodes:
                await register(server, f"127.0.0.1:{number}")
            await until(lambda why=why: why in caplog.text)
            assert not server.node.peers[2].connected, name

    async with serving_tls_only(certs) as server:
        listener = await asyncio.start_server(answer_handshake, "127.0.0.1", 0, ssl=shown)
        try:
            await be_refused(server, listener.sockets[0].getsockname()[1])
            shown.load_cert_chain(certs / "right" / "it.crt", certs / "right" / "it.key")
            await until(lambda: server.node.peers[2].connected)
        finally:
            listener.close()
            for writer in writers:
                writer.transport.abort()


@pytest.mark.slow
async def test_only_a_certificate_of_the_cluster_stands_for_a_password(certs: Path) -> None:
    async with serving_tls_only(certs) as server:
        http = server.listeners.advertised["http"]
        stream = await Stream.to(server.options.admin, context(certs, "right"))
        reply = await stream.ask("META", "SETUSER", "default", "resetpass", ">secret")
        assert reply.startswith(b"$")
        await until(lambda: server.node.authenticator.revision == 1)
        await stream.ask("META", "SETUSER", "ann", "on", ">secret", "+get")
        stream.writer.close()
        for name, admin_says, http_says in (
            ("right", b"$", b"200"),
            ("another cluster", b"-NOAUTH", b"401"),
            ("", b"-NOAUTH", b"401"),
        ):
            stream = await Stream.to(server.options.admin, context(certs, name))
            assert (await stream.ask("STATUS")).startswith(admin_says), name
            stream.writer.close()
            assert await status(http, context(certs, name)) == http_says, name
        for user, http_says in (
            (b"default:secret", b"200"),
            (b"default:wrong", b"401"),
            (b"ann:secret", b"401"),
        ):
            assert await status(http, context(certs, ""), user) == http_says, user


async def status(where: str, with_context: ssl.SSLContext, user: bytes = b"") -> bytes:
    """Return the status with which a request for metrics is answered."""
    stream = await Stream.to(where, with_context)
    head = b"Authorization: Basic %b\r\n" % b64encode(user) if user else b""
    stream.writer.write(b"GET /metrics HTTP/1.1\r\nHost: a\r\n%b\r\n" % head)
    line = await stream.reader.readline()
    stream.writer.close()
    return line.split()[1]


@pytest.mark.slow
async def test_a_machine_answers_only_machines_of_its_cluster(certs: Path) -> None:
    options = Node(certs / "n1").options(**certificate_of(certs))
    certificates = Certificates(options, "test")
    machine = port.serve(options.admin, lambda request: request, lambda: certificates.peers, "test")
    with closing(machine):
        assert await port.ask(options.admin, {"a": 1}, context(certs, "right")) == {"a": 1}
        for name in (*STRANGERS, ""):
            with pytest.raises(ProtocolError):
                await port.ask(options.admin, {"a": 1}, context(certs, name))
        with pytest.raises(ProtocolError, match="this port takes only TLS"):
            await port.ask(options.admin, {"a": 1}, None)


@pytest.mark.slow
async def test_a_node_warns_of_the_end_of_its_certificate_and_of_its_ca(
    certs: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    class Earlier(datetime):
        @classmethod
        def now(cls, tz: tzinfo | None = None) -> Self:
            return super().now(tz) - timedelta(days=100)

    monkeypatch.setattr(ca, "datetime", Earlier)
    monkeypatch.setattr(ca, "DAYS", 120)
    ca.make(certs, "test").issue("m1", HOSTS, 105)
    warnings = ("the cluster's CA expires on 20", "the certificate expires on 20")
    async with serving_tls_only(certs) as server:
        stream = await Stream.to(server.listeners.advertised["http"], context(certs, ""))
        stream.writer.write(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        answer = (await stream.rest()).decode()
        assert answer.startswith("HTTP/1.1 200 ")
        assert "\r\n\r\nok\n" in answer
        status = of_node(server.node, {})
        for text, told in zip(warnings, status["warnings"], strict=True):
            assert told.startswith(text)
            assert text in caplog.text
            assert text in answer
        ends = [round((it - time.time()) / 86400) for it in server.node.expiry[:2]]
        assert ends == [5, 20]
        stream = await Stream.to(server.listeners.advertised["http"], context(certs, ""))
        stream.writer.write(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        lines = (await stream.rest()).decode().splitlines()
        metrics = dict(it.rsplit(" ", 1) for it in lines if it.startswith("eraft_"))
        due_s = float(metrics['eraft_certificate_renewal_due_seconds{setting="tls_cert"}'])
        assert round((due_s - time.time()) / 86400) == 5 - 14
        assert round(float(metrics["eraft_authority_lifetime_seconds"]) / 86400) == 120


def test_files_of_a_mounted_secret_are_read_and_taken_over(certs: Path) -> None:
    """They are links into a directory that is replaced as a whole, and a group can read them."""
    mount = certs / "mount"
    files = ("ca.crt", "m1.crt", "m1.key")

    def swap(version: str) -> None:
        (mount / version).mkdir(parents=True)
        for name in files:
            shutil.copy(certs / name, mount / version)
            (mount / version / name).chmod(0o440)
        (mount / "..next").symlink_to(version)
        (mount / "..next").replace(mount / "..data")

    swap("..1")
    for name in files:
        (mount / name).symlink_to(f"..data/{name}")
    certificates = Certificates(Node(certs / "n1").options(**certificate_of(mount)), "test")
    before = certificates.expiry
    issuer = ca.read(certs, "test")
    assert issuer is not None
    issuer.issue("m1", HOSTS, 60)
    swap("..2")
    for _ in range(3):
        certificates.refresh()
    assert certificates.expiry.certificate_s > before.certificate_s + 86400


def test_a_node_whose_ca_has_expired_takes_a_new_one(
    certs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Later(datetime):
        @classmethod
        def now(cls, tz: tzinfo | None = None) -> Self:
            return super().now(tz) + timedelta(days=4000)

    certificates = Certificates(Node(certs / "n1").options(**certificate_of(certs)), "test")
    monkeypatch.setattr(ca, "DAYS", 8000)
    ca.make(certs, "test").issue("m1", HOSTS, 5000)
    before = certificates.expiry
    for clock in (datetime, Later):
        monkeypatch.setattr("eraft.net.tls.certificates.datetime", clock)
        assert certificates.expiry == before
        certificates._files._seen = ()
        for _ in range(3):
            certificates.refresh()
    assert certificates.expiry.ca_expires_s > before.ca_expires_s


@pytest.mark.slow
async def test_a_node_says_that_another_one_may_not_take_its_certificate(certs: Path) -> None:
    other = certs / "another CA"
    picky = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(other / "ca.crt"))
    picky.verify_mode = ssl.CERT_REQUIRED
    picky.load_cert_chain(certs / "right" / "it.crt", certs / "right" / "it.key")
    async with serving_tls_only(certs) as server:
        listener = await asyncio.start_server(lambda *_: None, "127.0.0.1", 0, ssl=picky)
        async with listener:
            await register(server, f"127.0.0.1:{listener.sockets[0].getsockname()[1]}")
            await until(lambda: "accept this node's certificate" in server.node.peers[2].refusal)


@pytest.mark.slow
async def test_an_operator_learns_that_a_certificate_names_another_address(certs: Path) -> None:
    login = Credentials("", b"", context(certs, "right"))
    async with serving_tls_only(certs) as server:
        where = server.options.admin.replace("127.0.0.1", "localhost")
        with pytest.raises(admin.Unreachable, match="does not match this address .*'localhost'"):
            await asyncio.to_thread(admin.Connection, where, login=login)


@pytest.mark.slow
async def test_an_operator_learns_that_a_certificate_has_expired(certs: Path) -> None:
    login = Credentials("", b"", context(certs, "right"))
    expired = context(certs, "late", ssl.Purpose.CLIENT_AUTH)
    async with await asyncio.start_server(lambda *_: None, "127.0.0.1", 0, ssl=expired) as listener:
        where = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        with pytest.raises(admin.Unreachable, match="has expired: renew it, and do not restart"):
            await asyncio.to_thread(admin.Connection, where, login=login)


def test_an_operator_who_forgets_the_key_is_told_so(certs: Path) -> None:
    with pytest.raises(ConfigError, match="give --tls-key too"):
        credentials.context(str(certs / "ca.crt"), str(certs / "right" / "it.crt"), "")


def test_a_running_node_does_not_take_over_the_certificate_of_another_machine(
    certs: Path, caplog: pytest.LogCaptureFixture
) -> None:
    options = Node(certs / "n1").options(machine="m1", **certificate_of(certs))
    certificates = Certificates(options, "test")
    before = certificates.dialling
    for kind in ("crt", "key"):
        shutil.copy(certs / "right" / f"it.{kind}", certs / f"m1.{kind}")
    for _ in range(3):
        certificates.refresh()
    assert certificates.dialling is before
    assert "it is for machine 'm2', not 'm1'" in caplog.text
