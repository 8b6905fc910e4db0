"""Subscriptions: their counts, their limits, and subscribers that are slow or expensive."""

import pytest

from eraft import limits
from eraft._impl import frames, hashing
from eraft.node.commands.context import Usage
from eraft.shardkv import errors, pubsub
from eraft.types import BUCKETS
from tests.node.events.subscribers import MODES, messages, subscribed
from tests.node.relay.fronts import OK, answer, intercept, release, replies
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

LARGE = encoded(b"PUBLISH", b"news", b"x" * 30_000)


@pytest.fixture
def world() -> World:
    world = opened(mode="standalone")
    world.tick(4)
    return world


def ask(world: World, *commands: str | bytes) -> bytes:
    return answer(world, world.connect(1), *commands)


def never_reading(world: World) -> Conversation:
    client = subscribed(world, 1)
    world.conversations[1].remove(client)
    return client


def test_each_bucket_has_a_key() -> None:
    assert [hashing.bucket_of(pubsub.key_in(it)) for it in range(BUCKETS)] == [*range(BUCKETS)]


@pytest.mark.slow
def test_counts_recover_from_a_lost_frame_a_crash_and_a_restart(world: World) -> None:
    def counts(count: int) -> bool:
        return ask(world, "PUBSUB NUMSUB news") == replies([b"news", count])

    subscribed(world, 2)
    intercept(world, 2, frames.CHANNELS)
    subscribed(world, 2)
    assert counts(1)
    release(world, 2)
    world.until(lambda: counts(2), 25)
    world.crash(1)
    world.start(1)
    world.until(lambda: counts(2))
    world.crash(2)
    world.until(lambda: counts(0), 5)


def test_in_cluster_mode_a_node_counts_its_own_subscribers() -> None:
    world = opened()
    clients = [subscribed(world, it) for it in (1, 2, 3)]
    assert ask(world, "PUBLISH news 1", "PUBSUB NUMSUB news") == replies(1, [b"news", 1])
    assert [messages(it) for it in clients] == [[b"1"]] * 3


def test_channels_beyond_the_limit_of_counts_are_delivered_but_not_counted(
    world, monkeypatch
) -> None:
    monkeypatch.setattr(limits, "SUBSCRIBER_COUNTS_BYTES", 1)
    subscribed(world, 2, "SUBSCRIBE first")
    client = subscribed(world, 2)
    assert ask(world, "PUBLISH first 1", "PUBLISH news 2") == replies(1, 0)
    assert messages(client) == [b"2"]


@pytest.mark.slow
def test_many_names_take_several_turns_and_leave_nothing_behind(world: World) -> None:
    names = [b"channel:%d" % number for number in range(3000)]
    client = world.connect(2)
    confirmed = [[b"subscribe", name, count] for count, name in enumerate(names, 1)]
    assert client.ask(encoded(b"SUBSCRIBE", *names)) == replies(*confirmed)
    assert ask(world, "PUBSUB CHANNELS").startswith(b"*3000\r\n")
    assert client.ask("UNSUBSCRIBE").count(b"unsubscribe") == len(names)
    client.ask(encoded(b"PSUBSCRIBE", *names))
    client.hang_up()
    world.tick()
    assert ask(world, "PUBSUB CHANNELS", "PUBSUB NUMPAT") == replies([], 0)
    assert not world.nodes[2].events.subscriptions.size_bytes


@pytest.mark.parametrize(
    ("limit", "value", "command"),
    [("SUBSCRIPTIONS_BYTES", 1000, "SUBSCRIBE"), ("SUBSCRIBED_PATTERNS", 2, "PSUBSCRIBE")],
)
def test_too_many_subscriptions_are_refused(world, monkeypatch, limit, value, command) -> None:
    monkeypatch.setattr(limits, limit, value)
    client = subscribed(world, 1, f"{command} a b")
    assert client.ask(f"{command} c").startswith(
        b"-REFUSED the subscriptions of this node are limited"
    )
    assert client.ask(f"{command} a").endswith(b":2\r\n")
    assert ask(world, "PUBLISH a 1", "PUBLISH c 1") == replies(1, 0)


def test_long_names_are_refused(world: World) -> None:
    long = b"?" * limits.MIB
    for words in ([b"PSUBSCRIBE", long], [b"PUBSUB", b"CHANNELS", long]):
        assert ask(world, encoded(*words)).startswith(
            b"-REFUSED pattern exceeds maximum allowed size"
        )
    for words in ([b"SUBSCRIBE", long], [b"PUBLISH", long, b"1"], [b"SPUBLISH", long, b"1"]):
        assert ask(world, encoded(*words)).startswith(
            b"-REFUSED channel exceeds maximum allowed size"
        )
    assert b"EXECABORT" in ask(world, "MULTI", encoded(b"PUBLISH", long, b"1"), "EXEC")


