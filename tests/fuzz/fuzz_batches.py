"""Fuzz target for relayed commands: the leader's scan, its reads, and batches in the log."""

import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from eraft import databases
from eraft._pure.kv.apply import read_command
from eraft._pure.kv.row_codec import data_key
from eraft._shared.pending_replies import Counts
from eraft.shardkv import batches, transactions
from eraft.shardkv.command_table.specs import spec_of
from eraft.shardkv.watching import Watched
from tests.fuzz.client_commands import EXAMPLES, canonical, command_table
from tests.fuzz.inputs import Target, number, steps
from tests.fuzz.oracle import same
from tests.fuzz.replicas import Replica, admitted, twin_replicas
from tests.hot.parsing import command

_TAG: Final = databases.TAGS[0]
_MAX_VALUES: Final = 3
_READ_BYTES: Final = 100_000
_CLOCK_LAG_MS: Final = 100
_RANDOM: Final = re.compile(rb"(?i)RAND")
"""In the names of the reads that each replica may answer differently."""
_FILL: Final = {
    b"H": b"HSET {a}x value 1",
    b"L": b"RPUSH {a}x value 1",
    b"S": b"SADD {a}x value 1",
    b"Z": b"ZADD {a}x 1 value",
}
"""By the first letter of a command: a write of the type that it probably wants."""


def _scanner(replica: Replica, commands: bytes) -> Any:
    return replica.impl.relayed.Scanner(command_table(replica.impl.resp), _TAG, commands, 64)


def _skip_requests(replica: Replica, commands: bytes) -> Any:
    batch = replica.impl.resp.WriteBatch(replica.rows.data_prefix, 0)
    batch.large_rows = {data_key(batch.prefix, _TAG + b"large")}
    scanner = _scanner(replica, commands)
    return scanner.skip_requests(batch, _MAX_VALUES), scanner.count, scanner.offset


def _with_repeated_keys(watched: Watched, keys: list[bytes]) -> bytes:
    """Encode the reply to a WATCH as the scanner does, which repeats a key that is named twice."""
    pairs = (it for key in keys for it in (key, b"%d" % watched.versions[key]))
    return command(b"%d" % watched.epoch, *pairs)


def _compare_reads(compiled: Replica, python: Replica, commands: bytes) -> None:
    """Compare the scanner's replies with those of the commands' functions: its twin gives none."""
    times_ms = compiled.now_ms, compiled.now_ms + _CLOCK_LAG_MS
    scanner, parts = _scanner(compiled, commands), []
    counts, expected_counts = Counts(), Counts()
    epoch_of = compiled.machine.ownership.epoch_of
    scanner.answer_reads(compiled.rows, *times_ms, parts, counts, _READ_BYTES, epoch_of)
    expected, offset = b"", 0
    for _ in range(scanner.count):
        args, offset = read_command(commands, offset)
        assert spec_of(args).key_of(args).startswith(_TAG), args
        reply = python.machine.read(args, *times_ms, expected_counts, _TAG)
        if isinstance(reply, Watched):
            reply = _with_repeated_keys(reply, args[1:])
        expected += python.impl.reply_codec.encode(reply)
    assert (b"".join(parts), scanner.offset) == (expected, offset), (parts, expected)
    assert (counts.hits, counts.misses) == (expected_counts.hits, expected_counts.misses)


class _Database:
    """A database in both twins. Its methods are the steps."""

    def __init__(self) -> None:
        self._replicas = twin_replicas(databases.BUCKET_OF[0])
        self._number = 0
        self._commands = b""
        self.log(b"")  # a node's first batch is left to Python

    def scan(self, commands: bytes) -> None:
        same(self._replicas, _skip_requests, commands)
        _compare_reads(*self._replicas, commands)

    def scan_commands(self, text: bytes) -> None:
        self.scan(canonical(text))

    def add(self, text: bytes) -> None:
        self._commands += admitted(text, _TAG)

    def add_transaction(self, text: bytes) -> None:
        commands = b"".join(admitted(it, _TAG) for it in text.split(b";"))
        self._commands += command(transactions.EXEC, _TAG, b"", commands)

    def log(self, text: bytes, replies: bytes = b"") -> None:
        """Add commands, then scan and apply the batch."""
        self.add(text)
        commands, self._commands = self._commands, b""
        self.scan(commands)
        self._number += 1
        batch = command(batches.BATCH, _TAG, batches.ID.pack(1, 1, self._number), replies, commands)
        same(self._replicas, Replica.apply, batch)

    def renumber(self, argument: bytes) -> None:
        self._number = number(argument) % 2**63

    def advance(self, argument: bytes) -> None:
        same(self._replicas, Replica.advance, number(argument) % 2**36)

    def flush(self, _: bytes) -> None:
        same(self._replicas, Replica.flush)


_ACTIONS: Final[dict[bytes, Callable[[_Database, bytes], None]]] = {
    b"r": _Database.scan,
    b"s": _Database.scan_commands,
    b"a": _Database.add,
    b"x": _Database.add_transaction,
    b"c": _Database.log,
    b"g": partial(_Database.log, replies=b"*1\r\n:1\r\n"),
    b"n": _Database.renumber,
    b"t": _Database.advance,
    b"w": _Database.flush,
}


def check(data: bytes) -> None:
    database = _Database()
    for action, argument in steps(_RANDOM.sub(b"?", data), _ACTIONS):
        action(database, argument)


TARGET: Final = Target(
    check,
    [
        *(
            b"|~c%b;PEXPIRE {a}x 900|~c%b|~w|~t850|~aINCR n|~xINCR n;%b;INCR n|~cINCR n"
            % (_FILL.get(call[:1], b"SET {a}x 1"), call, call)
            for call in EXAMPLES
        ),
        b"|~cINCR a|~n1|~cINCR a|~n0|~cINCR a|~n255|~gINCR a|~n255|~w|~cGET a|~cGET a",
        b"|~cSET a x;MULTI;INCR n;INCR a;INCR n;EXEC;MULTI;GET n;EXEC;INCR a;INCR n",
        b"|~xSET a x|~xINCR n;INCR a;INCR n|~x|~xINCR n;LPOP a|~gINCR n|~cGET n",
        b"|~cSET a *16350|~xINCR n;APPEND a *1024;GET a|~cGETDEL a;GET large",
        b"|~cSET a 1 PX 150;HSET h f v|~cGET a;GET b;GET h|~cPTTL a;MGET a b|~t99|~cGET b;GET a",
        b"|~cSET a 1|~w|~c" + b"GET a;GET b;" * 17,
        b"|~sGET {db0}a;EXISTS {db0}a {db1}a|~sget {db0}a|~sGET {d|~sSET {db0}a *16350",
        b"|~r" + canonical(b"GET {db0}a;HGET {db0}h f;MSET {db0}a 1 {db0}b 2"),
    ],
)
