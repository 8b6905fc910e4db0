"""Large values, large replies and abandoned work, in both modes and at any node."""

import itertools
import re
from dataclasses import dataclass, replace
from functools import partial

import pytest

from eraft import limits
from eraft._impl import frames, resp
from eraft.node.relay import relay_frames
from eraft.scripting import pace
from eraft.shardkv.reply_encoder import NO_ROOM
from tests.node.relay.fronts import FRONT, OK, answer, intercept, move, release, replies, standalone
from tests.sim import world as simulated
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow


MEMBERS = [b"%04d" % it for it in range(2000)]
ENDLESS = encoded(b"EVAL", b"redis.call('set', KEYS[1], 'new') while true do end", b"1", b"{k}")
KILLED = b"Script killed by user with SCRIPT KILL; nothing was executed\r\n"
RELAYED = pytest.mark.parametrize("cluster", ["relayed"], indirect=True)


@dataclass
class Cluster:
    world: World
    node_id: int
    """The node that clients connect to."""

    def connect(self) -> Conversation:
        return self.world.connect(self.node_id)

    def ask(self, *commands: str | bytes) -> bytes:
        return answer(self.world, self.connect(), *commands)

    @property
    def shard(self):
        return self.world.nodes[self.world.leader(1)].replicas[1]

    def held_bytes(self) -> list[int]:
        return [node.service.memory.held_bytes for node in self.world.nodes.values()]

    def fill(self) -> None:
        pairs = [word for it in MEMBERS for word in (it, it)]
        self.ask(encoded(b"RPUSH", b"{k}l", *MEMBERS), encoded(b"ZADD", b"{k}z", *pairs))


def cluster_of(way: str) -> Cluster:
    mode = "cluster" if way == "cluster" else "standalone"
    world = opened(conditions=Conditions(turn_us=(2000, 2000)), mode=mode)
    world.tick(4)
    leader = world.leader(1)
    return Cluster(world, world.others(leader)[0] if way == "relayed" else leader)


@pytest.fixture(params=["cluster", "standalone", "relayed"])
def cluster(request) -> Cluster:
    return cluster_of(request.param)


@pytest.fixture
def small_pieces(monkeypatch):
    """A read of all MEMBERS is long, and its reply is above the fixed limit."""
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 512 * limits.KIB)
    monkeypatch.setattr(limits, "REPLY_SIZE_BYTES", 10_000)
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 10_000)
    monkeypatch.setattr(limits, "ENCODED_AT_ONCE_BYTES", 4000)
    monkeypatch.setattr(limits, "REPLY_SLICE_BYTES", 1500)


@pytest.fixture
def short_slices(monkeypatch):
    monkeypatch.setattr(limits, "SCRIPT_INSTRUCTIONS", 1000)
    monkeypatch.setattr(limits, "LONG_SLICE_S", 2e-9)


# Values


@pytest.mark.system
def test_a_transaction_stores_and_publishes_the_largest_value(cluster):
    value = bytes(limits.LARGEST_VALUE_BYTES)
    store, publish = encoded(b"SETEX", b"{k}", b"60", value), encoded(b"PUBLISH", b"c", value)
    assert cluster.ask("MULTI", store, publish, "EXEC").endswith(replies([resp.OK, 0]))
    assert cluster.ask("STRLEN {k}") == replies(len(value))


def test_a_larger_value_is_refused_and_its_connection_stays(cluster):
    cluster.world.nodes[cluster.node_id].service.value_size_bytes = 1024
    large = encoded(b"SET", b"{k}", bytes(1025))
    refusal = b"-REFUSED an argument exceeds 1024 bytes (value_size_bytes)\r\n"
    assert cluster.ask("SET {k} 1", large, "GET {k}") == OK + refusal + replies(b"1")
    got = cluster.ask("MULTI", "INCR {k}", large, "EXEC", "GET {k}")
    assert got.startswith(OK + b"+QUEUED\r\n" + refusal + b"-EXECABORT")
    assert got.endswith(replies(b"1"))


