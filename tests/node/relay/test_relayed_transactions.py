"""A transaction that arrives whole takes the fast path, with the effects of the slow one."""

import pytest

from eraft import limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.limits import RELAY_COUNTED_MESSAGES
from eraft.node.admission.batch_admission import Admission
from eraft.node.relay import relay_frames
from eraft.shardkv import transactions
from eraft.shardkv.errors import TWO_DATABASES
from tests.node.relay.fronts import FRONT, OK, answer, intercept, release, replies, shard_of
from tests.sim.conversation import encoded

pytestmark = pytest.mark.slow

QUEUED = b"+QUEUED\r\n"


def whole(*commands):
    return b"".join(encoded(*it.encode().split()) for it in commands)


def test_both_paths_relay_the_same_command(world):
    client, relayed = world.connect(FRONT), []
    answer(world, client, "SELECT 12")
    commands = "multi", "mset a 1 b 2", "GET b", "EXPIRE a 5", "exec"
    for pieces in ([whole(*commands)], commands):
        sent = intercept(world, FRONT, frames.RELAY)
        for piece in pieces:
            client.send(piece)
            world.settle()
        assert (not client.received) == (len(pieces) == 1)
        relayed.append(relay_frames.decode_request(sent[0][1])[2])
        release(world, FRONT)
        assert answer(world, client) == OK + 3 * QUEUED + b"*3\r\n" + OK + replies(b"2", 1)
    assert relayed[0] == relayed[1]


@pytest.mark.ci
def test_its_replies_come_first_if_the_batch_is_cut_behind_it(ask):
    value = bytes(8 * limits.MIB)
    ask(encoded(b"SET", b"large", value))
    received = ask(whole("MULTI", "INCR n", "EXEC", *["GET large"] * 3))
    assert received.replace(replies(value), b"v") == OK + QUEUED + replies([1]) + b"vvv"


def test_it_waits_for_the_reads_before_it(ask):
    ask("HSET h f 1")
    received = ask(whole("HGETALL h", "MULTI", "HSET h f 2", "EXEC"))
    assert received == replies([b"f", b"1"]) + OK + QUEUED + replies([0])


def test_it_depends_on_a_watch_in_the_same_pipeline(ask):
    received = ask(whole("WATCH n", "INCR n", "MULTI", "INCR n", "EXEC", "GET n"))
    assert received == OK + replies(1) + OK + QUEUED + b"*-1\r\n" + replies(b"1")


INCR = whole("MULTI", "INCR n", "EXEC")
ABORTED = OK + QUEUED + b"*-1\r\n"


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("count", [1, 9, 17])
def test_only_the_next_one_depends_on_an_earlier_watch(world, ask, exists, count):
    keys = [f"k{number}" for number in range(count)]
    other = world.connect(FRONT)
    if exists:
        ask(*(f"SET {key} 1" for key in keys))
    assert ask(f"WATCH {' '.join(keys)}") == OK
    assert ask(INCR) == OK + QUEUED + replies([1])
    ask(f"WATCH {' '.join(keys)}")
    answer(world, other, f"SET {keys[-1]} 2", f"DEL {keys[-1]}")
    assert ask(INCR + INCR) == ABORTED + OK + QUEUED + replies([2])
    assert ask("MULTI", "INCR n", "EXEC") == OK + QUEUED + replies([3])


def test_a_later_command_does_not_bring_back_its_watched_keys(ask):
    ask("SET n 0")
    ask("WATCH n")
    assert ask(INCR + whole("PING") + INCR).endswith(replies([2]))


def test_it_depends_on_a_second_watch_that_is_not_answered_yet(ask):
    ask("MSET a 1 b 1")
    ask("WATCH a")
    assert ask(whole("WATCH b", "INCR b") + INCR).endswith(ABORTED)


def test_it_does_not_depend_on_keys_that_are_no_longer_watched(ask):
    ask("SET a 1")
    ask("WATCH a")
    assert ask(whole("INCR a", "UNWATCH") + INCR).endswith(replies([1]))


def test_it_cannot_depend_on_a_key_of_another_database(ask):
    ask("SET a 1")
    ask("WATCH a")
    ask("SELECT 1")
    assert ask(INCR) == OK + QUEUED + b"-%b\r\n" % TWO_DATABASES


def test_its_keys_are_authorized_without_the_tag(ask):
    ask("ACL SETUSER app on >secret ~own* +@all", "AUTH app secret")
    assert ask(whole("MULTI", "INCR own", "EXEC")) == OK + QUEUED + replies([1])
    assert b"EXECABORT" in ask(whole("MULTI", "INCR own", "INCR other", "EXEC"))


@pytest.mark.parametrize("before", [0, 1])
def test_python_goes_on_where_compiled_code_stops_within_it(ask, before):
    ask("SET n 0", "SET text x")
    transaction = "MULTI", "INCR n", "INCR text", "INCR n", "EXEC"
    received = ask(whole(*["INCR n"] * before, *transaction, *transaction, "INCR n"))
    counted = [int(line[1:]) for line in received.split() if line.startswith(b":")]
    assert counted == list(range(1, before + 6))
    assert received.count(b"*3\r\n") == received.count(b"-ERR") == 2


