"""Large, long and malformed batches."""

import pytest

from eraft import limits
from eraft._impl import frames, reply_codec
from eraft.errors import ProtocolError
from eraft.node.admission.batch_admission import Admission
from eraft.node.admission.batch_checks import Checker
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import READS, WRITES, Answer
from eraft.shardkv import batches
from eraft.shardkv.command_table.specs import Kind
from tests.node.relay.fronts import (
    FRONT,
    OK,
    answer,
    deliver,
    intercept,
    leader_of,
    replies,
    shard_of,
)
from tests.sim.conversation import encoded

VALUE = bytes(limits.MIB)
GET, INCR = encoded(b"GET", b"k"), encoded(b"INCR", b"n")
FOREIGN = encoded(b"SET", b"{db1}k", b"v")


@pytest.mark.ci
@pytest.mark.parametrize("first", [b"", INCR])
def test_replies_beyond_one_frame_come_in_several_lists(ask, first):
    ask(encoded(b"SET", b"k", VALUE))
    assert ask(first + 40 * GET) == replies(*[1] * bool(first), *[VALUE] * 40)


@pytest.mark.slow
def test_a_pipeline_beyond_one_batch_keeps_its_order(ask):
    slow = encoded(b"INCRBYFLOAT", b"n", b"1")
    got = ask(5000 * INCR + 700 * slow + INCR)
    assert got == replies(*range(1, 5001), *[b"%d" % it for it in range(5001, 5701)], 5701)


@pytest.mark.ci
def test_a_client_that_does_not_read_gets_no_more_and_delays_nobody(world, ask):
    ask(encoded(b"SET", b"k", VALUE))
    stalled = world.connect(FRONT)
    stalled.on_data = lambda: setattr(stalled.client, "output_full", True)
    stalled.send(30 * encoded(b"GETRANGE", b"k", b"0", b"-1"))
    world.tick(100)
    assert len(stalled.received) <= 2 * limits.REPLY_PIECE_BYTES + limits.MIB
    assert ask("STRLEN k") == replies(len(VALUE))
    stalled.on_data, stalled.client.output_full = None, False
    assert answer(world, stalled) == replies(*[VALUE] * 30)


@pytest.mark.slow
def test_a_long_read_delays_only_its_own_connection(world, ask, monkeypatch):
    members = [b"%d" % it for it in range(3000)]
    ask(encoded(b"RPUSH", b"l", *members))
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 256 * limits.KIB)
    long, short, order = world.connect(FRONT), world.connect(FRONT), []
    long.on_data, short.on_data = lambda: order.append("long"), lambda: order.append("short")
    long.send("SORT_RO l", "LLEN l", "DEL l")
    short.send("GET k")
    assert answer(world, long) == replies(members, 3000, 1)
    assert order[0] == "short"


@pytest.mark.ci
def test_a_long_script_runs_once_between_other_commands(ask):
    script = "for i = 1, 3000 do redis.call('INCRBYFLOAT', 'n', 1) end"
    assert ask("INCR n", f'EVAL "{script}" 0', "INCR n") == replies(1, None, 3002)


def test_no_large_write_is_logged_behind_replies_that_will_stop_its_batch(world, ask):
    ask(encoded(b"SET", b"k", bytes(limits.BATCH_REPLY_BYTES)))
    read, write = encoded(b"GET", b"{db0}k"), encoded(b"SET", b"{db0}j", bytes(100_000))
    assert Admission(shard_of(world), b"{db0}", write + read + read + write).count == 3


def test_a_flush_begins_its_batch(world):
    flush, write = encoded(b"FLUSHDB", b"FLUSHDB", b"u", b"", b""), encoded(b"DEL", b"{db0}k")
    assert Admission(shard_of(world), b"{db0}", flush + write + flush).count == 2


def test_only_the_replies_that_do_not_fit_are_lost(monkeypatch):
    monkeypatch.setattr(limits, "RELAY_REPLIES_BYTES", 1000)
    kept = batches.encode_replies([1, bytes(900), bytes(500)])
    assert reply_codec.decode(kept) == [1, batches.REPLY_LOST, bytes(500)]


