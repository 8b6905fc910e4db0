"""Commands that add, list and remove the entries of streams.

The other stream commands are in the files `stream_*.py`, which share the command group `stream`.

A missing key opens as an empty stream, and `exists` tells the two apart. An id is one integer: its
milliseconds times `SEQUENCES`, plus its sequence number.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from dataclasses import dataclass
from typing import Final

from eraft import features, limits
from eraft._impl import resp
from eraft.shardkv.command_table.arguments import all_elements, counted_by_option
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.commands.stream_ids import entry_reply, to_end, to_id, to_start
from eraft.shardkv.errors import INT64_MAX, SYNTAX_ERROR, CommandError, error, to_int, wrong_arity
from eraft.shardkv.types.collection import paced, whole_reply
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.stream_references import POLICIES, Policy, References
from eraft.shardkv.types.streams import MAX_ID, SEQUENCES, Stream, id_text

NO_KEY: Final = error(b"no such key")
_STRATEGIES: Final = (b"MAXLEN", b"MINID")
POLICY: Final = "[KEEPREF|DELREF|ACKED]"
_TRIM: Final = "<MAXLEN|MINID> [=|~] threshold [LIMIT count:int]"
_APPROXIMATE: Final = (
    f"With `~`, eraft trims only once the stream has {limits.TRIM_SLACK} entries or"
    f" {limits.TRIM_SLACK_BYTES // limits.KIB} KiB too many. Without LIMIT, such a trim"
    " may remove any number of entries, whereas Redis has a default LIMIT."
)

stream = CollectionCommands("stream", "stream")


# Reads


@stream.read("XLEN key", "5.0.0", "Counts the entries", flags="fast", use="RO")
def xlen(view: View, key: bytes) -> Reply:
    return len(Stream.open(view, key))


def _range(view: View, key: bytes, args: list[bytes], *, backwards: bool) -> resp.Reply:
    start, end = (args[3], args[2]) if backwards else (args[2], args[3])
    first_id = to_start(start)
    last_id = to_end(end)
    count = INT64_MAX
    for index in range(4, len(args), 2):
        if args[index].upper() != b"COUNT" or index + 1 == len(args):
            return SYNTAX_ERROR
        count = to_int(args[index + 1])
    found = Stream.open(view, key)
    if count <= 0:
        return resp.NO_ARRAY if found.exists else []
    entries = found.entries(first_id, last_id, count, backwards=backwards)
    return whole_reply(view, map(entry_reply, entries))


def _in_range(args: list[bytes]) -> int:
    """Return how many entries XRANGE may return, by which its cost is estimated."""
    return counted_by_option(args) if len(args) > 4 else all_elements(args)


@stream.read(
    "XRANGE key start end [COUNT count:int]",
    "5.0.0",
    "Returns the entries in a range of ids",
    raw=True,
    elements=_in_range,
)
def xrange(view: View, key: bytes, args: list[bytes]) -> resp.Reply:
    return _range(view, key, args, backwards=False)


@stream.read(
    "XREVRANGE key end start [COUNT count:int]",
    "5.0.0",
    "Returns the entries in a range of ids, the last one first",
    raw=True,
    elements=_in_range,
)
def xrevrange(view: View, key: bytes, args: list[bytes]) -> resp.Reply:
    return _range(view, key, args, backwards=True)


# Additions and removals


@dataclass(slots=True)
class _Trim:
    """The options with which XADD and XTRIM remove the oldest entries."""

    protocol: int
    strategy: bytes = b""
    threshold: int = 0
    approximate: bool = False
    max_count: int | None = None
    """The value of LIMIT. Both None and 0 mean no limit."""
    policy: Policy | None = None
    """KEEPREF, DELREF or ACKED, which says what happens to entries that groups still refer to."""

    def read_option(self, args: list[bytes], index: int) -> int:
        """Read the option at an index; return how many arguments it has, 0 if there is none."""
        word = args[index].upper()
        values = args[index + 1 : index + 3]
        if word == b"LIMIT" and values:
            self.max_count = _not_negative(word, values[0])
            return 2
        if word in POLICIES and self.policy is None and self.protocol >= features.REDIS_7_4:
            self.policy = POLICIES[word]
            return 1
        if word not in _STRATEGIES or not values:
            return 0
        if self.strategy:
            raise _syntax_error(b"MAXLEN and MINID options at the same time are not compatible")
        has_sign = len(values) == 2 and values[0] in (b"~", b"=")
        self.strategy = word
        self.approximate = has_sign and values[0] == b"~"
        text = values[1] if has_sign else values[0]
        self.threshold = to_id(text) if word == b"MINID" else _not_negative(word, text)
        return 3 if has_sign else 2

    def check(self, *, required: bool) -> None:
        """Raise CommandError if the options that were read do not go together."""
        if self.max_count and not self.strategy:
            raise _syntax_error(b"LIMIT cannot be used without specifying a trimming strategy")
        if required and not self.strategy:
            raise _syntax_error(b"XTRIM must be called with a trimming strategy")
        if self.max_count is not None and not self.approximate:
            raise _syntax_error(b"LIMIT cannot be used without the special ~ option")

    def count_excess(self, found: Stream) -> int:
        """Return how many entries are beyond the threshold."""
        if self.strategy == b"MINID":
            return found.count_between(0, self.threshold - 1)
        return max(len(found) - self.threshold, 0)

    def apply(self, found: Stream, *, rounded: bool) -> int:
        """Remove entries, and return their number.

        `rounded` imitates `~` in Redis, which removes only whole blocks of entries. Nothing is
        removed until the excess is a whole block, and the removal ends where a block ends. Blocks
        count from the first entry that was ever added.
        """
        count = self.count_excess(found)
        if rounded and count:
            block = self._block(found)
            if count < block:
                return 0
            count -= (found.state.entries_added - len(found) + count) % block
        if count := min(count, self.max_count or count):
            last_id = self.threshold - 1 if self.strategy == b"MINID" else MAX_ID
            count = References(found, self.policy or Policy.KEEPREF).trim(count, last_id)
        if count:
            found.notifying(b"xtrim")
        return count

    def _block(self, found: Stream) -> int:
        """Return about how many entries Redis would keep together, if all were like the last."""
        if self.protocol < features.REDIS_7_4:
            return limits.TRIM_SLACK
        return min(max(limits.TRIM_SLACK_BYTES // found.last_entry_bytes(), 1), limits.TRIM_SLACK)


def _syntax_error(problem: bytes) -> CommandError:
    return CommandError(error(b"syntax error, " + problem))


def _not_negative(word: bytes, text: bytes) -> int:
    number = to_int(text)
    if number < 0:
        raise CommandError(error(b"The %b argument must be >= 0." % word))
    return number


def _allowed_ids(text: bytes, clock_ms: int) -> tuple[int, int]:
    """Return the lowest and the highest id that the argument of XADD allows."""
    if text == b"*":
        return clock_ms * SEQUENCES, MAX_ID
    if text.endswith(b"-*"):
        lowest = to_id(text[:-1] + b"0")
        return lowest, lowest + SEQUENCES - 1
    return to_id(text), to_id(text)


@stream.write(
    f"XADD key [NOMKSTREAM] {POLICY} [{_TRIM}] <*|id> field value [field value ...]",
    "5.0.0",
    "Adds an entry, and returns its id",
    flags="denyoom fast",
    tips="nondeterministic_output",
    raw=True,
    differs=_APPROXIMATE,
)
def xadd(data: Data, key: bytes, args: list[bytes]) -> Reply:
    trim = _Trim(data.protocol)
    creates = True
    index = 2
    while index < len(args):
        if args[index].upper() == b"NOMKSTREAM":
            creates = False
            index = index + 1
        elif width := trim.read_option(args, index):
            index += width
        else:
            lowest, highest = _allowed_ids(args[index], data.clock_ms)
            break
    trim.check(required=False)
    fields = args[index + 1 :]
    if not fields or len(fields) % 2:
        return wrong_arity(args[0])
    if not highest:
        return error(b"The ID specified in XADD must be greater than 0-0")
    found = Stream.open(data, key).notifying(b"xadd")
    if not found.exists and not creates:
        return None
    entry_id = max(lowest, found.state.last_id + 1)
    if entry_id > MAX_ID:
        return error(b"The stream has exhausted the last possible ID, unable to add more items")
    if entry_id > highest:
        return error(
            b"The ID specified in XADD is equal or smaller than the target stream top item"
        )
    found.add(entry_id, fields)
    if trim.strategy:
        trim.apply(found, rounded=trim.approximate)
    return id_text(entry_id)


@stream.write(
    f"XTRIM key {_TRIM} {POLICY}",
    "5.0.0",
    "Removes the oldest entries",
    use="RW delete",
    tips="nondeterministic_output",
    raw=True,
    differs=_APPROXIMATE,
)
def xtrim(data: Data, key: bytes, args: list[bytes]) -> Reply:
    trim = _Trim(data.protocol)
    index = 2
    while index < len(args):
        width = trim.read_option(args, index)
        if not width:
            return SYNTAX_ERROR
        index += width
    trim.check(required=True)
    found = Stream.open(data, key)
    # Libraries send `~` by default, even to empty a stream. So a trim of all entries is exact.
    return trim.apply(found, rounded=trim.approximate and trim.count_excess(found) < len(found))


@stream.write("XDEL key id [id ...]", "5.0.0", "Removes entries", flags="fast", use="RW delete")
def xdel(data: Data, key: bytes, ids: list[bytes]) -> Reply:
    found = Stream.open(data, key).notifying(b"xdel")
    return sum(found.delete(to_id(text)) for text in paced(data, ids)) if found.exists else 0


@stream.write(
    "XSETID key last-id [ENTRIESADDED entries-added:int] [MAXDELETEDID max-deleted-id]",
    "5.0.0",
    "Sets the last id, and the numbers from which the lag of groups follows",
    flags="denyoom fast",
    raw=True,
)
def xsetid(data: Data, key: bytes, args: list[bytes]) -> Reply:
    last_id = to_id(args[2])
    max_deleted_id = 0
    entries_added = None
    for index in range(3, len(args), 2):
        word = args[index].upper() if index + 1 < len(args) else b""
        if word == b"ENTRIESADDED":
            entries_added = to_int(args[index + 1])
            if entries_added < 0:
                return error(b"entries_added must be positive")
        elif word == b"MAXDELETEDID":
            max_deleted_id = to_id(args[index + 1])
            if last_id < max_deleted_id:
                return _too_small(b"ID", b"provided max_deleted_entry_id")
        else:
            return SYNTAX_ERROR
    found = Stream.open(data, key).notifying(b"xsetid")
    if not found.exists:
        return NO_KEY
    if last_id < found.state.max_deleted_id and data.protocol >= features.STREAMS_7_4:
        return error(b"The ID specified in XSETID is smaller than current max_deleted_entry_id")
    if last_id < found.edge_id(last=True):
        return _too_small(b"ID", b"target stream top item")
    if entries_added is None:
        entries_added = found.state.entries_added
    elif entries_added < len(found):
        return _too_small(b"entries_added", b"target stream length")
    found.set_state(last_id, max_deleted_id or found.state.max_deleted_id, entries_added)
    return resp.OK


def _too_small(argument: bytes, bound: bytes) -> resp.ReplyError:
    return error(b"The %b specified in XSETID is smaller than the %b" % (argument, bound))
