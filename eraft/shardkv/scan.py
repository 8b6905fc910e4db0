"""Commands on all keys of a node: SCAN, KEYS, DBSIZE, RANDOMKEY and the keys of one slot.

This file declares and executes them, and also declares FLUSHDB and FLUSHALL. Each scan is a
generator that yields after a slice of rows, so that the node can do other work, and returns the
reply. It reads a `Space`: the buckets that some groups serve, one database, or in a script or a
transaction one bucket of a write set.

The *position* of a key is the number `bucket << 32 | crc32(key)`. Keys are read in the order of
their positions, whichever group serves them. A position is also SCAN's cursor, which therefore
means the same on every node.

Keys that have expired by the log's clock are skipped. A key that has expired by the present time,
but not yet by the log's clock, raises ClockBehind, as in any read.

The *log's clock* is the highest timestamp of the applied entries. After ClockBehind, the node
advances it and tries again. The *key index* is a table in memory with all keys of a replica and
their expiry times, which is filled gradually after a start.
"""

from bisect import bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import compress
from typing import Any, Final, NamedTuple, TypeAlias

from eraft import databases, limits
from eraft._impl import row_slices
from eraft.shardkv import internal_errors
from eraft.shardkv.command_table.arguments import scan_count, scan_cursor, scan_pattern
from eraft.shardkv.command_table.specs import ALL_COMMANDS, CommandGroup, CommandSpec
from eraft.shardkv.errors import (
    REPLY_TOO_LARGE,
    error,
)
from eraft.shardkv.glob_patterns import Pattern
from eraft.shardkv.key_count import count_keys
from eraft.shardkv.reply_encoder import Container, ReplyEncoder
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.shardkv.types.chance import Chance
from eraft.shardkv.types.keyspace import ClockBehind, Reply
from eraft.shardkv.types.value_types import type_of
from eraft.shardkv.write_set import WriteSet
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.sliced_scan import Step
from eraft.types import BUCKETS

Slices: TypeAlias = Generator[Any, None, Reply]
Slice: TypeAlias = tuple[list[bytes], list[bytes]]
"""The full keys of some DATA rows, and the rows."""

_HASH_BITS: Final = 32
_LAST_POS: Final = BUCKETS << _HASH_BITS
_POS = slice(layout.PREFIX_BYTES, layout.PREFIX_BYTES + 6)
_POS_BYTES = 6
ROWS_PER_SLICE = 128
SCAN_PAUSES = 50
"""SCAN answers with fewer keys than its COUNT once the store has paused this often. The store
pauses while it crosses many deleted rows."""
_ALL_SHARDS = "request_policy:all_shards"
_ROW_BYTES = 512
"""If rows are larger than this on average, a slice has fewer of them."""
_SLICE_WORK_BYTES = 64 * limits.ELEMENT_WORK_BYTES
_OVERLAY_ROW_WORK_BYTES = 128
"""The work that is charged for each changed row of a write set: a scan first looks at them all."""
OF_BUCKET: Final = frozenset((b"DBSIZE", b"KEYS", b"RANDOMKEY", b"SCAN"))
"""The commands that can be limited to one bucket. Only these may be in scripts and transactions."""


generic = CommandGroup(
    "generic", "keyspace", {"pattern": scan_pattern, "count": scan_count, "cursor": scan_cursor}
)
server = CommandGroup("server")
cluster = CommandGroup("cluster")
cluster.container("CLUSTER", "3.0.0", "the cluster")


def execute(
    args: list[bytes],
    shards: Sequence[ShardStateMachine],
    random_u64: int,
    encoder: ReplyEncoder | None = None,
    times_ms: Sequence[int] = (),
) -> Slices:
    """Begin a command that admission returned; each step of the generator is one slice of work.

    Args:
        args: The command, of `Kind.KEYSPACE` and without the flag `write`.
        shards: The groups whose keys are the node's; no bucket is owned by two of them.
        random_u64: A random number below 2**64; RANDOMKEY and the cursor of SCAN use it.
        encoder: Encodes a list of keys while they are read. Its CommandError ends the command.
        times_ms: The present time of each group when the command was first attempted.
    """
    return _begin(_Groups(shards, random_u64, times_ms), args, encoder)


