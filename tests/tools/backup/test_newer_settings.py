"""A backup with a setting that its new cluster lacks is refused before any key is loaded."""

from types import SimpleNamespace

import pytest

from eraft.metaserver.users import Accounts
from eraft.tools.backup.restoring import check_settings
from eraft.tools.failures import CommandFailed


def cluster(protocol):
    return SimpleNamespace(ask=lambda *_: {"protocol": protocol})


@pytest.mark.parametrize(
    "setting",
    [{"leader_zones": "east/west"}, {"max_returns": 3}, {"database_sizes": "1=16777216:allkeys"}],
)
def test_a_setting_waits_for_the_end_of_the_upgrade(setting):
    with pytest.raises(CommandFailed, match="run `eraft upgrade finish`"):
        check_settings(cluster(6), Accounts(**setting))
    check_settings(cluster(7), Accounts(**setting))


def test_a_value_that_the_last_release_knows_is_accepted():
    check_settings(cluster(6), Accounts(leader_zones="east,west"))
