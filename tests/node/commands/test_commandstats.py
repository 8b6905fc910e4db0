"""INFO counts calls, rejected calls and failed calls as Redis does."""

import re
from collections import Counter

import pytest

from eraft import limits
from eraft._shared import pending_replies
from eraft.node.commands.statistics import Statistics
from tests.sim.opening import opened

ASKED = """
INCRBY n 1 | INCRBY n x | SET s x | INCRBY s 1 | INCRBY n | INCRBY | MGET a b | MSET a 1 b
STRLEN n | STRLEN | GET | SET n 1 EX | CLIENT FOO | CLIENT ID | CLIENT ID 3 | NOSUCH a
CLUSTER COUNTKEYSINSLOT 99999 | MULTI | STRLEN | EXEC
"""
AS_REDIS = {  # 7.0.15; calls, rejected, failed
    "client|id": (1, 1, 0),
    "cluster|countkeysinslot": (1, 0, 1),
    "exec": (1, 0, 1),
    "get": (0, 1, 0),
    "incrby": (3, 2, 2),
    "mget": (0, 1, 0),
    "mset": (0, 1, 0),
    "multi": (1, 0, 0),
    "set": (2, 0, 1),
    "strlen": (1, 2, 0),
}


def test_calls_are_counted_by_how_they_ended() -> None:
    world = opened()
    client = world.connect(world.leader(1))
    client.ask(*ASKED.strip().replace("\n", " | ").split(" | "))
    text = client.ask("INFO commandstats", "INFO stats").decode()
    for name, (calls, rejected, failed) in AS_REDIS.items():
        counts = f"rejected_calls={rejected},failed_calls={failed}\r\n"
        assert f"cmdstat_{name}:calls={calls},usec=0,usec_per_call=0.00,{counts}" in text
    assert "total_connections_received:1\r\n" in text
    assert "total_commands_processed:12\r\n" in text  # with INFO itself


def test_denied_and_unknown_commands_are_counted_as_in_redis() -> None:
    """The numbers are those of Redis 7.0.15."""
    world = opened(nodes=1)
    operator = world.connect(1)
    operator.ask("ACL SETUSER u on nopass +@all -strlen ~a*", "ACL SETUSER default >p")
    client = world.connect(1)
    client.ask("GET a", "NOSUCH", "AUTH u x", "STRLEN a", "GET b", "CLIENT FOO")
    client.ask("MULTI", "INCR b", "NOSUCH x", "EXEC", "EXEC 1", b"*x\r\n")
    text = operator.ask("INFO commandstats errorstats stats").decode()
    counted = re.findall(
        r"cmdstat_(\w*):calls=(\d+),.*rejected_calls=(\d+),failed_calls=(\d+)", text
    )
    assert {name: tuple(map(int, counts)) for name, *counts in counted if name != "info"} == {
        "auth": (1, 0, 0),
        "exec": (1, 1, 1),
        "get": (0, 2, 0),
        "incr": (0, 1, 0),
        "multi": (1, 0, 0),
        "strlen": (0, 1, 0),
    }
    errors = dict(re.findall(r"errorstat_(\w+):count=(\d+)", text))
    assert errors == {"ERR": "4", "EXECABORT": "2", "NOAUTH": "1", "NOPERM": "3"}
    assert "total_error_replies:10\r\n" in text


def test_clients_are_listed_with_their_last_command() -> None:
    world = opened(nodes=1)
    client, other = world.connect(1), world.connect(1)
    for sent, shown in (("PING", "ping"), ("INCR a", "incr"), ("TTL a", "ttl"), ("FOO", "NULL")):
        client.ask(sent)
        assert f" cmd={shown} ".encode() in other.ask("CLIENT LIST").splitlines()[1]
    client.ask("MULTI", "READONLY")
    assert b" flags=x " in other.ask("CLIENT LIST").splitlines()[1]


def test_clients_that_wait_for_a_leader_are_blocked() -> None:
    world = opened()
    leader = world.leader(1)
    other = world.others(leader)[0]
    world.crash(leader)
    world.tick(1)
    world.connect(other).send("SET k 1")
    shown = world.connect(other).ask("INFO clients")
    assert b"connected_clients:2\r\n" in shown
    assert b"blocked_clients:1\r\n" in shown


def test_keys_and_bytes_are_counted() -> None:
    world = opened(nodes=1)
    client = world.connect(1)
    sent = [
        *("SET {k}a 1", "SET {k}b 2 PX 100", "GET {k}a", "GET {k}c", "MGET {k}a {k}b {k}c"),
        *("EXISTS {k}a {k}c", "TTL {k}c", "STRLEN {k}a", "SET {k}a 3"),
    ]
    for command in sent:
        client.ask(command)
    keys, expires = world.nodes[1].service.context.count_keys()
    assert (keys, expires) == (2, 1)
    world.tick(20)  # expired keys are removed within a second
    input_bytes = sum(len(command) + len("\r\n") for command in [*sent, "INFO stats"])
    expected = {
        "keyspace_hits": 5,
        "keyspace_misses": 4,
        "expired_keys": 1,
        "total_net_input_bytes": input_bytes,
        "total_net_output_bytes": len(client.received),
    }
    first, second = client.ask("INFO stats", "CONFIG RESETSTAT", "INFO stats").split(b"+OK\r\n")
    for name, count in expected.items():
        assert f"\r\n{name}:{count}\r\n".encode() in first
        assert f"\r\n{name}:{count}\r\n".encode() not in second


def test_rates_are_those_of_the_time_since_the_last_look() -> None:
    counts = pending_replies.Counts()
    statistics = Statistics(counts, Counter())
    for now_s, input_bytes in ((1.0, 1000), (3.0, 1400)):
        counts.input_bytes = input_bytes
        statistics.measure(now_s)
    assert statistics.rates.input_bytes == 200


@pytest.mark.slow
def test_monitoring_finds_what_it_asks_for() -> None:
    """Datadog's check fails without these settings, and the others are asked for by many."""
    world = opened()
    client = world.connect(world.others(world.leader(1))[0])
    shown = client.ask("CONFIG GET slowlog-*", "LATENCY LATEST", "MODULE LIST", "INFO replication")
    slower_us = int(limits.SLOW_COMMAND_S * 1e6)
    assert b"slowlog-log-slower-than\r\n$6\r\n%d\r\n" % slower_us in shown
    assert b"slowlog-max-len\r\n$3\r\n%d\r\n*0\r\n*0\r\n" % limits.SLOW_COMMANDS in shown
    assert b"master_host:10.0.0.%d\r\n" % world.leader(1) in shown
    assert b"master_link_status:up\r\n" in shown
    for node_id in world.others(client.node_id):
        world.crash(node_id)
    world.tick(60)
    shown = client.ask("INFO replication")
    assert b"master_link_status:down\r\n" in shown
    assert b"master_link_down_since_seconds:2\r\n" in shown
