"""No cache is stale in silence: through lost frames, failovers, moves and limits."""

import pytest

from eraft import databases, limits
from eraft._impl import frames, hashing
from eraft.errors import ProtocolError
from eraft.node.events.tracking import change_frames
from tests.node.events.subscribers import cluster, owner_of
from tests.node.relay.fronts import FRONT, OK, answer, deliver, intercept, leader_of, move, release
from tests.sim.conversation import encoded

EVERYTHING = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
SILENT_TICKS = int(limits.TRACKING_SILENT_S / limits.TICK_S) + 2


def invalidated(*keys: bytes) -> bytes:
    return b">2\r\n$10\r\ninvalidate\r\n" + encoded(*keys)


def caching(world, *commands, mode="", node_id=FRONT):
    client = world.connect(node_id)
    assert OK in answer(world, client, "HELLO 3", f"CLIENT TRACKING ON {mode}", *commands)
    return client


def write(world, *commands, node_id=FRONT):
    return answer(world, world.connect(node_id), *commands)


def table_of(world):
    return world.nodes[FRONT].service.tracking


@pytest.fixture
def world():
    return cluster()


@pytest.mark.slow
def test_a_quiet_cluster_invalidates_nothing(world):
    client = caching(world, "GET k")
    world.tick(3 * SILENT_TICKS)
    assert client.received == b""


def test_an_invalidation_leaves_before_the_reply_to_a_write_at_the_same_node(world):
    client, writer, seen = caching(world, "GET k"), world.connect(FRONT), []
    writer.on_written = lambda: seen.append(
        client.received or b"".join(client.client.replies.output)
    )
    answer(world, writer, "SET k 1")
    assert seen[0] == invalidated(b"k")


@pytest.mark.slow
def test_noloop_goes_on_tracking_a_key_that_is_read_behind_its_own_write(world):
    client = caching(world, "MULTI", "SET k 1", "GET k", "EXEC", mode="NOLOOP")
    write(world, "SET k 2")
    assert client.received == invalidated(b"k")


@pytest.mark.slow
def test_too_many_keys_of_one_command_are_invalidated_behind_its_reply(world, monkeypatch):
    monkeypatch.setattr(limits, "TRACKED_AT_ONCE_BYTES", 500)
    client = caching(world)
    assert answer(world, client, "MGET a b") == b"*2\r\n_\r\n_\r\n" + invalidated(b"a", b"b")
    assert not table_of(world).keys


def test_a_connection_that_sees_stored_keys_cannot_track(world):
    assert b"-ERR" in write(world, "ERAFT.STORED", "CLIENT TRACKING ON")
    assert b"-ERR" in answer(world, caching(world), "ERAFT.STORED")


@pytest.mark.slow
def test_a_read_that_is_held_is_tracked_from_its_execution_on(world):
    client = caching(world, "GET k")
    write(world, "CLIENT PAUSE 60000 ALL")
    client.ask("GET k")
    write(world, "SET k 1", node_id=1)
    write(world, "CLIENT UNPAUSE")
    world.until(lambda: client.received.endswith(b"1\r\n$1\r\nk\r\n$1\r\n1\r\n"))
    write(world, "SET k 2", node_id=1)
    assert client.received.endswith(invalidated(b"k"))


