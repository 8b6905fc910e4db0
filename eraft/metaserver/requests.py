"""Request deduplication: the cached replies to the latest requests, by request id.

A node sends a request to the metaserver again while it waits for the reply, so the log can have it
twice. `MetaStateMachine` looks each request up here, and carries out only the first copy.
"""

import struct
from hashlib import blake2b
from typing import Any

import orjson

from eraft import limits
from eraft.errors import ProtocolError
from eraft.metaserver import formats
from eraft.metaserver.formats import Format
from eraft.metaserver.operation_kinds import Operation
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

_COUNT = b"requests"
_REPLY = b"r"
_POSITION = b"p"
_U64 = struct.Struct(">Q")
_DIGEST_BYTES = 16


class RequestLog:
    """A ring of limits.META_REQUESTS_REMEMBERED cached replies, kept entirely in the rows.

    There are three kinds of rows:

    * The META row `requests` has the number of requests so far (u64).
    * The DATA row `r` + request id has the digest of the operation, and the reply.
    * The DATA row `p` + position has the request id at that position of the ring. A request's
      position is its number modulo the limit, so a new request evicts the oldest one.
    """

    def __init__(self, rows: ReplicaRows, form: Format = formats.CURRENT) -> None:
        self._rows = rows
        self._format = form

    def find(self, request_id: str, operation: Operation) -> dict[str, Any] | str | None:
        """Return the reply that a request has already got, None if the request is new.

        Return an error text if its request id came with another operation before.
        """
        row = self._rows.get(self._key(_REPLY, request_id.encode()))
        if row is None:
            return None
        if row[:_DIGEST_BYTES] != self._digest(operation):
            return f"request id {request_id} was used for another request"
        reply: dict[str, Any] | str = orjson.loads(row[_DIGEST_BYTES:])
        return reply

    def remember(self, request_id: str, operation: Operation, reply: dict[str, Any] | str) -> None:
        """Cache the reply to a new request, and evict the oldest one."""
        row = self._rows.meta(_COUNT)
        count = 0 if row is None else _U64.unpack(row)[0]
        position = self._key(_POSITION, _U64.pack(count % limits.META_REQUESTS_REMEMBERED))
        oldest = self._rows.get(position)
        if oldest is not None:
            self._rows.delete(self._key(_REPLY, oldest))
        name = request_id.encode()
        self._rows.put(position, name)
        self._rows.put(self._key(_REPLY, name), self._digest(operation) + orjson.dumps(reply))
        self._rows.set_meta(_COUNT, _U64.pack(count + 1))

    def _digest(self, operation: Operation) -> bytes:
        return blake2b(self._format.request(operation), digest_size=_DIGEST_BYTES).digest()

    def _key(self, kind: bytes, name: bytes) -> bytes:
        return self._rows.data_prefix + kind + name


def check_row(key: bytes, row: bytes) -> None:
    """Raise ProtocolError if a snapshot's row of `RequestLog` is malformed.

    `key` begins with the kind of the row, META or DATA.
    """
    try:
        if key == bytes((layout.META,)) + _COUNT:
            if _U64.unpack(row)[0] >= limits.COUNT_LIMIT:
                raise ProtocolError("request log: more requests than there can have been")
        elif key[:2] == bytes((layout.DATA,)) + _REPLY:
            orjson.loads(row[_DIGEST_BYTES:])
    except (struct.error, orjson.JSONDecodeError) as error:
        raise ProtocolError(f"request log: {error}") from None
