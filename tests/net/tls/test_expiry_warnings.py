"""The dates of a node's certificates, judged by their lifetimes."""

import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from eraft.net.ports.advertised import is_certified
from eraft.net.tls.certificate_chain import Dates, Validity
from eraft.net.tls.certificates import Certificates
from eraft.net.tls.expiry_warnings import judge
from eraft.node.options import NodeOptions
from eraft.tools.certificates import ca
from tests.net.serving import certificate_of
from tests.net.tls.company import HOST, Company

DAY_S = 86400
CA = (-100, 3000)


def dates(*days: tuple[float, float]) -> Dates:
    """Return a chain whose dates are so many days from the time 0."""
    chain = tuple(Validity(start * DAY_S, end * DAY_S) for start, end in days)
    return Dates(max(it.start_s for it in chain), chain)


@pytest.mark.parametrize(
    ("days", "is_due"),
    [
        ((0, 6), False),
        ((-4, 2), False),
        ((-5, 1), True),
        ((-0.7, 0.3), False),
        ((-0.8, 0.2), True),
        ((-350, 15), False),
        ((-352, 13), True),
        ((-7, -1), True),
    ],
)
def test_a_certificate_is_due_in_its_last_quarter_or_fortnight(days, is_due: bool) -> None:
    expiry = judge(dates(days, CA), dates(days), {}, 0)
    assert len(expiry.warnings) == 2 * is_due
    assert [due_s < 0 for _, due_s in expiry.due_s] == [is_due, is_due]


@pytest.mark.parametrize(("days", "is_due"), [((0, 20), False), ((-3000, 20), True)])
def test_a_ca_is_judged_by_its_lifetime_too(days, is_due: bool) -> None:
    assert len(judge(dates((0, 6), days), None, {}, 0).warnings) == is_due


def test_a_fresh_certificate_hides_neither_the_machines_nor_its_issuer() -> None:
    expiry = judge(dates((-355, 10), CA), dates((0, 6), (-999, 12)), {}, 0)
    machine, issuer = expiry.warnings
    assert machine.startswith("the certificate expires on 1970-01-11")
    assert issuer.startswith("client_tls_cert has an issuer that expires on 1970-01-13")
    assert expiry.due_s == (("tls_cert", -4 * DAY_S), ("client_tls_cert", -2 * DAY_S))


@pytest.fixture
def company(tmp_path: Path) -> Company:
    ca.make(tmp_path, "test").issue("m1", ["127.0.0.1"], 300)
    return Company(tmp_path / "secret")


def started(company: Company) -> Certificates:
    files = certificate_of(company.directory.parent) | company.settings
    return Certificates(NodeOptions("", **files), "test")


def settled(certificates: Certificates) -> tuple[str, ...]:
    for _ in range(3):
        certificates.refresh()
    return certificates.expiry.warnings


def two_days_pass(monkeypatch) -> None:
    later_s = time.time() + 2 * DAY_S
    monkeypatch.setattr(time, "time", lambda: later_s)


def test_a_companys_certificate_waits_for_its_first_date(company, monkeypatch, caplog) -> None:
    certificates = started(company)
    working = certificates.clients
    company.issue(age_days=-1)
    (warning,) = settled(certificates)
    assert warning.startswith("the new client_tls_cert is not valid before 20")
    assert certificates.clients is working
    assert caplog.text.count("keeping the previous certificate") == 1
    two_days_pass(monkeypatch)
    assert settled(certificates) == ()
    assert certificates.clients is not working


def test_a_machines_certificate_waits_for_its_first_date(company, tmp_path, monkeypatch) -> None:
    class Ahead(datetime):
        @classmethod
        def now(cls, tz=UTC):
            return super().now(tz) + timedelta(days=1)

    certificates = started(company)
    working = certificates.peers
    monkeypatch.setattr(ca, "datetime", Ahead)
    ca.read(tmp_path, "test").issue("m1", ["127.0.0.1"], 300)
    (warning,) = settled(certificates)
    assert warning.startswith("the new tls_cert is not valid before 20")
    assert certificates.peers is working
    two_days_pass(monkeypatch)
    assert settled(certificates) == ()
    assert certificates.peers is not working


def test_a_valid_certificate_ends_the_wait_for_another(company: Company) -> None:
    certificates = started(company)
    working = certificates.clients
    company.issue(age_days=-1)
    assert settled(certificates)
    company.issue()
    assert settled(certificates) == ()
    assert certificates.clients is not working


def test_a_node_starts_before_the_first_date_and_warns(company: Company, monkeypatch) -> None:
    company.issue(age_days=-1)
    certificates = started(company)
    (warning,) = settled(certificates)
    assert warning.startswith("client_tls_cert is not valid before 20")
    two_days_pass(monkeypatch)
    assert settled(certificates) == ()


def test_an_expired_cross_signed_root_is_only_logged(company: Company, caplog) -> None:
    company.issue(age_days=1)
    company.append_cross_signed_root(days=-10)
    expiry = started(company).expiry
    assert expiry.warnings == ()
    assert round((expiry.certificate_s - time.time()) / DAY_S) == 90
    assert "ends in an expired issuer" in caplog.text


@pytest.mark.parametrize(("age_days", "path_length"), [(1, 1), (30, None)])
def test_an_expired_issuer_that_clients_may_need_is_named(company, age_days, path_length) -> None:
    company.issue(age_days=age_days)
    company.append_cross_signed_root(days=-10, path_length=path_length)
    (warning,) = started(company).expiry.warnings
    assert warning.startswith("client_tls_cert has an issuer that HAS EXPIRED")


@pytest.mark.usefixtures("company")
@pytest.mark.parametrize(("path_length", "warnings"), [(0, 1), (None, 0)])
def test_an_outdated_direct_issuer_is_named_unless_it_can_be_a_root(
    tmp_path, path_length, warnings
):
    expired = Company(tmp_path / "other", intermediate_days=-40, path_length=path_length)
    assert len(started(expired).expiry.warnings) == warnings


def test_an_expired_self_signed_root_is_named(company: Company) -> None:
    company.append_root(days=-40)
    (warning,) = started(company).expiry.warnings
    assert warning.startswith("client_tls_cert has an issuer that HAS EXPIRED")


@pytest.mark.parametrize(("days", "warnings"), [(900, 0), (-40, 1)])
def test_an_issuer_may_have_extensions_that_only_openssl_reads(company, days, warnings) -> None:
    company.append_cross_signed_root(days, is_lax=True)
    assert len(started(company).expiry.warnings) == warnings


def test_a_certificate_may_have_extensions_that_only_openssl_reads(company, caplog) -> None:
    certificates = started(company)
    before = certificates.clients
    company.issue(is_lax=True)
    assert settled(certificates) == ()
    assert certificates.clients is not before
    assert "lacks" not in caplog.text
    assert not is_certified(str(company.cert), HOST)