@pytest.mark.parametrize("watch", [b"WATCH", b"watch"])
def test_a_discarded_watch_fails_its_transaction(cluster, watch):
    cluster.world.nodes[cluster.node_id].service.value_size_bytes = 1024
    pipeline = encoded(watch, b"{k}", bytes(1025)) + b"MULTI\r\nINCR {k}\r\nEXEC\r\n"
    assert cluster.ask(pipeline).endswith(b"+QUEUED\r\n*-1\r\n")


@pytest.mark.system
def test_a_large_command_behind_a_large_script_gets_an_entry_of_its_own():
    cluster = cluster_of("cluster")
    body = b"local m = ARGV[1]:rep(1024) for i = 1, 30 do redis.call('publish', 'a', m) end"
    script = encoded(b"EVAL", body, b"1", b"{k}", bytes(1024))
    message = encoded(b"SPUBLISH", b"{k}", bytes(15 * limits.MIB))
    sizes, propose = [], cluster.shard.propose
    cluster.shard.propose = lambda data, waiters: sizes.append(len(data)) or propose(data, waiters)
    got = cluster.ask(b"BLPOP {k}none 0.1\r\n" + script + message + b"EXISTS {k}\r\n")
    assert got == replies(resp.NO_ARRAY, None, 0, 0)
    assert [it >> 20 for it in sizes if it > limits.MIB] == [30, 15]


@RELAYED
def test_a_request_has_to_fit_a_frame_with_its_scripts(cluster, monkeypatch):
    sha1 = cluster.ask(encoded(b"SCRIPT", b"LOAD", b"return 1 --" + 900 * b"x")).split()[1]
    monkeypatch.setattr(limits, "ENTRY_COMMAND_BYTES", 2000)
    got = cluster.ask(*(encoded(b"EVALSHA", sha1, b"0", bytes(it)) for it in (900, 1100)))
    assert got.startswith(b":1\r\n-REFUSED the request and its scripts exceed")


@pytest.mark.system
def test_the_largest_row_moves():
    world, half = standalone(), bytes(limits.LARGEST_VALUE_BYTES - 20)
    client = world.connect(FRONT)
    assert answer(world, client, encoded(b"HSET", b"k", half[:-20], half)) == replies(1)
    move(world)
    assert answer(world, client, "HLEN k") == replies(1)


# Backlogs


def test_a_script_logs_only_the_keys_that_it_has_deleted(cluster):
    body = b"""return {redis.call('del', '{k}a', '{k}b', '{k}c', '{k}a'),
        redis.call('unlink', '{k}d'), redis.call('del', unpack(ARGV))}"""
    many = [b"{k}%d" % it for it in range(50)]
    cluster.ask("MSET {k}a 1 {k}c 1 {k}7 1")
    assert cluster.ask(encoded(b"EVAL", body, b"1", b"{k}", *many)) == replies([2, 0, 1])
    entries = cluster.shard.entries
    payload = entries.slice(entries.last_index, entries.last_index, limits.MIB)[0]
    logged = [it for it in b"bcd78" if b"{k}%c\r\n" % it in payload]
    assert bytes(logged) == b"c7"
    assert cluster.ask("EXISTS {k}a {k}c {k}7") == replies(0)


def test_each_write_gives_a_script_more_time(cluster, short_slices, monkeypatch):
    node = cluster.world.nodes[cluster.world.leader(1)]
    node.options = replace(node.options, script_time_s=0.05)
    monkeypatch.setattr(limits, "WRITE_TIME_S", 10)
    ticks = itertools.count()
    monkeypatch.setattr(pace, "thread_time", lambda: next(ticks) / 1000)
    for first, end in ((b"get", b"nothing was executed\r\n"), (b"incr", b":1\r\n")):
        body = b"redis.call('%b', KEYS[1]) for i = 1, 3000 do end return 1" % first
        assert cluster.ask(encoded(b"EVAL", body, b"1", b"{k}")).endswith(end)


