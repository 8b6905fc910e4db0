"""CONFIG SET: settings with an effect, those without one, and refused values.

`test_against_redis.py` compares the errors that are the same in Redis.
"""

import logging
from math import inf

import pytest

from eraft import limits
from eraft._impl import resp
from eraft.node.commands.context import Usage
from tests.node.commands.local_node import LocalNode
from tests.sim.opening import opened

FAILED = "CONFIG SET failed (possibly related to argument '%s') - "

SENT_BY_TOOLS = """
notify-keyspace-events "" | save "" | appendonly yes | appendfsync always | maxmemory 0
maxmemory-policy noeviction | hash-max-listpack-entries 64 | hash-max-ziplist-value 8
list-max-ziplist-size 4 | set-max-intset-entries 100 | zset-max-ziplist-entries 0
latency-tracking no | lua-time-limit 10 | busy-reply-threshold 200 | proto-max-bulk-len 1mb
repl-diskless-load disabled | repl-diskless-sync no | repl-diskless-sync-delay 0
sanitize-dump-payload no | activedefrag no | min-slaves-to-write 0 | rdbcompression no
latency-monitor-threshold 0 | cluster-require-full-coverage no | stream-node-max-entries 10
client-output-buffer-limit "normal 536870912 0 0 slave 1 0 0 pubsub 0 0 0"
"""
PROMISES = """
notify-keyspace-events KEm | save "900 1" | appendonly no | appendfsync everysec | maxmemory 100mb
maxmemory-policy allkeys-lru | min-replicas-to-write 2 | activedefrag yes | port 1 | dir /tmp
latency-monitor-threshold 100 | cluster-require-full-coverage yes | proto-max-bulk-len 2gb
requirepass secret | requirepass "" | client-output-buffer-limit "normal 0 0 0"
"""


def pairs(text: str) -> list[list[bytes]]:
    found = [it.split(None, 1) for it in text.strip().replace("\n", " | ").split(" | ")]
    return [[name.encode(), value.strip('"').encode()] for name, value in found]


def test_what_tools_set_is_taken_and_shown() -> None:
    node = LocalNode()
    session = node.connect()
    for name, value in pairs(SENT_BY_TOOLS):
        assert node.execute(session, [b"CONFIG", b"SET", name, value]) == resp.OK
        shown = b"1048576" if value == b"1mb" else value
        assert node.execute(session, [b"CONFIG", b"GET", name]) == {name: shown}


def test_what_eraft_does_not_do_is_refused_with_the_reason() -> None:
    node = LocalNode()
    session = node.connect()
    before = node.execute(session, "CONFIG GET *")
    for name, value in pairs(PROMISES):
        reply = node.execute(session, [b"CONFIG", b"SET", b"timeout", b"9", name, value])
        assert isinstance(reply, resp.ReplyError)
        reason = reply.removeprefix(b"ERR " + (FAILED % name.decode()).encode())
        assert len(reason) > 10
        assert reason != reply
    node.context.answers.clear()
    assert node.execute(session, "CONFIG GET *") == before


def test_a_node_logs_as_much_as_was_set() -> None:
    node, logger = LocalNode(), logging.getLogger("eraft")
    session, before = node.connect(), logger.level
    try:
        for name, level in (("warning", "WARNING"), ("VERBOSE", "DEBUG"), ("notice", "INFO")):
            assert node.execute(session, f"CONFIG SET loglevel {name}") == resp.OK
            assert logging.getLevelName(logger.level) == level
    finally:
        logger.setLevel(before)


def test_a_new_value_is_shown_to_those_who_ask_in_the_same_turn() -> None:
    client = opened(nodes=1).connect(1)
    shown = b"*2\r\n$7\r\ntimeout\r\n$%d\r\n%b\r\n"
    sent = ("CONFIG GET timeout", "CONFIG SET timeout 70", "CONFIG GET timeout")
    assert client.ask(*sent) == shown % (1, b"0") + b"+OK\r\n" + shown % (2, b"70")


