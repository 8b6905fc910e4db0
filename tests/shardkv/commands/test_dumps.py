"""DUMP and RESTORE exchange values with a real redis-server."""

import random
from collections.abc import Iterator
from itertools import product

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.node.admission import cost
from eraft.shardkv.command_table import validation
from eraft.shardkv.errors import VALUE_TOO_LARGE
from eraft.shardkv.rdb import dump_format
from tests.shardkv.commands.comparison import typed
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import START_MS, Group
from tests.shardkv.types.payloads import signed
from tests.sim.conversation import encoded
from tests.sim.opening import opened

INTEGERS = [0, 1, -1, 127, 128, -128, -129, 2**15 - 1, 2**15, -(2**15) - 1, 2**31, -(2**31), 2**63]
VALUES = [
    *(b"%d" % number for number in INTEGERS),
    *(b"", b"01", b"-0", b"\0\xff", b"x" * 63, b"x" * 64, b"ab" * 8191, b"abc" * 5462),
    *(bytes(range(256)) * 9, b"a" * 100_000 + b"b" * 9, b"12345678901" * 3),
]
NEWER_STRINGS = [  # as Redis 8.8.0 (version 14) and Valkey 9.1.0 (version 80) dump them
    (b"\0\5hello\x0e\0\x11)\x07\t6\x074{", b"hello"),
    (b"\0\xc190\x0e\0\xef\xcf2X\xc0\xcf\x1c\xc8", b"12345"),
    (b"\0\5helloP\0\xacX\x16\xe7\xfbfG\xfe", b"hello"),
    (b"\0\xc3\t2\x01aa\xe0%\0\x01aaP\0\xc6\x86\x81(5G\x9c=", b"a" * 50),
]
VALKEY_HASH = b"\x16\x01\x01a\x01b\xc1\xd8\xf9\xae\xa2\x01\0\0P\0 \x9f\xd9\xae\xa7\xe2Q\xbb"
NOT_INTACT = b"ERR DUMP payload version or checksum are wrong"


@pytest.fixture
def plain(redis: Connection) -> Iterator[Connection]:
    """Redis without compression."""
    redis.execute(b"CONFIG", b"SET", b"rdbcompression", b"no")
    yield redis
    redis.execute(b"CONFIG", b"SET", b"rdbcompression", b"yes")


@pytest.mark.slow
def test_dumps_are_those_of_redis(group: Group, plain: Connection) -> None:
    for value in VALUES:
        for server in (group, plain):
            server.execute(b"SET", b"k", value)
        assert group.execute(b"DUMP", b"k") == plain.execute(b"DUMP", b"k")


def test_compressed_dumps_are_restored(group: Group, redis: Connection) -> None:
    compressed = 0
    for value in VALUES:
        redis.execute(b"SET", b"k", value)
        payload = redis.execute(b"DUMP", b"k")
        compressed += payload[1] == 0xC3
        assert group.execute(b"RESTORE", b"k", b"0", payload, b"REPLACE") == resp.OK
        assert group.execute(b"GET", b"k") == value
    assert compressed >= 5


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(4))
def test_both_make_the_same_of_damaged_payloads(redis: Connection, seed: int) -> None:
    rng, group = random.Random(seed), Group()
    payloads = []
    for value in VALUES[:-2]:
        redis.execute(b"SET", b"k", value)
        payloads.append(redis.execute(b"DUMP", b"k")[:-10])
    redis.execute(b"DEL", b"k")
    restored = 0
    for _ in range(1500):
        data = bytearray(rng.choice(payloads))
        for _ in range(rng.choice((0, 1, 1, 2))):
            offset = rng.randrange(1, min(len(data), rng.choice((3, 9, 10**6))))
            data[offset] = rng.choice(
                (0, 1, 0x40, 0x80, 0x81, 0xC0, 0xC3, 0xC4, rng.randrange(256))
            )
        args = [b"RESTORE", b"k", b"0", signed(bytes(data[: rng.choice((None, None, 2, -1))]))]
        compressed_bytes = dump_format.size_of(args[3]) if args[3][1] == 0xC3 else 1
        if not 0 < compressed_bytes <= limits.VALUE_SIZE_BYTES:
            continue  # Redis takes anything for an empty value, and has no such limit
        for command in (args, [b"GET", b"k"], [b"DEL", b"k"]):
            ours, theirs = group.execute(*command), redis.execute(*command)
            assert typed(ours) == typed(theirs), args
        restored += ours
    assert 100 < restored < 1400


