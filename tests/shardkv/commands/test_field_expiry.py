"""Fields of hashes as time passes. `test_collections.py` compares the replies with Redis."""

import pytest

from eraft import limits
from eraft._shared import pending_replies
from eraft.shardkv.shard_state_machine import ClockBehind
from eraft.storage import rows as layout
from tests.shardkv.group import Group
from tests.shardkv.mover import Mover
from tests.shardkv.types.trees import check_trees, make_tiny


@pytest.fixture(params=["real", "tiny"])
def group(request, monkeypatch) -> Group:
    """A hash with the field `stays`, and ten that expire in 100 ms."""
    if request.param == "tiny":
        make_tiny(monkeypatch)
    group = Group()
    group.configure()
    group.execute("HSET", "h", "stays", 1)
    group.execute("HSETEX", "h", "PX", 100, "FIELDS", 10, *(it for n in range(10) for it in (n, 7)))
    return group


def pass_time(group: Group, time_ms: int = 200) -> None:
    group.wall_ms += time_ms
    group.expire_due()
    group.sweep()
    check_trees(group.dump())


def kinds(group: Group) -> set[int]:
    return {key[0] for key in group.dump()} & {layout.DATA, layout.EXPIRY}


def test_expired_fields_are_hidden_before_they_are_removed(group):
    group.wall_ms += 99
    assert group.execute("HLEN", "h") == 11
    group.wall_ms += 1
    assert group.execute("HLEN", "h") == 1
    assert group.execute("HKEYS", "h") == group.execute("HRANDFIELD", "h", 5) == [b"stays"]
    assert group.execute("HSCAN", "h", 0, "COUNT", 99)[1] == [b"stays", b"1"]
    assert group.execute("HMGET", "h", 0, "stays") == [None, b"1"]
    assert group.execute("HPERSIST", "h", "FIELDS", 1, 0) == [-2]
    assert (group.execute("HDEL", "h", 1), group.execute("HSETNX", "h", 2, "new")) == (0, 1)
    assert group.execute("HINCRBY", "h", 3, 1) == 1
    assert group.execute("HTTL", "h", "FIELDS", 2, 2, 3) == [-1, -1]


def test_a_read_waits_until_the_clock_of_the_log_has_passed_a_field(group):
    machine, counts = group.state_machine, pending_replies.Counts()
    with pytest.raises(ClockBehind):
        machine.read([b"HLEN", b"h"], machine.clock_ms, machine.clock_ms + 100, counts)


def test_hset_ends_the_expiry_of_a_field_and_hincrby_keeps_it(group):
    group.execute("HSET", "h", 0, "new")
    group.execute("HINCRBY", "h", 1, 1)
    pass_time(group)
    assert sorted(group.execute("HKEYS", "h")) == [b"0", b"stays"]


def test_the_key_goes_with_its_last_field(group):
    group.execute("HPEXPIRE", "h", 5000, "FIELDS", 1, "stays")
    pass_time(group)
    assert group.execute("HPTTL", "h", "FIELDS", 1, "stays") == [4800]
    pass_time(group, 5000)
    assert not kinds(group)


@pytest.mark.parametrize("command", ["RENAME h {h}2", "COPY h {h}2", "PEXPIRE h 99000", "DUMP h"])
def test_fields_expire_wherever_their_hash_goes(group, command):
    group.execute("HDEL", "h", "stays")
    reply = group.execute(*command.split())
    if command == "DUMP h":
        assert group.execute("RESTORE", "{h}2", 0, reply) == b"OK"
    pass_time(group)
    assert layout.DATA not in kinds(group)


def test_fields_expire_in_the_group_to_which_they_have_moved(group):
    group.execute("HDEL", "h", "stays")
    target = Group(own=None)
    target.configure()
    move = Mover(2, 0, 16383, group, target)
    for step in (move.begin, move.copy, move.freeze, move.copy, move.activate):
        step()
    assert target.execute("HLEN", "h") == 10
    pass_time(target)
    assert not kinds(target)


def test_a_key_that_replaces_the_hash_does_not_expire(group):
    group.execute("DEL", "h")
    group.execute("HSET", "h", 0, "new")
    pass_time(group)
    assert group.execute("HGET", "h", 0) == b"new"
    assert kinds(group) == {layout.DATA}


def test_an_entry_removes_only_some_fields(group, monkeypatch):
    monkeypatch.setattr(limits, "EXPIRED_FIELDS", 4)
    group.wall_ms += 200
    assert group.expire_due() == 3
