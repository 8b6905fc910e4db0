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


def test_the_first_variable_of_a_file_may_have_a_byte_order_mark(monkeypatch):
    monkeypatch.setenv("\ufeffERAFT_USER", "archiver\r")
    assert environment.text("user") == "archiver"
    assert not [*environment.misspelt(["user"])]
