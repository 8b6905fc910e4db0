"""URLs as people type them, and real sources behind TLS, a Unix socket or a sentinel."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization

from eraft.errors import ConfigError, EraftError
from eraft.tools.certificates import ca
from eraft.tools.importer import redis_import, source
from eraft.tools.importer.access import url
from eraft.tools.importer.destination import Destination
from tests.cli.local import wait_until
from tests.shardkv.commands.redis_server import SERVER, redis_server
from tests.tools.backup.target import Target
from tests.tools.importer.servers import free_port, needs_redis, redis_cluster, run

SECRET = "s3cr3t"
CA, CLIENT = "ssl_ca_certs=ca.crt", "ssl_certfile=client.crt&ssl_keyfile=client.key"
ANY_NAME = "ssl_check_hostname=false"


@pytest.mark.parametrize(
    ("text", "where", "user", "password", "database"),
    [
        ("redis://h", "h:6379", "", b"", None),
        (" 'REDIS://h:1/2/'\r\n", "h:1", "", b"", 2),
        ("valkey://:a%2Fb%ff@c@[::1]:1/2?db=3", "[::1]:1", "default", b"a/b\xff@c", 3),
        ("redis://h?username=u&password=a%26b@c&protocol=3", "h:6379", "u", b"a&b@c", None),
        ("redis://u:first@h?password=second", "h:6379", "u", b"first", None),
        ("unix://u:p@/run/a%20b.sock?db=4", "/run/a b.sock", "u", b"p", 4),
        ("redis://h?client_name=worker@web1", "h:6379", "", b"", None),
        ("unix:/run/redis@1.sock", "/run/redis@1.sock", "", b"", None),
        ("redis+socket:///run/r.sock?virtual_host=5", "/run/r.sock", "", b"", 5),
    ],
)
def test_a_url_is_read_as_by_redis_py(text, where, user, password, database, capsys) -> None:
    server = source.parse(text)
    assert url.is_url(text)
    assert (server.where, server.database) == (where, database)
    assert (server.login.user, server.login.password) == (user, password)
    assert not capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        *((f"redis://u:{SECRET}{it}{SECRET}@h:1", "%2F %3F %23") for it in "/?#["),
        (f"redis://h?password=a#{SECRET}", "%23"),
        (f"redis://u:{SECRET}", "a port from 1 to 65535"),
        (f"redis://:12?{SECRET}&cd@h:1", "%2F %3F %23"),
        (f":{SECRET}@h:1", "is not redis://"),
        (f"REDIS_URL=redis://:{SECRET}@h", "is not redis://"),
        (f"sentinel://:{SECRET}@a:1;sentinel://b:1", "master_name=NAME"),
        ("unix://run/redis.sock", "three slashes"),
        ("redis://h/jobs", "the number of a database"),
        ("redis://h?db=1&db=2", "db twice"),
        ("redis://h?socket_timeout=5s", "socket_timeout in the URL takes seconds"),
        (f"redis://h?sentinel_password={SECRET}", "need master_name"),
        ("redis://h?ssl_cert_reqs=none", "begin the URL with rediss://"),
        ("rediss://h?ssl_cert_reqs=false", "takes none, optional or required"),
        ("rediss://h?ssl_check_hostname=flase", "takes true or false"),
        ("rediss://h?ssl_server_name=.h", "takes a host name"),
        ("rediss://h?ssl_min_version=2", "ssl_min_version"),
        ("rediss://h?ssl_ciphers=ROT13", "ssl_ciphers"),
        ("rediss://h?ssl_exclude_verify_flags=[STRICT]", "ssl_exclude_verify_flags"),
        ("rediss://h?ssl_ca_certs=/no/such", "ssl_ca_certs in the URL: /no/such: No such file"),
        (f"rediss://h?ssl_ca_certs={os.devnull}", "ssl_ca_certs in the URL has no certificate"),
        (f"rediss://h?ssl_password={SECRET}", "need ssl_certfile"),
    ],
)
def test_a_wrong_url_is_explained_without_its_secrets(text, complaint, capsys) -> None:
    assert url.is_url(text)
    with pytest.raises(ConfigError, match=complaint) as raised:
        source.parse(text)
    assert SECRET not in f"{raised.value} {capsys.readouterr()}"


def test_unknown_options_get_a_warning_and_no_secret_is_shown(capsys) -> None:
    query = f"ssl_ca_cert=x&passwd={SECRET}&db=&password={SECRET}&{SECRET}&ssl_cert_reqs=CERT_NONE"
    server = source.parse(f"rediss://u:{SECRET}@h:1/2?{query}")
    assert server.url == "rediss://u:PASSWORD@h:1/2?password=PASSWORD&ssl_cert_reqs=CERT_NONE"
    said = capsys.readouterr().err
    assert (said.count("is ignored"), "did you mean ssl_ca_certs?" in said) == (4, True)
    assert SECRET not in said


def test_a_timeout_of_the_url_only_lengthens_a_wait() -> None:
    dialing = source.parse("redis://h?socket_timeout=0.1&socket_connect_timeout=30").dialing
    assert (dialing.connect_s, dialing.answer_s) == (30, source.ANSWER_S)


def test_a_file_whose_name_resembles_a_url_is_a_file(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("redis:6379.rdb", "10:30@prod.rdb"):
        Path(name).touch()
        assert not url.is_url(name)


def test_a_dollar_sign_in_a_password_is_no_variable(cli, tmp_path) -> None:
    flags = ("--report", tmp_path / "left", "--database", 2)
    result = cli("import", f"redis://:${SECRET}@127.0.0.1:1/2", *flags, "--dir", tmp_path)
    assert str(tmp_path) in result.err and SECRET not in result.err


def copied(text: str) -> list[bytes]:
    kept: Any = Target()
    redis_import.copy(source.parse(text), Destination(kept, "cluster"))
    return sorted(kept.execute("KEYS", "*"))


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A private CA with certificates, of which the server's lacks the address."""
    path = tmp_path_factory.mktemp("tls")
    issuer = ca.make(path, "source")
    for name in ("server", "client"):
        issuer.issue(name, [f"{name}.example"], 2)
    key = serialization.load_pem_private_key((path / "client.key").read_bytes(), None)
    encryption = serialization.BestAvailableEncryption(SECRET.encode())
    (path / "locked.key").write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    )
    return path


