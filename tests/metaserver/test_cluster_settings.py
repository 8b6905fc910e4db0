"""All that follows from the declaration of a setting of the whole cluster."""

import pytest

from eraft.errors import ProtocolError
from eraft.metaserver import operations
from eraft.metaserver.cluster_settings import ALL_CLASSES, CLUSTER_SETTINGS, Redeliver
from eraft.metaserver.setting_values import shown
from eraft.metaserver.users import Accounts
from eraft.shardkv.notifications import CLASSES
from eraft.types import PROTOCOL


@pytest.mark.parametrize("name", CLUSTER_SETTINGS)
def test_a_default_survives_config_set_and_the_log(name: bytes) -> None:
    setting = CLUSTER_SETTINGS[name]
    change = operations.set_setting(name, setting.read(shown(setting.default).encode()))
    assert operations.decode(operations.encode("id", change)).operation == change
    accounts = Accounts()
    assert change.change(accounts) is accounts


@pytest.mark.parametrize("name", CLUSTER_SETTINGS)
def test_a_default_is_hidden_from_nodes_that_lack_the_setting(name: bytes) -> None:
    setting = CLUSTER_SETTINGS[name]
    assert setting.protocol <= PROTOCOL
    assert setting.attribute not in Accounts().to_dict()


def test_settings_are_stored_behind_the_users_in_the_order_of_their_declarations() -> None:
    accounts = Accounts(lease_reads=True, redeliver=Redeliver.ALL, notifications="Kl")
    stored = accounts.to_json()
    assert stored.endswith(b'}},"notifications":"Kl","redeliver":"all","lease_reads":true}')
    assert Accounts.from_json(stored) == accounts
    assert Accounts.from_json(stored).redeliver is Redeliver.ALL


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ('"setredeliver","pops":"some"', "pops: must be of blocking, all, never, not 'some'"),
        ('"setleasereads","enabled":"yes"', "enabled: must be true or false, not 'yes'"),
        ('"setnotifications","flags":1', "flags: must be a string of bytes, not 1"),
    ],
)
def test_a_logged_value_of_another_type_is_refused(fields: str, error: str) -> None:
    with pytest.raises(ProtocolError, match=error):
        operations.decode(f'{{"request_id":"id","op":{fields}}}'.encode())


def test_all_classes_of_notifications_can_be_chosen() -> None:
    flags = "".join(CLASSES)
    found = CLUSTER_SETTINGS[b"notify-keyspace-events"].read(flags[::-1].encode())
    assert found.decode().replace("A", ALL_CLASSES) == flags
