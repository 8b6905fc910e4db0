"""Requests with a token take effect once, on every replica alike."""

import random
from collections.abc import Sequence
from typing import Any

import pytest

from eraft import limits
from eraft._impl import hashing, reply_codec, resp
from eraft.errors import ProtocolError
from eraft.shardkv import idempotency
from eraft.shardkv.row_checks import check_row
from eraft.shardkv.shard_state_machine import NotOwned, ShardStateMachine
from eraft.storage import rows as layout
from tests.hot.parsing import command
from tests.shardkv.group import START_MS, WHOLE_SPACE, Group
from tests.shardkv.idempotent_requests import once
from tests.shardkv.random_commands import on_key
from tests.shardkv.replicated import Replicated

PERIOD_MS = limits.TOKEN_MS


def exec_of(key: bytes, *commands: Sequence[bytes], watched: bytes = b"") -> list[bytes]:
    return [b"_EXEC", key, watched, b"".join(command(*args) for args in commands)]


def token_rows(group: Group) -> list[bytes]:
    return [key for key in group.dump() if key[0] in layout.TOKENS]


def test_a_repeated_request_gets_the_first_reply_and_changes_nothing(group: Group) -> None:
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    digest = group.rows.digest
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    assert group.rows.digest == digest
    assert group.entry(once(b"b", b"INCR", b"n"), once(b"b", b"INCR", b"n")) == [2, 2]
    assert group.execute("GET", "n") == b"2"


def test_a_token_for_another_request_is_refused(group: Group) -> None:
    group.entry(once(b"a", b"INCR", b"n", digest=1))
    assert group.entry(once(b"a", b"INCR", b"n", digest=2)) == [idempotency.REUSED]
    assert group.execute("GET", "n") == b"1"


def test_tokens_of_other_buckets_are_other_tokens(group: Group) -> None:
    assert group.entry(once(b"a", b"INCR", b"n"), once(b"a", b"INCR", b"m")) == [1, 1]


@pytest.mark.parametrize(
    ("request_", "reply"),
    [
        ((b"SET", b"k", b"v"), resp.OK),
        ((b"GET", b"k"), b"old"),
        ((b"GET", b"{k}none"), None),
        ((b"GETDEL", b"k"), b"old"),
        ((b"INCR", b"k"), resp.ReplyError(b"ERR value is not an integer or out of range")),
        ((b"MGET", b"k", b"{k}none"), [b"old", None]),
        (
            exec_of(b"k", (b"DEL", b"k"), (b"GET", b"k"), (b"PING",)),
            [1, None, resp.Simple(b"PONG")],
        ),
        (exec_of(b"k", (b"DEL", b"k"), watched=command(b"1", b"k", b"9")), resp.NO_ARRAY),
    ],
)
def test_each_kind_of_reply_is_kept(group: Group, request_: Sequence[bytes], reply: Any) -> None:
    group.execute("SET", "k", "old")
    found = group.entry(once(b"a", *request_))
    assert resp.encode(found, 0, 1, 2) == resp.encode([reply], 0, 1, 2)
    group.execute("SET", "k", "new")
    again = group.entry(once(b"a", *request_))
    for protocol in (2, 3):
        assert resp.encode(again, 0, 1, protocol) == resp.encode(found, 0, 1, protocol)
    assert group.execute("GET", "k") == b"new"


def test_the_reply_of_a_script_comes_with_its_writes(group: Group) -> None:
    reply = reply_codec.encode([b"done", 5])
    request = once(b"a", *exec_of(b"k", (b"SET", b"k", b"v")), reply=reply)
    assert group.entry(request) == [[b"done", 5]]
    group.execute("DEL", "k")
    assert group.entry(request) == [[b"done", 5]]
    assert group.execute("GET", "k") is None


def test_a_request_on_a_bucket_that_is_not_served_is_routed_again() -> None:
    group = Group(own=[b"_OWN", b"1", b"0", b"0"])
    request = once(b"a", b"INCR", b"n")
    rejected = NotOwned(hashing.bucket_of(b"n"), request)
    assert group.entry(request) == [rejected]
    assert group.state_machine.not_owned == rejected
    assert token_rows(group) == []


def test_a_token_is_known_for_two_minutes(group: Group) -> None:
    """Wherever in a period it is used; with another token every seventh of a period."""
    group.wall_ms = START_MS // PERIOD_MS * PERIOD_MS
    for number in range(30):
        for earlier in range(max(number - 6, 0), number + 1):
            assert group.entry(once(b"%d" % earlier, b"INCR", b"n")) == [earlier + 1]
        group.wall_ms += PERIOD_MS // 7


def test_a_token_is_unknown_after_two_minutes(group: Group) -> None:
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    group.wall_ms += PERIOD_MS - 1
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    group.wall_ms += 1
    assert group.entry(once(b"a", b"INCR", b"n")) == [2]


def test_expired_tokens_make_room_for_others(group: Group) -> None:
    maximum = 0
    for number in range(100):
        group.wall_ms += PERIOD_MS // 10
        group.entry(once(b"%d" % number, b"INCR", b"n"))
        maximum = max(maximum, len(token_rows(group)))
    assert 10 <= maximum <= 20


def test_all_expired_tokens_make_room_after_a_long_pause(group: Group) -> None:
    for number in range(2):
        group.entry(once(b"old%d" % number, b"INCR", b"n"))
        group.wall_ms += PERIOD_MS
    group.wall_ms += 2 * PERIOD_MS
    group.entry(once(b"new", b"INCR", b"n"))
    assert len(token_rows(group)) == 1


