"""DUMP, RESTORE and imports with the servers that came after Redis 7.0."""

import pytest

from tests.shardkv.group import Group
from tests.shardkv.types import samples
from tests.shardkv.types.samples import LATER_MS, contents

pytestmark = pytest.mark.slow

NEWER = ("7.4", "8.8", "valkey")
TIMES = (b"HPEXPIRETIME", b"h", b"FIELDS", b"3", b"0", b"1", b"2")


@pytest.fixture
def group() -> Group:
    group = Group()
    group.configure()
    return group


@pytest.mark.parametrize("version", NEWER)
def test_collections_go_to_eraft_and_back(servers, group, version):
    server = servers(version)
    server.execute(b"FLUSHALL")
    for key in samples.fill(server.execute, 200):
        server.execute(b"PERSIST", key)
        assert group.execute(b"RESTORE", key, b"0", server.execute(b"DUMP", key)) == b"OK", key
        expected = contents(group.execute, key)
        payload = group.execute(b"DUMP", key)
        assert server.execute(b"RESTORE", key, b"0", payload, b"REPLACE") == b"OK", key
        group.execute(b"RESTORE", key, b"0", server.execute(b"DUMP", key), b"REPLACE")
        assert contents(group.execute, key) == expected, key


@pytest.mark.parametrize("version", NEWER)
@pytest.mark.parametrize("fields", [3, 1000])
def test_the_expiry_times_of_fields_come_along(servers, group, version, fields):
    server = servers(version)
    server.execute(b"FLUSHALL")
    server.execute(b"HSET", b"h", *(b"%d" % (it // 2) for it in range(2 * fields)))
    for field in (0, 2):
        server.execute(
            b"HPEXPIREAT", b"h", b"%d" % (LATER_MS + field), b"FIELDS", b"1", b"%d" % field
        )
    expected = [LATER_MS, -1, LATER_MS + 2]
    assert group.execute(b"RESTORE", b"h", b"0", server.execute(b"DUMP", b"h")) == b"OK"
    assert (group.execute(*TIMES), group.execute(b"HLEN", b"h")) == (expected, fields)
    reply = server.execute(b"RESTORE", b"h", b"0", group.execute(b"DUMP", b"h"), b"REPLACE")
    assert reply == b"OK" or version == "valkey", "it has another format than Redis for such hashes"
    assert server.execute(*TIMES) == expected


def test_delifeq_is_answered_as_by_valkey(servers, group):
    server = servers("valkey")
    server.execute(b"FLUSHALL")
    lines = "DELIFEQ k a | SET k a | DELIFEQ k b | DELIFEQ k a | GET k | SADD k a | DELIFEQ k a"
    for args in (it.encode().split() for it in lines.split("|")):
        assert group.execute(*args) == server.execute(*args), args
