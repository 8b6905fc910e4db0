"""The warnings about keys that do not fit the size of their database."""

from eraft.limits import MIB
from eraft.metaserver.database_sizes import Policy, Size
from eraft.tools.backup.size_limits import SizeLimits


def test_the_keys_that_a_database_has_count_beside_the_new_ones(capsys):
    size_limits = SizeLimits({0: Size(16 * MIB, Policy.NOEVICTION)}, used_bytes={0: 12 * MIB})
    size_limits.warn({0: 4 * MIB}, brings_all=False)
    assert not capsys.readouterr().err
    size_limits.warn({0: 8 * MIB}, brings_all=False)
    assert "its keys will need about 20.0 MiB" in capsys.readouterr().err
