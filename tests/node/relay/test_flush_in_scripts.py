"""After its own FLUSHDB, a script finds none of the old keys.

The flush changes only the script's write set. The replica and its key index keep the keys until
the entry is applied, and neither the fast path nor the slow path may find them there.
"""

import pytest

from eraft import limits
from eraft._impl import resp
from tests.node.relay.fronts import answer, replies
from tests.sim.conversation import encoded
from tests.sim.opening import opened

pytestmark = pytest.mark.slow

FILLS = {
    "text": "SET text 7 EX 999",
    "hash": "HSET hash f 7",
    "list": "RPUSH list a b",
    "paged": "RPUSH paged" + f" {'x' * 500}" * 40,
    "set": "SADD set a",
    "zset": "ZADD zset 7 a",
    "stream": "XADD stream 7-1 f v",
}
"""By key: the command that creates it."""
READS = (
    *("GET text", "MGET text", "STRLEN text", "GETRANGE text 0 -1", "BITCOUNT text"),
    *("EXISTS text hash", "TYPE list", "EXPIRETIME text", "DUMP text", "SORT list ALPHA"),
    *("HGET hash f", "HMGET hash f", "HEXISTS hash f", "HGETALL hash", "HSCAN hash 0"),
    *("LLEN list", "LINDEX list 0", "LRANGE list 0 -1", "LINDEX paged 20"),
    *("SCARD set", "SISMEMBER set a", "SMEMBERS set", "SUNION set none"),
    *("ZCARD zset", "ZSCORE zset a", "ZRANGE zset 0 -1", "ZRANGEBYSCORE zset 0 9"),
    *("XLEN stream", "XRANGE stream - +", "XREAD STREAMS stream 0"),
    *("DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY"),
)
WRITES_THAT_READ = (
    *("INCR text", "SET text 1 NX", "GETDEL text", "DEL text", "PERSIST text", "COPY text copy"),
    *("HINCRBY hash f 1", "HDEL hash f", "RPUSH list c", "LPOP list", "RPOPLPUSH paged list"),
    *("SADD set a", "SREM set a", "ZADD zset 1 a", "ZPOPMIN zset", "XDEL stream 7-1"),
)
CALL = b"redis.call(unpack(ARGV))"
FLUSH = b"redis.call('FLUSHDB')"
# The fast path gets a new budget after each call on the slow path, so the second call matters too.
TWICE = b"return {%b, %b}" % (CALL, CALL)


def script(command: str, *statements: bytes) -> bytes:
    return encoded(b"EVAL", b" ".join(statements), b"0", *command.encode().split())


@pytest.mark.parametrize(
    "fast_bytes",
    [limits.FAST_CALLS_BYTES, pytest.param(0, marks=pytest.mark.system)],
    ids=["fast path", "slow path"],
)
def test_a_script_sees_no_key_after_its_own_flush(fast_bytes, ask, monkeypatch):
    monkeypatch.setattr(limits, "FAST_CALLS_BYTES", fast_bytes)
    for command in (*READS, *WRITES_THAT_READ):
        fills = [FILLS[it] for it in command.split() if it in FILLS] or [FILLS["text"]]
        without_keys = ask(script(command, TWICE))
        # Without a flush the reply has to differ, or the command would prove nothing.
        for before in ([], [FLUSH], [CALL, FLUSH]):
            ask("FLUSHDB", *fills)
            is_empty = ask(script(command, *before, TWICE)) == without_keys
            assert is_empty == (FLUSH in before), (command, before)
        ask("FLUSHDB")


def test_a_script_sees_the_flush_of_an_earlier_script(ask):
    flush, read = script("", FLUSH), script("GET text", TWICE)
    assert ask("SET text 7", flush, read) == replies(resp.OK, None, [None, None])
    in_transaction = ask("SET text 7", "MULTI", flush, read, "GET text", "DBSIZE", "EXEC")
    assert in_transaction.endswith(replies([None, [None, None], None, 0]))


def test_a_script_keeps_what_it_writes_after_its_flush(ask):
    ask(*FILLS.values())
    assert ask(script("INCR text", FLUSH, TWICE)) == replies([1, 2])
    assert ask("KEYS *", "GET text", "TTL text") == replies([b"text"], b"2", -1)


def test_in_cluster_mode_the_flush_is_refused_and_the_keys_stay():
    world = opened()
    client = world.connect(world.leader(1))
    body = b"return {redis.pcall('FLUSHDB').err, redis.call('GET', KEYS[1])}"
    reply = answer(world, client, "SET text 7", encoded(b"EVAL", body, b"1", b"text"))
    assert b"not allowed from script: 'flushdb'" in reply
    assert reply.endswith(replies(b"7"))