@pytest.mark.slow
def test_a_blocked_read_is_invalidated_behind_its_reply(world):
    client = caching(world)
    client.ask("XREAD BLOCK 0 STREAMS s $")
    write(world, "XADD s 1-1 f v")
    world.until(lambda: b"1-1" in client.received)
    assert client.received.endswith(invalidated(b"s"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    ["SET k 1 PX 300", "HSETEX k PX 300 FIELDS 1 f v", "HSETEX k PX 300 FIELDS 2 f v g w"],
)
def test_expiry_invalidates(world, command):
    write(world, "HSET k other 1" if "g w" in command else "PING", command)
    client = caching(world, "TYPE k")
    world.until(lambda: client.received == invalidated(b"k"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "command"),
    [
        ("SET k 1", "DEL k"),
        ("SET k 1", "RENAME k other"),
        ("RPUSH k a", "BLPOP k 0"),
        ("SETBIT k 999999 1", "SETBIT k 7 1"),
        ("PFADD k a", "PFADD k b"),
    ],
)
def test_each_way_to_change_a_key_invalidates(world, before, command):
    write(world, before)
    client = caching(world, "TYPE k")
    write(world, command)
    assert client.received == invalidated(b"k")


@pytest.mark.slow
def test_a_flush_invalidates_everything(world):
    client = caching(world, "GET k")
    write(world, "FLUSHDB")
    assert client.received == EVERYTHING


@pytest.mark.slow
def test_a_lost_frame_invalidates_everything(world):
    client, leader = caching(world, "GET k"), leader_of(world)
    lost = intercept(world, leader, frames.CHANGES)
    write(world, "SET k 1")
    release(world, leader)
    world.until(lambda: client.received == EVERYTHING, SILENT_TICKS // 2)
    answer(world, client, "GET k")
    deliver(world, leader, frames.CHANGES, *lost[0])
    world.tick(SILENT_TICKS)
    assert client.received == b"", "it is late, not new"


@pytest.mark.slow
def test_a_silent_group_invalidates_everything_again_and_again(world):
    client = caching(world, "GET k")
    intercept(world, leader_of(world), frames.CHANGES)
    for _ in range(2):
        answer(world, client, "GET k")
        world.until(lambda: EVERYTHING in client.received, SILENT_TICKS)


@pytest.mark.slow
def test_a_replica_that_does_not_lead_keeps_no_cache_alive(world):
    gid, leader = world.table.owner(databases.BUCKET_OF[0]), leader_of(world)
    follower = next(it for it in world.others(leader, FRONT) if gid in world.nodes[it].replicas)
    for node_id, count in ((follower, 0), (leader, 1)):
        sent = intercept(world, node_id, frames.CHANGES)
        deliver(world, FRONT, frames.TRACK, node_id, change_frames.encode_track(gid))
        assert len(sent) == count


@pytest.mark.slow
def test_a_change_around_the_death_of_a_leader_invalidates(world):
    client, leader = caching(world, "GET k"), leader_of(world)
    intercept(world, leader, frames.CHANGES)
    write(world, "SET k 1")
    world.crash(leader)
    world.until(lambda: EVERYTHING in client.received)
    world.tick(2 * SILENT_TICKS)
    answer(world, client, "GET k")
    write(world, "SET k 2")
    assert client.received == invalidated(b"k")


@pytest.mark.slow
def test_tracking_goes_on_after_a_move_whose_rows_are_no_changes(world):
    write(world, "SET k 1")
    client = caching(world, mode="BCAST")
    move(world)
    write(world, "SET other 1")
    assert client.received.replace(EVERYTHING, b"") == invalidated(b"other")


@pytest.mark.slow
def test_a_cluster_client_loses_its_cache_when_a_bucket_leaves():
    world = cluster("cluster")
    gid = owner_of(world, b"k")
    node_id = next(it for it in world.ids if {*world.nodes[it].router.groups} == {gid})
    client = caching(world, "READONLY", "GET k", node_id=node_id)
    assert world.meta(1, "MOVE", str(3 - gid), str(hashing.bucket_of(b"k"))).startswith(b"$")
    world.until(lambda: owner_of(world, b"k") != gid)
    assert EVERYTHING in client.received


@pytest.mark.slow
def test_noloop_hides_only_the_own_write_of_an_entry(world):
    client, other = caching(world, mode="BCAST NOLOOP"), world.connect(FRONT)
    write(world, "DEL none")
    other.send("SET before 1")
    client.send("SET own 1", "SETNX before 2")
    world.connect(FRONT).send("SET after 1")
    world.tick(2)
    assert b"own" not in client.received
    assert invalidated(b"before") in client.received
    assert invalidated(b"after") in client.received


def test_noloop_hides_only_the_own_script_of_a_batch(world):
    client = caching(world, "MGET own other", mode="NOLOOP")
    other = caching(world, mode="NOLOOP")
    text = b"return redis.call('INCR', KEYS[1])"
    write(world, encoded(b"EVAL", text, b"1", b"k"))
    with world.acting(FRONT):
        client.client.receive(encoded(b"EVAL", text, b"1", b"own"))
        other.client.receive(encoded(b"EVAL", text, b"1", b"other"))
    world.tick(2)
    assert client.received == b":1\r\n" + invalidated(b"other")


def test_a_repeated_transaction_of_a_client_with_noloop_is_recognized(world):
    for _ in range(2):
        client = caching(world, mode="NOLOOP")
        found = answer(world, client, "MULTI", "ERAFT.ONCE k token", "INCR k", "EXEC")
        assert found.endswith(b"*2\r\n+OK\r\n:1\r\n")


def test_reads_in_the_transaction_that_begins_tracking_are_invalidated(world):
    client = world.connect(FRONT)
    found = answer(world, client, "HELLO 3", "MULTI", "CLIENT TRACKING ON", "GET k", "EXEC")
    assert found.endswith(b"*2\r\n+OK\r\n_\r\n" + invalidated(b"k"))


@pytest.mark.slow
def test_messages_go_to_a_subscriber_of_the_same_node_alone(world):
    listener, stranger, client = world.connect(FRONT), world.connect(1), world.connect(FRONT)
    ids = [answer(world, it, "CLIENT ID")[1:-2].decode() for it in (listener, stranger)]
    listener.ask("SUBSCRIBE __redis__:invalidate")
    assert b"does not exist" in answer(world, client, f"CLIENT TRACKING ON REDIRECT {ids[1]}")
    answer(world, client, "HELLO 3", f"CLIENT TRACKING ON REDIRECT {ids[0]}", "MGET k l")
    write(world, "SET k 1")
    assert listener.received.endswith(b"__redis__:invalidate\r\n" + encoded(b"k"))
    listener.hang_up()
    write(world, "SET l 1")
    assert client.received == b">2\r\n$21\r\ntracking-redir-broken\r\n:%b\r\n" % ids[0].encode()


def test_a_prefix_shows_no_keys_that_the_user_may_not_read(world):
    write(world, "ACL SETUSER u on nopass +@all ~own:* %W~outbox")
    client = caching(world, "AUTH u x", mode="BCAST")
    write(world, "MSET secret 1 own:1 1 outbox 1")
    assert client.received == invalidated(b"own:1")


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["keys", "bytes"])
def test_a_full_table_invalidates_its_oldest_keys(world, monkeypatch, limit):
    if limit == "keys":
        write(world, "CONFIG SET tracking-table-max-keys 2")
    else:
        monkeypatch.setattr(limits, "TRACKED_BYTES", 900)
    client = caching(world, "MGET a b")
    assert answer(world, client, "GET c") == b"_\r\n" + invalidated(b"a")
    assert list(table_of(world).keys) == [b"b", b"c"]


@pytest.mark.slow
def test_too_many_changes_at_once_invalidate_everything(world, monkeypatch):
    monkeypatch.setattr(limits, "CHANGES_FRAME_BYTES", 1)
    monkeypatch.setattr(limits, "TRACKING_CHANGES_BYTES", 50)
    client = caching(world, mode="BCAST")
    write(world, "MSET a 1 b 1", "PING")
    write(world, "MSET a 1 b 1 c 1")
    assert client.received == invalidated(b"a") + invalidated(b"b") + EVERYTHING


def test_prefixes_have_limits(world, monkeypatch):
    monkeypatch.setattr(limits, "TRACKED_PREFIXES", 2)
    client = caching(world, mode="BCAST PREFIX a PREFIX b")
    for prefixes in ("c", "a" * (limits.PREFIX_BYTES + 1)):
        assert b"at most" in write(world, f"CLIENT TRACKING ON BCAST PREFIX {prefixes}")
    answer(world, client, "RESET")
    assert write(world, "CLIENT TRACKING ON BCAST PREFIX c") == OK


@pytest.mark.slow
def test_a_prefix_outlives_another_of_the_same_length(world):
    client, other = (caching(world, mode=f"BCAST PREFIX {it}") for it in "ab")
    assert answer(world, other, "CLIENT TRACKING OFF") == OK
    write(world, "MSET a1 1 b1 1")
    assert client.received.endswith(invalidated(b"a1"))


@pytest.mark.slow
def test_a_client_that_never_reads_is_closed(world):
    write(world, "CONFIG SET client-output-buffer-limit 'pubsub 200kb 0 0'")
    client = caching(world, mode="BCAST")
    client.take = lambda: None
    write(world, *(encoded(b"SET", b"%060000d" % number, b"") for number in range(10)))
    assert "reads too slowly" in client.closed


@pytest.mark.ci
def test_nothing_is_left_when_the_last_client_has_gone(world):
    caching(world, "GET k").hang_up()
    shards = [it for node in world.nodes.values() for it in node.router.groups.values()]
    world.until(lambda: all(it.rows.changed is None for it in shards))
    assert not table_of(world).keys


@pytest.mark.slow
def test_a_client_that_opts_in_keeps_the_fast_path(world):
    client = caching(world, mode="OPTIN")
    client.ask("CLIENT CACHING YES")
    assert not client.client.parser.fast
    answer(world, client, "GET k")
    assert client.client.parser.fast


@pytest.mark.slow
@pytest.mark.parametrize("kind", [frames.TRACK, frames.CHANGES])
@pytest.mark.parametrize("body", [b"\1", bytes(21) + b"*1\r\n", bytes(21) + encoded(b"x")])
def test_a_malformed_frame_is_refused(world, kind, body):
    with pytest.raises(ProtocolError):
        world.nodes[FRONT].relays.channel.handlers[kind](1, body)