# Replies


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_reply_beyond_the_fixed_limit_comes_in_slices(cluster, small_pieces, protocol):
    cluster.fill()
    client, sizes = cluster.connect(), []
    answer(cluster.world, client, f"HELLO {protocol}")
    client.on_data = lambda: sizes.append(len(client.received))
    pipeline = encoded(b"ZRANGE", b"{k}z", b"0", b"-1", b"WITHSCORES")
    pipeline += 2 * encoded(b"LRANGE", b"{k}l", b"0", b"-1") + encoded(b"DEL", b"{k}l")
    scored = resp.Pairs((it, float(it)) for it in MEMBERS)
    expected = resp.encode([scored, MEMBERS, MEMBERS, 1], 0, 4, protocol)
    assert answer(cluster.world, client, pipeline) == expected
    assert max(b - a for a, b in zip([0, *sizes], sizes, strict=False)) <= 3 * 1500
    assert cluster.held_bytes() == [0, 0, 0]


@pytest.mark.ci
def test_transactions_mget_and_keys_have_such_replies(cluster, small_pieces):
    cluster.fill()
    keys = [b"{k}%d" % it + 3000 * b"x" for it in range(4)]
    cluster.ask(*(encoded(b"SET", it, bytes(300_000)) for it in keys))
    got = cluster.ask("MULTI", "LRANGE {k}l 0 -1", "GET {k}l", "LLEN {k}l", "EXEC")
    assert got.partition(b"*3\r\n")[2].startswith(replies(MEMBERS) + b"-WRONGTYPE")
    assert got.endswith(b"\r\n:2000\r\n")
    assert cluster.ask(encoded(b"MGET", *keys * 2)) == replies([bytes(300_000)] * 8)
    assert sorted(cluster.ask("KEYS *x").split()[2::2]) == keys


def test_a_reply_beyond_the_memory_of_clients_is_refused(cluster, small_pieces):
    cluster.fill()
    cluster.world.nodes[cluster.world.leader(1)].service.memory.limit_bytes = 60_000
    got = cluster.ask("ZRANGE {k}z 0 -1 WITHSCORES", "LRANGE {k}l 0 -1")
    assert got == replies(NO_ROOM, MEMBERS)
    assert cluster.held_bytes() == [0, 0, 0]


def test_no_message_comes_within_the_reply_to_a_blocking_read(cluster, small_pieces):
    cluster.ask(*(encoded(b"XADD", b"{k}", b"%d-1" % it, b"f", b"v") for it in range(1, 200)))
    world, reader = cluster.world, cluster.connect()
    answer(world, reader, "HELLO 3", "SUBSCRIBE news")
    expected = answer(world, reader, "XREAD STREAMS {k} 0")
    push = partial(reader.client.replies.push, b">1\r\n:1\r\n")
    reader.on_data = lambda: (setattr(reader, "on_data", None), push())
    reader.send("XREAD BLOCK 0 STREAMS {k} 0")
    world.until(lambda: len(reader.received) > len(expected))
    assert expected in reader.received


def test_a_muted_reply_sends_no_piece(cluster, small_pieces):
    cluster.fill()
    assert cluster.ask("CLIENT REPLY SKIP", "LRANGE {k}l 0 -1", "LLEN {k}l") == replies(2000)


@RELAYED
@pytest.mark.parametrize("fault", ["lost", "doubled", "crash", "gone"])
def test_a_fault_between_two_pieces_leaves_no_trace(cluster, small_pieces, fault):
    cluster.fill()
    world, client, leader = cluster.world, cluster.connect(), cluster.world.leader(1)
    asked = intercept(world, cluster.node_id, frames.NEXT_PIECE)
    client.send("LRANGE {k}l 0 -1")
    world.until(lambda: bool(asked))
    release(world, cluster.node_id)
    assert not client.received
    if fault == "crash":
        world.crash(leader)
    elif fault == "gone":
        client.hang_up()
    for _ in range(2 * (fault in ("doubled", "gone"))):
        with world.acting(leader):
            world.inbounds[leader].take(cluster.node_id, frames.NEXT_PIECE, asked[0][1])
    if fault != "gone":
        assert answer(world, client) == replies(MEMBERS)
    world.until(lambda: not any(cluster.held_bytes()), ticks=10)


