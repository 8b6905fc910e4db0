"""Every node of a standalone cluster serves all keys of 16 databases."""

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.metaserver.table import ConfigTable
from eraft.node.relay.linger import LINGER_S
from tests.node.relay.fronts import FRONT, OK, answer, replies, shard_of
from tests.sim.conversation import encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


QUEUED = b"+QUEUED\r\n"


def test_each_node_serves_any_keys_together(world):
    for node_id in world.ids:
        got = answer(world, world.connect(node_id), "MSET a 1 {b}c 2", "INCR n", "MGET a {b}c")
        assert got == OK + replies(node_id, [b"1", b"2"])


def test_databases_have_their_own_keys(ask):
    assert ask("SET k 0", "SELECT 15", "GET k", "SET k 15", "SET l 1", "DBSIZE") == (
        2 * OK + replies(None) + 2 * OK + replies(2)
    )
    refusal = b"-ERR DB index is out of range: choose a database from 0 to 15\r\n"
    assert ask("SELECT 16", "GET k") == refusal + replies(b"15")
    assert ask("FLUSHDB", "DBSIZE", "RESET", "KEYS k*", "SCAN 0", "RANDOMKEY") == (
        OK + b":0\r\n+RESET\r\n" + replies([b"k"], [b"0", [b"k"]], b"k")
    )
    assert ask("SELECT 3", "FLUSHALL", "SELECT 0", "GET k") == 3 * OK + replies(None)


def test_a_value_that_equals_a_key_gets_no_tag(ask):
    assert ask("RPUSH 1 1 1", "LMPOP 1 1 LEFT COUNT 1") == replies(2, [b"1", [b"1"]])


def test_the_tag_counts_for_the_size_of_a_key(ask):
    key = b"k" * (limits.KEY_SIZE_BYTES - len("{db0}"))
    assert ask(encoded(b"SET", key, b"v")) == OK
    assert ask(encoded(b"SET", key + b"k", b"v")).startswith(b"-REFUSED key exceeds")


def test_a_mixed_pipeline_takes_one_entry(world, ask):
    before = shard_of(world).entries.last_index
    got = ask((encoded(b"GET", b"n") + encoded(b"INCR", b"n")) * 2)
    assert got == replies(None, 1, b"1", 2)
    assert shard_of(world).entries.last_index == before + 1


def test_reads_that_cannot_ride_keep_their_order(ask):
    got = ask("RPUSH l a", "LRANGE l 0 -1", "RPUSH l b", "KEYS *", "DEL l", "TYPE l")
    assert got == replies(1, [b"a"], 2, [b"l"], 1) + b"+none\r\n"


def test_clients_of_both_protocols_share_a_batch(world, ask):
    modern = world.connect(FRONT)
    answer(world, modern, "HELLO 3", "ZADD z 1 a 2 b")
    modern.send("ZPOPMIN z 1")
    assert ask("ZPOPMIN z 1") == replies([b"b", b"2"])
    assert answer(world, modern) == b"*1\r\n*2\r\n$1\r\na\r\n,1\r\n"


def test_a_key_is_not_read_once_it_is_due(world, ask):
    ask("SET k v PX 120")
    world.tick(3)
    assert ask("GET k", "PTTL k") == replies(None, -2)


def test_a_transaction_has_any_keys_and_may_flush(ask):
    ask("SET old 1")
    got = ask("MULTI", "FLUSHDB", "EXISTS old", "SET a 1", "RENAME a b", "KEYS *", "EXEC", "DBSIZE")
    assert got == OK + 5 * QUEUED + replies([resp.OK, 0, resp.OK, resp.OK, [b"b"]], 1)
    assert ask("MULTI", "GET a", "GET b", "EXEC").endswith(replies([None, b"1"]))


def test_watch_sees_the_writes_of_other_nodes(world, ask):
    other = world.connect(1)
    for changes in (["SET w 1", "DEL w"], ["SET w 1", "FLUSHDB"], ["SET w 1"], ["SET w 1"]):
        ask("WATCH w x")
        answer(world, other, *changes)
        assert ask("MULTI", "INCR n", "EXEC").endswith(b"*-1\r\n")
    assert ask("WATCH w x", "MULTI", "INCR n", "EXEC").endswith(replies([1]))
    assert b"two databases" in ask("WATCH w", "SELECT 1", "MULTI", "INCR n", "EXEC")


def test_a_script_sees_the_names_of_its_client(ask):
    script = b"redis.call('RPUSH', 'made', KEYS[1], KEYS[2]) return redis.call('BLPOP', 'made', 0)"
    got = ask("SELECT 2", encoded(b"EVAL", script, b"2", b"a", b"b"), "LPOP made")
    assert got == OK + replies([b"made", b"a"], b"b")


def test_a_script_that_only_reads_is_not_logged(world, ask):
    ask("SET k v")
    before = shard_of(world).entries.last_index
    assert ask("EVAL \"return redis.call('GET', 'k')\" 0") == replies(b"v")
    assert shard_of(world).entries.last_index == before


def test_a_leader_gets_the_script_that_it_lacks(world, ask):
    sha1 = ask("SCRIPT LOAD \"return redis.call('INCR', 'n')\"").split()[1].decode()
    for count, commands in enumerate(
        ([f"EVALSHA {sha1} 0"], ["MULTI", f"EVALSHA {sha1} 0", "EXEC"])
    ):
        world.tick(1)
        shard_of(world).host.service.context.scripts.clear()
        assert ask(*commands).endswith(replies(count + 1))


