"""The expiry of a certificate chain."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography import x509

from eraft.net.tls.certificate_chain import Chain, chains, dates_of
from eraft.tools.certificates import ca


@pytest.fixture
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ca.CertificateAuthority:
    """Return a CA that is valid for 20 days."""
    monkeypatch.setattr(ca, "DAYS", 20)
    return ca.make(tmp_path, "test")


def read(file: Path) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(file.read_bytes())


def days(found: list[Chain]) -> list[int]:
    dates = dates_of(found)
    ends_s = dates.end_s, dates.chain[-1].end_s
    return [round((end_s - datetime.now(UTC).timestamp()) / 86400) for end_s in ends_s]


def test_the_earliest_end_counts(made: ca.CertificateAuthority, tmp_path: Path) -> None:
    made.issue("m1", ["::1"], 5)
    certificate, *rest = read(tmp_path / "m1.crt")
    assert days(chains(certificate, [*rest, made.certificate], [made.certificate])) == [5, 20]


def test_the_new_ca_counts_for_renewed_certificates_alone(
    made: ca.CertificateAuthority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made.issue("m1", ["::1"], 30)
    monkeypatch.setattr(ca, "DAYS", 3650)
    made.renew().issue("m2", ["::1"], 30)
    both = read(tmp_path / "ca.crt")
    for name, ends in (("m1", [20, 20]), ("m2", [30, 3650])):
        certificate, *rest = read(tmp_path / f"{name}.crt")
        for known in ([*rest, *both], [*both, *rest]):
            assert days(chains(certificate, known, both)) == ends
        old = [made.certificate]
        assert days(chains(certificate, [*rest, *old], old)) == [20, 20]
    assert not chains(certificate, old, old)
