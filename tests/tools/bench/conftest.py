"""Credentials that no earlier command of this process has set."""

import pytest

from eraft.tools.cluster_client import credentials


@pytest.fixture(autouse=True)
def login(monkeypatch) -> credentials.Credentials:
    monkeypatch.setattr(credentials, "mine", credentials.Credentials())
    return credentials.mine