def test_an_aborted_script_leaves_nothing_for_the_commands_behind_it(ask):
    script = "redis.call('INCR', 'n') redis.call('BITFIELD', 'k', 'SET', 'u8', 2^32 - 1, 1)"
    first, error, last = ask("INCR n", f'EVAL "{script}" 0', "INCR n").splitlines()
    assert (first, last) == (b":1", b":2")
    assert error.endswith(b"nothing was executed")


def test_key_patterns_of_users_see_the_names_of_the_client(ask):
    ask("ACL SETUSER u on >p ~own* +@all", "AUTH u p")
    assert ask("INCR own", "EVAL \"return redis.call('INCR', 'own')\" 0") == replies(1, 2)
    assert ask("INCR other").startswith(b"-NOPERM")
    assert b"can't access" in ask("EVAL \"return redis.call('INCR', 'other')\" 0")


def test_a_token_counts_at_every_node(world):
    for node_id in (1, FRONT):
        got = answer(
            world,
            world.connect(node_id),
            *2 * ["ERAFT.ONCE a t1 INCR n"],
            *2 * ["ERAFT.ONCE b t2 EVAL \"return redis.call('INCR', 'n')\" 0"],
            *("MULTI", "ERAFT.ONCE c t3", "INCR n", "EXEC"),
        )
        assert got == replies(1, 1, 2, 2) + OK + 2 * QUEUED + replies([resp.OK, 3])


def test_blocked_clients_of_all_nodes_are_served_in_their_order(world, ask):
    waiters = [world.connect(node_id) for node_id in (FRONT, 1, 3, 2)]
    for waiter in waiters:
        waiter.send("BRPOP a b 0")
        world.tick(1)
    for number, waiter in enumerate(waiters):
        ask(f"LPUSH b {number}")
        assert answer(world, waiter) == replies([b"b", b"%d" % number])
    assert not shard_of(world).rows.awaited


def test_a_blocked_read_gets_only_new_entries(world, ask):
    ask("XADD s 1-1 f v")
    reader = world.connect(1)
    reader.ask("XREAD BLOCK 0 STREAMS s $")
    ask("XADD s 2-1 f v")
    assert answer(world, reader) == replies([[b"s", [[b"2-1", [b"f", b"v"]]]]])


def test_tools_see_the_stored_keys(world, ask):
    ask("SET k v")
    assert ask("ERAFT.STORED", "GET {db0}k").startswith(OK + b"-MOVED")
    tool = world.connect(shard_of(world).host.node_id)
    assert answer(world, tool, "ERAFT.STORED", "GET {db0}k") == OK + replies(b"v")


def test_reads_of_all_shapes_share_a_batch(ask):
    large = bytes(limits.LARGE_READ_BYTES)
    ask("MSET a 1 b 22", "HSET h f v", encoded(b"SET", b"large", large))
    lines = "GET a|GET large|GET b|MGET a b|MGET h|EXISTS a b|EXISTS h|HGET h f|STRLEN b|HKEYS h"
    got = ask(*lines.split("|"), *40 * ["TTL a"])
    assert got == replies(
        b"1", large, b"22", [b"1", b"22"], [None], 2, 1, b"v", 2, [b"f"], *40 * [-1]
    )


def test_a_node_that_does_not_know_the_mode_takes_nothing_for_database_0():
    world = World(1, 1)
    world.until(lambda: bool(world.nodes[1].authenticator.accounts))
    client = world.connect(1)
    assert client.ask("MGET a b").startswith(b"-CLUSTERDOWN")
    assert client.ask("SELECT 1").startswith(b"-LOADING")
    assert client.closed


def without_its_table():
    """Return a world whose node is as after a crash before the table's flush, and the table."""
    world = opened(nodes=1, mode="standalone")
    node = world.nodes[1]
    table, node.table = node.table, ConfigTable()
    node.router.set_table(node.table)
    return world, table


def test_a_leader_that_does_not_know_the_mode_yet_holds_commands_on_keys():
    world, table = without_its_table()
    expected = {
        "SET k v": OK,
        "GET absent": replies(None),
        "EVAL return(1) 1 k": replies(1),
        "DBSIZE": b":",
        "ERAFT.ONCE once t SET once v": OK,
    }
    clients = {line: world.connect(1) for line in expected}
    assert not any(client.ask(line) for line, client in clients.items())
    world.nodes[1].catalog._on_table(table)
    world.until(lambda: all(client.received for client in clients.values()))
    assert all(clients[line].received.startswith(reply) for line, reply in expected.items())
    assert answer(world, world.connect(1), "MGET k once") == replies([b"v", b"v"])


def test_a_command_that_has_waited_for_the_mode_in_vain_ends_its_transaction():
    world, _ = without_its_table()
    client = world.connect(1)
    client.send("MULTI", "SET k v", "EXEC")
    world.until(lambda: b"EXECABORT" in client.received)
    assert client.received.startswith(OK + b"-CLUSTERDOWN")


@pytest.mark.parametrize(("count", "lingers"), [(5, False), (20, True)])
def test_a_batch_lingers_only_for_many_clients(world, count, lingers):
    clients = [world.connect(FRONT) for _ in range(count)]
    for client in clients:
        client.send("INCR n")
    world.settle()
    assert all(client.received for client in clients)
    assert bool(clients[0].ask("INCR n")) != lingers
    world.run_for(round(2e6 * LINGER_S))
    assert clients[0].received.endswith(replies(count + 1))