def test_the_last_tokens_go_too_once_they_have_expired(group: Group) -> None:
    machine = group.state_machine
    assert not machine.tokens.outlived(group.wall_ms)
    group.entry(once(b"a", b"INCR", b"n"))
    group.entry([idempotency.FORGET])
    assert token_rows(group)
    group.wall_ms += PERIOD_MS
    group.entry([idempotency.FORGET])
    assert group.entry(once(b"a", b"INCR", b"n")) == [2]
    group.wall_ms += 2 * PERIOD_MS
    assert machine.tokens.outlived(group.wall_ms)
    group.entry([idempotency.FORGET])
    assert token_rows(group) == []
    assert not machine.tokens.outlived(group.wall_ms + 9 * PERIOD_MS)
    assert not ShardStateMachine(group.rows).tokens.outlived(group.wall_ms + 9 * PERIOD_MS)
    assert group.entry(once(b"a", b"INCR", b"n")) == [3]


def test_no_tokens_are_forgotten_as_long_as_one_counts(group: Group) -> None:
    """It may expire in the middle of the period that its row belongs to."""
    group.wall_ms = START_MS // PERIOD_MS * PERIOD_MS + PERIOD_MS // 2
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    group.wall_ms += PERIOD_MS - 1
    assert group.entry([idempotency.FORGET], once(b"a", b"INCR", b"n")) == [resp.OK, 1]


def test_flushall_keeps_tokens(group: Group) -> None:
    group.entry(once(b"a", b"INCR", b"n"))
    group.execute("FLUSHALL")
    assert group.entry(once(b"a", b"INCR", b"n")) == [1]
    assert group.execute("GET", "n") is None


def test_tokens_are_known_after_a_restart_and_to_a_new_replica() -> None:
    group = Replicated(WHOLE_SPACE)
    group.now_ms = START_MS
    group.entry(once(b"a", b"INCR", b"n"))
    group.now_ms += PERIOD_MS // 2
    group.entry(once(b"b", b"INCR", b"n"))
    first, second = group.replicas
    first.rows.write()
    first.store.flush()
    second.install(first)
    for number, replica in enumerate(group.replicas):
        replica.crash(1)
        group.leader = number
        assert group.entry(once(b"a", b"INCR", b"n"), once(b"b", b"INCR", b"n")) == [1, 2]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_replicas_stay_equal(seed: int) -> None:
    """Whether or not a replica answers, restarts or applies an entry in parts."""
    rng = random.Random(seed)
    group = Replicated(WHOLE_SPACE)
    group.now_ms = START_MS
    leader, follower = group.replicas
    follower.catch_up(1)
    for number in range(300):
        group.now_ms += rng.choice((0, 1, PERIOD_MS // 50, PERIOD_MS // 3))
        commands = [
            once(b"%d" % rng.randrange(number + 1), *_random_request(rng))
            for _ in range(rng.randrange(4))
        ]
        commands.append(rng.choice(([idempotency.FORGET], [b"FLUSHALL"], [b"INCR", b"k"])))
        group.entry(*commands, work_bytes=rng.choice((1, 1 << 30)))
        payload = group.log[follower.applied]
        follower.state_machine.apply(follower.rows, follower.applied + 1, 1, payload, None)
        follower.applied += 1
        follower.rows.set_applied(follower.applied, 1, follower.state_machine.clock_ms)
        assert follower.rows.digest == leader.rows.digest
        if rng.random() < 0.1:
            leader.rows.write()
            leader.store.flush()
            leader.crash(number)


def _random_request(rng: random.Random) -> list[bytes]:
    commands = [it for it in (on_key(rng, b"k", False) for _ in range(9)) if it[0] != b"WATCH"]
    return commands[0] if rng.random() < 0.7 else exec_of(b"k", *commands[:3])


@pytest.mark.slow
def test_replies_that_are_too_large_together_are_so_on_all_replicas() -> None:
    """A replica that does not answer has no other replies that take space."""
    group = Replicated(WHOLE_SPACE)
    value = bytes(7 * limits.MIB)
    group.entry([b"SET", b"k", value])
    reads = [once(b"%d" % number, b"GET", b"k") for number in range(4)]
    found = group.entry([b"SET", b"k", value, b"GET"], *reads)
    assert found[:4] == [value] * 4
    assert isinstance(found[4], resp.ReplyError)
    leader, follower = group.replicas
    for index, payload in enumerate(group.log, 1):
        follower.state_machine.apply(follower.rows, index, 1, payload, None)
    assert follower.rows.digest == leader.rows.digest
    assert group.entry(reads[0])[0] == value
    assert group.entry(reads[3]) == [idempotency.with_general_codes(found[4])]


def test_rows_of_tokens_are_checked() -> None:
    name = bytes((layout.TOKENS[0],)) + idempotency.name_of(7, b"a")
    check_row(name, bytes(8) + b"12 :1\r\n")
    for row in (b"", bytes(8), bytes(8) + b"12", bytes(8) + b"x :1\r\n", bytes(8) + b"12 :1"):
        with pytest.raises(ProtocolError):
            check_row(name, row)
    with pytest.raises(ProtocolError):
        check_row(b"\x01tokens", b"x")