def test_other_versions_and_types(group: Group) -> None:
    assert group.execute("RESTORE", "k", 0, signed(b"\0\x01x", version=9)) == resp.OK
    assert group.execute("GET", "k") == b"x"
    reply = group.execute("RESTORE", "k", 0, signed(b"\x07\x01\x01x"), "REPLACE")
    assert reply.startswith(b"REFUSED eraft does not restore values of modules")
    group.configure()
    assert group.execute("RESTORE", "k", 0, VALKEY_HASH, "REPLACE") == resp.OK
    assert group.execute("HPEXPIRETIME", "k", "FIELDS", 1, "a") == [0x01A2AEF9D8C1]


@pytest.mark.parametrize(("payload", "value"), NEWER_STRINGS)
def test_a_newer_dump_is_logged_as_redis_7_0_writes_it(
    group: Group, payload: bytes, value: bytes
) -> None:
    """Replicas of earlier releases refuse the newer version when they apply the entry."""
    sent = [b"RESTORE", b"k", b"0", payload]
    logged = validation.admit(validation.lookup(sent), sent)
    assert logged == [b"RESTORE", b"k", b"0", signed(payload[:-10])]
    assert group.entry(logged) == [resp.OK]
    assert group.execute("GET", "k") == value


@pytest.mark.parametrize("version", [10, 11, 80])
def test_a_damaged_dump_is_refused_whatever_its_version(group: Group, version: int) -> None:
    payload = signed(b"\0\5hello", version)
    for offset, bit in product(range(len(payload)), range(8)):
        damaged = bytearray(payload)
        damaged[offset] ^= 1 << bit
        assert group.execute("RESTORE", "k", 0, bytes(damaged)) == NOT_INTACT


@pytest.mark.parametrize("data", [b"\0\5hello and more", b"\0\5cut", b"\0\xc4", b""])
def test_a_newer_dump_has_to_be_exactly_one_string(group: Group, data: bytes) -> None:
    assert isinstance(group.execute("RESTORE", "k", 0, signed(data, 256)), resp.ReplyError)
    assert group.execute("EXISTS", "k") == 0


def test_transactions_scripts_and_tokens_restore_newer_dumps() -> None:
    client = opened(nodes=1).connect(1)
    payload, value = NEWER_STRINGS[0]
    restore = (b"RESTORE", b"k", b"0", payload)
    script = b"return redis.call('restore', KEYS[1], 0, ARGV[1])"
    for commands in (
        ("MULTI", encoded(*restore), "EXEC"),
        (encoded(b"EVAL", script, b"1", b"k", payload),),
        (encoded(b"ERAFT.ONCE", b"k", b"token", *restore),) * 2,
    ):
        assert b"-" not in client.ask(*commands)
        assert client.ask("GETDEL k") == b"$5\r\n%b\r\n" % value


def test_when_a_restored_key_expires(group: Group) -> None:
    payload = dump_format.dump(b"v")
    assert group.execute("RESTORE", "k", 5000, payload, "IDLETIME", 7) == resp.OK
    assert group.execute("PEXPIRETIME", "k") == START_MS + 5000
    later_ms = START_MS + 7000
    assert group.execute("RESTORE", "k", later_ms, payload, "ABSTTL", "REPLACE") == resp.OK
    assert group.execute("PEXPIRETIME", "k") == later_ms
    assert group.execute("RESTORE", "k", 0, payload, "REPLACE", "FREQ", 7) == resp.OK
    assert group.execute("TTL", "k") == -1
    assert group.execute("RESTORE", "k", START_MS, payload, "ABSTTL", "REPLACE") == resp.OK
    assert group.execute("EXISTS", "k") == 0


def test_a_short_payload_of_a_large_value_is_weighed(group: Group) -> None:
    def payload(size_bytes: int) -> bytes:
        repeated = b"\0x" + b"\xe0\xff\0" * ((size_bytes - 1) // 264)
        lengths = (b"\x80%b" % size.to_bytes(4, "big") for size in (len(repeated), size_bytes))
        return signed(b"\0\xc3%b%b%b" % (*lengths, repeated))

    size_bytes = 264 * 20_000 + 1
    sent = [b"RESTORE", b"k", b"0", payload(size_bytes)]
    assert cost.estimate(sent, lambda _: 0) > size_bytes
    assert dict(cost.sizes_after(sent, lambda _: 0)) == {b"k": size_bytes}
    assert group.execute(*sent) == resp.OK
    assert group.execute("STRLEN", "k") == size_bytes
    too_large = payload(264 * (limits.VALUE_SIZE_BYTES // 264 + 1) + 1)
    assert group.execute("RESTORE", "other", 0, too_large) == VALUE_TOO_LARGE
