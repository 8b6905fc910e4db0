"""A node's certificate, and the TLS contexts for its ports and its own connections.

A node can have two certificates. The *machine's* certificate (`tls_cert`) is signed by the
cluster's own CA, and identifies the node to its peers and to eraft's commands. An optional
*company's* certificate (`client_tls_cert`) comes from any CA, and is shown only to Redis clients.
`Server` loads both at a start, and the ticker calls `refresh` once a second.
"""

from __future__ import annotations

import logging
import ssl
import time
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.x509 import SubjectAlternativeName
from cryptography.x509.oid import NameOID

from eraft.errors import ConfigError
from eraft.net.tls.certificate_chain import (
    Dates,
    chains,
    dates_of,
    extensions_of,
    without_outdated_root,
)
from eraft.net.tls.expiry_warnings import judge
from eraft.net.tls.tls_files import TlsFiles, read
from eraft.node.auth.tls_expiry import Expiry
from eraft.node.options import NodeOptions
from eraft.types import cluster_name

logger = logging.getLogger("eraft.net")

EXPIRY_AGAIN_S = 86400.0
"""The warnings about expiry are logged again after this time."""


class Certificates:
    """The TLS files of a node, and the contexts made from them. Changed files are reloaded.

    All nodes trust only the cluster's own CA. Its certificates name the cluster as their
    organization, and the machine as their common name. A company's certificate and CA go into
    the context `clients` alone, where a certificate stands for no user.
    """

    def __init__(self, options: NodeOptions, cluster_id: str) -> None:
        """ConfigError says which file is wrong."""
        self._files = TlsFiles(options, "tls_cert", "tls_key", "tls_ca")
        self._cluster = cluster_name(cluster_id)
        self._machine = options.machine
        self._owner = ""
        """The machine whose certificate is in use."""
        self._verify_clients = ssl.CERT_REQUIRED if options.tls_client_certs else ssl.CERT_NONE
        self._cas: list[x509.Certificate] = []
        """The trusted CAs."""
        self._dates: Dates
        """The dates of the certificate in use."""
        self.expiry = Expiry()
        """When the certificates expire, with warnings; `refresh` updates it."""
        self._warn_at_s = 0.0
        self.peers: ssl.SSLContext
        """For incoming peer connections."""
        self.operators: ssl.SSLContext
        """The context of the admin and HTTP ports, where a certificate stands for a password."""
        self.tools: ssl.SSLContext
        """For eraft's own commands at the client ports. They know only the cluster's CA."""
        self.dialling: ssl.SSLContext
        """For outgoing peer connections."""
        self._load()
        self._company = _Company(options, self._verify_clients) if options.client_tls_cert else None
        self._check_expiry()

    @property
    def clients(self) -> ssl.SSLContext:
        """The context of the client and Sentinel ports."""
        return self._company.context if self._company else self.tools

    def refresh(self) -> None:
        """Reload changed files; keep the old contexts if the new files are invalid."""
        self._check_expiry()
        # The warnings about a new certificate are logged at the next call, not a day later.
        if self._files.reload(self._load):
            self._warn_at_s = 0.0
        if self._company and self._company.files.reload(self._company.load):
            self._warn_at_s = 0.0

    def _check_expiry(self) -> None:
        """Update `expiry`, and log its warnings once a day."""
        now_s = time.time()
        company = self._company
        files = {"tls_cert": self._files} | ({"client_tls_cert": company.files} if company else {})
        postponed_s = {name: it.postponed_s for name, it in files.items() if it.postponed_s}
        self.expiry = judge(self._dates, company.dates if company else None, postponed_s, now_s)
        if now_s >= self._warn_at_s:
            self._warn_at_s = now_s + EXPIRY_AGAIN_S
            for warning in self.expiry.warnings:
                logger.warning("%s", warning)

    def _load(self) -> None:
        files = self._files
        certificate, *intermediates = files.chain()
        self._check(certificate)
        cas = files.cas()
        dates = self._check_ca(certificate, intermediates, cas)
        peers = files.context(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_REQUIRED)
        operators = files.context(ssl.PROTOCOL_TLS_SERVER, ssl.CERT_OPTIONAL)
        tools = files.context(ssl.PROTOCOL_TLS_SERVER, self._verify_clients)
        dialling = files.context(ssl.PROTOCOL_TLS_CLIENT, ssl.CERT_REQUIRED)
        files.check_start(dates.start_s)
        self.peers = peers
        self.operators = operators
        self.tools = tools
        self.dialling = dialling
        self._owner = _named(certificate, NameOID.COMMON_NAME)
        self._cas = cas
        self._dates = dates

    def _check(self, found: x509.Certificate) -> None:
        """Refuse a certificate that is not one of this cluster."""
        path = self._files.paths["tls_cert"]
        cluster = _named(found, NameOID.ORGANIZATION_NAME)
        if cluster != self._cluster:
            raise ConfigError(
                f"tls_cert: {path}: it is for cluster {cluster!r}, not {self._cluster!r}. `eraft"
                " certs` makes those of machines; a company's belongs in client_tls_cert"
            )
        machine = _named(found, NameOID.COMMON_NAME)
        if self._machine and machine not in (self._machine, self._owner):
            why = f"tls_cert: {path}: it is for machine {machine!r}, not {self._machine!r}"
            # A running node keeps its certificate. One that starts has no other, and only warns.
            if self._owner:
                raise ConfigError(why)
            logger.warning("%s: other nodes refuse it", why)  # a single node works with any

    def _check_ca(
        self,
        certificate: x509.Certificate,
        intermediates: list[x509.Certificate],
        cas: list[x509.Certificate],
    ) -> Dates:
        """Return the dates of a certificate; ConfigError if none of the CAs has signed it.

        A file with only new CAs is refused too: other nodes may still have older certificates.
        """
        cert, _, path = self._files.paths.values()
        found = chains(certificate, [*intermediates, *cas], cas)
        if not found:
            raise ConfigError(f"tls_cert: {cert}: it is not signed by {path}")
        in_use = [it for it in self._cas if it.not_valid_after_utc > datetime.now(UTC)]
        known = chains(certificate, [*intermediates, *in_use], in_use)
        if in_use and not known and not any(it in cas for it in in_use):
            raise ConfigError(
                f"tls_ca: {path}: it has only new CAs: keep the old one in the file too, until all"
                " nodes have both"
            )
        return dates_of(found)


