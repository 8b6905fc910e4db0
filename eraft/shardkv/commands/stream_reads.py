"""XREAD and XREADGROUP, and the parser of their arguments, which `waits.py` shares.

The functions here never block: the node does the waiting. They return as many entries as fit the
reply, instead of failing at its limit. So a reader that is far behind advances even without COUNT.

Both functions get the whole command as `args`.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from heapq import nsmallest
from itertools import takewhile
from typing import Final, Self

from eraft import features, limits
from eraft._impl import reply_codec, resp, row_codec
from eraft.shardkv.command_table.arguments import new_form
from eraft.shardkv.commands.stream_groups import open_group
from eraft.shardkv.commands.stream_ids import entry_reply, to_id
from eraft.shardkv.commands.streams import stream
from eraft.shardkv.errors import INT64_MAX, SYNTAX_ERROR, CommandError, error, parse_int, to_int
from eraft.shardkv.types.collection import for_reply, paced
from eraft.shardkv.types.keyspace import Data, View
from eraft.shardkv.types.stream_groups import ConsumerGroup, Pending
from eraft.shardkv.types.streams import MAX_ID, Entry, Stream, id_text

_NEW: Final = MAX_ID
"""The id that `>` stands for."""
# RESP adds at most this much to an entry with its id, and to a string. Logs depend on both.
_ENTRY_FRAMING_BYTES = 64
_STRING_FRAMING_BYTES = 16
_UNBALANCED: Final = (
    b"Unbalanced '%b' list of streams: for each stream key an ID or '%b' must be specified."
)
AT_END: Final = (b"$", b"+")
"""The ids that stand for the end of a stream, and for its last entry."""
IN_READ: Final = b" in XREADGROUP with GROUP option"
"""The end of the error for a missing group."""
_LAST_IN_GROUP: Final = (
    b"The %b ID is meaningless in the context of XREADGROUP: you want to read the history of this"
    b" consumer by specifying a proper ID, or use the > ID to get new messages. The %b ID would"
    b" just return an empty result set."
)
_NEW_WITHOUT_GROUP: Final = error(
    b"The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer>"
    b" option."
)
_ONLY_IN_GROUP: Final = b"The %b option is only supported by XREADGROUP. You called XREAD instead."
_GROUP_OPTIONS: Final = {b"NOACK": 1, b"CLAIM": 2, b"GROUP": 3}
"""The options that only XREADGROUP has, each with its number of arguments, the word included."""
_OPTIONS: Final = "[COUNT count:int] [BLOCK milliseconds:int]"
_STREAMS: Final = "STREAMS key [key ...] id [id ...]"
_FITTING: Final = "The reply has fewer entries if more would exceed its size limit."
_PAGES_PER_DELIVERY: Final = 3
"""Making an entry pending changes fewer pages than this, on average. Logs depend on it."""


class Room:
    """The room for entries in a reply that may end early."""

    __slots__ = ("_left_bytes", "entry_bytes", "left_entries")

    def __init__(self, max_entries: int = INT64_MAX) -> None:
        self.left_entries = max_entries
        self.entry_bytes = _ENTRY_FRAMING_BYTES
        """The size that each entry takes in addition to its fields."""
        self._left_bytes = limits.ELEMENTS_REPLY_BYTES

    def take(self, strings: list[bytes]) -> bool:
        """Count the fields of an entry, or a key; return whether all so far have fitted."""
        framing_bytes = self.entry_bytes + len(strings) * _STRING_FRAMING_BYTES
        self._left_bytes -= framing_bytes + sum(map(len, strings))
        self.left_entries -= 1
        return not self.exceeded

    def fitting(self, entries: Iterable[Entry]) -> list[Entry]:
        """Return the first entries, as long as they fit. Without room none is read."""
        if self.exceeded:
            return []
        return list(takewhile(lambda entry: self.take(entry.fields), entries))

    @property
    def exceeded(self) -> bool:
        """Whether something did not fit."""
        return self._left_bytes < 0 or self.left_entries < 0


@dataclass(slots=True)
class StreamRead:
    """The arguments of XREAD or XREADGROUP.

    The ids stay texts until `position` reads them, because Redis reports errors of keys first.
    Methods that take a view open streams: outside a command, call `View.end_command` after them.
    """

    keys: list[bytes]
    ids: list[bytes]
    max_count: int = INT64_MAX
    """COUNT: the most entries to return for each key."""
    block_ms: int | None = None
    """None without BLOCK, 0 for no time-out."""
    group: bytes | None = None
    """None for XREAD."""
    consumer: bytes = b""
    acknowledges: bool = False
    """NOACK: entries do not become pending."""
    min_idle_ms: int | None = None
    """CLAIM: entries that have been pending for so long come before new ones."""

    @classmethod
    def parse(cls, args: list[bytes]) -> Self:
        """Read a command as it was sent; CommandError if it is malformed."""
        read = cls([], [])
        index = 1
        in_group = args[0].upper() == b"XREADGROUP"
        while index + 1 >= len(args) or args[index].upper() != b"STREAMS":
            index += read._read_option(args[index : index + 3], in_group=in_group)
        count, odd = divmod(len(args) - index - 1, 2)
        if odd:
            raise CommandError(error(_UNBALANCED % (args[0].lower(), b">" if in_group else b"$")))
        if in_group and read.group is None:
            raise CommandError(error(b"Missing GROUP option for XREADGROUP"))
        read.keys = args[index + 1 : -count]
        read.ids = args[-count:]
        return read

    def _read_option(self, args: list[bytes], *, in_group: bool) -> int:
        """Read the option at the start of `args`; return how many arguments it takes up."""
        word = args[0].upper() if args else b""
        if word == b"COUNT" and len(args) > 1:
            self.max_count = max(to_int(args[1]), 0) or INT64_MAX
            return 2
        if word == b"BLOCK" and len(args) > 1:
            self.block_ms = _to_timeout_ms(args[1])
            return 2
        # The default makes an unknown word a syntax error too.
        if len(args) < _GROUP_OPTIONS.get(word, INT64_MAX):
            raise CommandError(SYNTAX_ERROR)
        if not in_group:
            raise CommandError(error(_ONLY_IN_GROUP % word))
        if word == b"NOACK":
            self.acknowledges = True
            return 1
        if word == b"CLAIM":
            self.min_idle_ms = _to_min_idle_ms(args[1])
            return 2
        self.group, self.consumer = args[1:]
        return 3

    def position(self, view: View, index: int) -> int:
        """Return the id behind which a key is read; CommandError if the key or its id is wrong.

        An id is one integer. For `+`, the result is the last entry's id minus 1, so that this entry
        is read. For `>`, it is `_NEW`.
        """
        key = row_codec.data_key(view.prefix, self.keys[index])
        text = self.ids[index]
        is_at_end = text == b"$" or (text == b"+" and view.protocol >= features.REDIS_7_4)
        if self.group is None:
            found = Stream.open(view, key)
            if text == b">":
                raise CommandError(_NEW_WITHOUT_GROUP)
            if not is_at_end:
                return to_id(text)
            return found.edge_id(last=True) - 1 if text == b"+" and found else found.state.last_id
        # This call is only there to raise the error for a missing key or group.
        open_group(view, key, self.group, IN_READ)
        if is_at_end:
            raise CommandError(error(_LAST_IN_GROUP % (text, text)))
        return _NEW if text == b">" else to_id(text)

    def positions(self, view: View) -> list[int]:
        """Return the `position` of each key."""
        return [self.position(view, index) for index in paced(view, range(len(self.keys)))]


def with_last_ids(view: View, args: list[bytes]) -> list[bytes]:
    """Return the command with each `$` or `+` replaced by an actual id; raises as `position`."""
    read = StreamRead.parse(args)
    pairs = zip(read.ids, read.positions(view), strict=True)
    return args[: -len(read.ids)] + [id_text(at) if text in AT_END else text for text, at in pairs]


def _to_timeout_ms(text: bytes) -> int:
    timeout_ms = parse_int(text)
    if timeout_ms is None:
        raise CommandError(error(b"timeout is not an integer or out of range"))
    if timeout_ms < 0:
        raise CommandError(error(b"timeout is negative"))
    return timeout_ms


def _to_min_idle_ms(text: bytes) -> int:
    min_idle_ms = parse_int(text)
    if min_idle_ms is None:
        raise CommandError(error(b"min-idle-time is not an integer or out of range"))
    if min_idle_ms < 0:
        raise CommandError(error(b"min-idle-time must be a positive integer"))
    return min_idle_ms


def _claims(args: list[bytes]) -> bool:
    try:
        return StreamRead.parse(args).min_idle_ms is not None
    except CommandError:
        return False


_FACTS = {
    "flags": "blocking",
    "use": "RO access",
    "keys": lambda args: StreamRead.parse(args).keys,
    "elements": lambda args: StreamRead.parse(args).max_count,
}


@stream.read(
    f"XREAD {_OPTIONS} {_STREAMS}",
    "5.0.0",
    "Returns the entries behind ids",
    differs=f"{_FITTING} The id `+` asks for the last entry of a stream. If a reader blocks"
    " with `+`, and one transaction or script then adds several entries, the reader gets"
    " all of them.",
    **_FACTS,
)
def xread(view: View, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    read = StreamRead.parse(args)
    room = Room()
    reply = resp.NamedPairs()
    for key, behind in zip(keys, read.positions(view), strict=True):
        name = view.name_of(key)
        entries = room.fitting(Stream.open(view, key).entries(behind + 1, count=read.max_count))
        if entries:
            reply.append((name, for_reply(view, map(entry_reply, paced(view, entries)))))
            room.take([name])
    return reply or resp.NO_ARRAY


@stream.write(
    f"XREADGROUP <GROUP> group consumer {_OPTIONS} [CLAIM min-idle-time:int] [NOACK] {_STREAMS}",
    "5.0.0",
    "Delivers new entries to a consumer, or delivers the consumer's pending entries again",
    check_protocol=new_form(_claims),
    differs=f"{_FITTING} To find the entries that have been idle for `min-idle-time`, CLAIM"
    " reads all pending entries of the group. With BLOCK, it repeats that search while it"
    " waits. The interval is half of `min-idle-time`, but at least 0.1 s and at most 1 s.",
    **_FACTS,
)
def xreadgroup(data: Data, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    read = StreamRead.parse(args)
    room = Room()
    reply = resp.NamedPairs()
    writes_pending = not read.acknowledges or read.min_idle_ms is not None
    # Deliver only as many entries as the memory budget allows. A nearly full disk shrinks the
    # budget, and if the command failed instead, consumers could never drain the stream.
    if data.budget.is_logged and writes_pending:
        room = Room(data.budget.room_pages // _PAGES_PER_DELIVERY)
    if read.min_idle_ms is not None and data.protocol >= features.WEIGHED_REPLIES:
        # With CLAIM, each entry comes with two numbers: its idle time and its deliveries.
        room.entry_bytes += 2 * reply_codec.weight(0)
    assert read.group is not None, "`parse` demands one"
    are_distinct = len({*keys}) == len(keys)
    for key, behind in zip(keys, read.positions(data), strict=True):
        name = data.name_of(key)
        group = open_group(data, key, read.group)
        if behind != _NEW:
            entries = _replies(data, _deliver_again(group, read, room, behind))
        elif read.min_idle_ms is None:
            entries = _replies(data, _deliver(group, read, room, read.max_count))
        else:
            entries = _claim_and_deliver(group, read, room, read.min_idle_ms)
        # An empty list says that nothing is pending, so it must not stand for a lack of room.
        is_listed = bool(entries) or (behind != _NEW and not room.exceeded)
        # Redis 7.4 always records the consumer. Older entries of the log follow Redis 7.0, and do
        # so only if it gets entries, or if it is new and asks for its pending ones.
        if group.is_as_in_7_4 or entries or (is_listed and not group.has_consumer(read.consumer)):
            is_active = bool(entries) and behind == _NEW and writes_pending
            # If a key is named twice, the command may change this stream again.
            group.on_consumer_seen(read.consumer, is_active=is_active, is_last=are_distinct)
        if is_listed:
            reply.append((name, for_reply(data, entries)))
            room.take([name])
    return reply or resp.NO_ARRAY


def _replies(view: View, entries: list[Entry]) -> list[resp.Reply]:
    return list(map(entry_reply, paced(view, entries)))


def _claim_and_deliver(
    group: ConsumerGroup, read: StreamRead, room: Room, min_idle_ms: int
) -> list[resp.Reply]:
    """Return the longest idle entries and then new ones, with their idle times and deliveries."""
    found = group.stream
    replies = list[resp.Reply]()
    clock_ms = found.view.clock_ms
    count = min(read.max_count, room.left_entries)
    for pending in nsmallest(count, group.idle(min_idle_ms), key=lambda it: it.delivered_ms):
        entry = found.get(pending.id)
        if entry is None or not room.take(entry.fields):
            break
        group.put_pending(Pending(entry.id, read.consumer, clock_ms, pending.deliveries + 1))
        idle_ms = max(clock_ms - pending.delivered_ms, 0)
        replies.append([id_text(entry.id), entry.fields, idle_ms, pending.deliveries])
    new = _deliver(group, read, room, read.max_count - len(replies))
    return replies + [[id_text(it.id), it.fields, 0, 0] for it in paced(found.view, new)]


def _deliver(group: ConsumerGroup, read: StreamRead, room: Room, count: int) -> list[Entry]:
    """Return entries that are new to a group, and make them pending."""
    view = group.stream.view
    entries = room.fitting(group.stream.entries(group.last_id + 1, count=count))
    if entries:
        group.advance(entry.id for entry in paced(view, entries))
    if not read.acknowledges:
        for entry in entries:
            group.put_pending(Pending(entry.id, read.consumer, view.clock_ms, 1))
    return entries


def _deliver_again(group: ConsumerGroup, read: StreamRead, room: Room, behind: int) -> list[Entry]:
    """Return the pending entries of a consumer; those that were deleted have no fields."""
    if room.exceeded:
        return []
    found = group.stream
    entries = []
    renewed = []
    for pending in group.pending(behind + 1, count=read.max_count, consumer=read.consumer):
        entry = found.get(pending.id) or Entry(pending.id, [])
        if not room.take(entry.fields):
            break
        entries.append(entry)
        if entry.fields:
            renewed.append(pending)
    for pending in renewed:
        deliveries = pending.deliveries + 1
        group.put_pending(Pending(pending.id, read.consumer, found.view.clock_ms, deliveries))
    return entries
