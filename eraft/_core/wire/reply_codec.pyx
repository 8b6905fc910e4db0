"""The encoding of replies that are cached in rows or sent between nodes, and their weight.

The leader encodes the replies to relayed batches, tickets and idempotent requests without knowing
the client's version of RESP. The front decodes them, and encodes them again for its client. In
standalone mode most replies take this way.

The twin `eraft._pure.wire.reply_codec` documents the interface and the format.
"""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport int64_t
from libc.string cimport memcmp

from eraft._core.wire.reply cimport encode as encode_replies
from eraft._core.wire.resp_h cimport eraft_read_length

from eraft._core.wire.reply import (
    NO_ARRAY, OK, NamedPairs, Pairs, ReplyError, Set, Simple, Verbatim,
)
from eraft.errors import ProtocolError


cdef enum:
    MAX_DEPTH = 500
    # The weights: of the header of a string or a container, of any other value, and of an error.
    HEADER_BYTES = 8
    OTHER_BYTES = 32
    ERROR_BYTES = 256

cdef object _ok = OK
cdef object _error = ReplyError
cdef object _no_array = NO_ARRAY
cdef dict _marks = {Set: b"~", Pairs: b"&", NamedPairs: b"@"}
cdef dict _lines = {
    ord("+"): Simple,
    ord("-"): ReplyError,
    ord(":"): int,
    ord(","): float,
    ord("#"): {b"t": True, b"f": False}.__getitem__,
    ord("_"): {b"": None}.__getitem__,
}


cdef bint _is_resp3(reply) except -1:
    """Return whether a reply has only scalars and simple lists, so that RESP3 can encode it."""
    if type(reply) is list or type(reply) is tuple:
        for item in reply:
            if not _is_resp3(item):
                return False
        return True
    return reply is not _no_array and not isinstance(reply, (list, tuple, dict))


cpdef bytes encode(reply):
    if _is_resp3(reply):
        return encode_replies([reply], 0, 1, 3, cached=True)
    if reply is _no_array:
        return b"*-1\r\n"
    if isinstance(reply, dict):
        mark = b"%"
        parts = [encode(item) for pair in reply.items() for item in pair]
    else:
        mark = _marks.get(type(reply), b"*")
        parts = [encode(item) for item in reply]
    return b"%b%d\r\n%b" % (mark, len(reply), b"".join(parts))


cpdef Py_ssize_t weight(reply) except -1:
    cdef Py_ssize_t size_bytes = HEADER_BYTES
    if isinstance(reply, bytes):
        return ERROR_BYTES if type(reply) is _error else size_bytes + PyBytes_GET_SIZE(reply)
    if not isinstance(reply, (list, tuple, dict)):
        return OTHER_BYTES
    for item in reply:
        size_bytes += weight(item) + (weight(reply[item]) if isinstance(reply, dict) else 0)
    return size_bytes


@cython.final
cdef class _Reader:
    cdef const unsigned char *pos
    cdef const unsigned char *end

    cdef bint skips(self, const char *text) noexcept:
        """Pass over these five bytes if they come next."""
        if self.end - self.pos < 5 or memcmp(self.pos, text, 5) != 0:
            return False
        self.pos += 5
        return True

    cdef bytes text(self, Py_ssize_t size):
        cdef const unsigned char *start = self.pos
        if self.end - start - 2 < size or memcmp(start + size, b"\r\n", 2) != 0:
            raise ValueError(f"no text of {size} bytes")
        self.pos += size + 2
        return PyBytes_FromStringAndSize(<const char *>start, size)

    cdef bytes line(self):
        cdef const unsigned char *stop = self.pos
        while self.end - stop >= 2 and memcmp(stop, b"\r\n", 2) != 0:
            stop += 1
        return self.text(stop - self.pos)

    cdef object read(self, int depth):
        cdef const unsigned char *body
        cdef int64_t count = 0
        cdef unsigned char mark
        if self.skips(b"+OK\r\n"):
            return _ok
        if self.skips(b"*-1\r\n"):
            return _no_array
        if self.pos == self.end or depth > MAX_DEPTH:
            raise ValueError("it is cut off, or nested too deeply")
        mark = self.pos[0]
        self.pos += 1
        body = eraft_read_length(self.pos, self.end, &count)
        # `eraft_read_length` takes no sign and at most 18 digits, so other integers go to `_lines`.
        if body == NULL or mark not in b":$=*~&@%":
            return _lines[mark](self.line())
        self.pos = body
        if mark == b":":
            return count
        if mark == b"$":
            return self.text(count)
        if mark == b"=":
            return Verbatim(self.text(count).removeprefix(b"txt:"))
        if mark == b"%":
            return dict([(self.read(depth + 1), self.read(depth + 1)) for _ in range(count)])
        items = [self.read(depth + 1) for _ in range(count)]
        if mark == b"*":
            return items
        if mark == b"~":
            return Set(items)
        return (Pairs if mark == b"&" else NamedPairs)([(one, other) for one, other in items])


cpdef decode(bytes kept):
    cdef _Reader reader = _Reader.__new__(_Reader)
    reader.pos = kept
    reader.end = reader.pos + len(kept)
    try:
        reply = reader.read(0)
    except (ValueError, KeyError, TypeError) as error:
        raise ProtocolError(f"a kept reply: {type(error).__name__}: {error}") from None
    if reader.pos != reader.end:
        end = len(kept) - (reader.end - reader.pos)
        raise ProtocolError(f"a kept reply: it ends at byte {end} of {len(kept)}")
    return reply
