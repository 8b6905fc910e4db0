"""XACK, XPENDING, XCLAIM and XAUTOCLAIM: the commands on pending entries of consumer groups.

An id is one integer, so the next id is that plus 1. An entry may be pending although it was deleted
from the stream: `count_between(id, id)` is then 0. `Room` tells whether a further entry fits the
reply.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from dataclasses import dataclass
from itertools import islice
from typing import Final, Self

from eraft._impl import resp
from eraft.shardkv.command_table.arguments import all_elements, in_range
from eraft.shardkv.commands.stream_groups import open_group, shown
from eraft.shardkv.commands.stream_ids import (
    entry_reply,
    parse_id,
    to_end,
    to_id,
    to_start,
)
from eraft.shardkv.commands.stream_reads import Room
from eraft.shardkv.commands.streams import stream
from eraft.shardkv.errors import (
    INT64_MAX,
    INT64_MIN,
    SYNTAX_ERROR,
    CommandError,
    error,
    parse_int,
    to_int,
)
from eraft.shardkv.types.collection import for_reply, paced, whole_reply
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.stream_groups import ConsumerGroup, Pending
from eraft.shardkv.types.streams import Entry, Stream, id_text

_AUTOCLAIMED: Final = 100
"""Without COUNT, XAUTOCLAIM claims at most this many entries."""
_MAX_AUTOCLAIMED: Final = INT64_MAX // 16
_ATTEMPTS: Final = 10
"""XAUTOCLAIM looks at up to this many pending entries for each one that it may claim."""


def idle_ms(view: View, since_ms: int) -> int:
    """Return the time since a moment, at least 0.

    After a move, the moment may be from the clock of another group, which was ahead.
    """
    return max(view.now_ms - since_ms, 0)


@stream.write("XACK key group id [id ...]", "5.0.0", "Acknowledges pending entries", flags="fast")
def xack(data: Data, key: bytes, name: bytes, ids: list[bytes]) -> Reply:
    group = ConsumerGroup.find(Stream.open(data, key), name)
    return 0 if group is None else sum(group.acknowledge(to_id(it)) for it in paced(data, ids))


@stream.read(
    "XPENDING key group [[IDLE min-idle-time:int] start end count:int [consumer]]",
    "5.0.0",
    "Counts or lists the pending entries of a group",
    tips="nondeterministic_output",
    raw=True,
    elements=all_elements,
)
def xpending(view: View, key: bytes, args: list[bytes]) -> resp.Reply:
    if len(args) == 3:
        return _summary(open_group(view, key, args[2]))
    if not 6 <= len(args) <= 9:
        return SYNTAX_ERROR
    if args[3].upper() == b"IDLE":
        min_idle_ms = to_int(args[4])
        rest = args[5:]
    else:
        min_idle_ms = 0
        rest = args[3:]
    if len(rest) < 3:
        return SYNTAX_ERROR
    count = max(to_int(rest[2]), 0)
    first_id = to_start(rest[0])
    last_id = to_end(rest[1])
    group = open_group(view, key, args[2])
    listed = (
        [id_text(it.id), it.consumer, idle_ms(view, it.delivered_ms), it.deliveries]
        for it in group.pending(first_id, last_id, consumer=rest[3] if rest[3:] else None)
        if idle_ms(view, it.delivered_ms) >= min_idle_ms
    )
    return whole_reply(view, islice(listed, count))


def _summary(group: ConsumerGroup) -> resp.Reply:
    total = group.count_pending()
    if not total:
        return [0, None, None, resp.NO_ARRAY]
    counts = ((name, group.count_pending(name)) for name, *_ in group.consumers())
    return [
        total,
        id_text(group.edge_pending_id()),
        id_text(group.edge_pending_id(last=True)),
        for_reply(group.stream.view, ([name, b"%d" % count] for name, count in counts if count)),
    ]


# Claims


@dataclass(slots=True)
class _Claim:
    """The terms on which XCLAIM and XAUTOCLAIM give entries to a consumer."""

    consumer: bytes
    min_idle_ms: int
    delivered_ms: int
    only_ids: bool = False
    forced: bool = False
    deliveries: int = -1
    """The value of RETRYCOUNT, negative without that option."""
    last_id: int = 0

    @classmethod
    def read(cls, data: Data, args: list[bytes]) -> Self:
        """Read the arguments that both commands have."""
        problem = b"Invalid min-idle-time argument for " + args[0]
        return cls(args[3], in_range(args[4], INT64_MIN, problem=problem), data.clock_ms)

    def read_options(self, data: Data, args: list[bytes]) -> None:
        """Read the options of XCLAIM."""
        rest = iter(args)
        for option in rest:
            word = option.upper()
            if word == b"FORCE":
                self.forced = True
            elif word == b"JUSTID":
                self.only_ids = True
            elif word in (b"IDLE", b"TIME", b"RETRYCOUNT", b"LASTID") and (
                (text := next(rest, None)) is not None
            ):
                self._read_value(data, word, text)
            else:
                raise CommandError(error(b"Unrecognized XCLAIM option '%b'" % shown(option)))

    def _read_value(self, data: Data, word: bytes, text: bytes) -> None:
        if word == b"LASTID":
            self.last_id = to_id(text)
            return
        number = in_range(text, INT64_MIN, problem=b"Invalid %b option argument for XCLAIM" % word)
        if word == b"RETRYCOUNT":
            self.deliveries = number
        else:
            time_ms = data.clock_ms - number if word == b"IDLE" else number
            self.delivered_ms = time_ms if 0 <= time_ms <= data.clock_ms else data.clock_ms

    def is_due(self, data: Data, pending: Pending) -> bool:
        """Return whether an entry has been idle for long enough."""
        return idle_ms(data, pending.delivered_ms) >= self.min_idle_ms

    def entry(self, group: ConsumerGroup, entry_id: int) -> Entry:
        """Return an entry that exists, without its fields unless the reply has them."""
        entry = Entry(entry_id, []) if self.only_ids else group.stream.get(entry_id)
        assert entry is not None, "the caller has counted it"
        return entry

    def take(self, group: ConsumerGroup, entry: Entry, deliveries: int) -> resp.Reply:
        """Claim an entry with `deliveries` so far; return its part of the reply."""
        if self.deliveries >= 0:
            deliveries = self.deliveries
        elif not self.only_ids:
            deliveries += 1
        group.put_pending(Pending(entry.id, self.consumer, self.delivered_ms, deliveries))
        reply = id_text(entry.id) if self.only_ids else entry_reply(entry)
        return for_reply(group.stream.view, [reply])[0]


@stream.write(
    "XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms:int]"
    " [TIME unix-time-milliseconds:int] [RETRYCOUNT count:int] [FORCE] [JUSTID] [LASTID lastid]",
    "5.0.0",
    "Gives pending entries to a consumer",
    flags="fast",
    tips="nondeterministic_output",
    raw=True,
    elements=lambda args: len(args) - 5,
)
def xclaim(data: Data, key: bytes, args: list[bytes]) -> resp.Reply:
    group = open_group(data, key, args[2])
    claim = _Claim.read(data, args)
    ids = []
    claimed = []
    for text in paced(data, args[5:]):
        if (entry_id := parse_id(text)) is None:
            break
        ids.append(entry_id)
    claim.read_options(data, args[5 + len(ids) :])
    if claim.last_id > group.last_id:
        group.move_to(claim.last_id, group.entries_read)
    # Ids may repeat, so read an entry only if it goes into the reply, whose size is limited.
    for entry_id in ids:
        pending = group.find_pending(entry_id)
        if not group.stream.count_between(entry_id, entry_id):
            group.acknowledge(entry_id)
        elif pending is None:
            if claim.forced:
                entry = claim.entry(group, entry_id)
                claimed.append(claim.take(group, entry, deliveries=1))
        elif claim.is_due(data, pending):
            entry = claim.entry(group, entry_id)
            claimed.append(claim.take(group, entry, pending.deliveries))
    # Redis 7.4 records the consumer even if it gets nothing, and Redis 7.0 does not. A command that
    # was logged under an older protocol version must keep the effect that it has in 7.0.
    if claimed or group.is_as_in_7_4:
        group.on_consumer_seen(claim.consumer, is_active=bool(claimed))
    return claimed


def _autoclaimed(args: list[bytes]) -> int:
    """Return an upper bound of XAUTOCLAIM's count, without parsing its options."""
    counts = (parse_int(text) or 0 for text in args[6:])
    return max([0, *counts]) or _AUTOCLAIMED