@pytest.mark.slow
def test_large_messages_and_scripts_keep_the_order_of_their_pipeline(world: World) -> None:
    client, large = subscribed(world, 2), b"x" * 2 * limits.MIB
    script = "EVAL \"return redis.call('publish', 'news', 2)\" 0"
    commands = "PUBLISH news 1", script, encoded(b"PUBLISH", b"news", large), "Publish news 4"
    assert ask(world, *commands) == replies(1, 1, 1, 1)
    assert messages(client) == [b"1", b"2", large, b"4"]


def test_a_transaction_with_a_token_publishes_once(world: World) -> None:
    client = subscribed(world, 2)
    for _ in range(2):
        assert ask(world, "MULTI", "ERAFT.ONCE k t", "PUBLISH news 1", "EXEC").endswith(b":1\r\n")
    assert messages(client) == [b"1"]


def test_a_transaction_may_count_subscribers_but_not_subscribe(world: World) -> None:
    subscribed(world, 2)
    assert ask(world, "MULTI", "PUBSUB NUMSUB news", "EXEC").endswith(replies([[b"news", 1]]))
    assert b"not allowed in transactions" in ask(world, "MULTI", "SUBSCRIBE news", "EXEC")


def test_a_subscriber_that_never_reads_ends_at_the_hard_limit(world: World) -> None:
    assert ask(world, 'CONFIG SET client-output-buffer-limit "pubsub 100000 0 0"') == OK
    slow, other = never_reading(world), subscribed(world, 1)
    for _ in range(4):
        assert not slow.closed
        assert ask(world, LARGE) == replies(2)
    assert "too slowly" in slow.closed
    assert (len(messages(other)), other.closed) == (4, "")
    assert not world.nodes[1].service.memory.held_bytes


def test_a_subscriber_that_is_never_evicted_ends_without_a_hard_limit_too(world: World) -> None:
    assert ask(world, 'CONFIG SET client-output-buffer-limit "pubsub 0 0 0"') == OK
    world.nodes[1].service.memory.output_limit_bytes = 100_000
    slow = never_reading(world)
    slow.client.replies.spared = True
    for count in range(1, 5):
        assert not slow.closed
        ask(world, LARGE)
        slow.client.replies.take()
        slow.client.count_memory(count * len(LARGE))  # as a socket does that takes nothing
    assert "too slowly" in slow.closed


def test_the_soft_limit_counts_after_its_seconds(world: World) -> None:
    assert ask(world, 'CONFIG SET client-output-buffer-limit "pubsub 0 10000 1"') == OK
    slow, other = never_reading(world), subscribed(world, 1)
    ask(world, LARGE)
    world.tick(15)
    assert not slow.closed
    world.tick(10)
    assert slow.closed
    assert not other.closed


def test_slow_subscribers_end_before_a_publisher_waits_for_memory(world: World) -> None:
    memory = world.nodes[1].service.memory
    memory.limit_bytes = limits.MIB
    slow, other = [never_reading(world) for _ in range(4)], subscribed(world, 1)
    for _ in range(15):
        ask(world, LARGE)
        assert memory.held_bytes < memory.limit_bytes / 2
    assert all("memory is scarce" in it.closed for it in slow)
    assert len(messages(other)) == 15


def test_a_subscriber_does_not_end_for_the_backlog_of_a_spared_one(world: World) -> None:
    memory = world.nodes[1].service.memory
    memory.limit_bytes = limits.MIB
    spared = subscribed(
        world, 1, encoded(b"CLIENT", b"NO-EVICT", b"ON") + encoded(b"SUBSCRIBE", b"news")
    )
    other = subscribed(world, 1, "SUBSCRIBE rare")
    world.conversations[1].clear()
    ask(world, LARGE.replace(b"news", b"rare"))
    while memory.held_bytes <= memory.limit_bytes * limits.SUBSCRIBER_MEMORY_SHARE:
        assert ask(world, LARGE) == replies(1)
    assert ask(world, LARGE) == replies(1)
    assert (spared.closed, other.closed) == ("", "")


def test_refusals_of_long_names_keep_no_memory(world: World) -> None:
    count = len(errors._LIMIT_ERRORS)
    assert b"exceeds maximum" in ask(world, f"PSUBSCRIBE {'*' * (limits.PATTERN_SIZE_BYTES + 1)}")
    assert len(errors._LIMIT_ERRORS) == count


@pytest.mark.slow
def test_the_subscriber_whose_patterns_delay_the_others_ends(world: World, monkeypatch) -> None:
    monkeypatch.setattr(limits, "DELIVERY_LATE_S", -1)  # no time passes in a simulated turn
    monkeypatch.setattr(limits, "WASTED_MATCH_BYTES", limits.DELIVERY_WORK_BYTES)
    costly = subscribed(world, 1, encoded(b"PSUBSCRIBE", *(b"*%d" % it for it in range(500))))
    other = subscribed(world, 1, "PSUBSCRIBE *s *t")
    ask(world, *["PUBLISH news 1"] * 30)
    assert costly.received.startswith(b"-REFUSED its patterns take too long")
    assert (len(messages(other)), other.closed) == (30, "")


