"""`eraft certs`: clients accept its certificates, and invalid requests are refused."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from eraft.cli.main import main
from eraft.errors import ConfigError
from eraft.tools.certificates import ca
from eraft.tools.certificates.certified_names import names_of


def shake_hands(certs: Path, name: str, host: str) -> None:
    """Do a TLS handshake with a server that has a certificate; ssl.SSLError if that fails."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certs / f"{name}.crt", certs / f"{name}.key")
    client = ssl.create_default_context(cafile=str(certs / "ca.crt"))
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.wrap_bio(to_client, to_server, server_hostname=host),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    waiting = True
    while waiting:
        waiting = False
        for end in ends:
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                waiting = True


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "used"),
    [
        ("münchen.example", "münchen.example"),
        ("MÜNCHEN.example", "xn--mnchen-3ya.example"),
        ("M1.Example.ORG", "m1.example.org"),
        ("m1.example.org.", "m1.example.org."),
        ("m1.example.org.", "m1.example.org"),
        ("*.example.org", "m1.example.org"),
        ("eraft_node_1", "eraft_node_1"),
        ("[::1]", "::1"),
        ("2001:DB8:0::1", "2001:db8::1"),
    ],
)
def test_clients_find_the_name_that_they_use_in_the_certificate(
    tmp_path: Path, given: str, used: str
) -> None:
    made = ca.make(tmp_path, "shop")
    made.issue("m1", [given], 30)
    shake_hands(tmp_path, "m1", used)
    made.issue("m1", made.issued()["m1"], 30)
    shake_hands(tmp_path, "m1", used)


@pytest.mark.parametrize(
    ("host", "complaint"),
    [
        ("*.example", "a * must be the whole first label"),
        ("m*.example.org", "a * must be the whole first label"),
        ("10.0.0.1:6379", "leave out the port"),
        ("[::1]:6379", "leave out the port"),
        ("fe80::1%eth0", "leave out the part from % on"),
        ("straße.example", "write this name in Punycode"),
        ("10.0.0.256", "neither an IP address nor a host name"),
        ("https://m1", "neither an IP address nor a host name"),
        ("m1..example", "neither an IP address nor a host name"),
    ],
)
def test_a_name_that_no_client_would_find_is_refused(host: str, complaint: str) -> None:
    with pytest.raises(ConfigError) as caught:
        names_of(host)
    assert complaint in str(caught.value)
    assert repr(host) in str(caught.value)


Certs = Callable[..., str]


@pytest.fixture
def certs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Certs:
    """Return what `eraft certs` says with further arguments."""

    def call(*words: str) -> str:
        main(["certs", "--cluster-id", "shop", "--dir", str(tmp_path), *words])
        return "".join(capsys.readouterr())

    return call


def ends(file: Path) -> object:
    return x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc


def test_no_certificate_outlives_its_ca(
    certs: Certs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ca, "DAYS", 20)
    ca.make(tmp_path, "shop")
    monkeypatch.undo()
    assert "the CA expires on that day; to renew it:" in certs("m1=127.0.0.1")
    assert ends(tmp_path / "m1.crt") == ends(tmp_path / "ca.crt")
    monkeypatch.setattr(ca, "DAYS", 0.9)
    ca.make(tmp_path, "shop")
    monkeypatch.undo()
    assert "renew it first, with --renew-authority" in certs("m1=127.0.0.1")


def test_a_certificate_is_valid_for_the_days_that_are_wanted(certs: Certs) -> None:
    end = datetime.now(UTC) + timedelta(days=30)
    assert f"until {end:%Y-%m-%d}" in certs("--days", "30", "m1=127.0.0.1")


def test_only_those_can_read_the_keys_whom_their_owner_lets(certs: Certs, tmp_path: Path) -> None:
    for words in (["m1=127.0.0.1"], ["--renew-authority"]):
        certs(*words)
        assert {key.stat().st_mode & 0o777 for key in tmp_path.glob("*.key")} == {0o600}
    (tmp_path / "m1.key").chmod(0o640)  # the group of the service
    certs()
    assert (tmp_path / "m1.key").stat().st_mode & 0o777 == 0o640


def test_a_ca_that_somebody_has_added_stays(certs: Certs, tmp_path: Path) -> None:
    certs("m1=127.0.0.1")
    (tmp_path / "other").mkdir()
    added = ca.make(tmp_path / "other", "other").file.read_bytes()
    with (tmp_path / "ca.crt").open("ab") as file:
        file.write(added)
    for words in (["--renew-authority"], [], ["--drop-old-authority"]):
        certs(*words)
        assert added in (tmp_path / "ca.crt").read_bytes()


def test_a_ca_is_dropped_only_when_nothing_needs_it(certs: Certs, tmp_path: Path) -> None:
    certs("m1=127.0.0.1", "m2=127.0.0.1")
    old = (tmp_path / "ca.crt").read_bytes()
    assert "the old CA and a new one, valid until 20" in certs("--renew-authority")
    assert old in (tmp_path / "ca.crt").read_bytes()
    for step in ("--renew-authority", "--drop-old-authority"):
        assert "m1, m2: still signed by the old CA" in certs(step)
    certs("m1=127.0.0.1")
    assert "eraft: m2: still signed by the old CA" in certs("--drop-old-authority")
    assert "--drop-old-authority" in certs()
    assert "only the new CA" in certs("--drop-old-authority")
    assert old not in (tmp_path / "ca.crt").read_bytes()
    shake_hands(tmp_path, "m1", "127.0.0.1")
    (tmp_path / "ca.crt").write_bytes(old)
    shake_hands(tmp_path, "m1", "127.0.0.1")


def test_an_interrupted_renewal_is_repeated(tmp_path: Path) -> None:
    ca.make(tmp_path, "shop").issue("m1", ["127.0.0.1"], 30)
    key = (tmp_path / "ca.key").read_bytes()
    ca.read(tmp_path, "shop").renew()
    (tmp_path / "ca.key").write_bytes(key)  # what is written last
    ca.read(tmp_path, "shop").issue("m1", ["127.0.0.1"], 30)
    shake_hands(tmp_path, "m1", "127.0.0.1")
    ca.read(tmp_path, "shop").renew().issue("m1", ["127.0.0.1"], 30)
    shake_hands(tmp_path, "m1", "127.0.0.1")
    assert (tmp_path / "ca.crt").read_text().count("BEGIN") == 2