@pytest.mark.parametrize(
    ("command", "is_estimated"),
    [
        (b"EXPIRE {db0}small 5", False),
        (b"EXPIRE {db0}large 5", True),
        (b"PFADD {db0}small x", False),
        (b"PFADD {db0}large x", True),
    ],
)
def test_the_leader_estimates_only_copies_that_may_be_large(world, ask, command, is_estimated):
    ask("SET small x", encoded(b"SET", b"large", bytes(2 * limits.CACHED_ROW_BYTES)))
    alone = encoded(*command.split())
    for commands in (alone, encoded(transactions.EXEC, b"{db0}", b"", alone)):
        assert bool(Admission(shard_of(world), b"{db0}", commands).cost_bytes) == is_estimated


def admit(world, line):
    parts = b"".join(encoded(*it.split()) for it in line.replace(b"#", b"{db0}").split(b";"))
    return Admission(shard_of(world), b"{db0}", encoded(transactions.EXEC, b"{db0}", b"", parts))


@pytest.mark.parametrize(
    ("line", "needs_write_set"),
    [
        (b"GET #k; SET #k v", True),
        (b"SET #k v; GET #k; INCR #n", True),
        (b"SET #k v; HINCRBYFLOAT #h f 1; INCR #n", False),
        (b"HINCRBYFLOAT #h f 1; SET #k v; LPOP #l", True),
        (b"INCR #n; SET #k v GET", True),
        (b"INCR #n; LREM #l 0 a", True),
    ],
)
def test_one_unbounded_command_among_bounded_ones_needs_a_write_set(world, line, needs_write_set):
    assert admit(world, line).needs_write_set == needs_write_set


@pytest.mark.parametrize("first", [b"GET #k", b"SET #k v", b"HINCRBYFLOAT #h f 1"])
@pytest.mark.parametrize("wrong", [b"SET {db1}k v", b"GET {db1}k", b"GET", b"NONE #k"])
def test_each_of_its_commands_is_checked(world, first, wrong):
    with pytest.raises(ProtocolError):
        admit(world, b"%b; INCR #n; %b; INCR #n" % (first, wrong))


@pytest.mark.parametrize("before", ["INCR n", "INCRBYFLOAT n 1"])
def test_a_pop_in_it_names_its_key_without_the_tag(ask, before):
    ask("RPUSH jobs a b c")
    received = ask("MULTI", before, "BRPOP none jobs 1", "BLPOP jobs 0", "EXEC")
    assert received.endswith(replies([b"jobs", b"c"], [b"jobs", b"a"]))


@pytest.mark.parametrize("count", [RELAY_COUNTED_MESSAGES, RELAY_COUNTED_MESSAGES + 1])
def test_a_few_messages_need_no_write_set(world, count):
    sent = intercept(world, FRONT, frames.RELAY)
    world.connect(FRONT).ask("MULTI", "SET k v", *["PUBLISH news m"] * count, "EXEC")
    admission = Admission(shard_of(world), b"{db0}", relay_frames.decode_request(sent[0][1])[2])
    assert admission.needs_write_set == (count > RELAY_COUNTED_MESSAGES)


@pytest.mark.parametrize("other", ["PING", "SET k v", "APPEND k v", "INCRBYFLOAT n 1"])
def test_its_message_counts_the_receivers_at_exec(world, other):
    subscriber = world.connect(FRONT)
    client = world.connect(FRONT)
    client.ask("MULTI", other, "PUBLISH news m")
    assert b"subscribe" in subscriber.ask("SUBSCRIBE news")
    assert answer(world, client, "EXEC").endswith(replies(1))
    assert subscriber.received == replies([b"subscribe", b"news", 1], [b"message", b"news", b"m"])


def test_its_token_does_not_depend_on_the_receivers(world, ask):
    request = "MULTI", "ERAFT.ONCE n token", "INCR n", "PUBLISH news m", "EXEC"
    first, subscriber = ask(*request), world.connect(FRONT)
    assert b"subscribe" in subscriber.ask("SUBSCRIBE news")
    assert first.endswith(replies(1, 0))
    assert ask(*request) == first
    assert b"message" not in subscriber.received


def test_it_publishes_to_a_shard_channel(world, ask):
    subscriber = world.connect(FRONT)
    subscriber.ask("SSUBSCRIBE news")
    assert ask("MULTI", "SPUBLISH news m", "EXEC").endswith(replies([1]))
    assert subscriber.received.endswith(replies([b"smessage", b"news", b"m"]))


def test_it_publishes_nothing_if_a_watched_key_has_changed(world, ask):
    subscriber = world.connect(FRONT)
    subscriber.ask("SUBSCRIBE news")
    ask("SET k old", "WATCH k", "SET k new")
    assert ask("MULTI", "PUBLISH news m", "EXEC").endswith(b"*-1\r\n")
    assert subscriber.received == replies([b"subscribe", b"news", 1])


def test_it_has_both_a_message_and_a_script(ask):
    assert ask("MULTI", "PUBLISH news m", "EVAL 'return 7' 0", "EXEC").endswith(replies([0, 7]))
