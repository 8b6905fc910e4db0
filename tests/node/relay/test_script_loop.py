"""The scripts of a batch share their objects, and still nothing of each other's runs."""

import pytest

from eraft import limits
from eraft.node.shards.script_calls import ScriptCalls
from eraft.scripting import Script
from tests.node.relay.fronts import FRONT, OK, answer, replies, shard_of, standalone
from tests.sim.conversation import encoded

SET = b"return redis.call('SET', KEYS[#KEYS], ARGV[1])"
SHA1 = Script.sha1_of(SET).decode()


@pytest.fixture
def world():
    world = standalone()
    answer(world, world.connect(FRONT), encoded(b"EVAL", SET, b"1", b"k", b"0"))
    return world


def in_one_batch(world, *sent):
    """Let clients send a command each, so that they share an entry; return their replies."""
    entries = shard_of(world).entries
    before = entries.last_index
    with world.acting(FRONT):
        for client, command in sent:
            client.client.receive(encoded(*command.encode().split()))
    found = [answer(world, client) for client, _ in sent]
    assert entries.last_index == before + 1
    return found


def test_each_call_has_its_own_keys_and_arguments(world):
    calls = f"EVALSHA {SHA1} 1 a 1", f"EVALSHA {SHA1} 2 a b 2", f"EVALSHA {SHA1} 1 c 3"
    assert in_one_batch(world, *((world.connect(FRONT), it) for it in calls)) == [OK] * 3
    assert answer(world, world.connect(FRONT), "MGET a b c") == replies([b"1", b"2", b"3"])


def test_the_same_script_may_be_read_only_in_one_call(world):
    calls = f"EVALSHA {SHA1} 1 a 1", f"EVALSHA_RO {SHA1} 1 a 2", f"EVALSHA {SHA1} 1 b 3", "INCR b"
    first, refused, *rest = in_one_batch(world, *((world.connect(FRONT), it) for it in calls))
    assert (first, *rest) == (OK, OK, replies(4))
    assert b"not allowed from read-only scripts" in refused


def test_each_call_has_the_permissions_of_its_own_user(world):
    first, limited, last = (world.connect(FRONT) for _ in range(3))
    answer(world, first, "ACL SETUSER limited on nopass ~* +@all -set")
    world.until(lambda: answer(world, limited, "AUTH limited any") == OK)
    world.tick(10)
    calls = [(it, f"EVALSHA {SHA1} 1 k{n} v") for n, it in enumerate((first, limited, last))]
    found = in_one_batch(world, *calls)
    assert (found[0], found[2]) == (OK, OK)
    assert b"can't run this command" in found[1]


def test_each_call_runs_its_own_script(world):
    first, second = world.connect(FRONT), world.connect(FRONT)
    get = b"return redis.call('GET', KEYS[1])"
    answer(world, second, encoded(b"EVAL", get, b"1", b"k"))
    calls = (
        (first, f"EVALSHA {SHA1} 1 k 1"),
        (second, f"EVALSHA {Script.sha1_of(get).decode()} 1 k"),
    )
    assert in_one_batch(world, *calls) == [OK, replies(b"1")]


@pytest.mark.parametrize("count", ["-1", "01", "2", "x", "100"])
def test_a_wrong_number_of_keys_is_an_error(world, count):
    assert answer(world, world.connect(FRONT), f"EVALSHA {SHA1} {count} k").startswith(b"-ERR")


def test_each_call_has_the_whole_time_limit():
    calls = ScriptCalls(None, 0, lambda bucket: 0)
    calls.left_s = 0
    calls.begin(0)
    assert calls.left_s == limits.TRANSACTION_SCRIPTS_S
