"""DUMP and RESTORE of collections: with a real redis-server, and with damaged payloads."""

import struct
from collections.abc import Iterator

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.command_table import validation
from eraft.shardkv.errors import REPLY_TOO_LARGE, VALUE_TOO_LARGE, CommandError
from eraft.shardkv.rdb.dump_format import encode, encode_length, sealed
from tests.shardkv.commands.redis_server import Connection
from tests.shardkv.group import START_MS, Group
from tests.shardkv.group import encode as encode_entry
from tests.shardkv.types import samples
from tests.shardkv.types.payloads import ID, NEWER, OLDER, node, packed, signed, stream, zipped
from tests.shardkv.types.samples import contents
from tests.shardkv.types.trees import check_trees

BAD_FORMAT = b"ERR Bad data format"
LIST = sealed(b"\1\2\1a\1b")
DAMAGED = {
    "a huge count": b"\1" + encode_length(2**63) + b"\1a",
    "an empty list": b"\1\0",
    "only empty nodes": b"\x12\1\2" + packed(),
    "a member twice": b"\2\2\1a\1a",
    "a field twice": b"\x10" + packed(b"a", 1, b"a", 2),
    "a scored member twice": b"\x11" + packed(b"a", 1, b"a", 2),
    "half of a pair": b"\x0d" + zipped(b"\1a"),
    "NaN as a byte": b"\3\1\1a\xfd",
    "NaN as a double": b"\5\1\1a" + struct.pack("<d", float("nan")),
    "NaN as a text": b"\x11" + packed(b"a", b"nan"),
    "a string for a count": b"\1\xc1\1a",
    "more behind the value": b"\1\1\1ab",
    "a wrong count in a listpack": b"\x14" + packed(1, 2).replace(b"\2\0\1", b"\3\0\1"),
    "a wrong size behind an item": b"\x14" + packed(b"a").replace(b"a\2", b"a\3"),
    "an item beyond its ziplist": b"\x0a" + zipped(b"\2a"),
    "an intset that is cut off": b"\x0b" + encode(struct.pack("<IIh", 2, 2, 1)),
    "an unknown kind of node": b"\x12\1\3\1a",
    "ids out of order": stream(2, b"\1" + node(1, 0)),
    "nodes out of order": stream(2, b"\2" + node(1) + node(0)),
    "an entry behind the last id": stream(2, b"\1" + node(0, 2)),
    "a wrong length": stream(2, b"\1" + node(0)),
    "a pending entry without a consumer": stream(2, owned=b"\0"),
    "a pending entry owned twice": stream(2, owned=b"\2" + ID + ID),
}


@pytest.fixture
def strict(redis: Connection) -> Iterator[Connection]:
    """An empty Redis that checks all of a payload."""
    redis.execute(b"CONFIG", b"SET", b"sanitize-dump-payload", b"yes")
    redis.execute(b"FLUSHALL")
    yield redis
    redis.execute(b"FLUSHALL")
    redis.execute(b"CONFIG", b"SET", b"sanitize-dump-payload", b"no")


def restore(server: Group | Connection, key: bytes, payload: bytes) -> None:
    assert server.execute(b"RESTORE", key, b"0", payload, b"REPLACE") == b"OK", key


@pytest.mark.ci
def test_collections_go_from_redis_to_eraft_and_back(group: Group, strict: Connection) -> None:
    for key in samples.fill(strict.execute, 600):
        strict.execute(b"PERSIST", key)
        expected = contents(strict.execute, key)
        restore(group, key, strict.execute(b"DUMP", key))
        assert contents(group.execute, key) == expected, key
        restore(strict, key, group.execute(b"DUMP", key))
        assert contents(strict.execute, key) == expected, key
    check_trees(group.dump())


@pytest.mark.parametrize("name", OLDER)
def test_older_encodings_are_read_as_by_redis(group: Group, strict: Connection, name: str) -> None:
    for server in (group, strict):
        restore(server, b"k", sealed(OLDER[name]))
    assert contents(group.execute, b"k") == contents(strict.execute, b"k")


@pytest.mark.parametrize("name", NEWER)
def test_newer_encodings_are_read(group: Group, name: str) -> None:
    newer, same = NEWER[name]
    restore(group, b"newer", signed(newer, 80))
    restore(group, b"same", sealed(same))
    assert contents(group.execute, b"newer") == contents(group.execute, b"same")