def execute_in_database(
    args: list[bytes],
    shard: ShardStateMachine,
    database: int,
    random_u64: int,
    encoder: ReplyEncoder | None,
    now_ms: int,
) -> Slices:
    """Begin a command of OF_BUCKET on the keys of one database; each step is one slice of work."""
    return _begin(_Database(shard, database, random_u64, now_ms), args, encoder)


def is_in_bucket(spec: CommandSpec, tag: bytes) -> bool:
    """Return whether a script or transaction may run this command, limited to its bucket.

    `tag` is empty in cluster mode. FLUSHDB is allowed only in standalone mode, where a database is
    one bucket.
    """
    return spec.name in OF_BUCKET or (bool(tag) and spec.name == b"FLUSHDB")


def execute_in_bucket(data: WriteSet, bucket: int, args: list[bytes]) -> Reply:
    """Execute an admitted command of OF_BUCKET on a write set; it may pause as `View.pause`."""
    data.work(len(data.rows.rows) * _OVERLAY_ROW_WORK_BYTES)
    with closing(_begin(_Bucket(data, bucket), args)) as slices:
        while True:
            try:
                next(slices)
            except StopIteration as end:
                reply: Reply = end.value
                return reply
            data.work(_SLICE_WORK_BYTES)


def _begin(space: "Space", args: list[bytes], encoder: ReplyEncoder | None = None) -> Slices:
    spec = ALL_COMMANDS[args[0]]
    space.encoder = encoder
    try:
        values, options = spec.syntax.read(args)
        slices: Slices = spec.function(space, *values, **options)
        return (yield from slices)
    except internal_errors.BUGS as bug:
        return internal_errors.report(spec.name, bug)


def count(shards: Sequence[ShardStateMachine]) -> int:
    """Return the number of keys of these groups, as far as their indexes know them."""
    return sum(
        shard.rows.key_index.count(shard.ownership.served, shard.clock_ms) for shard in shards
    )


def count_expiring(shards: Sequence[ShardStateMachine]) -> int:
    """Return about how many keys of these groups expire: some may have done so already."""
    return sum(shard.rows.key_index.expiring for shard in shards)


def count_all(shards: Sequence[ShardStateMachine]) -> Generator[None, None, int]:
    """Count the keys of these groups, as DBSIZE does; after a start their indexes are filled first.

    All groups are counted in one slice, so the number is that of one moment.
    """
    yield from _load(shards)
    return count(shards)


def _count_bucket(shards: Sequence[ShardStateMachine], bucket: int) -> Generator[None, None, int]:
    yield from _load(shards)
    wanted = bytearray(BUCKETS)
    wanted[bucket] = 1
    return sum(shard.rows.key_index.count(wanted, shard.clock_ms) for shard in shards)


def _load(shards: Sequence[ShardStateMachine]) -> Generator[None, None, None]:
    """Load the rest of the key indexes, and wait until no group is in the middle of a command."""
    for shard in shards:
        # The cursor is None once the index has all keys.
        while shard.rows.key_index.cursor is not None:
            shard.rows.load_keys(limits.KEYS_LOADED)
            yield
    while any(shard.rows.torn for shard in shards):
        yield


