"""The chains from a certificate up to a CA, and their dates.

A certificate is valid only while all issuers in one of its chains are valid too. It can have
several chains, as while a CA is being replaced. `Certificates` uses these functions to check that a
CA has signed a certificate, and to find out when the certificate really expires.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple, TypeAlias

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

Chain: TypeAlias = tuple[x509.Certificate, ...]
"""A certificate, followed by its issuers."""


class Validity(NamedTuple):
    """The dates of one certificate, in Unix time."""

    start_s: float
    end_s: float

    @property
    def lifetime_s(self) -> float:
        """The time between its dates."""
        return self.end_s - self.start_s


class Dates(NamedTuple):
    """The dates of a certificate and its issuers."""

    start_s: float
    """From when on one of its chains is valid."""
    chain: tuple[Validity, ...]
    """The chain that expires last."""

    @property
    def end_s(self) -> float:
        """The earliest expiry in that chain."""
        return min(it.end_s for it in self.chain)


def chains(
    certificate: x509.Certificate,
    known: Collection[x509.Certificate],
    cas: Collection[x509.Certificate],
) -> list[Chain]:
    """Return all chains up to a CA, which are none if no CA has signed the certificate.

    `known` are the certificates that may be in a chain, CAs included.
    """
    others = [it for it in known if it != certificate]
    issuers = [it for it in others if has_signed(it, certificate)]
    found = [(certificate, *it) for issuer in issuers for it in chains(issuer, others, cas)]
    if certificate in cas and (not found or has_signed(certificate, certificate)):
        return [(certificate,)]
    return found


def dates_of(found: list[Chain]) -> Dates:
    """Return the dates of a certificate that has these chains, at least one."""
    dated = [tuple(map(_validity, it)) for it in found]
    start_s = min(max(it.start_s for it in chain) for chain in dated)
    longest = max(dated, key=lambda chain: (min(it.end_s for it in chain), chain[-1].end_s))
    return Dates(start_s, longest)


def without_outdated_root(chain: Chain) -> Chain:
    """Return a chain without a root at its end that expired before the certificate was issued.

    Issuers append a cross-signed copy of their root for old clients, even after that copy has
    expired. Other clients have the root itself, and ignore the copy. Such a copy is recognized by
    two signs: it is not self-signed, and it does not limit the length of its chains.
    """
    last = chain[-1]
    is_outdated = last.not_valid_after_utc < chain[0].not_valid_before_utc
    if not is_outdated or has_signed(last, last):
        return chain
    constraints = (it for it in extensions_of(last) or () if isinstance(it, x509.BasicConstraints))
    return chain[:-1] if any(it.path_length is None for it in constraints) else chain


def extensions_of(certificate: x509.Certificate) -> list[x509.ExtensionType] | None:
    """Return the extensions of a certificate, None if they cannot be read.

    `cryptography` refuses all of them for one lax encoding that OpenSSL accepts.
    """
    try:
        return [it.value for it in certificate.extensions]
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return None


def _validity(certificate: x509.Certificate) -> Validity:
    start = certificate.not_valid_before_utc
    return Validity(start.timestamp(), certificate.not_valid_after_utc.timestamp())


def has_signed(ca: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Return whether a CA has signed a certificate."""
    try:
        certificate.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True
