"""A certificate, its key and the trusted CAs, in files that may be replaced at any time.

`Certificates` has one `TlsFiles` for the machine's certificate, and one for a company's. It calls
`reload` once a second. The three files are not replaced atomically, so a change counts only once
two calls in a row have seen the same state. If the new files are invalid, the previous certificate
stays in use.
"""

from __future__ import annotations

import logging
import ssl
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cryptography import x509

from eraft.errors import ConfigError
from eraft.net.tls.certificate_chain import chains, dates_of
from eraft.node.options import NodeOptions

logger = logging.getLogger("eraft.net")

_WRONG_KEY: Final = "the key is not that of the first certificate in the file"
_NO_PEM: Final = "one of them is incomplete, or not in PEM format"
_CAUSES: Final = {
    "KEY_VALUES_MISMATCH": _WRONG_KEY,
    "KEY_TYPE_MISMATCH": _WRONG_KEY,
    "NO_CERTIFICATE_ASSIGNED": _WRONG_KEY,  # one is RSA and the other EC
    "BAD_END_LINE": _NO_PEM,
    "PEM_LIB": _NO_PEM,
    None: _NO_PEM,
}
"""By the reason that OpenSSL gives for refusing a certificate and its key."""


class TlsFiles:
    """The files of three settings. Each ConfigError names the setting and its file."""

    def __init__(self, options: NodeOptions, cert: str, key: str, ca: str) -> None:
        """`cert`, `key` and `ca` are the names of the settings."""
        self._cert = cert
        self._key = key
        self._ca = ca
        self.paths = {name: Path(getattr(options, name)) for name in (cert, key, ca)}
        self._seen = self._state()
        """The state of the files when they were read last."""
        self._changing: tuple[object, ...] = ()
        """The state at the last call of `reload`. Other files may still be about to change."""
        self._is_in_use = False
        """Whether files have been loaded before."""
        self.postponed_s: float | None = None
        """When the files become valid, if the previous ones stay in use until then."""

    def reload(self, load: Callable[[], None]) -> bool:
        """Call `load` once changed files have settled; return whether it has taken them."""
        self._is_in_use = True
        seen = self._state()
        has_begun = self.postponed_s is not None and self.postponed_s <= time.time()
        # Load only if the files are new, or postponed ones have become valid, and if they have not
        # changed since the last call.
        if (seen == self._seen and not has_begun) or seen != self._changing:
            self._changing = seen
            return False
        self._seen = seen
        self.postponed_s = None
        try:
            load()
        except ConfigError as error:
            logger.error("keeping the previous certificate: %s", error)
            return False
        logger.info("loaded a new certificate: %s", self.paths[self._cert])
        return True

    def check_start(self, start_s: float) -> None:
        """Raise ConfigError for new files that are not valid yet, and note when they will be.

        A node that starts accepts such files, because it has no earlier ones.
        """
        if self._is_in_use and (why := _too_early(self._cert, self.paths[self._cert], start_s)):
            self.postponed_s = start_s
            raise ConfigError(why)

    def _state(self) -> tuple[object, ...]:
        found: list[object] = []
        for path in self.paths.values():
            try:
                stat = path.stat()
                # Unlike mtime, ctime also changes when a file is made readable.
                found.append((stat.st_ino, stat.st_size, stat.st_ctime_ns))
            except OSError:
                found.append(None)
        return tuple(found)

    def chain(self) -> list[x509.Certificate]:
        """Return the certificate, which has not expired, and the issuers that follow it."""
        return _unexpired(self._cert, self.paths[self._cert])

    def cas(self) -> list[x509.Certificate]:
        """Return the trusted CAs."""
        return read(self._ca, self.paths[self._ca])

    def context(self, protocol: int, verify: ssl.VerifyMode) -> ssl.SSLContext:
        """Return a context that shows the certificate, and trusts only the CAs."""
        context = ssl.SSLContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_RENEGOTIATION  # during which nothing could be encrypted
        context.verify_mode = verify
        cert, key, ca = self.paths.values()
        _contents(self._key, key)  # OpenSSL would not say which file it cannot read
        try:
            context.load_cert_chain(cert, key, password=self._no_password)
        except OSError as error:
            why = _reason(error)
            if isinstance(error, ssl.SSLError) and error.reason in _CAUSES:
                why = f"{_CAUSES[error.reason]} ({why})"
            raise ConfigError(f"{self._cert} {cert} and {self._key} {key}: {why}") from error
        try:
            context.load_verify_locations(ca)
        except OSError as error:
            raise ConfigError(f"{self._ca}: {ca}: {_reason(error)}") from error
        return context

    def _no_password(self) -> str:
        raise ConfigError(f"{self._key}: it is protected by a password, which a node cannot enter")


def check_dates(cert: Path, ca: Path) -> None:
    """Raise ConfigError if a tool's new certificate has expired, or is not valid yet.

    A node would keep its previous certificate in these cases too.
    """
    known = [*_unexpired("--tls-cert", cert), *read("--tls-ca", ca)]
    if why := _too_early("--tls-cert", cert, dates_of(chains(known[0], known, known)).start_s):
        raise ConfigError(why)


def _unexpired(name: str, path: Path) -> list[x509.Certificate]:
    found = read(name, path)
    if (end := found[0].not_valid_after_utc) <= datetime.now(UTC):
        raise ConfigError(f"{name}: {path}: it has expired at {end}")
    return found


def _too_early(name: str, path: Path, start_s: float) -> str:
    """Return why a certificate cannot replace a working one yet, "" if it can."""
    if start_s <= time.time():
        return ""
    return f"{name}: {path}: it is not valid before {datetime.fromtimestamp(start_s, UTC)}"


def read(name: str, path: Path) -> list[x509.Certificate]:
    """Return the certificates in the file of a setting, at least one."""
    try:
        return x509.load_pem_x509_certificates(_contents(name, path))
    except (ValueError, x509.InvalidVersion) as error:
        raise ConfigError(f"{name}: {path}: this is not a PEM certificate") from error


def _contents(name: str, path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"{name}: {path}: {error.strerror}") from error


def _reason(error: OSError) -> str:
    return getattr(error, "reason", "") or error.strerror or str(error)