def sizes(shards: Sequence[ShardStateMachine]) -> Generator[None, None, list[int]]:
    """Return the size of keys and values in each of limits.LOAD_RANGES equal ranges of buckets."""
    # Shifting a position by this many bits leaves the number of its range.
    shift = _HASH_BITS + (BUCKETS // limits.LOAD_RANGES).bit_length() - 1
    found = [0] * limits.LOAD_RANGES
    for row_keys, rows in Space(shards).keys(verify=False):
        for row_key, row in zip(row_keys, rows, strict=True):
            found[_position(row_key) >> shift] += len(row_key) + len(row)
        yield
    return found


def bucket_at(cursor: int) -> int:
    """Return the first bucket that a SCAN with this cursor has still to read."""
    return cursor >> _HASH_BITS


def _position(row_key: bytes) -> int:
    return int.from_bytes(row_key[_POS], "big")


class _Run(NamedTuple):
    """Adjacent buckets of one group, as a range of positions."""

    start: int
    end: int
    rows: ReplicaRows
    lives: Callable[[int], bool]
    """Returns whether a key with this expiry time exists."""


def _lives_in(shard: ShardStateMachine, now_ms: int, expiry_ms: int) -> bool:
    if shard.clock_ms < expiry_ms <= now_ms:
        raise ClockBehind(f"due at {expiry_ms}, the log's clock is {shard.clock_ms}")
    return expiry_ms > shard.clock_ms


class Space:
    """The keys of several groups in the order of their positions."""

    slice_rows = ROWS_PER_SLICE
    encoder: ReplyEncoder | None = None

    def __init__(
        self, shards: Sequence[ShardStateMachine], random_u64: int = 0, times_ms: Sequence[int] = ()
    ) -> None:
        self.shards = shards
        self.random_u64 = random_u64
        runs = []
        for shard, now_ms in zip(shards, times_ms or [0] * len(shards), strict=True):
            lives = partial(_lives_in, shard, now_ms)
            for first, last in shard.ownership.served_runs:
                runs.append(_Run(first << _HASH_BITS, (last + 1) << _HASH_BITS, shard.rows, lives))
        self.runs = sorted(runs, key=lambda run: run.start)
        self.tag = b""
        """The tag of a database, which its clients do not see."""
        self.store_pauses = 0
        """How often the store has paused the scan, as it does among tombstones."""
        self.reached = 0
        """The position of the last such pause."""

    def count(self) -> Generator[None, None, int]:
        """Count the keys."""
        return count_all(self.shards)

    def cursor_between(self, passed: int, following: int) -> int:
        """Return the cursor of a SCAN that has passed one position, and goes on at another."""
        return following

    def names(self, row_keys: list[bytes]) -> list[bytes]:
        """Return the keys of these rows as clients know them."""
        return row_slices.tails(row_keys, layout.NAME_OFFSET + len(self.tag))

    def keys(
        self, start: int = 0, end: int = _LAST_POS, *, needed: int = 0, verify: bool = True
    ) -> Iterator[Slice]:
        """Yield the keys with start <= position < end in slices, which may be empty.

        The caller pauses after each slice. If it expects to stop after `needed` keys, this reads
        few keys beyond those. Without `verify`, the store skips its checksums.
        """
        for run in self.runs:
            if run.start < end and run.end > start:
                while run.rows.torn:
                    yield [], []
                span = (
                    run.rows.data_prefix + pos.to_bytes(_POS_BYTES, "big")
                    for pos in (max(run.start, start), min(run.end, end))
                )
                with closing(run.rows.sliced_scan(*span, verify=verify)) as steps:
                    needed = yield from self._scan(run, steps, needed)

    def _scan(self, run: _Run, steps: Iterable[Step], needed: int) -> Generator[Slice, None, int]:
        """Yield the slices of a run; return how many keys are still needed."""
        max_bytes = self.slice_rows * _ROW_BYTES
        expired = excess_bytes = 0
        while True:
            # Read one more row for each expired key so far. Otherwise, with a small `needed`,
            # each expired key could take a turn of its own.
            max_rows = min(needed + expired, self.slice_rows) if needed > 0 else self.slice_rows
            row_keys, rows, size_bytes, pause = row_slices.take(steps, max_rows, max_bytes)
            has_ended = pause is None and len(rows) < max_rows and size_bytes < max_bytes
            if pause is not None:
                self.store_pauses += 1
                self.reached = _position(pause)
            _, expiries_ms = row_slices.headers(rows)
            # If the key that expires first is alive, all are.
            if any(expiries_ms) and not run.lives(min(filter(None, expiries_ms))):
                alive = [not expiry_ms or run.lives(expiry_ms) for expiry_ms in expiries_ms]
                row_keys = [*compress(row_keys, alive)]
                rows = [*compress(rows, alive)]
                expired += alive.count(False)
            needed -= len(rows)
            yield row_keys, rows
            if has_ended:
                return needed
            excess_bytes += max(size_bytes - max_bytes, 0)
            while excess_bytes >= max_bytes:  # a huge row counts as several slices
                excess_bytes -= max_bytes
                yield [], []


class _Groups(Space):
    """The keys of a node in cluster mode, which tells its open scans apart by their cursors."""

    def cursor_between(self, passed: int, following: int) -> int:
        """Draw one of the positions that mean the same, from the bucket of `following`."""
        lowest = max(passed + 1, bucket_at(following) << _HASH_BITS)
        return following - self.random_u64 % (following - lowest + 1)


class _Database(Space):
    """The keys of one database."""

    slice_rows = 8 * ROWS_PER_SLICE
    """A slice takes 1 to 2 ms. At most limits.LONG_READS such scans of a group share a turn."""

    def __init__(
        self, shard: ShardStateMachine, database: int, random_u64: int, now_ms: int
    ) -> None:
        super().__init__((), random_u64)
        self.shards = (shard,)
        self.tag = databases.TAGS[database]
        self._bucket = databases.BUCKET_OF[database]
        start = self._bucket << _HASH_BITS
        lives = partial(_lives_in, shard, now_ms)
        self.runs = [_Run(start, start + (1 << _HASH_BITS), shard.rows, lives)]

    def count(self) -> Generator[None, None, int]:
        return _count_bucket(self.shards, self._bucket)


class _Bucket(Space):
    """The keys of one bucket in a write set."""

    def __init__(self, data: WriteSet, bucket: int) -> None:
        super().__init__((), Chance.of_read(data).below(1 << 64))
        self.runs = [_Run(bucket << _HASH_BITS, (bucket + 1) << _HASH_BITS, data.rows, data.lives)]
        self.tag = data.tag
        self._data = data
        self._bucket = bucket

    def count(self) -> Generator[None, None, int]:
        """Count the keys; one by one as long as the replica's index is being filled."""
        if self._data.replica_index.cursor is None:
            return count_keys(self._data, self._bucket)
        found = 0
        for row_keys, _ in self.keys(verify=False):
            found += len(row_keys)
            yield
        return found


# Each of these functions is a generator; the groups are read while it runs.


@server.keyspace(
    "DBSIZE",
    "1.0.0",
    "Counts the keys",
    flags="readonly fast",
    categories="keyspace",
    tips=f"{_ALL_SHARDS} response_policy:agg_sum",
    differs="The count is exact and cheap. After a start, the command waits until the node has"
    " read its keys.",
)
def dbsize(space: Space) -> Slices:
    return (yield from space.count())


@cluster.keyspace(
    "CLUSTER COUNTKEYSINSLOT slot:int",
    "3.0.0",
    "Counts the keys of a slot",
    flags="stale",
    differs="As with DBSIZE, the count is exact and cheap. After a start, the command waits until"
    " the node has read its keys.",
)
def count_keys_in_slot(space: Space, slot: int) -> Slices:
    if not 0 <= slot < BUCKETS:
        return error(b"Invalid slot")
    shards = [shard for shard in space.shards if shard.ownership.served[slot]]
    return (yield from _count_bucket(shards, slot))


@cluster.keyspace(
    "CLUSTER GETKEYSINSLOT slot:int count:int",
    "3.0.0",
    "Returns some keys of a slot",
    flags="stale",
    tips="nondeterministic_output",
)
def get_keys_in_slot(space: Space, slot: int, count: int) -> Slices:
    if not 0 <= slot < BUCKETS or count < 0:
        return error(b"Invalid slot or number of keys")
    keys = space.keys(slot << _HASH_BITS, (slot + 1) << _HASH_BITS, needed=count)
    return (yield from _collect(space, keys, Pattern(b"*"), count))


@generic.keyspace(
    "KEYS pattern:pattern",
    "1.0.0",
    "Returns all keys that match a pattern",
    flags="readonly",
    categories="dangerous",
    tips=f"{_ALL_SHARDS} nondeterministic_output_order",
    differs="The node serves other clients meanwhile, so the reply is not a snapshot of one"
    " moment. With millions of keys it may exceed a client's timeout, so use SCAN.",
)
def keys(space: Space, pattern: bytes) -> Slices:
    return (yield from _collect(space, space.keys(), Pattern(pattern), None))


def _collect(space: Space, keys: Iterator[Slice], pattern: Pattern, limit: int | None) -> Slices:
    container = None if space.encoder is None else Container(space.encoder)
    found: list[Reply] = []
    count = size_bytes = 0
    for row_keys, _ in keys:
        names = yield from pattern.select(space.names(row_keys))
        if limit is not None:
            del names[limit - count :]
        count += len(names)
        if container is not None:
            yield from container.extend(names)
        else:
            found += names
            size_bytes += sum(map(len, names))
        if size_bytes > limits.REPLY_SIZE_BYTES:
            return REPLY_TOO_LARGE
        if count == limit:
            break
        yield
    return found if container is None else container.end()


@generic.keyspace(
    "SCAN cursor:cursor [MATCH pattern:pattern] [COUNT count:count] [TYPE kind]",
    "2.8.0",
    "Walks over the keys, a few at each call",
    flags="readonly",
    tips="nondeterministic_output request_policy:special",
    differs=f"eraft lowers a COUNT above {limits.SCAN_COUNT} to that number. A cursor stays"
    " valid when the leader changes.",
)
def scan(
    space: Space,
    cursor: int,
    *,
    pattern: bytes = b"*",
    count: int = 10,
    kind: bytes | None = None,
) -> Slices:
    """The cursor is a position just before the next key. Keys with one position share a reply."""
    wanted = Pattern(pattern)
    kind = kind and kind.lower()
    found: list[Reply] = []
    seen = size_bytes = last_pos = 0
    # One key more than `count` is needed, because its position is the next cursor.
    for row_keys, rows in space.keys(cursor, needed=count + 1):
        if counted := row_keys[: max(count - seen, 0)]:
            last_pos = _position(counted[-1])
        # Also take the keys that share the position of the last one: no cursor lies between them.
        taken = bisect_right(row_keys, last_pos, len(counted), key=_position)
        seen += taken
        names = space.names(row_keys[:taken])
        if kind is not None:
            flags, _ = row_slices.headers(rows)
            names = [*compress(names, (type_of(each).name == kind for each in flags))]
        names = yield from wanted.select(names)
        found += names
        size_bytes += sum(map(len, names))
        if size_bytes > limits.REPLY_SIZE_BYTES:
            return REPLY_TOO_LARGE
        passed = max(cursor, last_pos)
        if taken < len(row_keys):
            return [b"%d" % space.cursor_between(passed, _position(row_keys[taken])), found]
        # Among many deleted rows, end the call early, provided that the cursor has advanced.
        if space.store_pauses >= SCAN_PAUSES and space.reached > passed:
            return [b"%d" % space.cursor_between(passed, space.reached), found]
        yield
    return [b"0", found]


@generic.keyspace(
    "RANDOMKEY",
    "1.0.0",
    "Returns one of the keys",
    flags="readonly",
    tips=f"{_ALL_SHARDS} nondeterministic_output",
)
def randomkey(space: Space) -> Slices:
    """Return the first key at or after a random position, wrapping around at the end."""
    bucket_number, pos_hash = divmod(space.random_u64, 1 << _HASH_BITS)
    owned = sum((run.end - run.start) >> _HASH_BITS for run in space.runs)
    if not owned:
        return None
    bucket_number %= owned
    start = 0
    for run in space.runs:
        buckets = (run.end - run.start) >> _HASH_BITS
        if bucket_number < buckets:
            start = run.start + (bucket_number << _HASH_BITS) + pos_hash
            break
        bucket_number -= buckets
    for keys in (space.keys(start, needed=1), space.keys(0, start, needed=1)):
        for row_keys, _ in keys:
            if row_keys:
                return space.names(row_keys)[0]
            yield
    return None


_FLUSH: dict[str, Any] = {
    "flags": "write",
    "categories": "keyspace dangerous",
    "tips": f"{_ALL_SHARDS} response_policy:all_succeeded",
}


@server.keyspace(
    "FLUSHDB [ASYNC|SYNC]",
    "1.0.0",
    "Deletes all keys",
    **_FLUSH,
    differs="In cluster mode, it does the same as FLUSHALL. eraft ignores ASYNC and SYNC.",
)
@server.keyspace(
    "FLUSHALL [ASYNC|SYNC]",
    "1.0.0",
    "Deletes all keys",
    **_FLUSH,
    differs="eraft ignores ASYNC and SYNC. The command is atomic only within each group. If"
    " one of several groups refuses it, the others may already be empty, so the reply is"
    " `TIMEOUT outcome unknown`.",
)
def flushall() -> list[bytes]:
    """Return what each group logs."""
    return [b"FLUSHALL"]
