"""The key layout of the state store.

One database with one column family serves all replicas of a node. It has no log of its
own: what a crash loses is applied again from the write-ahead log. Every key begins with
the generation of the replica's state (u32) and the kind of the row (u8). All integers
are big-endian, so that keys sort by generation, then kind, then what follows. Generation
0 belongs to the node itself, which keeps its copy of the config table there. The DATA
keys are made by `codec.data_key`, at apply and for reads alike.

Two META rows belong to every replica. They are written in one batch with the rows of the
entries up to the applied index, and the digest does not cover them:

    applied   u64 index, u64 term, u64 clock in ms, u32 digest
    conf      the JSON of the configuration and the members after the last applied change. It is
              missing before the first one: then the GROUP_STATE in the log has them.

`eraft.shardkv.moves.bucket_transfer` and `eraft.metaserver` describe the other META rows.

Each constant below names a kind of row. Its docstring has the form "rest of the key -> value".
"""

import struct

from eraft import limits

META = 1
"""Name -> value: the applied index, the configuration and values of the state machine."""
BUCKET = 2
"""u16 bucket -> u8 state, u64 epoch, u32 peer gid of this bucket and of all buckets before the next
row: see `eraft.shardkv.ownership`."""
DATA = 3
"""u16 bucket, u32 crc32(key), key -> flags, version, expiry time, value: see
`eraft._pure.kv.row_codec`. The metaserver has rows of its own: see `eraft.metaserver.version_chain`
and `requests` there."""
PAGE = 4
"""u16 bucket, u64 number -> a page or a long value of a tree: see `eraft._pure.kv.tree`. Number 0
has the next number of the bucket, a u64."""
PAGED = 8
"""The bit in the flags of a DATA row which says that it refers to PAGE rows."""
PAGED_STRING = 6 | PAGED
"""The flags of a string that is a tree. It counts as large, however small its root is."""
DIRTY = 5
"""Dirty marks, which exist only while a bucket is copied to another group.

A DATA key without its prefix -> u64 applied index, at or after the last change of that row.
"""
EXPIRY = 6
"""The expiry index, which finds the keys whose TTL has run out.

u64 expiry time in ms, rounded up (see `expiry_index_ms`), then a DATA key without its prefix ->
nothing. The entry for the fields of a hash has `OF_FIELDS` in the first byte of the bucket.
"""
OF_FIELDS = 0x80
"""The bit that marks an entry of the expiry index as one for fields. No bucket has it set."""
TOKENS = (8, 9)
"""Idempotency tokens: see `eraft.shardkv.idempotency`.

u16 bucket, token -> u64 expiry time in ms, the request's digest, its cached reply. Each of the two
kinds has the tokens of every other period, so those of a period are deleted as one range.
"""
GARBAGE = 12
"""u16 bucket, u64 number -> a page whose children are to be deleted: see
`eraft.shardkv.types.pages`."""
STAGED = 14
"""Redo records, which exist only while a large overlay is written: see `eraft.storage.staging`. No
snapshot has them, so they are not in `KINDS`."""
SPILLED = 15
"""Undo records, which exist only while pages are written ahead: see `eraft.storage.undo_records`.
No snapshot has them either."""
BATCHES = 16
"""u16 bucket, u64 node -> u64 start, u64 number and the replies of the last batch that this node
has relayed: see `eraft.shardkv.batches`."""
TICKETS = 18
"""u16 bucket, u32 slot -> a blocked command: see `eraft.shardkv.tickets.records`."""
SESSIONS = 20
"""u16 bucket, u64 node -> the last message of that node about its tickets."""

# The group of a program's own state machine has neither buckets nor pages. It uses their kinds
# because earlier releases refuse a snapshot with a kind that they do not know.
PLAIN = BUCKET
"""A key of the program -> its row: see `eraft.storage.hosted_rows`."""
SHADOWED = PAGE
"""One of `RESERVED_NAMES` -> the value that the program has set under that name."""

DIRTY_MARKS = {DATA: DIRTY, PAGE: 7, TOKENS[0]: 10, TOKENS[1]: 11, GARBAGE: 13}
DIRTY_MARKS |= {BATCHES: 17, TICKETS: 19, SESSIONS: 21}
"""The kinds whose rows move with their bucket, each with the kind of its dirty marks. The cursor of
a move relies on their ascending order."""