@RELAYED
def test_a_leader_keeps_the_pieces_while_a_slow_front_asks(cluster, small_pieces, monkeypatch):
    cluster.fill()
    monkeypatch.setattr("eraft.node.relay_leader.read_batch.RELAY_PIECES_KEPT_S", 0.2)
    cluster.world.conditions.network_us = (20_000, 20_000)  # all pieces take three times as long
    assert cluster.ask("LRANGE {k}l 0 -1") == replies(MEMBERS)


@RELAYED
def test_a_leader_that_lacks_memory_evicts_a_client_and_not_the_pieces(cluster, small_pieces):
    cluster.fill()
    world, leader = cluster.world, cluster.world.leader(1)
    asked = intercept(world, cluster.node_id, frames.NEXT_PIECE)
    cluster.connect().send("LRANGE {k}l 0 -1")
    world.until(lambda: bool(asked))
    client, memory = world.connect(leader), world.nodes[leader].service.memory
    pieces_bytes = memory.limit_bytes = memory.held_bytes
    with world.acting(leader):
        client.client.replies.count_memory(pieces_bytes - 1)
        memory.evict()
    assert client.closed
    assert memory.held_bytes == pieces_bytes


@RELAYED
def test_a_leader_drops_the_pieces_for_a_front_that_has_died(cluster, small_pieces):
    cluster.fill()
    asked = intercept(cluster.world, cluster.node_id, frames.NEXT_PIECE)
    cluster.connect().send("LRANGE {k}l 0 -1")
    cluster.world.until(lambda: bool(asked))
    cluster.world.crash(cluster.node_id)
    assert any(cluster.held_bytes())
    cluster.world.until(lambda: not any(cluster.held_bytes()))


def test_before_the_upgrade_a_front_asks_for_nothing_new(small_pieces, monkeypatch):
    monkeypatch.setattr(simulated, "PROTOCOL", 3)
    cluster = cluster_of("relayed")
    cluster.fill()
    assert cluster.ask("LRANGE {k}l 0 799") == replies(MEMBERS[:800])
    assert cluster.ask("LRANGE {k}l 0 -1").startswith(b"-REFUSED the reply exceeds")
    sent = intercept(cluster.world, cluster.node_id, frames.RELAY)
    for _ in range(2):
        cluster.connect().ask("DBSIZE")
    cluster.world.until(lambda: bool(sent))
    requests = [relay_frames.decode_request(body) for _, body in sent]
    assert {attempt[0] for attempt, *_ in requests} == {relay_frames.LONG_READS}
    assert not any(b"_PIECES" in commands for _, _, commands, *_ in requests)


# Waiting for others


def test_long_reads_hold_up_no_other_connection(cluster, small_pieces, monkeypatch):
    cluster.fill()
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 64 * limits.KIB)
    monkeypatch.setattr(limits, "TREE_WORK_BYTES", 16 * limits.KIB)
    readers = [cluster.connect() for _ in range(limits.LONG_READS + 2)]
    for reader in readers:
        reader.send("SORT_RO {k}l ALPHA")
    cluster.world.tick()
    assert cluster.ask("DBSIZE", "LRANGE {k}l 0 99") == replies(2, MEMBERS[:100])
    assert not any(reader.received for reader in readers)
    expected = replies(MEMBERS)
    cluster.world.until(lambda: all(it.received == expected for it in readers), ticks=2000)


