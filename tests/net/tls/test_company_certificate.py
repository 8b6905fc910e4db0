"""A company's certificate at the client and Sentinel ports, and nowhere else."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import PrivateFormat

from eraft.cli.main import main
from eraft.errors import ConfigError, ProtocolError
from eraft.net.server import Server
from eraft.net.tls import TOOL_ALPN
from eraft.net.tls.certificates import Certificates
from eraft.node.monitoring.node_status import of_node
from eraft.node.options import NodeOptions
from eraft.node.peers import handshake
from eraft.storage.directory import Identity
from eraft.tools.certificates import ca
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.supervisor.machines import port
from tests.cli.local import eraft
from tests.cluster.nodes import Node, command
from tests.net.serving import Stream, certificate_of, open_cluster, serving, until
from tests.net.tls.company import HOST, Company, ec_key, rsa_key

ANY_PORT = "127.0.0.1:0"


@pytest.fixture
def company(tmp_path: Path) -> Company:
    ca.make(tmp_path, "test").issue("m1", ["127.0.0.1"], 300)
    return Company(tmp_path / "secret")


def certificates_of(company: Company, **settings: Any) -> Certificates:
    files = certificate_of(company.directory.parent) | company.settings | settings
    return Certificates(NodeOptions("", **files), "test")


@asynccontextmanager
async def serving_company(company: Company, **settings: Any) -> AsyncIterator[Server]:
    """A node in standalone mode that takes only TLS, at all ports."""
    path = company.directory.parent
    node = Node(path / "n1").format()
    options = node.options(machine="m1", client_tls=node.client_tls, **certificate_of(path))
    ports = dict.fromkeys(("http", "sentinel", "sentinel_replica"), ANY_PORT)
    options = replace(options, **{"client": "", **ports, **company.settings, **settings})
    async with serving(options) as server:
        await open_cluster(server, "standalone")
        yield server


async def shown(where: str, context: ssl.SSLContext) -> bytes:
    """Return the certificate of a port that answers PING."""
    host, _, number = where.rpartition(":")
    opening = asyncio.open_connection(host, int(number), ssl=context, server_hostname=HOST)
    stream = Stream(*await opening)
    with closing(stream.writer):
        assert await stream.ask("PING") == b"+PONG\r\n"
        return stream.writer.get_extra_info("ssl_object").getpeercert(binary_form=True)


async def answer(where: str, context: ssl.SSLContext, request: bytes) -> bytes:
    """Return the start of the answer, b"" if TLS refuses the connection."""
    with suppress(OSError):
        stream = await Stream.to(where, context)
        with closing(stream.writer):
            stream.writer.write(request)
            return await stream.reader.read(1000)
    return b""


def showing(cert: Path, key: Path) -> ssl.SSLContext:
    """Return the context of a client that has a certificate, and accepts any."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(cert, key)
    return context


def settle(certificates: Certificates) -> None:
    for _ in range(3):
        certificates.refresh()


