"""The cluster's certificate authority (CA): issuing, renewal and rotation.

`eraft certs` keeps the CA and the machines' certificates as files in one directory. A rotation
has three steps: `renew` makes a new CA that is trusted beside the old one, `issue` replaces each
certificate, and `drop_old` ends the trust in the old CA.

The *link* is the new CA's key, cross-signed by the old CA. With it, peers that trust only the old
CA accept the new certificates.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from eraft.errors import ConfigError
from eraft.net.tls.certificate_chain import has_signed
from eraft.tools.certificates.certified_names import hosts_in, names_of
from eraft.tools.files.replacing import replace_file

NAME: Final = "ca"
DAYS: Final = 3650
"""Validity of a CA."""
_MIN_VALIDITY: Final = timedelta(days=1)
"""A CA with less time left signs nothing."""
PATH_LENGTH: Final = 1
"""The path length limit of a new CA. It is 1 because Go clients count the cross-signed link as part
of the path. They reject a certificate with a link if they trust only a CA whose limit is 0.
"""
_LINK: Final = "ca.link"
"""The file of the cross-signed link. No certificate of a machine can have this name."""


@dataclass(slots=True, frozen=True)
class CertificateAuthority:
    """The CA of one cluster, with the directory of its certificates."""

    directory: Path
    cluster_id: str
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey
    others: tuple[x509.Certificate, ...] = ()
    """CAs that are trusted beside this one."""
    link: x509.Certificate | None = None
    """This CA's key, cross-signed by the old CA. The link is sent with each certificate, for
    clients and nodes that trust only the old CA."""

    @property
    def file(self) -> Path:
        """The certificates by which machines and clients trust this CA."""
        return self.directory / f"{NAME}.crt"

    @property
    def expires(self) -> datetime:
        """The expiry time of the CA, and so of every certificate that it signs."""
        return self.certificate.not_valid_after_utc

    def issue(self, name: str, hosts: list[str], days: int) -> datetime:
        """Issue a certificate for a machine's addresses and host names; return its expiry time."""
        if self.expires - datetime.now(UTC) < _MIN_VALIDITY:
            raise ConfigError(
                f"{self.file}: the CA expires on {self.expires:%Y-%m-%d}, and so would new"
                " certificates: renew it first, with --renew-authority"
            )
        key = ec.generate_private_key(ec.SECP256R1())
        uses = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        names = [name for host in hosts for name in names_of(host)]
        expires = min(datetime.now(UTC) + timedelta(days=days), self.expires)
        found = (
            _builder(_name(self.cluster_id, name), key, self.certificate.subject, expires)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(signs=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
        )
        _write_key(self.directory / f"{name}.key", key)
        _write(self.directory / f"{name}.crt", _signed(found, self.key), *self._valid_link)
        return expires

    @property
    def _valid_link(self) -> list[x509.Certificate]:
        link = self.link
        return [link] if link and link.not_valid_after_utc > datetime.now(UTC) else []

    def issued(self) -> dict[str, list[str]]:
        """Return the addresses and host names of all machines that have a certificate here."""
        return {name: hosts_in(certificate) for name, certificate in self._certificates()}

    def _certificates(self) -> Iterator[tuple[str, x509.Certificate]]:
        for path in sorted(self.directory.glob("*.crt")):
            with suppress(ValueError):  # not a certificate of this cluster
                certificate = x509.load_pem_x509_certificate(path.read_bytes())
                if path != self.file and certificate.subject == _name(self.cluster_id, path.stem):
                    yield path.stem, certificate

    def renew(self) -> CertificateAuthority:
        """Make the next CA. Both are trusted until `drop_old`."""
        self._check_old_ca_unused()
        found = _make(self.directory, self.cluster_id)
        others = (self.certificate, *self._foreign)
        link = None
        # The key comes last: until then this CA is in use, and the step can be repeated.
        _write(self.file, found.certificate, *others)
        if self.expires > datetime.now(UTC):
            name = found.certificate.subject
            link = _signed(_ca_builder(name, found.key, self.expires), self.key)
            _write(self.directory / _LINK, link)
        _write_key(self.directory / f"{NAME}.key", found.key)
        return replace(found, others=others, link=link)

    def drop_old(self) -> None:
        """Trust only this CA from now on."""
        if not self.old:
            raise ConfigError(f"{self.file} has no old CA")
        self._check_old_ca_unused()
        _write(self.file, self.certificate, *self._foreign)

    @property
    def old(self) -> list[x509.Certificate]:
        """The CAs that this one replaces."""
        return [it for it in self.others if it.subject == self.certificate.subject]

    @property
    def _foreign(self) -> list[x509.Certificate]:
        """Other certificates that were added to ca.crt."""
        return [it for it in self.others if it.subject != self.certificate.subject]

    def _check_old_ca_unused(self) -> None:
        """Refuse to drop a CA that has signed certificates which are in use."""
        left = [
            name
            for name, certificate in self._certificates()
            if any(has_signed(issuer, certificate) for issuer in self.old)
        ]
        if left:
            raise ConfigError(
                f"{', '.join(left)}: still signed by the old CA, and would be refused without it:"
                " renew these certificates and copy them to their machines, or delete the files of"
                " machines that are gone"
            )


def read(directory: Path, cluster_id: str) -> CertificateAuthority | None:
    """Return the CA in a directory, None if there is none."""
    path = directory / f"{NAME}.crt"
    if not path.exists():
        return None
    try:
        known = x509.load_pem_x509_certificates(path.read_bytes())
        key = load_pem_private_key(path.with_suffix(".key").read_bytes(), None)
        linked = directory / _LINK
        link = x509.load_pem_x509_certificate(linked.read_bytes()) if linked.exists() else None
    except OSError as error:
        raise ConfigError(f"{error.filename}: {error.strerror}") from error
    except (ValueError, TypeError) as error:
        raise ConfigError(f"{path} or its key is damaged: {error}") from error
    name = _name(cluster_id, NAME)
    public = key.public_key()
    own = [it for it in known if it.subject == name and it.public_key() == public]
    if not own or not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ConfigError(f"{path}: this is not the CA of cluster {cluster_id!r}")
    others = tuple(it for it in known if it != own[0])
    if link is not None and link.public_key() != public:
        link = None  # the renewal was interrupted
    return CertificateAuthority(directory, cluster_id, own[0], key, others, link)


def make(directory: Path, cluster_id: str) -> CertificateAuthority:
    """Make a CA for a new cluster."""
    found = _make(directory, cluster_id)
    _write_key(directory / f"{NAME}.key", found.key)
    _write(directory / f"{NAME}.crt", found.certificate)
    return found


def _make(directory: Path, cluster_id: str) -> CertificateAuthority:
    key = ec.generate_private_key(ec.SECP256R1())
    name = _name(cluster_id, NAME)
    expires = datetime.now(UTC) + timedelta(days=DAYS)
    return CertificateAuthority(
        directory, cluster_id, _signed(_ca_builder(name, key, expires), key), key
    )


def _name(cluster_id: str, name: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster_id),
            x509.NameAttribute(NameOID.COMMON_NAME, name),
        ]
    )


def _usage(signs: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs,
        key_cert_sign=signs,
        crl_sign=signs,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePrivateKey, issuer: x509.Name, expires: datetime
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - timedelta(hours=1))  # the clocks of machines differ
        .not_valid_after(expires)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _ca_builder(
    name: x509.Name, key: ec.EllipticCurvePrivateKey, expires: datetime
) -> x509.CertificateBuilder:
    return (
        _builder(name, key, name, expires)
        .add_extension(x509.BasicConstraints(ca=True, path_length=PATH_LENGTH), critical=True)
        .add_extension(_usage(signs=True), critical=True)
    )


def _signed(builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Sign a certificate; it names the key of its CA, as strict verifiers demand."""
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    return builder.add_extension(identifier, critical=False).sign(key, hashes.SHA256())


def _write(path: Path, *certificates: x509.Certificate) -> None:
    replace_file(path, b"".join(it.public_bytes(Encoding.PEM) for it in certificates))


def _write_key(path: Path, key: ec.EllipticCurvePrivateKey) -> None:
    """Write a key. It precedes its certificate, so that a node that reloads finds both."""
    replace_file(path, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), 0o600)
