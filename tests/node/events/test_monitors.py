"""MONITOR in a simulated cluster, and its lines against those of a real redis-server."""

import re
from contextlib import closing
from pathlib import Path

import pytest

from eraft import limits
from tests.node.events.subscribers import MODES
from tests.node.relay.fronts import FRONT, OK, answer, standalone
from tests.shardkv.commands.redis_server import SERVER, Connection, redis_server
from tests.sim.conversation import Conversation, encoded
from tests.sim.opening import opened
from tests.sim.world import World

SCRIPT = b"redis.call('incr', 'n') redis.pcall('auth', 'secret') return redis.call('GET', 'n')"
LINES = b"""
    set k v | GET k | SET k v NX XX | GET | NOSUCH secret | PING | MULTI | INCR n | get n | EXEC
    AUTH secret | auth user secret | HELLO 2 auth user secret SETNAME x | CONFIG SET timeout 0
    ACL SETUSER user >secret | CLIENT SETNAME x | RPUSH l a | BLPOP l 1 | WATCH k | PUBLISH c m
"""
COMMANDS = [
    *(it.split() for it in LINES.strip().replace(b"\n", b"|").split(b"|")),
    [b"SET", b"", bytes(range(256)) * 300],
    *[[b"EVAL", SCRIPT, b"1", b"n"]] * 2,
    [b"EVAL", SCRIPT, b"0"],
]


def monitored(mode: str = "standalone") -> tuple[World, Conversation, Conversation]:
    """Return one node, a client, and a monitor that came after it."""
    world = opened(1, 1, mode=mode)
    world.tick(4)
    client, monitor = world.connect(1), world.connect(1)
    assert monitor.ask("MONITOR", "MONITOR") == OK
    monitor.received = b""
    return world, client, monitor


def masked(line: bytes) -> bytes:
    """Return a line without its time and address."""
    match = re.fullmatch(rb"\+?\d{10}\.\d{6} \[(\d+) (?:(lua)|[\d.]+:\d+)\] (.*)", line)
    assert match, line
    return b" ".join(filter(None, match.groups()))


def lines(monitor: Conversation) -> list[bytes]:
    return [masked(it) for it in monitor.received.splitlines() if not it.endswith(b'"end"')]


@pytest.mark.ci
@pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
def test_the_lines_are_those_of_redis(tmp_path: Path) -> None:
    with redis_server(tmp_path) as redis, closing(Connection(redis.port)) as theirs:
        theirs.execute(b"MONITOR")
        redis.pipeline([*COMMANDS, [b"ECHO", b"end"]])
        expected = list(iter(lambda: masked(theirs.read_reply()), b'0 "ECHO" "end"'))
    for mode in MODES:
        world, client, monitor = monitored(mode)
        for args in COMMANDS:
            client.ask(encoded(*args))
            world.until(lambda client=client: client.client.idle)
        assert lines(monitor) == expected


@pytest.mark.parametrize(
    "line",
    ["HELLO AUTH u secret", "HELLO 9 AUTH secret", "HELLO 2 AUTH auth secret", "AUTH a b secret"],
)
def test_a_wrong_login_shows_no_password(line: str) -> None:
    world, client, monitor = monitored()
    answer(world, client, line)
    assert b"(redacted)" in monitor.received
    assert b"secret" not in monitor.received


def test_lines_have_the_database_and_keys_without_its_tag() -> None:
    world, _, monitor = monitored()
    answer(world, world.connect(1), "SELECT 3", "DEL k", "EVAL \"redis.call('del', 'k')\" 0")
    select, delete, _, call = lines(monitor)
    assert (select, delete, call) == (b'3 "SELECT" "3"', b'3 "DEL" "k"', b'3 lua "del" "k"')


@pytest.mark.slow
def test_a_script_that_runs_again_as_a_long_one_shows_each_call_once() -> None:
    world, client, monitor = monitored()
    script = "for i = 1, 40 do redis.call('setrange', 'k', 1000000, 'x') end"
    answer(world, client, f'EVAL "{script}" 0')
    assert lines(monitor)[1:] == [b'0 lua "setrange" "k" "1000000" "x"'] * 40


def test_the_fast_path_returns_with_the_end_of_the_last_monitor() -> None:
    world, client, monitor = monitored()
    other = world.connect(1)
    other.ask("MONITOR")
    assert answer(world, client, "CLIENT LIST").count(b"flags=O") == 2
    assert monitor.ask("RESET", "PING") == b"+RESET\r\n+PONG\r\n"
    assert not client.client.parser.fast
    other.hang_up()
    world.settle()
    assert client.client.parser.fast


def test_a_user_needs_the_permission() -> None:
    world, client, _ = monitored()
    answer(world, client, "ACL SETUSER app on nopass +@all -@admin", "AUTH app x")
    assert answer(world, client, "MONITOR").startswith(b"-NOPERM")


def test_a_monitor_that_does_not_read_ends_alone() -> None:
    world, client, monitor = monitored()
    answer(world, client, 'CONFIG SET client-output-buffer-limit "pubsub 1mb 0 0"')
    stalled = world.connect(1)
    stalled.ask("MONITOR")
    world.conversations[1].remove(stalled)
    for _ in range(12):
        assert answer(world, client, encoded(b"SET", b"k", b"v" * 100_000)) == OK
    assert "too slowly" in stalled.closed
    assert len(lines(monitor)) == 12


@pytest.mark.parametrize(
    "commands", [["GET k"] * 100, ["EVAL \"for i = 1, 100 do redis.call('get', 'k') end\" 0"]]
)
def test_monitors_end_rather_than_miss_a_line(monkeypatch, commands: list[str]) -> None:
    monkeypatch.setattr(limits, "MONITOR_QUEUE_BYTES", 10_000)
    world, client, monitor = monitored()
    assert answer(world, client, *commands) == b"$-1\r\n" * len(commands)
    assert "faster than MONITOR" in monitor.closed
    assert world.connect(1).ask("MONITOR", "PING").endswith(b'"PING"\r\n')


def test_a_front_shows_the_calls_of_a_script_that_its_leader_has_run() -> None:
    world = standalone()
    monitor, client = world.connect(FRONT), world.connect(FRONT)
    monitor.ask("MONITOR")
    script = b"redis.call('set', 'k', ('x'):rep(2e5)) return redis.call('incr', 'n')"
    answer(world, client, "SELECT 3", encoded(b"EVAL", script, b"0"))
    world.tick()
    monitor.received = monitor.received.removeprefix(OK)
    large, small = (it for it in lines(monitor) if b" lua " in it)
    assert (large[-12:], small) == (b' "(cut off)"', b'3 lua "incr" "n"')
    monitor.hang_up()
    world.until(lambda: not any(it.service.monitors.fronts for it in world.nodes.values()))
