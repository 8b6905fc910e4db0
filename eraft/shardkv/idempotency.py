"""Idempotent requests, which take effect once however often a client sends them.

    _ONCE key token digest reply command

`key` is any key of the only bucket that the request uses. `token` is the name that the client has
given the request. `digest` is a checksum of what the client has sent, which reveals a token that is
used for two different requests. `command` is encoded as in the payload of an entry. `reply` is
empty unless the leader has already run the request, as it does with a script. Then it is the
answer, as `reply_codec.py` encodes it.

The state machine stores the answer in the token's row, in the same entry that executes the command.
A later request with that token only gets the answer again. The *name* of a row is the bucket and
the token. Its value is the expiry time (u64), the digest, a blank, and the encoded answer.

A token lasts for limits.TOKEN_MS by the log's clock. Time is divided into *periods* of that length,
and a token belongs to the period in which it expires. So only two periods have live tokens, and two
kinds of rows take turns in holding them. When a new period gets its first token, the rows of the
period before the previous one are deleted as one range.

    _FORGET             delete all tokens, if all of them have expired
    _TOKEN name row     copy a token from the group that had the bucket before
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple
from zlib import crc32

from eraft import limits
from eraft._impl import hashing, reply_codec, resp
from eraft.errors import ProtocolError
from eraft.shardkv import transactions
from eraft.shardkv.command_table.specs import Kind
from eraft.shardkv.errors import CommandError, error, is_limit_error, without_code
from eraft.shardkv.ownership import Run
from eraft.storage import rows as layout
from eraft.storage.replica_rows import NO_TOKENS, ReplicaRows
from eraft.storage.token_filters import PERHAPS

ONCE: Final = b"_ONCE"
PERIOD_NAME: Final = b"tokens"
"""The name of a META row, a row of the group's own state. It has the number of the newest period
with tokens, in decimal. That is 0 once all of them are gone. The row is missing in a group that has
never had any, and then `rows.token_period` is NO_TOKENS."""
REUSED: Final = error(b"this token was used for another request")
_WRONG_LENGTH: Final = error(b"a token has 1 to %d bytes" % limits.TOKEN_BYTES)
COPY: Final = b"_TOKEN"
FORGET: Final = b"_FORGET"
_BUCKET_BYTES = 2
_EXPIRY_BYTES = 8

transactions.declare(ONCE, "key token digest reply command", Kind.WRITE)


class Token(NamedTuple):
    """A token as a client gives it to a command, a script or a transaction."""

    key: bytes
    token: bytes
    digest: bytes

    @classmethod
    def of(cls, key: bytes, token: bytes, commands: bytes) -> "Token":
        """Return the token for these commands, which are in canonical form."""
        return cls(key, token, b"%d" % crc32(commands))

    @property
    def name(self) -> bytes:
        """The bucket and the token."""
        return name_of(hashing.bucket_of(self.key), self.token)

    def command(self, command: list[bytes], reply: bytes = b"") -> list[bytes]:
        """Return `_ONCE` with the command, and the encoded reply if that is known."""
        return [ONCE, *self, reply, resp.encode_command(command)]


def check_length(token: bytes) -> None:
    """Raise CommandError if a client may not use a token because it is empty or too long."""
    if not 0 < len(token) <= limits.TOKEN_BYTES:
        raise CommandError(_WRONG_LENGTH)


class Tokens:
    """The tokens of one replica, and the replies to their requests.

    Nearly all tokens are new. Each period has a Bloom filter, which shows that without a read of
    the store. For most new tokens, compiled code does the work of `find` and `keep`.
    """

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self._prefixes = [layout.prefix(rows.generation, kind) for kind in layout.TOKENS]
        rows.token_period = int(rows.meta(PERIOD_NAME) or NO_TOKENS)

    def find(self, name: bytes, clock_ms: int) -> bytes | None:
        """Return the digest and reply of a token, for `answer`; None if it is unknown or expired.

        `name` is the bucket and then the token.
        """
        hashed = crc32(name)
        for prefix, known in zip(self._prefixes, self._rows.token_filters, strict=True):
            bit = hashed % (8 * len(known))
            if known[bit >> 3] >> (bit & 7) & 1:
                row = self._rows.get(prefix + name)
                if row is not None and _expiry_ms(row) > clock_ms:
                    return row[_EXPIRY_BYTES:]
        return None

    def keep(self, name: bytes, digest: bytes, reply: bytes, clock_ms: int) -> None:
        """Keep the encoded reply to a request that was executed just now."""
        expiry = (clock_ms + limits.TOKEN_MS).to_bytes(_EXPIRY_BYTES, "big")
        self.put(name, b"%b%b %b" % (expiry, digest, reply), clock_ms)

    def put(self, name: bytes, row: bytes, clock_ms: int) -> None:
        """Set the row of a token."""
        rows = self._rows
        # A copied token has its time from the clock of another group, which may be ahead of this
        # one.
        expiry_ms = min(_expiry_ms(row), clock_ms + limits.TOKEN_MS)
        if expiry_ms <= clock_ms:
            return
        period = expiry_ms // limits.TOKEN_MS
        if period > rows.token_period:
            # Each period that begins takes over the kind of rows of the period two before it. There
            # are only two kinds, so only the last two of these periods matter.
            for later in range(max(rows.token_period + 1, period - 1), period + 1):
                self._clear(later % 2, rows.store.token_filters.of(later))
            self._set_period(period)
        known = rows.token_filters[period % 2]
        bit = crc32(name) % (8 * len(known))
        known[bit >> 3] |= 1 << (bit & 7)
        rows.put(self._prefixes[period % 2] + name, row)

    def outlived(self, now_ms: int) -> bool:
        """Whether the group has tokens, and all of them have expired."""
        return 0 < self._rows.token_period < now_ms // limits.TOKEN_MS

    def forget(self, clock_ms: int) -> None:
        """Delete all tokens if they have expired. Without new tokens, nothing else would."""
        if self.outlived(clock_ms):
            # PERHAPS is a tiny filter that rules out no token. A new period brings a real one.
            self._clear(0, bytearray(PERHAPS))
            self._clear(1, bytearray(PERHAPS))
            self._set_period(0)

    def drop(self, run: Run) -> None:
        """Delete the tokens of buckets that are not here any longer."""
        self._drop(layout.TOKENS, run)

    def drop_marks(self, run: Run) -> None:
        """Delete the dirty marks of tokens in buckets that are not copied any longer.

        A dirty mark is a row which tells a move that another row has to be copied again.
        """
        self._drop([layout.DIRTY_MARKS[kind] for kind in layout.TOKENS], run)

    def _drop(self, kinds: Iterable[int], run: Run) -> None:
        """Delete rows, unless this group has never had tokens.

        The replica's digest covers each range deletion. So it would differ from that of an earlier
        release, which knows no tokens and deletes nothing here.
        """
        rows = self._rows
        if rows.token_period != NO_TOKENS:
            for kind in kinds:
                rows.delete_range(*layout.bucket_range(rows.generation, kind, run.start, run.end))

    def _clear(self, pos: int, known: bytearray) -> None:
        """Delete the tokens of one of the two kinds, and install the filter of its next period."""
        rows = self._rows
        rows.delete_range(*layout.kind_range(rows.generation, layout.TOKENS[pos]))
        rows.token_filters[pos] = known

    def _set_period(self, period: int) -> None:
        self._rows.token_period = period
        self._rows.set_meta(PERIOD_NAME, b"%d" % period)


def bucket_of(name: bytes) -> int:
    """Return the bucket of a token's name."""
    return int.from_bytes(name[:_BUCKET_BYTES], "big")


