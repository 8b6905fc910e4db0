"""Long arguments of a scan, whose cost must not be paid for each key of a slice."""

import cProfile

import pytest

from tests.shardkv.group import Group


@pytest.mark.parametrize(
    ("option", "method"), [(("MATCH", "*" * 100), "find"), (("TYPE", "STRING"), "lower")]
)
def test_an_argument_is_not_read_for_each_key(group: Group, option, method: str) -> None:
    group.entry(*([b"SET", b"%d" % n, b"v"] for n in range(50)))
    with cProfile.Profile() as profile:
        assert len(group.execute("SCAN", 0, "COUNT", 50, *option)[1]) == 50
    assert sum(it.callcount for it in profile.getstats() if repr(method) in str(it.code)) < 50
