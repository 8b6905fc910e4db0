"""KEYS, SCAN, DBSIZE and RANDOMKEY in scripts and transactions see the keys of their bucket."""

import pytest

from eraft import limits
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

SCAN_AND_DELETE = """
local at, count = '0', 0
repeat
  local page = redis.call('scan', at, 'match', '{k}*', 'count', 7)
  at = page[1]
  if #page[2] > 0 then count = count + redis.call('unlink', unpack(page[2])) end
until at == '0'
return count"""


@pytest.fixture
def world() -> World:
    return opened(nodes=1)


@pytest.fixture
def client(world: World) -> Conversation:
    client = world.connect(1)
    client.ask("SET other 1", "MSET" + "".join(f" {{k}}{n} 1" for n in range(100)))
    return client


def script(body: str) -> bytes:
    return encoded(b"EVAL", body.encode(), b"1", b"k")


@pytest.mark.parametrize("work_bytes", [limits.TRANSACTION_WORK_BYTES, 1], ids=["short", "long"])
@pytest.mark.parametrize(
    "body", [SCAN_AND_DELETE, "return redis.call('del', unpack(redis.call('keys', '*')))"]
)
def test_a_script_deletes_what_it_finds(
    client: Conversation, monkeypatch: pytest.MonkeyPatch, body: str, work_bytes: int
) -> None:
    monkeypatch.setattr(limits, "TRANSACTION_WORK_BYTES", work_bytes)
    assert client.ask(script(body), "KEYS *") == b":100\r\n*1\r\n$5\r\nother\r\n"


def test_a_transaction_sees_its_own_changes(client: Conversation) -> None:
    changes = ["DEL {k}1 {k}2", "HSET {k}new f 1"]
    scans = ["DBSIZE", "KEYS {k}[1n]*w", "SCAN 0 COUNT 999 TYPE hash", "SCAN x"]
    assert client.ask("MULTI", *changes, *scans, "EXEC").endswith(
        b":99\r\n*1\r\n$6\r\n{k}new\r\n"
        b"*2\r\n$1\r\n0\r\n*1\r\n$6\r\n{k}new\r\n-ERR invalid cursor\r\n"
    )


def test_a_random_key_is_one_of_the_bucket(client: Conversation) -> None:
    body = "local seen = {} for i = 1, 50 do seen[i] = redis.call('randomkey') end return seen"
    keys = set(client.ask(script(body)).split()[2::2])
    assert len(keys) > 5 and all(key.startswith(b"{k}") for key in keys)


def test_a_key_that_a_scan_has_missed_is_expired_by_the_log(
    world: World, client: Conversation
) -> None:
    shard = world.nodes[1].replicas[1]
    client.ask("PEXPIRE {k}1 20")
    expiry_ms = shard.clock_ms + 20
    world.run_for(30_000)
    assert client.ask(script("return redis.call('dbsize')")) == b":99\r\n"
    assert shard.clock_ms >= expiry_ms


def test_without_a_key_there_is_no_bucket(client: Conversation) -> None:
    keyless = encoded(b"EVAL", b"return redis.call('dbsize')", b"0")
    for sent in ([keyless], ["MULTI", "DBSIZE", "EXEC"]):
        assert client.ask(*sent).endswith(b"a key of that slot first; nothing was executed\r\n")
