"""DBSIZE in a transaction takes its count from the key index."""

from random import Random

import pytest

from eraft.shardkv import scan
from tests.node.relay.fronts import replies

pytestmark = pytest.mark.slow


CHANGES = ("SET {} v", "SET {} v PX 1", "SET {} v EX 99", "DEL {}", "PEXPIREAT {} 1", "SADD s{} m")
DIFFERENCE = "EVAL return(redis.call([[dbsize]])-#redis.call([[keys]],[[*]])) 0"


@pytest.mark.ci
def test_it_agrees_with_a_scan_whatever_the_transaction_has_changed(world, ask):
    random = Random(1)
    ask("SELECT 4", "SET other v", "SELECT 0")
    for round_number in range(30):
        changes = [it.format(random.randrange(8)) for it in random.choices(CHANGES, k=6)]
        if round_number % 7 == 6:
            changes.insert(3, "FLUSHDB")
        assert ask("MULTI", *changes, DIFFERENCE, "EXEC").endswith(replies(0))
        world.tick()


def test_it_scans_nothing(ask, monkeypatch):
    assert ask("MSET a 1 b 2", "DBSIZE").endswith(replies(2))
    monkeypatch.delattr(scan.Space, "keys")
    assert ask("MULTI", "INCR c", "DBSIZE", "EXEC").endswith(replies([1, 3]))
