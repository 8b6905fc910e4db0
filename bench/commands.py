"""CPU cost of each simple command on all servers, as a multiple of a SET or GET.

64 connections have pipelines of 16 commands on the way, and a run has a command for each key, in
random order. Before each run, all keys are rewritten and read, which is not measured. So the rows
are in the caches, and a command always finds its usual case:

- a key with a value of 64 bytes, or with a number for INCR and DECR;
- no key, for SETNX and for SET with NX;
- a key with a TTL, for commands that set, remove or return one;
- a collection of four elements, to which a write adds a fifth.

A transaction counts as one command, and every idempotency token is a new one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random
from secrets import token_hex
from statistics import median
from typing import NamedTuple

from bench.clients import HOST, VALUE_BYTES, LoadFailed, Point
from bench.goals import Goal
from bench.loads import attempt
from bench.pipelines import Window, connected, exchange, send, windows
from bench.programs import say
from bench.systems import OLDER, System
from eraft.tools.cluster_client import admin
from eraft.tools.terminal.layout import columns

CLIENTS, PIPELINE = 64, 16
KEYS = 20_000
SYSTEMS = ("redis", "replicas", "eraft", OLDER)

NUMBER = "%010d"
KEY, VALUE = f"key:{NUMBER}", "v" * VALUE_BYTES
PLACEHOLDERS = re.compile(r"\b(KEY|TOKEN)\b")
"""Words that get a number."""


class Request(NamedTuple):
    """A command for each key, or several with `|` between them, and how their last reply begins."""

    words: str
    reply: bytes

    def encoded(self) -> bytes:
        """Return the command, with a placeholder for the number of each key."""
        filled = {"KEY": KEY, "TOKEN": f"{token_hex(4)}-{NUMBER}"}
        words = re.sub(r"\bVALUE\b", VALUE, self.words)
        text = PLACEHOLDERS.sub(lambda match: filled[match[0]], words)
        padding = "#" * len(NUMBER % 0)  # gives the bulk strings their final lengths
        commands = text.replace(NUMBER, padding).split("|")
        data = b"".join(admin.encode(*command.split()) for command in commands)
        return data.replace(padding.encode(), NUMBER.encode())


def string(write: str, reply: bytes = b"+OK") -> tuple[Request, ...]:
    """Return the requests that write a key, and read it into the caches."""
    return Request(write, reply), Request(f"GET {write.split()[1]}", b"$")


def collection(length: str, *writes: str, reply: bytes = b":4") -> tuple[Request, ...]:
    """Return the requests that make a collection anew, and read it into the caches."""
    delete = Request(f"DEL {length.split()[1]}", b":")
    return delete, *(Request(write, reply) for write in writes), Request(length, b":4")


PLAIN = string("SET KEY VALUE")
DIGITS = string("SET KEY 1000")
EXPIRING = string("SET KEY VALUE EX 86400")
TOGETHER = string("SET {t}KEY VALUE")
"""Commands with several keys need all of them in one bucket."""
COUNTERS = string("SET {t}KEY 1000")
MISSING = string("DEL KEY", b":")
HASH = collection("HLEN h:KEY", "HSET h:KEY one VALUE two VALUE three VALUE four VALUE")
SET = collection("SCARD s:KEY", "SADD s:KEY one two three four")
LIST = collection("LLEN l:KEY", "LPUSH l:KEY VALUE VALUE VALUE VALUE")
SORTED_SET = collection("ZCARD z:KEY", "ZADD z:KEY 1 one 2 two 3 three 4 four")
STREAM = collection("XLEN x:KEY", *4 * ["XADD x:KEY * field VALUE"], reply=b"$")
UNLOCK = "return(redis.call('get',KEYS[1])==ARGV[1])and(redis.call('del',KEYS[1]))or(0)"
"""The script that lock libraries send, without blanks."""


class Command(NamedTuple):
    """A command that is measured."""

    words: str
    reply: bytes
    before: tuple[Request, ...] = PLAIN
    """The commands that prepare each key before a run."""
    own: bool = False
    """Whether no other system has it."""
    goal: float | None = None
    """The highest multiple that eraft aims at."""


COLLECTION_WRITES = {
    "HSET": Command("HSET h:KEY five VALUE", b":1", HASH, goal=1.5),
    "SADD": Command("SADD s:KEY five", b":1", SET, goal=1.5),
    "LPUSH": Command("LPUSH l:KEY VALUE", b":5", LIST, goal=1.5),
    "RPOP": Command("RPOP l:KEY", b"$64", LIST, goal=1.5),
    "XADD": Command("XADD x:KEY * field VALUE", b"$", STREAM, goal=1.5),
    "ZADD": Command("ZADD z:KEY 2.5 five", b":1", SORTED_SET, goal=2),
}
COLLECTION_READS = {
    "HGET": Command("HGET h:KEY three", b"$64", HASH, goal=1.5),
    "SISMEMBER": Command("SISMEMBER s:KEY three", b":1", SET, goal=1.5),
    "ZSCORE": Command("ZSCORE z:KEY three", b"$1", SORTED_SET, goal=1.5),
}
ON_COLLECTIONS = COLLECTION_WRITES | COLLECTION_READS
WRITES = {
    "SET": Command("SET KEY VALUE", b"+OK"),
    "SET-NX": Command("SET KEY VALUE NX", b"+OK", MISSING),
    "SET-XX": Command("SET KEY VALUE XX", b"+OK"),
    "SET-EX": Command("SET KEY VALUE EX 100000", b"+OK", EXPIRING),
    "SET-PX": Command("SET KEY VALUE PX 100000000", b"+OK", EXPIRING),
    "SET-GET": Command("SET KEY VALUE GET", b"$64"),
    "SET-NX-EX": Command("SET KEY VALUE NX EX 100000", b"+OK", MISSING),
    "SET-XX-GET": Command("SET KEY VALUE XX GET", b"$64"),
    "SETNX": Command("SETNX KEY VALUE", b":1", MISSING),
    "GETSET": Command("GETSET KEY VALUE", b"$64"),
    "GETDEL": Command("GETDEL KEY", b"$64"),
    "DEL": Command("DEL KEY", b":1"),
    "INCR": Command("INCR KEY", b":1001", DIGITS),
    "DECR": Command("DECR KEY", b":999", DIGITS),
    "APPEND": Command("APPEND KEY x", b":65"),
    "EXPIRE": Command("EXPIRE KEY 100000", b":1", EXPIRING),
    "PERSIST": Command("PERSIST KEY", b":1", EXPIRING),
    "GETEX": Command("GETEX KEY EX 100000", b"$64", EXPIRING),
    "EXEC-5": Command("MULTI" + 5 * " | SET {t}KEY VALUE" + " | EXEC", b"*5", TOGETHER),
    "ONCE-INCR": Command("ERAFT.ONCE {t}KEY TOKEN INCR {t}KEY", b":", COUNTERS, own=True),
    "UNLOCK": Command(f"EVAL {UNLOCK} 1 KEY VALUE", b":1"),
    "MSET-10": Command("MSET" + 10 * " {t}KEY VALUE", b"+OK", TOGETHER),
    **COLLECTION_WRITES,
}
READS = {
    "GET": Command("GET KEY", b"$64"),
    "EXISTS": Command("EXISTS KEY", b":1"),
    "TTL": Command("TTL KEY", b":8", EXPIRING),
    "STRLEN": Command("STRLEN KEY", b":64"),
    "TYPE": Command("TYPE KEY", b"+string"),
    "GETRANGE": Command("GETRANGE KEY 0 10", b"$11"),
    "MGET-10": Command("MGET" + 10 * " {t}KEY", b"*10", TOGETHER),
    **COLLECTION_READS,
}
COMMANDS = WRITES | READS


def point(name: str) -> Point:
    return Point(name, CLIENTS, PIPELINE)


def base(name: str) -> str:
    """Return the command with which the cost of a command is compared."""
    return "SET" if name in WRITES else "GET"


@dataclass(slots=True, frozen=True)
class Cost:
    """The CPU time of one run of one system."""

    cpu_us_per_op: float
    leader_cpu_us_per_op: float
    """The CPU time of the process that gets the load."""
    multiple: float = 1.0
    """The ratio to a SET or GET directly afterwards, as a busy machine changes within seconds."""


def ran_s(pids: Sequence[int]) -> float:
    """Return the CPU time of processes, more exactly than `cpu_s`: these runs are short."""
    files = [file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return sum(int(file.read_text().split()[0]) for file in files) / 1e9


def measure(system: System, name: str) -> Cost:
    """Return the cost of a command, and compare it with that of a SET or GET."""
    cost = run(system, name)
    if name == base(name):
        return cost
    return replace(cost, multiple=cost.cpu_us_per_op / run(system, base(name)).cpu_us_per_op)


def run(system: System, name: str) -> Cost:
    """Prepare the keys and run a command once for each; LoadFailed if that does not count."""
    command = COMMANDS[name]
    port, order = system.target().port, Random(1).sample(range(KEYS), KEYS)
    for request in command.before:
        send(port, windows(request.encoded(), order), request.reply)
        system.settle()
    placeholders = len(PLACEHOLDERS.findall(command.words))
    groups = list(zip(*placeholders * [iter(order)], strict=False))  # a rest has no effect
    if name in READS:  # they are cheap, and leave the keys as they are
        groups *= 5
    form = Request(command.words, command.reply).encoded()
    commands = list(windows(form, groups, PIPELINE))
    return cost_of(system, commands, command.reply, system.settle if name in WRITES else None)


def cost_of(
    system: System, commands: list[Window], reply: bytes, settle: Callable[[], None] | None
) -> Cost:
    """Send the commands, and return the cost of one; LoadFailed if the run does not count.

    Writes need `settle`, which waits for the replicas.
    """
    target, count = system.target(), sum(size for _, size in commands)
    with connected(target.port, CLIENTS) as connections:
        # The server has to accept them before the run.
        exchange(connections, CLIENTS * [(admin.encode("PING"), 1)], b"+PONG")
        before_s, leader_before_s = ran_s(system.pids()), ran_s([target.pid])
        exchange(connections, commands, reply)
        if settle:
            settle()
        used_s, leader_s = ran_s(system.pids()) - before_s, ran_s([target.pid]) - leader_before_s
    if system.target() != target:
        raise LoadFailed("the leader changed")
    return Cost(used_s / count * 1e6, leader_s / count * 1e6)


def offers(system: System, name: str) -> bool:
    """Return whether a system has a command. An older eraft may have only strings."""
    if name not in ON_COLLECTIONS or system.name != OLDER:
        return system.name == "eraft" or not COMMANDS[name].own
    with admin.Connection(f"{HOST}:{system.target().port}") as connection:
        try:
            connection.call("HLEN", "missing")
        except admin.Refused:
            return False
    return True


class Costs:
    """The rounds, each of which measures all commands on all systems."""

    def __init__(self, systems: list[System], points: list[Point]) -> None:
        self.systems = systems
        names = {name for at in points for name in (at.op, base(at.op))}
        self.points = [point(name) for name in COMMANDS if name in names]
        self.measurements: dict[str, dict[Point, list[Cost]]] = {
            it.name: {at: [] for at in self.points} for it in systems
        }
        self.repeated: list[str] = []

    def round(self, number: int, rounds: int) -> None:
        systems = self.systems if number % 2 else self.systems[::-1]
        for at in self.points:
            for system in systems:
                if not offers(system, at.op):
                    continue
                what = f"{system.title} {at}"
                cost = attempt(what, partial(measure, system, at.op), self.repeated)
                self.measurements[system.name][at].append(cost)
        say(f"round {number} of {rounds}: {len(self.points)} commands")

    def cpu_us(self, at: Point) -> float:
        return median(cost.cpu_us_per_op for cost in self.measurements["eraft"][at])

    def multiple(self, name: str, at: Point) -> float | None:
        """Return what a command costs as a multiple of a SET or GET, None without that system."""
        if not self.measurements.get(name, {}).get(at):
            return None
        return median(cost.multiple for cost in self.measurements[name][at])

    def growth(self, at: Point) -> float | None:
        """Return the cost as a multiple of the older tree's, None without one."""
        if not self.measurements.get(OLDER, {}).get(at):
            return None
        pairs = zip(self.measurements["eraft"][at], self.measurements[OLDER][at], strict=True)
        return median(one.cpu_us_per_op / two.cpu_us_per_op for one, two in pairs)


def number(value: float | None, form: str = ".2f") -> str:
    return "-" if value is None else format(value, form)


TITLES = ("", "CPU us", "multiple", "Redis", "Redis+2", "x older", "goal")


def report(costs: Costs) -> list[str]:
    """Return the costs of eraft as a table."""
    return columns(TITLES, [row(costs, at) for at in costs.points])


def row(costs: Costs, at: Point) -> tuple[str, ...]:
    goal = COMMANDS[at.op].goal
    return (
        at.op,
        f"{costs.cpu_us(at):.1f}",
        number(costs.multiple("eraft", at)),
        number(costs.multiple("redis", at)),
        number(costs.multiple("replicas", at)),
        number(costs.growth(at)),
        "" if goal is None else Goal(goal).verdict(costs.multiple("eraft", at)),
    )
