"""A company's CA with an intermediate, and Secrets as cert-manager writes them."""

from __future__ import annotations

import ssl
import tempfile
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

HOST = "redis.example.com"
"""The name in a company's certificate, which has no address."""

_LAX = x509.UnrecognizedExtension(x509.OID_ISSUER_ALTERNATIVE_NAME, b"\x30\x81\x03\x82\x01a")
"""Its length has two bytes where one would do. OpenSSL accepts that, and `cryptography` not."""

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey


def ec_key() -> Key:
    return ec.generate_private_key(ec.SECP256R1())


def rsa_key() -> Key:
    return rsa.generate_private_key(65537, 2048)


class _Signed(NamedTuple):
    certificate: x509.Certificate
    key: Key

    @property
    def pem(self) -> bytes:
        return self.certificate.public_bytes(Encoding.PEM)


def _sign(
    issuer: _Signed | None,
    subject: str,
    key: Key,
    days: float,
    host: str = "",
    age_days: float = 300,
    path_length: int | None = None,
    is_lax: bool = False,
) -> _Signed:
    """Return a certificate for a host, or else for a CA."""
    # cryptography 42 does not parse an empty name.
    name = x509.Name.from_rfc4514_string(subject) if subject else x509.Name([])
    now = datetime.now(UTC)
    signer = issuer.key if issuer else key
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else name,
        name,
        key.public_key(),
        x509.random_serial_number(),
        now - timedelta(days=age_days),
        now + timedelta(days=days),
    )
    extensions = [
        (x509.BasicConstraints(not host, path_length), True),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False),
    ]
    if host:
        named = x509.IPAddress(ip_address(host)) if host[0].isdigit() else x509.DNSName(host)
        extensions.append((x509.SubjectAlternativeName([named]), not subject))
    else:
        extensions.append((x509.KeyUsage(*[False] * 5, True, True, False, False), True))
    if is_lax:
        extensions.append((_LAX, False))
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    return _Signed(builder.sign(signer, hashes.SHA256()), key)


class Company:
    """The issuer of one Secret, which is mounted in a directory."""

    def __init__(
        self, directory: Path, intermediate_days: int = 365, path_length: int | None = None
    ) -> None:
        self.directory = directory
        self._root = _sign(None, "CN=Company Root", ec_key(), 3650)
        self._issuer = _sign(
            self._root, "CN=Company Issuer", ec_key(), intermediate_days, path_length=path_length
        )
        directory.mkdir()
        self.ca = directory / "ca.crt"
        self.ca.write_bytes(self._root.pem)
        self.cert, self.key = directory / "tls.crt", directory / "tls.key"
        for link in (self.cert, self.key):
            link.symlink_to(f"..data/{link.name}")
        self.settings = {"client_tls_cert": str(self.cert), "client_tls_key": str(self.key)}
        self.issue()

    def issue(
        self,
        subject: str = "",
        days: float = 90,
        host: str = HOST,
        key: Key | None = None,
        form: PrivateFormat = PrivateFormat.PKCS8,
        age_days: float = 30,
        is_lax: bool = False,
    ) -> bytes:
        """Swap the files as a kubelet does; return the new certificate as a client sees it."""
        signed = _sign(self._issuer, subject, key or ec_key(), days, host, age_days, is_lax=is_lax)
        version = Path(tempfile.mkdtemp(dir=self.directory, prefix=".."))
        (version / "tls.crt").write_bytes(signed.pem + self._issuer.pem)
        private = signed.key.private_bytes(Encoding.PEM, form, serialization.NoEncryption())
        (version / "tls.key").write_bytes(private)
        (self.directory / "..next").symlink_to(version.name)
        (self.directory / "..next").replace(self.directory / "..data")
        return signed.certificate.public_bytes(Encoding.DER)

    def append_root(self, days: float) -> None:
        """Let the chain end in a self-signed copy of the root."""
        copy = _sign(None, "CN=Company Root", self._root.key, days)
        self.cert.write_bytes(self.cert.read_bytes() + copy.pem)

    def append_cross_signed_root(
        self, days: float, path_length: int | None = None, is_lax: bool = False
    ) -> None:
        """Let the chain end in a copy of the root that an older CA has signed."""
        older = _sign(None, "CN=Older Root", ec_key(), days)
        copy = _sign(
            older, "CN=Company Root", self._root.key, days, path_length=path_length, is_lax=is_lax
        )
        self.cert.write_bytes(self.cert.read_bytes() + copy.pem)

    def trusting(self) -> ssl.SSLContext:
        """Return the context of an application, which knows only the company's root."""
        return ssl.create_default_context(cafile=self.ca)