@pytest.mark.slow
def test_counting_many_patterns_takes_a_publisher_several_turns(world: World) -> None:
    subscribed(world, 1, encoded(b"PSUBSCRIBE", *(b"*%d" % it for it in range(500))))
    client = world.connect(1)
    client.send(b"PUBLISH news 1\r\n" * 20)
    assert len(client.client.replies) < 10
    assert answer(world, client) == replies(0) * 20


def test_a_subscriber_ends_when_its_user_loses_one_of_its_channels(world: World) -> None:
    assert ask(world, "ACL SETUSER u on nopass +@all &a &b") == OK
    first, second = (subscribed(world, 2, "AUTH u x", f"SUBSCRIBE {it}") for it in "ab")
    assert ask(world, "ACL SETUSER u resetchannels &a") == OK
    world.until(lambda: bool(second.closed))
    assert not first.closed


def test_subscribers_are_listed_and_never_idle(world: World) -> None:
    client = subscribed(world, 1, "SUBSCRIBE a b", "PSUBSCRIBE c")
    listed = ask(world, "CLIENT LIST TYPE pubsub")
    assert b"flags=P db=0 sub=2 psub=1 ssub=0" in listed
    assert listed.count(b"flags=") == 1
    assert b"pubsub_channels:2\r\npubsub_patterns:1\r\n" in ask(world, "INFO stats")
    other = world.connect(1)
    other.ask("CONFIG SET timeout 1")
    world.tick(25)
    with world.acting(1) as node:
        node.service.measure(Usage())
    assert other.closed
    assert not client.closed
    assert ask(world, "CLIENT KILL TYPE pubsub") == replies(1)


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
def test_messages_do_not_wait_for_a_blocking_command(mode: str) -> None:
    world = opened(mode=mode)
    client = subscribed(world, world.leader(1), "HELLO 3", "SUBSCRIBE news")
    client.ask("BLPOP l 0")
    other = world.connect(world.leader(1))
    answer(world, other, "PUBLISH news 1")
    push = b">" + replies([b"message", b"news", b"1"])[1:]
    assert client.received == push
    answer(world, other, "RPUSH l a")
    assert answer(world, client) == push + replies([b"l", b"a"])


@pytest.mark.slow
def test_a_connection_does_not_end_for_patterns_that_it_has_left(world, monkeypatch) -> None:
    former = subscribed(world, 1, encoded(b"PSUBSCRIBE", *(b"*%d" % it for it in range(500))))
    monkeypatch.setattr(limits, "DELIVERY_LATE_S", -1)
    monkeypatch.setattr(limits, "WASTED_MATCH_BYTES", limits.DELIVERY_WORK_BYTES)
    monkeypatch.setattr(limits, "SUBSCRIBED_AT_ONCE", 1)
    assert answer(world, former, "RESET", "PUBLISH news 1").startswith(b"+RESET\r\n:0")
    assert not former.closed


def test_subscriptions_are_authorized_again_only_if_their_user_changes(world, monkeypatch) -> None:
    assert ask(world, "ACL SETUSER u on nopass +@all &a*") == OK
    session, checked = subscribed(world, 1, "AUTH u x", "SUBSCRIBE a").client.session, []
    monkeypatch.setattr(
        session.account.permissions, "authorize_names", lambda *it: checked.append(it)
    )
    assert ask(world, "ACL SETUSER other on") == OK
    assert not checked


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_subscriber_that_is_behind_still_subscribes(world: World, protocol: int) -> None:
    """Celery subscribes to the result of each job that it sends, and reads only afterwards."""
    client = world.connect(1)
    client.send(f"HELLO {protocol}", "SUBSCRIBE a")
    world.until(lambda: b"subscribe" in client.received)
    client.client.output_full = True
    for line in ("UNSUBSCRIBE a", "SUBSCRIBE result"):
        client.send(line)
        world.tick(2)
    assert ask(world, "PUBLISH result done") == replies(1)
    world.until(lambda: b"done" in client.received)


def test_other_commands_of_a_subscriber_wait_until_it_reads(world: World) -> None:
    client = world.connect(1)
    answer(world, client, "HELLO 3", "SUBSCRIBE a")
    client.client.output_full = True
    client.ask("INCR n", "INCR n", "SUBSCRIBE b")
    world.tick(2)
    assert ask(world, "GET n", "PUBLISH b 1") == replies(None, 0)
    client.client.output_full = False
    with world.acting(1):
        client.client.resume()
    world.until(lambda: b":1\r\n:2\r\n>3\r\n$9\r\nsubscribe\r\n$1\r\nb" in client.received)
