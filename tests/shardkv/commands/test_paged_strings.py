"""Large strings cost what a command changes. `test_collections.py` compares them with Redis."""

import sys

import pytest

from eraft import limits
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.types import string_pieces
from eraft.storage import rows as layout
from tests.shardkv.group import Group
from tests.shardkv.types.trees import check_trees

LAST_BIT = 2**32 - 1


@pytest.fixture
def group() -> Group:
    group = Group()
    group.configure()
    return group


@pytest.mark.ci
def test_a_bitmap_has_the_size_of_that_of_redis(group):
    assert group.execute("SETBIT", "k", LAST_BIT, 1) == 0
    assert group.execute("STRLEN", "k") == 512 * limits.MIB
    assert (group.execute("BITCOUNT", "k"), group.execute("BITPOS", "k", 1)) == (1, LAST_BIT)
    assert b"out of range" in group.execute("SETBIT", "k", LAST_BIT + 1, 1)
    assert group.execute("APPEND", "k", "x").startswith(b"ERR string exceeds maximum allowed size")
    assert group.execute("GET", "k") == group.execute("GETDEL", "k") == REPLY_TOO_LARGE
    assert group.execute("GETRANGE", "k", -2, -1) == b"\0\1"
    assert sum(map(len, group.dump().values())) < 2000


@pytest.mark.parametrize(
    "command", ["SETBIT k 4000000 0", "BITFIELD k SET u8 #9 1", "SETRANGE k 7 x", "APPEND k x"]
)
def test_a_small_change_writes_a_few_pages(group, command):
    group.execute("SET", "k", b"\xff" * limits.MIB, "EX", 100)
    group.execute("APPEND", "k", "paged from now on")
    group.rows.write()
    group.execute(*command.split())
    assert 0 < group.rows.size_hint < 4 * limits.PAGE_BYTES
    assert group.execute("TTL", "k") == 100


@pytest.mark.parametrize("command", ["SET k v", "DEL k", "GETSET k v", "GETDEL k", "PEXPIRE k 1"])
def test_no_page_outlives_its_string(group, command):
    group.execute("SETRANGE", "k", 0, b"x" * 100_000)
    group.execute(*command.split())
    group.wall_ms += 2000
    group.expire_due()
    group.sweep()
    check_trees(group.dump())
    assert sum(key[0] == layout.PAGE for key in group.dump()) == 1, "the counter"


def test_it_is_a_string_to_all_commands(group):
    group.execute("SETRANGE", "{k}1", 20_000, "x")
    assert group.execute("TYPE", "{k}1") == b"string"
    assert group.execute("SCAN", 0, "TYPE", "string", "COUNT", 99)[1] == [b"{k}1"]
    assert b"not an integer" in group.execute("INCR", "{k}1")
    assert group.execute("RESTORE", "{k}2", 0, group.execute("DUMP", "{k}1")) == b"OK"
    assert group.execute("GET", "{k}2") == group.execute("GET", "{k}1")


def test_a_group_makes_no_pages_before_the_upgrade_is_finished():
    group = Group()
    group.execute("SETBIT", "k", 999_999, 1)
    assert not group.rows.has_pages
    assert b"out of range" in group.execute("SETBIT", "k", LAST_BIT, 1)


def test_a_bit_that_stays_does_not_change_a_watched_key(group):
    group.execute("SETBIT", "k", 7, 1)
    watched = group.execute("WATCH", "k")
    group.execute("SETBIT", "k", 7, 1)
    assert group.execute("WATCH", "k") == watched


def test_a_value_that_no_reply_can_have_is_still_compared(group):
    group.execute("SETBIT", "k", LAST_BIT, 1)
    assert group.execute("PFADD", "k", "a").startswith(b"WRONGTYPE")
    assert group.execute("SET", "k", "new", "IFEQ", "x") is None
    group.execute("SET", "k", "new", "IFNE", "x")
    assert group.execute("GET", "k") == b"new"


def test_bitop_stores_no_zeros(group):
    group.execute("SETBIT", "k", 2**27, 1)
    assert group.execute("BITOP", "OR", "{k}both", "k", "k") == 2**24 + 1
    assert group.execute("BITPOS", "{k}both", 1) == 2**27
    assert sum(map(len, group.dump().values())) < 2000


def test_bitop_appends_the_pieces_of_a_slice_together(group):
    """A call of the tree for each piece would take longer than a copy of the string."""
    group.execute("SETBIT", "k", 8 * 100_000 - 1, 1)
    called = []
    sys.setprofile(lambda frame, *_: called.append(frame.f_code is string_pieces.write.__code__))
    try:
        assert group.execute("BITOP", "NOT", "{k}not", "k") == 100_000
    finally:
        sys.setprofile(None)
    assert 0 < sum(called) < 100_000 // limits.STRING_PIECE_BYTES
    assert group.execute("GET", "{k}not") == b"\xff" * 99_999 + b"\xfe"


def test_a_change_leaves_the_rest_of_the_string(group):
    value = bytes(range(1, 251)) * 100
    group.execute("SET", "k", value)
    assert group.execute("SETRANGE", "k", 999, "xyz") == len(value)
    assert group.execute("GET", "k") == value[:999] + b"xyz" + value[1002:]
