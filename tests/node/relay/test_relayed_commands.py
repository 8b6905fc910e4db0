"""Relayed commands keep their database, their order and the permissions of their user."""

import pytest

from eraft import databases, limits
from eraft._impl import frames
from eraft.node.relay import relay_frames
from eraft.shardkv import batches
from tests.node.relay.fronts import (
    FRONT,
    OK,
    answer,
    deliver,
    intercept,
    release,
    replies,
    shard_of,
)
from tests.shardkv.group import Group
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

LAST = databases.DATABASES - 1


def test_flushall_reaches_the_last_database(ask):
    assert ask(f"SELECT {LAST}", "SET k v", "FLUSHALL", "GET k") == 3 * OK + replies(None)


def test_a_write_behind_flushall_waits_for_all_databases(world, ask):
    intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask(f"SELECT {LAST}", "SET lost 1")
    release(world, FRONT)
    client = world.connect(FRONT)
    assert not client.ask("FLUSHALL", "SET flushed 1")
    assert ask("EXISTS flushed") == replies(0)
    assert answer(world, client) == 2 * OK


def test_a_leader_gets_a_script_that_is_named_in_upper_case(world, ask):
    sha1 = ask('SCRIPT LOAD "return 7"').split()[1].decode()
    world.tick(1)
    shard_of(world).host.service.context.scripts.clear()
    assert ask(f"EVALSHA {sha1.upper()} 0") == replies(7)


def test_a_blocked_user_that_has_lost_the_key_pops_nothing(world, ask):
    ask("ACL SETUSER app on >secret ~jobs +@all")
    waiter = world.connect(FRONT)
    assert waiter.ask("AUTH app secret", "BLPOP jobs 0") == OK
    ask("ACL SETUSER app resetkeys", "RPUSH jobs a")
    assert answer(world, waiter).startswith(OK + b"-NOPERM")
    assert ask("LLEN jobs") == replies(1)


def test_a_blocking_pop_is_executed_in_its_database(ask):
    assert ask(f"SELECT {LAST}", "RPUSH l a", "BLPOP l 0") == OK + replies(1, [b"l", b"a"])


def test_a_repeated_blocking_pop_follows_select(ask):
    ask("RPUSH l a a", f"SELECT {LAST}", "RPUSH l b")
    got = [ask(it) for it in ("BLPOP l 0", "SELECT 0", "BLPOP l 0")]
    assert got == [replies([b"l", b"b"]), OK, replies([b"l", b"a"])]


def test_a_request_with_a_token_gets_the_tag_also_as_an_array(ask):
    request = encoded(b"ERAFT.ONCE", b"n", b"token", b"INCR", b"n")
    assert ask(request, request, "GET n") == replies(1, 1, b"1")


def test_each_command_of_a_transaction_counts_for_the_size_of_a_batch(world):
    maximum, size = limits.RELAY_BATCH_BYTES // limits.RELAY_COMMAND_BYTES, 100
    transaction = encoded(b"MULTI") + size * encoded(b"INCR", b"n") + encoded(b"EXEC")
    sent = intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask(transaction * (maximum // size + 2))
    assert size < relay_frames.decode_request(sent[0][1])[2].count(b"INCR") <= maximum + size


def test_a_late_batch_does_not_get_the_replies_of_a_later_one():
    group, tag = Group(), databases.TAGS[0]
    commands = encoded(b"INCR", tag + b"n")
    sent = [[batches.BATCH, tag, batches.ID.pack(1, 1, it), b"", commands] for it in (2, 1, 2)]
    assert group.entry(*sent) == [replies([1]), batches.LATE, replies([1])]


def test_a_blocking_read_does_not_wait_for_a_client_that_has_hung_up(world):
    reader = world.connect(FRONT)
    reader.send("XREAD BLOCK 0 STREAMS s 0")
    with world.acting(FRONT):
        reader.client.on_input_ended()
    world.settle()
    assert reader.closed
    assert not shard_of(world).rows.awaited


def test_a_blocking_read_gets_an_entry_from_between_its_two_tickets(world, ask):
    sent, reader = intercept(world, FRONT, frames.TICKETS), world.connect(FRONT)
    assert reader.ask("XREAD BLOCK 0 STREAMS s $") == b""
    deliver(world, FRONT, frames.TICKETS, *sent[0])
    ask("XADD s 1 f v")
    deliver(world, FRONT, frames.TICKETS, *sent[1])
    assert reader.received == replies([[b"s", [[b"1-0", [b"f", b"v"]]]]])