def name_of(bucket: int, token: bytes) -> bytes:
    """Return the name of a token."""
    return bucket.to_bytes(_BUCKET_BYTES, "big") + token


def answer(kept: bytes, digest: bytes) -> resp.Reply:
    """Return the reply to a request whose token is known.

    `kept` is the result of `Tokens.find`. If the request differs from the first one with this
    token, the reply is REUSED.
    """
    used_for, _, reply = kept.partition(b" ")
    return reply_codec.decode(reply) if used_for == digest else REUSED


def with_general_codes(reply: Any) -> Any:
    """Return a reply as a token keeps it before features.REFUSAL_CODES: limits have the code ERR.

    The digest covers that reply, so it has to be the one that replicas of earlier releases keep.
    """
    if type(reply) is list:
        return [*map(with_general_codes, reply)]
    return error(without_code(reply)) if is_limit_error(reply) else reply


def copy(name: bytes, row: bytes | None, clock_ms: int) -> list[bytes] | None:
    """Return the command that copies a token to another group, None if it has expired."""
    return None if row is None or _expiry_ms(row) <= clock_ms else [COPY, name, row]


def readable(name: bytes, row: bytes) -> bool:
    """Whether a META row of this name can have this value."""
    return name != PERIOD_NAME or row.isdigit()


def check(name: bytes, row: bytes) -> None:
    """Raise ProtocolError unless this can be the row of a token."""
    used_for, blank, reply = row[_EXPIRY_BYTES:].partition(b" ")
    if len(name) < _BUCKET_BYTES or not used_for.isdigit() or not blank:
        raise ProtocolError(f"the token {name[:40]!r} has a row of {len(row)} bytes")
    reply_codec.decode(reply)


def _expiry_ms(row: bytes) -> int:
    return int.from_bytes(row[:_EXPIRY_BYTES], "big")