@pytest.fixture
def tls_flags(files: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    monkeypatch.chdir(files)
    names = {"cert": "server.crt", "key": "server.key", "ca-cert": "ca.crt"}
    return [word for it, name in names.items() for word in (f"--tls-{it}-file", str(files / name))]


@pytest.fixture
def secured(tls_flags: list[str], tmp_path: Path) -> Iterator[tuple[str, int]]:
    """The TLS address and the plain port of a Redis that wants a client certificate."""
    port = free_port()
    flags = (*tls_flags, "--tls-port", str(port), "--unixsocket", str(tmp_path / "s"))
    with redis_server(tmp_path, cluster=False, flags=flags) as redis:
        run(redis, "SET a 1")
        yield f"127.0.0.1:{port}", redis.port


@needs_redis
@pytest.mark.slow
def test_each_error_of_tls_names_the_option_that_mends_it(secured, monkeypatch) -> None:
    monkeypatch.setattr("eraft.tools.importer.access.connection._HANDSHAKE_S", 0.2)
    with pytest.raises(EraftError, match="begin the URL with redis://"):
        copied(f"rediss://127.0.0.1:{secured[1]}")
    monkeypatch.setattr("eraft.tools.importer.access.connection._HANDSHAKE_S", 60)
    with pytest.raises(EraftError, match="begin the URL with rediss://"):
        copied(f"redis://{secured[0]}")
    locked = f"{CA}&{ANY_NAME}&{CLIENT.replace('client.key', 'locked.key')}"
    for query, complaint in (
        ("", "ssl_ca_certs=FILE .* ssl_cert_reqs=none"),
        (CA, "ssl_server_name=NAME .* ssl_check_hostname=false"),
        (f"{CA}&{CLIENT}&ssl_server_name=other.example", "ssl_server_name=NAME"),
        (f"{CA}&{ANY_NAME}", "ssl_certfile=FILE&ssl_keyfile=FILE"),
        ("ssl_certfile=client.crt&ssl_keyfile=server.key", "a certificate and its key"),
        (locked, "as ssl_password"),
        (f"{locked}&ssl_password=wrong", "correct ssl_password"),
    ):
        with pytest.raises(EraftError, match=complaint):
            copied(f"rediss://{secured[0]}?{query}")
    for query in (
        f"{CA}&{CLIENT}&{ANY_NAME}",
        f"{CA}&{CLIENT}&ssl_server_name=server.example&ssl_min_version=772",
        f"{CLIENT}&ssl_cert_reqs=none",
        f"{locked}&ssl_password={SECRET}",
    ):
        assert copied(f"rediss://{secured[0]}?{query}") == [b"a"]


@needs_redis
@pytest.mark.slow
def test_the_check_reaches_them_too_and_its_next_command_keeps_the_options(cli, secured, tmp_path):
    for text in (f"rediss://{secured[0]}?{CA}&{CLIENT}&{ANY_NAME}", f"unix://{tmp_path}/s?db=0"):
        result = cli("check-redis", text)
        assert (result.status, f"'{text}'" in result.out) == (0, True), result


@needs_redis
@pytest.mark.system
def test_the_options_hold_for_all_masters_of_a_cluster(tls_flags, tmp_path) -> None:
    ports = [free_port() for _ in range(2)]
    flags = [
        (
            *tls_flags,
            "--tls-port",
            str(it),
            "--tls-cluster",
            "yes",
            "--unixsocket",
            f"{tmp_path}/{it}",
        )
        for it in ports
    ]
    with redis_cluster(tmp_path, *flags):
        assert copied(f"rediss://127.0.0.1:{ports[0]}?{CA}&{CLIENT}&{ANY_NAME}") == [b"a", b"b"]
        assert copied(f"unix://{tmp_path}/{ports[0]}") == [b"a", b"b"]


@needs_redis
@pytest.mark.slow
def test_a_sentinel_names_the_master_and_has_a_login_of_its_own(secured, tls_flags, tmp_path):
    port, settings = free_port(), tmp_path / "sentinel.conf"
    settings.write_text(
        f"port 0\ntls-port {port}\ntls-replication yes\nbind 127.0.0.1\nset-proc-title no\n"
        f"sentinel monitor jobs {secured[0].replace(':', ' ')} 1\nrequirepass {SECRET}\n"
    )
    options = f"127.0.0.1:{port}?{CA}&{CLIENT}&{ANY_NAME}"
    with ExitStack() as stack:
        log = stack.enter_context((tmp_path / "log").open("wb"))
        command = [str(SERVER), str(settings), "--sentinel", *tls_flags]
        stack.callback(stack.enter_context(subprocess.Popen(command, stdout=log)).kill)
        wait_until(lambda: "+monitor" in (tmp_path / "log").read_text(), "the sentinel runs")
        login = f"sentinel_password={SECRET}"
        for text, complaint in (
            (f":{SECRET}@{options}", "is a sentinel.* master_name=jobs"),
            (f"{options}&master_name=jobs", "NOAUTH.* sentinel_password"),
            (f"{options}&master_name=other&{login}", "master_name=jobs"),
        ):
            with pytest.raises(EraftError, match=complaint):
                copied(f"rediss://{text}")
        assert copied(f"rediss://{options}&master_name=jobs&{login}") == [b"a"]
