"""A parser with two batches, and commands to feed it with."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from eraft.fast_syntax import FastOption, FastSyntax, ReplyShape
from eraft.types import BUCKETS

PREFIXES = (b"\0\0\0\1\3", b"\0\0\0\2\3")
VALUE_BYTES = 1024 * 1024
COMMAND_BYTES = 4 * VALUE_BYTES
ARGS = 128 * 1024
LINE_BYTES = 64 * 1024
TIMESTAMP_BYTES = 8

FAST_COMMANDS = (
    FastSyntax(
        b"SET",
        b"kv",
        options=(
            FastOption(b"EX", 1, b"t"),
            FastOption(b"KEEPTTL", 1),
            FastOption(b"XX", 2),
            FastOption(b"GET", 3, copies=True),
        ),
        returns=True,
        bounded=True,
    ),
    FastSyntax(b"SETEX", b"ktv"),
    FastSyntax(b"INCR", b"k", bounded=lambda args: args[0].upper() == b"INCR"),
    FastSyntax(b"INCRBY", b"ki"),
    FastSyntax(b"DEL", b"k", repeats=1),
    FastSyntax(b"SETNX", b"kv"),
    FastSyntax(b"MSET", b"kv", repeats=2),
    FastSyntax(b"APPEND", b"kv", copies=True),
    FastSyntax(b"GET", b"k", form=ReplyShape.VALUE),
    FastSyntax(b"STRLEN", b"k", form=ReplyShape.LENGTH),
    FastSyntax(b"GETRANGE", b"kii", form=ReplyShape.RANGE),
    FastSyntax(b"MGET", b"k", repeats=1, form=ReplyShape.VALUES),
    FastSyntax(b"EXISTS", b"k", repeats=1, form=ReplyShape.EXISTS, bounded=True),
)


def command(*args: bytes) -> bytes:
    """Return a command in canonical form, except for the name's case."""
    bulks = b"".join(b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in args)
    return b"*%d\r\n%b" % (len(args), bulks)


@dataclass
class Connection:
    """One connection to a node that leads two groups: even buckets to batch 1, odd ones to 2."""

    resp: Any
    value_bytes: int = VALUE_BYTES
    command_bytes: int = COMMAND_BYTES
    args: int = ARGS
    line_bytes: int = LINE_BYTES
    batch_bytes: int = 1 << 20
    admit: bytearray = field(default_factory=lambda: bytearray(b"\1\2") * (BUCKETS // 2))

    def __post_init__(self) -> None:
        self.batches = [
            None,
            *(self.resp.WriteBatch(prefix, self.batch_bytes) for prefix in PREFIXES),
        ]
        self.parser = self.resp.Parser(
            self.resp.CommandTable(FAST_COMMANDS),
            self.admit,
            self.batches,
            self.value_bytes,
            self.command_bytes,
            self.args,
            self.line_bytes,
        )

    def parse(self, data: Any, reads_pending: bool = False) -> list[tuple[Any, ...]]:
        """Return the items of one call, their kinds by name."""
        return self.named(self.parser.feed_and_parse(data, reads_pending))

    def resume(self, reads_pending: bool = False) -> list[tuple[Any, ...]]:
        return self.named(self.parser.parse(reads_pending))

    def parse_all(self, pieces: Sequence[bytes]) -> list[tuple[Any, ...]]:
        """Return the items of all pieces, handling each stop at once."""
        found = []
        for piece in pieces:
            items = self.parse(piece)
            while items or self.parser.stopped in (self.resp.READS_FIRST, self.resp.BATCH_FULL):
                found += items
                if self.parser.stopped == self.resp.BATCH_FULL:
                    found += [("entry", self.batches[k].take(0)) for k in (1, 2)]
                items = self.resume()
        return found

    def named(self, items: list[tuple[int, Any, Any]]) -> list[tuple[Any, ...]]:
        names = {
            getattr(self.resp, name): name
            for name in ("WRITES", "READS", "COMMAND", "ERROR", "MOVED", "ANSWERED")
        }
        return [
            (names[kind], subject, len(detail) if kind == self.resp.WRITES else detail)
            for kind, subject, detail in items
        ]

    @property
    def calls(self) -> dict[bytes, tuple[int, int, int]]:
        calls = self.parser.calls.items()
        return {name: (it.admitted, it.extended, it.redirected) for name, it in calls}

    @property
    def stopped(self) -> str:
        names = ("NEED_DATA", "COMMAND", "READS_FIRST", "BATCH_FULL", "BROKEN")
        return {getattr(self.resp, name): name for name in names}[self.parser.stopped]

    def batched(self, k: int) -> bytes:
        """Empty a batch; return its commands."""
        taken: bytes = self.batches[k].take(0)
        return taken[TIMESTAMP_BYTES:]


def merged(items: list[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
    """Return the items with neighbouring runs merged, which the input's pieces had divided."""
    found: list[tuple[Any, ...]] = []
    for item in items:
        same = found and found[-1][:2] == item[:2] and item[0] in ("WRITES", "READS")
        if same and item[1] >> 8 not in (ReplyShape.VALUES, ReplyShape.COUNT):
            found[-1] = (*item[:2], found[-1][2] + item[2])
        else:
            found.append(item)
    return found