@pytest.mark.slow
async def test_client_and_sentinel_ports_show_each_renewal_of_any_subject_and_key(
    company: Company, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    async with serving_company(company) as server:
        for subject, key, form in (
            ("", rsa_key, PrivateFormat.TraditionalOpenSSL),
            ("CN=redis,O=Shop", rsa_key, PrivateFormat.PKCS8),
            ("O=Shop", ec_key, PrivateFormat.TraditionalOpenSSL),
        ):
            caplog.clear()
            renewed = company.issue(subject, key=key(), form=form)
            await until(lambda: f"loaded a new certificate: {company.cert}" in caplog.text)
            for name in ("client_tls", "sentinel", "sentinel_replica"):
                assert await shown(server.listeners.advertised[name], company.trusting()) == renewed


@pytest.mark.slow
async def test_a_company_certificate_with_the_names_of_a_machine_is_no_operator_and_no_peer(
    company: Company, tmp_path: Path
) -> None:
    company.issue("CN=m1,O=test", host="127.0.0.1")
    settings = {"client_tls_ca": str(company.ca), "tls_client_certs": True}
    theirs = showing(company.cert, company.key)
    ours = showing(tmp_path / "m1.crt", tmp_path / "m1.key")
    async with serving_company(company, **settings) as server:
        ports = server.listeners.advertised
        await answer(ports["admin"], ours, command("META", "SETUSER", "default", ">secret"))
        await answer(ports["admin"], ours, command("META", "SETUSER", "m1", "on", ">x", "+@all"))
        await until(lambda: server.node.authenticator.revision == 2)
        hello = handshake.encode(Identity("test", 2, "a", {}), 1, handshake.MAIN, 1)
        for name, request, start in (
            ("admin", command("STATUS"), b"$"),
            ("http", b"GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n", b"HTTP/1.1 200"),
            ("peer", hello, b""),
        ):
            granted = await answer(ports[name], ours, request)
            assert granted and granted.startswith(start), name
            assert await answer(ports[name], theirs, request) == b"", name
        for name in ("client_tls", "sentinel"):
            assert (await answer(ports[name], theirs, command("INFO"))).startswith(b"-NOAUTH")
        theirs.set_alpn_protocols([TOOL_ALPN])
        assert await answer(ports["client_tls"], theirs, command("PING")) == b""

    certificates = certificates_of(company, **settings)
    machine = port.serve(ports["admin"], lambda it: it, lambda: certificates.peers, "test")
    with closing(machine):
        assert await port.ask(ports["admin"], {"a": 1}, ours) == {"a": 1}
        with pytest.raises(ProtocolError):
            await port.ask(ports["admin"], {"a": 1}, theirs)


@pytest.mark.slow
@pytest.mark.parametrize("has_ca", [True, False])
async def test_clients_need_a_certificate_of_client_tls_ca_or_else_of_the_cluster(
    company: Company, tmp_path: Path, has_ca: bool
) -> None:
    settings = {"client_tls_ca": str(company.ca) if has_ca else "", "tls_client_certs": True}
    machine = tmp_path / "m1.crt", tmp_path / "m1.key"
    tool = credentials.Credentials()
    tool.read_tls(str(tmp_path / "ca.crt"), *map(str, machine))
    nobody = company.trusting()
    nobody.check_hostname = False
    async with serving_company(company, **settings) as server:
        where = server.options.client_tls
        contexts = showing(company.cert, company.key), showing(*machine), tool.context, nobody
        admitted = [bool(await answer(where, it, command("PING"))) for it in contexts]
        assert admitted == [has_ca, not has_ca, True, False]


@pytest.mark.slow
async def test_a_tool_still_checks_the_address_in_the_machines_certificate(
    company: Company, tmp_path: Path
) -> None:
    company.issue(host="localhost")
    login = credentials.Credentials()
    login.read_tls(str(tmp_path / "ca.crt"), "", "")
    async with serving_company(company) as server:
        where = server.options.client_tls.replace("127.0.0.1", "localhost")
        with pytest.raises(admin.Unreachable, match="not valid for 'localhost'"):
            await asyncio.to_thread(admin.Connection, where, login=login)


@pytest.mark.slow
async def test_clients_are_sent_to_the_name_that_the_company_has_certified(
    company: Company,
) -> None:
    company.issue(host="localhost")
    async with serving_company(company, client_tls="localhost:0") as server:
        assert server.node.address.client_tls.startswith("localhost:")


@pytest.mark.slow
async def test_a_node_warns_until_the_certificate_is_renewed(company: Company) -> None:
    def days() -> int:
        return round((server.node.expiry.certificate_s - time.time()) / 86400)

    company.issue(days=5)
    async with serving_company(company) as server:
        await until(lambda: server.node.expiry.warnings)
        (warning,) = of_node(server.node, {})["warnings"]
        assert warning.startswith("client_tls_cert expires on 20")
        assert days() == 5
        company.issue(days=60)
        await until(lambda: not server.node.expiry.warnings)
        assert days() == 60


def test_a_renewal_that_drops_a_name_is_warned_of(company: Company, caplog) -> None:
    certificates = certificates_of(company)
    for host in (HOST, "other.example.com"):
        assert "lacks" not in caplog.text
        company.issue(host=host)
        certificates.refresh()
        certificates.refresh()
    assert f"the new client_tls_cert lacks '{HOST}'" in caplog.text


def test_an_intermediate_that_expires_first_is_warned_of(company: Company, tmp_path: Path) -> None:
    (warning,) = certificates_of(Company(tmp_path / "other", intermediate_days=3)).expiry.warnings
    assert warning.startswith("client_tls_cert has an issuer that expires on 20")


def _keep_old_key(company: Company, **new: Any) -> None:
    old = company.key.read_bytes()
    company.issue(**new)
    company.key.write_bytes(old)


def _cut(file: Path) -> None:
    file.write_bytes(file.read_bytes()[:-100])


FAULTS: dict[str, tuple[Callable[[Company], object], str]] = {
    "old key": (_keep_old_key, "the key is not that of the first certificate"),
    "old key of another type": (lambda it: _keep_old_key(it, key=rsa_key()), "the key is not"),
    "no key": (lambda it: it.key.resolve().unlink(), "client_tls_key: {key}: No such file"),
    "half a key": (lambda it: _cut(it.key), "{key}: one of them is incomplete"),
    "half a chain": (lambda it: _cut(it.cert), "{key}: one of them is incomplete"),
    "empty": (lambda it: it.cert.write_text(""), "client_tls_cert: {cert}: this is not a PEM"),
    "expired": (lambda it: it.issue(days=-1), "client_tls_cert: {cert}: it has expired at"),
    "no CA": (lambda it: it.ca.write_text("?"), "client_tls_ca: {ca}: this is not a PEM"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_bad_file_is_named_and_holds_up_no_other_renewal(
    company: Company, tmp_path: Path, fault: str, caplog: pytest.LogCaptureFixture
) -> None:
    spoil, cause = FAULTS[fault]
    cause = cause.format(**vars(company))
    certificates = certificates_of(company, client_tls_ca=str(company.ca))
    clients, peers, root = certificates.clients, certificates.peers, company.ca.read_bytes()
    spoil(company)
    ca.read(tmp_path, "test").issue("m1", ["127.0.0.1"], 60)
    settle(certificates)
    assert cause in caplog.text
    assert certificates.clients is clients
    assert certificates.peers is not peers
    with pytest.raises(ConfigError) as refusal:
        certificates_of(company, client_tls_ca=str(company.ca))
    assert cause in str(refusal.value)

    company.ca.write_bytes(root)
    company.issue()
    settle(certificates)
    assert certificates.clients is not clients


def test_a_company_certificate_given_as_the_machines_is_sent_to_its_setting(
    company: Company,
) -> None:
    with pytest.raises(ConfigError, match="a company's belongs in client_tls_cert"):
        certificates_of(company, tls_cert=str(company.cert))


@pytest.mark.parametrize(
    ("flags", "error"),
    [
        ("--certs . --client-tls-cert a", "client_tls_cert needs client_tls_key too"),
        ("--certs . --client-tls-ca a", "client_tls_ca needs client_tls_cert too"),
        ("--client-tls-cert a --client-tls-key b", "with `eraft up`, give --certs"),
        ("--certs . --client-tls-cert a --client-tls-key b", "/a: No such file"),
    ],
)
@pytest.mark.slow
def test_eraft_up_refuses_wrong_settings_before_it_creates_a_cluster(
    company: Company, tmp_path: Path, monkeypatch, capsys, flags: str, error: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("eraft.tools.terminal.logs.start", lambda _: None)
    words = "up --machine m1 --machines m1=127.0.0.1 --data-dir data --cluster-id test"
    assert main(f"{words} {flags}".split()) == 2
    assert error in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.slow
async def test_a_node_refuses_a_certificate_that_no_port_would_show(company: Company) -> None:
    with pytest.raises(ConfigError, match="client_tls_cert needs the port client_tls"):
        async with serving_company(company, client_tls="", client=ANY_PORT):
            pass


@pytest.mark.slow
async def test_the_tools_that_use_the_client_port_know_only_the_clusters_ca(
    company: Company, tmp_path: Path
) -> None:
    login = {f"ERAFT_{name.upper()}": file for name, file in certificate_of(tmp_path).items()}

    async def run(*words: object) -> str:
        done = await asyncio.to_thread(eraft, *words, "--node", server.options.admin, **login)
        assert done.returncode == 0, done.stderr
        return done.stdout

    async with serving_company(company) as server:
        application = company.trusting()
        application.check_hostname = False
        where = server.options.client_tls
        assert await answer(where, application, command("SET", "job", 1)) == b"+OK\r\n"
        await run("backup", "create", tmp_path / "backup")
        await run("export", tmp_path / "dump.rdb")
        for load in (("backup", "restore", tmp_path / "backup"), ("import", tmp_path / "dump.rdb")):
            assert await answer(where, application, command("DEL", "job")) == b":1\r\n"
            await run(*load)
        assert await answer(where, application, command("GET", "job")) == b"$1\r\n1\r\n"
        await run("bench", "--ops", "set", "--requests", 100)
