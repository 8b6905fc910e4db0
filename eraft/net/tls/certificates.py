"""A node's certificate, and the TLS contexts for its ports and its own connections."""

from __future__ import annotations

import logging
import ssl
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.x509.oid import NameOID

from eraft.errors import ConfigError
from eraft.net.tls.certificate_chain import longest, with_warnings
from eraft.node.auth.tls_expiry import Expiry
from eraft.node.options import NodeOptions
from eraft.types import cluster_name

logger = logging.getLogger("eraft.net")

EXPIRY_AGAIN_S = 86400.0  # until the same warning is logged again
FILES: Final = ("tls_cert", "tls_key", "tls_ca")


class Certificates:
    """The TLS files of a node, and the contexts made from them. Changed files are reloaded.

    All nodes trust only the cluster's own CA. Its certificates name the cluster as their
    organization, and the machine as their common name.
    """

    def __init__(self, options: NodeOptions, cluster_id: str) -> None:
        """ConfigError says which file is wrong."""
        self._files = {name: Path(getattr(options, name)) for name in FILES}
        self._cluster = cluster_name(cluster_id)
        self._machine = options.machine
        self._owner = ""
        """The machine whose certificate is in use."""
        self._needs_client_certs = options.tls_client_certs
        self._seen = self._state()
        """The state of the files when they were read last."""
        self._changing: tuple[object, ...] = ()
        """A newer state, which may be one of several files that are being replaced."""
        self._cas: list[x509.Certificate] = []
        """The trusted CAs."""
        self._chain: Expiry
        """The chain of the certificate in use."""
        self.expiry = Expiry()
        """When the certificate expires, with warnings; `refresh` updates it."""
        self._warn_at_s = 0.0
        self.peers: ssl.SSLContext
        """For incoming peer connections."""
        self.operators: ssl.SSLContext
        """The context of the admin and HTTP ports, where a certificate stands for a password."""
        self.clients: ssl.SSLContext
        self.dialling: ssl.SSLContext
        """For outgoing peer connections."""
        self._load()
        self._check_expiry()

    def refresh(self) -> None:
        """Reload changed files; keep the old contexts if the new files are invalid."""
        self._check_expiry()
        seen = self._state()
        if seen == self._seen or seen != self._changing:
            self._changing = seen
            return
        self._seen = seen
        try:
            self._load()
        except ConfigError as error:
            logger.error("keeping the previous certificate: %s", error)
        else:
            logger.info("loaded a new certificate")
            self._warn_at_s = 0.0

    def _check_expiry(self) -> None:
        """Update `expiry`, and log its warnings once a day."""
        now_s = time.time()
        self.expiry = with_warnings(self._chain, now_s)
        if now_s >= self._warn_at_s:
            self._warn_at_s = now_s + EXPIRY_AGAIN_S
            for warning in self.expiry.warnings:
                logger.warning("%s", warning)

    def _state(self) -> tuple[object, ...]:
        found: list[object] = []
        for path in self._files.values():
            try:
                stat = path.stat()
                found.append((stat.st_ino, stat.st_size, stat.st_mtime_ns))
            except OSError:
                found.append(None)
        return tuple(found)

    def _load(self) -> None:
        certificate, *intermediates = _read("tls_cert", self._files["tls_cert"])
        self._check(certificate)
        cas = _read("tls_ca", self._files["tls_ca"])
        chain = self._check_ca(certificate, intermediates, cas)
        peers = self._context(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_REQUIRED)
        operators = self._context(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_OPTIONAL)
        needed = ssl.CERT_REQUIRED if self._needs_client_certs else ssl.CERT_NONE
        clients = self._context(ssl.PROTOCOL_TLS_SERVER, needed)
        dialling = self._context(ssl.PROTOCOL_TLS_CLIENT, ssl.CERT_REQUIRED)
        self.peers, self.operators = peers, operators
        self.clients, self.dialling = clients, dialling
        self._owner = _named(certificate, NameOID.COMMON_NAME)
        self._cas = cas
        self._chain = chain

    def _check(self, found: x509.Certificate) -> None:
        """Refuse a certificate that is not valid now, or not one of this cluster."""
        path = self._files["tls_cert"]
        cluster = _named(found, NameOID.ORGANIZATION_NAME)
        if cluster != self._cluster:
            raise ConfigError(
                f"tls_cert: {path}: it is for cluster {cluster!r}, not {self._cluster!r}"
            )
        if found.not_valid_after_utc <= datetime.now(UTC):
            raise ConfigError(f"tls_cert: {path}: it has expired at {found.not_valid_after_utc}")
        machine = _named(found, NameOID.COMMON_NAME)
        if self._machine and machine not in (self._machine, self._owner):
            why = f"tls_cert: {path}: it is for machine {machine!r}, not {self._machine!r}"
            if self._owner:
                raise ConfigError(why)
            logger.warning("%s: other nodes refuse it", why)  # a single node works with any

    def _check_ca(
        self,
        certificate: x509.Certificate,
        intermediates: list[x509.Certificate],
        cas: list[x509.Certificate],
    ) -> Expiry:
        """Return the chain of a certificate; ConfigError if none of the CAs has signed it.

        A file with only new CAs is refused too: other nodes may still have older certificates.
        """
        path = self._files["tls_ca"]
        chain = longest(certificate, [*intermediates, *cas], cas)
        if chain is None:
            raise ConfigError(f"tls_cert: {self._files['tls_cert']}: it is not signed by {path}")
        in_use = [it for it in self._cas if it.not_valid_after_utc > datetime.now(UTC)]
        known = longest(certificate, [*intermediates, *in_use], in_use)
        if in_use and known is None and not any(it in cas for it in in_use):
            raise ConfigError(
                f"tls_ca: {path}: it has only new CAs: keep the old one in the file too, until all"
                " nodes have both"
            )
        return chain

    def _context(self, protocol: int, verify: ssl.VerifyMode) -> ssl.SSLContext:
        context = ssl.SSLContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_RENEGOTIATION  # during which nothing could be encrypted
        context.verify_mode = verify
        cert, key, ca = self._files.values()
        try:
            context.load_cert_chain(cert, key, password=_no_password)
        except OSError as error:
            raise ConfigError(f"tls_cert {cert} and tls_key {key}: {_reason(error)}") from error
        try:
            context.load_verify_locations(ca)
        except OSError as error:
            raise ConfigError(f"tls_ca: {ca}: {_reason(error)}") from error
        return context


def cluster_of(tls_cert: Path) -> str:
    """Return the name of the cluster that a certificate is for; ConfigError if it is none."""
    return _named(_read("tls_cert", tls_cert)[0], NameOID.ORGANIZATION_NAME)


def _read(name: str, path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(path.read_bytes())
    except OSError as error:
        raise ConfigError(f"{name}: {path}: {error.strerror}") from error
    except ValueError as error:
        raise ConfigError(f"{name}: {path}: this is not a PEM certificate") from error


def _named(certificate: x509.Certificate, kind: x509.ObjectIdentifier) -> str:
    names = certificate.subject.get_attributes_for_oid(kind)
    return str(names[0].value) if names else ""


def _no_password() -> str:
    raise ConfigError("tls_key: it is protected by a password, which a node cannot enter")


def _reason(error: OSError) -> str:
    return getattr(error, "reason", "") or error.strerror or str(error)