@stream.write(
    "XAUTOCLAIM key group consumer min-idle-time start [COUNT count:int] [JUSTID]",
    "6.2.0",
    "Gives the next idle pending entries to a consumer, and returns a cursor",
    flags="fast",
    use="RW delete",
    tips="nondeterministic_output",
    raw=True,
    elements=_autoclaimed,
    differs="The command claims fewer entries if more would exceed the limit on a reply.",
)
def xautoclaim(data: Data, key: bytes, args: list[bytes]) -> resp.Reply:
    claim = _Claim.read(data, args)
    first_id = to_start(args[5])
    count = _AUTOCLAIMED
    index = 6
    while index < len(args):
        word = args[index].upper()
        if word == b"JUSTID":
            claim.only_ids = True
            index = index + 1
        elif word == b"COUNT" and index + 1 < len(args):
            count = in_range(args[index + 1], 1, _MAX_AUTOCLAIMED, b"COUNT must be > 0")
            index += 2
        else:
            return SYNTAX_ERROR
    return _claim_from(data, open_group(data, key, args[2]), claim, first_id, count)


def _claim_from(
    data: Data, group: ConsumerGroup, claim: _Claim, first_id: int, count: int
) -> resp.Reply:
    """Return the next cursor, the claimed entries, and the ids of those that were deleted."""
    claimed: list[resp.Reply] = []
    deleted: list[bytes] = []
    room = Room()
    pending = next(group.pending(first_id, count=1), None)
    for _ in range(count * _ATTEMPTS):
        if pending is None or len(claimed) + len(deleted) == count:
            break
        if not group.stream.count_between(pending.id, pending.id):
            if not room.take([]):
                break
            group.acknowledge(pending.id)
            deleted.append(id_text(pending.id))
        elif claim.is_due(data, pending):
            entry = claim.entry(group, pending.id)
            if not room.take(entry.fields):
                break
            claimed.append(claim.take(group, entry, pending.deliveries))
        pending = next(group.pending(pending.id + 1, count=1), None)
    # Redis 7.4 records the consumer even if it gets nothing, and Redis 7.0 does not. A command that
    # was logged under an older protocol version must keep the effect that it has in 7.0.
    if claimed or group.is_as_in_7_4:
        group.on_consumer_seen(claim.consumer, is_active=bool(claimed))
    return [id_text(0 if pending is None else pending.id), claimed, deleted]
