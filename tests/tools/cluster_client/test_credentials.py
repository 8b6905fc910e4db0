"""The renewal of a running command's login from its files."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from eraft.errors import ConfigError
from eraft.net.tls.tls_files import check_dates
from eraft.tools.certificates import ca
from eraft.tools.cluster_client.credentials import Credentials


@pytest.fixture
def login(tmp_path):
    ca.make(tmp_path, "shop").issue("local", ["127.0.0.1"], 30)
    (tmp_path / "password").touch(0o600)
    (tmp_path / "password").write_text("the first")
    login = Credentials()
    login.read_tls(*(str(tmp_path / it) for it in ("ca.crt", "local.crt", "local.key")))
    login.read(str(tmp_path / "password"))
    login.renew(check_dates)
    return login


def test_a_new_password_is_read(login, tmp_path):
    (tmp_path / "password").write_text("the second")
    login.renew(check_dates)
    assert login.password == b"the second"


def test_a_new_certificate_of_the_same_ca_is_read_once_it_is_whole(login, tmp_path):
    before = login.context
    (tmp_path / "local.key").write_text("")
    for _ in range(2):  # the archiver logs only a fault that lasts
        with pytest.raises(ConfigError, match=r"local\.key"):
            login.renew(check_dates)
    assert login.context is before
    ca.read(tmp_path, "shop").issue("local", ["127.0.0.1"], 30)
    login.renew(check_dates)
    assert login.context is not before


def issue_in(days, directory, monkeypatch):
    """Replace the certificate by one for 30 days, of an issuer whose clock is so far ahead."""

    class Shifted(datetime):
        @classmethod
        def now(cls, tz=UTC):
            return super().now(tz) + timedelta(days)

    monkeypatch.setattr(ca, "datetime", Shifted)
    ca.read(directory, "shop").issue("local", ["127.0.0.1"], 30)


def test_a_new_certificate_waits_for_its_first_date_and_a_password_does_not(
    login, tmp_path, monkeypatch
):
    before = login.context
    issue_in(1, tmp_path, monkeypatch)
    (tmp_path / "password").write_text("the second")
    with pytest.raises(ConfigError, match=r"local\.crt: it is not valid before 20"):
        login.renew(check_dates)
    assert (login.context, login.password) == (before, b"the second")
    later_s = time.time() + 2 * 86400
    monkeypatch.setattr(time, "time", lambda: later_s)
    login.renew(check_dates)
    assert login.context is not before


def test_an_expired_certificate_does_not_replace_a_working_one(login, tmp_path, monkeypatch):
    before = login.context
    issue_in(-40, tmp_path, monkeypatch)
    with pytest.raises(ConfigError, match=r"local\.crt: it has expired"):
        login.renew(check_dates)
    assert login.context is before
