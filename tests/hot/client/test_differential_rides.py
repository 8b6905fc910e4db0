"""Compiled and pure parser agree on which reads ride, and on transactions with reads."""

import random
from typing import Any

import pytest

from eraft import limits
from eraft._core.client import resp as compiled
from eraft._core.kv import row_codec
from eraft._pure.client import resp as pure
from eraft._pure.wire.hashing import bucket_of
from eraft._shared.pending_replies import Queue
from eraft.types import BUCKETS
from tests.hot.parsing import FAST_COMMANDS, PREFIXES, Connection, command

pytestmark = pytest.mark.slow


TWINS = (compiled, pure)
GET, SET = command(b"GET", b"a"), command(b"SET", b"a", b"v")
REQUESTS = [
    *["GET #"] * 6,
    *("get #", "EXISTS #", "EXISTS # #", "STRLEN #", "GETRANGE # -1 1", "GET", "PING"),
    *("DEL" + " #" * count for count in (8, 9, 98, 99, 127, 128)),
    *("SET # v", "SET # v", "SET # v GET", "APPEND # v", "DEL # b", "ERAFT.ONCE # t GET #"),
    *("MULTI,GET #,SET # v,EXEC", "MULTI,APPEND # v,EXISTS #,SET # v GET,EXEC", "MULTI,GET #,EXEC"),
    *("MULTI,SET # v,PUBLISH # m,EXEC", "MULTI,publish # m,SET # v,EXEC", "MULTI,PUBLISH # m,EXEC"),
    *("MULTI,GET #,PUBLISH # m,EXEC", "MULTI,SET # v,PUBLISH #,EXEC", "BLPOP # 0"),
    *("MULTI,SET # v,EXISTS #,EXEC", "MULTI,SET # v GET,EXEC"),
]


def connected(resp: Any) -> Connection:
    connection = Connection(resp, batch_bytes=20_000)
    parser = connection.parser
    parser.table = resp.CommandTable(FAST_COMMANDS, wrappers=(b"MULTI", b"EXEC", b"ERAFT.ONCE"))
    parser.admits_multi, parser.replies = True, Queue(resp, print, print, print, print)
    parser.log_message = lambda args, tag: None if args[1] == b"b" else [b"_SENT", tag, *args[1:]]
    parser.remember([b"BLPOP", b"a", b"0"])
    for batch in connection.batches[1:]:
        batch.large_rows = {row_codec.data_key(PREFIXES[1], b"{a}large")}
        batch.bucket_states = bytearray(b"\1") * BUCKETS
    return connection


def random_input(rng: random.Random) -> bytes:
    data = b""
    for _ in range(rng.randrange(12)):
        key = rng.choice(("a", "a", "a", "c", "b", "{a}large"))
        for line in rng.choice(REQUESTS).replace("#", key).encode().split(b","):
            data += line + b"\r\n" if rng.random() < 0.05 else command(*line.split())
    return data


def step(connection: Connection, seed: int, data: bytes) -> Any:
    rng, parser = random.Random(seed), connection.parser
    parser.replies.writing, parser.replies.riding = rng.choices((0, 0, 0, 1, 2), k=2)
    parser.reserved_bytes = rng.choice((0, 0, limits.RESERVED_REPLY_BYTES - 20_000))
    items = parser.feed_and_parse(data, rng.random() < 0.1)
    batches = [(it.full, rng.random() < 0.5 and it.take(0)) for it in connection.batches[1:]]
    sizes = parser.buffered_bytes, parser.reserved_bytes
    return items, parser.stopped, sizes, batches, connection.calls


def test_random_pipelines() -> None:
    rng, kinds = random.Random(1), set()
    for _ in range(300):
        ours, theirs = (connected(twin) for twin in TWINS)
        data = random_input(rng)
        cut = rng.randint(0, len(data))
        for piece in (data[:cut], data[cut:], b"", b"", b""):
            seed = rng.getrandbits(32)
            found = step(ours, seed, piece)
            assert found == step(theirs, seed, piece), data
            kinds.update(item[0] for item in found[0])
    assert {pure.MIXED, pure.ANSWERED, pure.READS} <= kinds


def relayed_steps(twin: Any, seed: int, pieces: list[bytes]) -> list[Any]:
    rng, connection, found = random.Random(seed), connected(twin), []
    parser, batches = connection.parser, [twin.WriteBatch(b"", 1500) for _ in range(3)]
    parser.tag, parser.relayed, parser.admits_multi = b"{db12}", tuple(batches[:2]), True
    parser.queue = rng.choice((None, None, batches[2]))
    parser.queue_bucket = rng.choice((-1, *map(bucket_of, (b"a", b"b", b"c"))))
    for piece in pieces:
        parser.replies.writing = rng.choice((0, 0, pure.RELAYED_WRITES, pure.RELAYED_READS))
        items = parser.feed_and_parse(piece, rng.random() < 0.1)
        found.append((parser.stopped, items, [it.take(0) for it in batches], connection.calls))
    return found


def test_random_pipelines_of_standalone_mode() -> None:
    rng, stops, kinds = random.Random(1), set(), set()
    for seed in range(600):
        data = random_input(rng)
        cut = rng.randint(0, len(data))
        ours, theirs = (relayed_steps(it, seed, [data[:cut], data[cut:], b"", b""]) for it in TWINS)
        assert ours == theirs, data
        stops.update(step[0] for step in ours)
        kinds.update(item[0] for step in ours for item in step[1])
    assert {pure.READS_FIRST, pure.BATCH_FULL} <= stops
    assert pure.READS in kinds


@pytest.mark.parametrize("twin", TWINS, ids=["compiled", "pure"])
@pytest.mark.parametrize(("excess", "kind"), [(0, pure.MIXED), (1, pure.READS)])
def test_the_search_for_a_write_is_limited(twin: Any, excess: int, kind: int) -> None:
    data = GET * (limits.READS_BEFORE_WRITE + excess) + SET
    assert [item[0] for item in connected(twin).parser.feed_and_parse(data, False)] == [kind]