KINDS = tuple(sorted((META, BUCKET, EXPIRY, *DIRTY_MARKS, *DIRTY_MARKS.values())))
GENERATION_BYTES = 4
PREFIX_BYTES = 5
NODE_GENERATION = 0
NAME_OFFSET = PREFIX_BYTES + 2 + 4
"""The offset of a client's key in a DATA key: after bucket and hash."""

_PREFIX = struct.Struct(">IB")
_BUCKET = struct.Struct(">IBH")
_EXPIRY = struct.Struct(">IBQ")
_APPLIED = struct.Struct(">QQQI")
_APPLIED_NAME = b"applied"
_CONF_NAME = b"conf"
RESERVED_NAMES = (_APPLIED_NAME, _CONF_NAME)


def prefix(generation: int, kind: int) -> bytes:
    """Return the prefix of every key of this kind in this generation."""
    return _PREFIX.pack(generation, kind)


def bucket_in(key: bytes) -> int:
    """Return the bucket of a DATA key."""
    return key[PREFIX_BYTES] << 8 | key[PREFIX_BYTES + 1]


def prefix_end(start: bytes) -> bytes:
    """Return the smallest key above every key that begins with `start`."""
    stripped = start.rstrip(b"\xff")
    if not stripped:
        raise ValueError("a prefix of only 0xff bytes has no end")
    return stripped[:-1] + bytes((stripped[-1] + 1,))


def generation_range(generation: int) -> tuple[bytes, bytes]:
    """Return start and end (exclusive) of all rows of a generation."""
    start = generation.to_bytes(4, "big")
    return start, prefix_end(start)


def kind_range(generation: int, kind: int) -> tuple[bytes, bytes]:
    """Return start and end (exclusive) of the rows of one kind."""
    return _PREFIX.pack(generation, kind), _PREFIX.pack(generation, kind + 1)


def bucket_range(generation: int, kind: int, first: int, last: int) -> tuple[bytes, bytes]:
    """Return start and end (exclusive) of the rows of the buckets from `first` to `last`.

    Only for kinds whose keys continue with the bucket: all but META and EXPIRY.
    """
    return _BUCKET.pack(generation, kind, first), _BUCKET.pack(generation, kind, last + 1)


def meta_key(generation: int, name: bytes) -> bytes:
    """Return the key of a META row."""
    return _PREFIX.pack(generation, META) + name


def bucket_key(generation: int, bucket: int) -> bytes:
    """Return the key of a bucket's BUCKET row."""
    return _BUCKET.pack(generation, BUCKET, bucket)


def expiry_key(generation: int, expiry_ms: int, row_key: bytes) -> bytes:
    """Return the key of the expiry index entry for `row_key`, a DATA key."""
    return _EXPIRY.pack(generation, EXPIRY, expiry_ms) + row_key[PREFIX_BYTES:]


def expiry_index_ms(expiry_ms: int) -> int:
    """Return the time under which the expiry index stores this expiry time; 0 for none.

    It is rounded up, so it stays the same while a key is set again and again. Releases up to
    040397c stored exact times; they find the rounded ones, too.
    """
    return -(-expiry_ms // limits.EXPIRY_INDEX_MS) * limits.EXPIRY_INDEX_MS


def applied_key(generation: int) -> bytes:
    """Return the key of the row that says how far the replica has applied."""
    return meta_key(generation, _APPLIED_NAME)


def conf_key(generation: int) -> bytes:
    """Return the key of the row that has the group's configuration as of the applied index."""
    return meta_key(generation, _CONF_NAME)


encode_applied = _APPLIED.pack
"""Encodes index, term, clock in ms and digest as the value of the row at `applied_key`."""


def decode_applied(row: bytes | None) -> tuple[int, int, int, int]:
    """Return index, term, clock and digest of an `encode_applied` row; all 0 without a row."""
    if row is None:
        return 0, 0, 0, 0
    index, term, clock_ms, digest = _APPLIED.unpack(row)
    return index, term, clock_ms, digest