def test_the_slowlog_can_have_more_or_fewer_commands() -> None:
    node = LocalNode()
    session, turn = node.connect(), node.context.turn
    node.execute(session, "CONFIG SET slowlog-log-slower-than 2500")
    assert turn.slow_s == 0.0025
    node.execute(session, "CONFIG SET slowlog-log-slower-than -1")
    assert turn.slow_s == inf
    node.execute(session, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3")
    for sent in (
        "SLOWLOG RESET",
        "AUTH secret",
        "ACL SETUSER x on >secret",
        "HELLO 3 AUTH x secret",
    ):
        node.execute(session, sent)
    assert [it.args for it in turn.timings.slow.found] == [
        [b"HELLO", *[b"(redacted)"] * 4],
        [b"ACL", b"SETUSER", *[b"(redacted)"] * 3],
        [b"AUTH", b"(redacted)"],
    ]
    node.execute(session, "CONFIG SET requirepass secret")
    assert turn.timings.slow.found[0].args == [b"CONFIG", b"SET", *[b"(redacted)"] * 2]
    node.execute(session, "HELLO 3")
    node.execute(session, "CONFIG SET slowlog-max-len 1 slowlog-log-slower-than 1000")
    assert [it.args[0] for it in turn.timings.slow.found] == [b"HELLO"]
    maximum = limits.SLOW_COMMANDS_MAX
    assert node.execute(session, f"CONFIG SET slowlog-max-len {maximum}") == resp.OK
    refusal = node.execute(session, f"CONFIG SET slowlog-max-len {maximum + 1}")
    assert refusal.endswith(b"argument must be between 0 and %d inclusive" % maximum)


def test_with_a_threshold_of_0_the_slowlog_has_reads_writes_and_all_others() -> None:
    world = opened()
    client = world.connect(world.leader(1))
    client.ask("CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET")
    client.ask("SET k 1")
    client.ask("GET k")
    slow = world.nodes[world.leader(1)].turn.timings.slow
    assert [it.args[0] for it in slow.found] == [b"GET", b"SET", b"SLOWLOG"]
    client.ask("SLOWLOG RESET", "MULTI", "GET k", "EXEC")
    assert slow.found[0].args == [b"EXEC", b"GET", b"k"]
    client.ask("EVAL return{} 1 k")
    assert slow.found[0].args == [b"EVAL", b"return{}", b"1", b"k"]


@pytest.mark.slow
@pytest.mark.parametrize("timeout_s", [0, 3])
def test_idle_connections_end_after_the_timeout(timeout_s: int) -> None:
    world = opened()
    leader = world.leader(1)
    client, idle, blocked = (world.connect(leader) for _ in range(3))
    client.ask(f"CONFIG SET timeout {timeout_s}", "CLIENT PAUSE 60000 WRITE")
    blocked.send("SET k 1")
    for _ in range(8):
        client.ask("PING")
        world.tick(10)
        with world.acting(leader):
            world.nodes[leader].service.measure(Usage())
    assert bool(idle.closed) == (timeout_s > 0)
    assert not client.closed
    assert not blocked.closed


def test_no_more_clients_are_allowed_than_the_machine_can_serve() -> None:
    node = LocalNode()
    session, allowed = node.connect(), list[int]()
    node.context.settings.limit_clients(100, allowed.append)
    assert node.execute(session, "CONFIG SET maxclients 7") == resp.OK
    assert b"\r\nmaxclients:7\r\n" in node.execute(session, "INFO clients")
    refusal = node.execute(session, "CONFIG SET maxclients 101")
    assert refusal.endswith(b"specified number of clients, try with 100")
    assert allowed == [7]


def test_the_output_limit_of_earlier_releases_is_still_taken() -> None:
    node, name = LocalNode(), b"client-output-buffer-limit"
    session = node.connect()
    assert node.execute(session, [b"CONFIG", b"SET", name, b"normal 64mb 0 0"]) == resp.OK
    shown = node.execute(session, [b"CONFIG", b"GET", name])[name]
    assert shown.startswith(b"normal 536870912 0 0")
