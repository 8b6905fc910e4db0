"""A restore brings back the settings of the whole cluster."""

from unittest.mock import Mock, call

import pytest

from eraft.metaserver.cluster_settings import Redeliver
from eraft.metaserver.users import Accounts
from eraft.tools.backup import restoring


@pytest.mark.parametrize("pops", [Redeliver.ALL, Redeliver.NEVER])
def test_redeliver_is_restored(pops: Redeliver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restoring, "_change_users", Mock())
    sender, accounts = Mock(), Accounts(redeliver=pops)
    restoring._restore_accounts(accounts, sender, Mock())
    assert sender.call.mock_calls == [call("CONFIG", "SET", "redeliver", pops.value)]


def test_lease_reads_are_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restoring, "_change_users", Mock())
    sender = Mock()
    restoring._restore_accounts(Accounts(lease_reads=True), sender, Mock())
    assert sender.call.mock_calls == [call("CONFIG", "SET", "lease-reads", "yes")]