def test_the_long_read_of_a_client_that_has_gone_ends(cluster, small_pieces, monkeypatch):
    cluster.fill()
    monkeypatch.setattr(limits, "READ_WORK_BYTES", 4 * limits.KIB)
    monkeypatch.setattr(limits, "TREE_WORK_BYTES", 4 * limits.KIB)
    world, client = cluster.world, cluster.connect()
    jobs = world.nodes[world.leader(1)].turn.jobs
    client.send("SORT_RO {k}l")
    world.until(lambda: bool(jobs))
    client.hang_up()
    world.until(lambda: not jobs, ticks=10)
    assert not any(cluster.held_bytes())


def begin_endless(cluster: Cluster) -> Conversation:
    client = cluster.connect()
    client.send(ENDLESS)
    cluster.world.until(lambda: cluster.shard.reserved)
    cluster.world.tick()
    return client


def test_the_script_of_a_client_that_has_gone_ends(cluster, short_slices):
    client, other = begin_endless(cluster), cluster.connect()
    other.send("APPEND {k} other")
    client.hang_up()
    cluster.world.until(lambda: other.received == replies(5), ticks=10)


@RELAYED
def test_the_script_of_a_front_that_has_died_ends(cluster, short_slices):
    begin_endless(cluster)
    cluster.world.crash(cluster.node_id)
    cluster.world.until(lambda: not cluster.shard.reserved, ticks=10)


@pytest.mark.parametrize("kill", ["SCRIPT KILL", "FUNCTION KILL"])
def test_a_killed_script_has_no_effect(cluster, short_slices, kill):
    client = begin_endless(cluster)
    assert cluster.ask(kill) == OK
    assert answer(cluster.world, client).endswith(KILLED)
    assert cluster.ask("GET {k}", kill).startswith(b"$-1\r\n-NOTBUSY")


@pytest.mark.parametrize("form", [b"%b", b"MULTI\r\n%bEXEC\r\n"])
@pytest.mark.parametrize("ticks", [0, 1])
def test_script_kill_stops_keyless_scripts_that_wait_for_a_dry_run(short_slices, form, ticks):
    cluster = cluster_of("cluster")
    clients = [cluster.connect() for _ in range(2 * limits.LONG_READS + 1)]
    for client in clients:
        client.send(form % encoded(b"EVAL", b"while true do end", b"0"))
    cluster.world.tick(ticks)
    assert cluster.ask("SCRIPT KILL") == OK
    cluster.world.until(lambda: all(it.received.endswith(KILLED) for it in clients), ticks=10)
    assert b"-NOTBUSY" in answer(cluster.world, clients[-1], "SCRIPT KILL")


@pytest.mark.parametrize("cluster", ["cluster", "standalone"], indirect=True)
@pytest.mark.parametrize("call", [b"FCALL spin 1 k a", b"FCALL spin 0"])
def test_function_stats_shows_the_function_that_runs(cluster, short_slices, call):
    library = b"#!lua name=l\nredis.register_function('Spin', function() while true do end end)"
    cluster.ask(encoded(b"FUNCTION", b"LOAD", library))
    idle, client = cluster.ask("FUNCTION STATS"), cluster.connect()
    client.send(call.decode())
    cluster.world.tick(3)
    fields = b"*6\r\n" + replies(b"name", b"Spin", b"command", call.split(), b"duration_ms")
    assert re.search(re.escape(fields) + rb":\d{3}\r\n", cluster.ask("FUNCTION STATS"))
    cluster.ask("FUNCTION KILL")
    assert answer(cluster.world, client).endswith(KILLED)
    begin_endless(cluster)  # a script is no function
    assert cluster.ask("FUNCTION STATS") == idle


@RELAYED
def test_script_kill_succeeds_though_an_idle_node_answers_last(cluster, short_slices):
    world, client, operator = cluster.world, begin_endless(cluster), cluster.connect()
    (idle,) = world.others(cluster.node_id, world.leader(1))
    world.network.block(idle, cluster.node_id)
    operator.send("SCRIPT KILL")
    world.until(lambda: client.received.endswith(KILLED))
    assert not operator.received
    world.heal()
    assert answer(world, operator) == OK