@pytest.mark.slow
def test_malformed_and_foreign_writes_are_not_logged(world, ask):
    good = encoded(b"SET", b"{db0}k", b"v")
    bad = [
        FOREIGN,
        good[:-1],
        encoded(b"set", b"{db0}k", b"v"),
        encoded(b"SET", b"{db0}k"),
        encoded(b"SET", b"x{db0}", b"v"),
        encoded(b"MSET", b"{db0}k", b"v", b"k", b"v"),
        encoded(b"FLUSHALL"),
        encoded(b"WATCH", b"{db0}k"),
        encoded(b"EVAL", b"return 1", b"0"),
        encoded(b"_OWN", b"1", b"0", b"9"),
        encoded(b"_AS", b"default"),
        encoded(b"_AS", b"default", b"", b"-1", good),
        encoded(b"_AS", b"default", b"", b"9" * 20, good),
        encoded(b"_EXEC", b"{db0}", b"", FOREIGN),
        encoded(b"_EXEC", b"{db0}", b"junk", good),
        encoded(b"_EXEC", b"{db0}", encoded(b"1", b"{db1}k", b"1"), good),
        encoded(b"_EXEC", b"{db1}", b"", good),
        encoded(b"_EXEC", b"{db0}", b"", good, b""),
        encoded(b"_EXEC", b"{db0}", b"", encoded(b"_PUBLISH", b"{db1}", b"c", b"m", b"0")),
        encoded(b"_EXEC", b"{db0}", b"", encoded(b"_PUBLISH", b"{db0}", b"c", b"m", b"x")),
        encoded(b"BRPOP", b"{db0}k", b"{db1}k", b"0"),
        encoded(b"BLMOVE", b"{db0}k", b"{db1}k", b"LEFT", b"LEFT", b"0"),
        encoded(b"_ONCE", b"{db0}", b"t", b"1", b"junk", good),
    ]
    before = shard_of(world).entries.last_index
    for number, commands in enumerate(bad, 1):
        body = relay_frames.encode_request((WRITES, 0, 1, number, 1), 0, good + commands, [])
        with pytest.raises(ProtocolError):
            deliver(world, FRONT, frames.RELAY, leader_of(world), body)
    assert shard_of(world).entries.last_index == before
    assert ask("SET k v") == OK


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "commands"),
    [
        (WRITES, encoded(b"_AS", b"default", b"", FOREIGN)),
        (READS, encoded(b"GET", b"{db1}k")),
        (READS, encoded(b"SET", b"{db0}k", b"v")),
        (READS, encoded(b"_LOOK", encoded(b"GET", b"{db0}k"))),
    ],
)
def test_commands_that_are_checked_as_they_run_are_refused(world, kind, commands):
    leader, digest = leader_of(world), shard_of(world).rows.digest
    answers = intercept(world, leader, frames.RELAYED)
    body = relay_frames.encode_request((kind, 0, 1, 1, 1), 0, commands, [])
    deliver(world, FRONT, frames.RELAY, leader, body)
    assert [relay_frames.decode_answer(it)[1] for _, it in answers] == [Answer.REFUSED]
    assert shard_of(world).rows.digest == digest


@pytest.mark.slow
@pytest.mark.parametrize("kind", [frames.RELAY, frames.RELAYED, frames.WAITS, frames.TICKETS])
def test_a_malformed_frame_ends_the_connection(world, kind):
    wait = encoded(b"SLEEP", b"1", b"16", b"0", b"x")
    for body in (b"\0", b"\0\x10" + bytes(60), b"\0\0" + 60 * b"\xff", wait):
        with pytest.raises(ProtocolError):
            deliver(world, 1, kind, FRONT, body)


@pytest.mark.slow
def test_an_answer_with_too_many_replies_answers_nobody(world):
    client, sent = world.connect(FRONT), intercept(world, FRONT, frames.RELAY)
    client.ask("INCR n")
    attempt = relay_frames.decode_request(sent[0][1])[0]
    body = relay_frames.encode_answer(attempt, Answer.DONE, replies([1, 2]))
    with pytest.raises(ProtocolError):
        deliver(world, sent[0][0], frames.RELAYED, FRONT, body)
    assert not client.received


@pytest.mark.slow
def test_no_key_of_a_wait_that_has_ended_counts_for_the_limit(ask, monkeypatch):
    monkeypatch.setattr(limits, "WAITED_KEYS", 2)
    for _ in range(2):
        assert ask("BLPOP a b 0.2") == b"*-1\r\n"


def test_a_message_does_not_pass_for_a_read():
    message = [b"_PUBLISH", b"{db0}", b"news", b"m", b"0"]
    for args in (message, [b"_EXEC_RO", b"{db0}", b"", encoded(*message)]):
        with pytest.raises(ProtocolError):
            Checker(b"{db0}", (Kind.READ,)).check(args)
