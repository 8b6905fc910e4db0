"""Small steps that commands repeat for each argument or element: integers, item names and scores.

The types in `eraft.shardkv.types` are interpreted, and call these functions in their inner loops.
Compiled handlers use the inline functions of primitives.pxd instead.

The twin `eraft._pure.kv.primitives` documents the interface.
"""

from libc.stdint cimport int64_t

from eraft._core.client.request_scanner cimport read_number
from eraft._core.kv.row_codec cimport read_big_endian, write_big_endian
from eraft._core.wire.checksum_h cimport eraft_checksum_init, eraft_crc32

cdef enum:
    OVERHEAD_BYTES = 8
    SCORE_BYTES = 8
    MEMBER_AT = 1 + SCORE_BYTES

eraft_checksum_init()

REPLY_OVERHEAD_BYTES = OVERHEAD_BYTES


def parse_int(text):
    cdef bytes given = text if type(text) is bytes else bytes(memoryview(text))
    cdef int64_t value = 0
    return value if read_number(given, len(given), &value) else None


def hashed_name(section, field):
    cdef unsigned char[4] checksum
    write_big_endian(checksum, eraft_crc32(0, <const unsigned char *>field, len(field)), 4)
    return b"".join((section, (<const char *>checksum)[:4], field))


def encode_score(double score):
    cdef unsigned char[SCORE_BYTES] stored
    write_big_endian(stored, stored_score(score), SCORE_BYTES)
    return (<const char *>stored)[:SCORE_BYTES]


def decode_score(bytes stored not None):
    return _decode(stored)


cdef double _decode(bytes stored) except? -1:
    if len(stored) != SCORE_BYTES:
        raise ValueError(f"a score of {len(stored)} bytes")
    return score_of(read_big_endian(stored, SCORE_BYTES))


def scored_member(bytes name not None):
    return name[MEMBER_AT:], _decode(name[1:MEMBER_AT])


def charge_reply(view, refuse, element):
    roots = view.roots
    cdef int64_t left_bytes = <int64_t>roots.reply_bytes - _reply_bytes(element)
    roots.reply_bytes = left_bytes
    if left_bytes < 0:
        refuse()
    return element


cdef int64_t _reply_bytes(element) except -1:
    cdef int64_t size_bytes = 0
    if type(element) is bytes:
        return OVERHEAD_BYTES + len(<bytes>element)
    if not isinstance(element, (list, tuple)):
        return OVERHEAD_BYTES
    for item in element:
        size_bytes += _reply_bytes(item)
    return size_bytes
