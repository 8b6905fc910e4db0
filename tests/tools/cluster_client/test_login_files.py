"""The files of a login, as they change and as people save them."""

import pytest

from eraft.errors import ConfigError
from eraft.net.tls.tls_files import check_dates
from eraft.tools.cluster_client.credentials import Credentials
from eraft.tools.settings import environment


def test_a_missing_password_file_is_named_and_the_old_password_stays(tmp_path):
    login, file = Credentials(), tmp_path / "password"
    file.touch(0o600)
    file.write_text("old")
    login.read(str(file))
    file.unlink()
    with pytest.raises(ConfigError, match="password is missing"):
        login.renew(check_dates)
    assert login.password == b"old"


def test_a_variable_may_have_the_line_end_of_windows(monkeypatch):
    monkeypatch.setenv("ERAFT_USER", "archiver\r")
    assert environment.text("user") == "archiver"


@pytest.mark.parametrize("name", ["ERAFT_PASSWORD_FILE", "ERAFT_DATA_DIR", "ERAFT_CONFIG"])
def test_a_variable_with_a_byte_order_mark_stops_the_command(cli, monkeypatch, name):
    monkeypatch.setenv(f"\ufeff{name}", "/etc/eraft/file")
    result = cli("up")
    assert result.status == 2
    assert f"the variable '\\ufeff{name}' has a byte order mark" in result.err


def test_the_variables_of_other_programs_may_have_any_name(monkeypatch):
    monkeypatch.setenv("\ufeffDATABASE_URL", "text")
    environment.check_names()


def test_a_tls_file_that_is_not_utf_8_is_named(tmp_path):
    file = tmp_path / "ca.crt"
    file.write_text("-----BEGIN CERTIFICATE-----", "utf-16")
    with pytest.raises(ConfigError, match=f"^{file}: line 1 is not UTF-8"):
        Credentials().read_tls(str(file), "", "")