class _Company:
    """A company's certificate, which the client and Sentinel ports show. It may have any
    subject."""

    def __init__(self, options: NodeOptions, verify: ssl.VerifyMode) -> None:
        ca = "client_tls_ca" if options.client_tls_ca else "tls_ca"
        self.files = TlsFiles(options, "client_tls_cert", "client_tls_key", ca)
        self._verify = verify
        self.context: ssl.SSLContext
        self.dates: Dates
        """The dates of the certificate and of its known issuers."""
        self._names: set[str] = set()
        self.load()

    def load(self) -> None:
        """Load the files. The node need not know the CA that has signed the certificate."""
        known = [*self.files.chain(), *self.files.cas()]
        # Every known certificate counts as a CA here, so a chain ends where its issuers do.
        found = chains(known[0], known, known)
        needed = [without_outdated_root(it) for it in found]
        dates = dates_of(needed)
        context = self.files.context(ssl.PROTOCOL_TLS_SERVER, self._verify)
        self.files.check_start(dates.start_s)
        self.context = context
        self.dates = dates
        if needed != found:
            logger.warning(
                "the chain of client_tls_cert ends in an expired issuer: clients have to trust"
                " that issuer as a root"
            )
        if (extensions := extensions_of(known[0])) is None:
            return
        names = (name for it in extensions if isinstance(it, SubjectAlternativeName) for name in it)
        before, self._names = self._names, {str(it.value) for it in names}
        if lost := ", ".join(sorted(before - self._names)):
            logger.warning("the new client_tls_cert lacks %r, so clients may refuse it", lost)


def cluster_of(tls_cert: Path) -> str:
    """Return the name of the cluster that a certificate is for; ConfigError if it is none."""
    return _named(read("tls_cert", tls_cert)[0], NameOID.ORGANIZATION_NAME)


def _named(certificate: x509.Certificate, kind: x509.ObjectIdentifier) -> str:
    names = certificate.subject.get_attributes_for_oid(kind)
    return str(names[0].value) if names else ""