@pytest.mark.parametrize("name", DAMAGED)
def test_a_damaged_collection_has_no_effect(group: Group, name: str) -> None:
    group.execute("SET", "k", "old")
    digest = group.rows.digest
    assert group.execute("RESTORE", "k", 0, sealed(DAMAGED[name]), "REPLACE") == BAD_FORMAT
    assert group.rows.digest == digest


def test_a_collection_that_is_cut_off_anywhere_is_refused(group: Group) -> None:
    for data in (*OLDER.values(), *(newer for newer, _ in NEWER.values())):
        for size_bytes in range(1, len(data)):
            assert group.execute("RESTORE", "k", 0, sealed(data[:size_bytes])) == BAD_FORMAT


def repeated(size_bytes: int) -> bytes:
    """A compressed string of about this size."""
    count = size_bytes // 264 + 1
    data = b"\0x" + b"\xe0\xff\0" * count
    return b"\xc3" + encode_length(len(data)) + encode_length(264 * count + 1) + data


def test_a_short_payload_cannot_take_much_memory(group: Group) -> None:
    def refusal(data: bytes) -> bytes:
        return bytes(group.execute("RESTORE", "k", 0, sealed(data)))

    assert refusal(b"\1\1" + repeated(limits.VALUE_SIZE_BYTES)) == VALUE_TOO_LARGE
    assert refusal(b"\x10" + repeated(limits.LARGEST_VALUE_BYTES)) == VALUE_TOO_LARGE
    wide = encode(ID) + packed(1, 0, limits.STREAM_ENTRY_FIELDS + 1)
    assert b"a stream entry has at most" in refusal(b"\x13\1" + wide)
    group.configure(100_000)
    assert b"command_memory_bytes" in refusal(b"\1\x20" + repeated(5000) * 32)
    entries = (it for number in range(32) for it in (2, 0, number, b"", 4))
    long_field = encode(ID) + packed(32, 0, 1, bytes(5000), 0, *entries)
    assert b"command_memory_bytes" in refusal(b"\x13\1" + long_field)
    assert group.execute("EXISTS", "k") == 0


def test_items_that_make_no_element_are_read_over_several_turns(group: Group) -> None:
    deleted = encode(ID) + packed(0, 2000, 1, b"f", 0, *(3, 0, 0, b"v", 4) * 2000)
    payload = sealed(b"\x0f\1" + deleted + b"\0\5\0\0")
    group.state_machine.begin(2, encode_entry(START_MS, [b"RESTORE", b"k", b"0", payload]))
    replies: list[bytes] = []
    turns = 1
    while not group.state_machine.execute(replies, limits.APPLY_WORK_BYTES):
        turns += 1
    assert replies == [resp.OK]
    assert turns > 3


def test_when_a_restored_collection_expires(group: Group) -> None:
    assert group.execute("RESTORE", "k", 5000, LIST) == resp.OK
    assert group.execute("PEXPIRETIME", "k") == START_MS + 5000
    assert group.execute("RESTORE", "k", 0, LIST).startswith(b"BUSYKEY")
    assert group.execute("RESTORE", "k", START_MS, sealed(stream(2)), "ABSTTL", "REPLACE") == b"OK"
    assert group.execute("DBSIZE") == 0


def test_a_dump_is_within_the_limit_of_replies(
    group: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    group.execute("RPUSH", "k", *[bytes(100)] * 20)
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 1000)
    assert group.execute("DUMP", "k") == REPLY_TOO_LARGE


def test_a_cluster_of_protocol_2_logs_no_collection() -> None:
    for payload in (LIST, signed(NEWER["stream 3"][0], 11)):
        with pytest.raises(CommandError, match="only strings until `eraft upgrade finish`"):
            validation.lookup([b"RESTORE", b"k", b"0", payload], protocol=2)
    validation.lookup([b"RESTORE", b"k", b"0", sealed(b"\0\1a")], protocol=2)


def test_what_earlier_releases_could_log_stays_an_error(group: Group) -> None:
    """They admitted only payloads that are not intact, or have no type from 1 to 21."""
    payloads = (LIST[:-1] + b"?", sealed(b"\x16\1\1a"), signed(b"\x16\1\1a", 11))
    replies = group.entry(*([b"RESTORE", b"k", b"0", it] for it in payloads))
    not_intact = b"ERR DUMP payload version or checksum are wrong"
    assert replies == [not_intact, BAD_FORMAT, not_intact]
