"""The payload format of FUNCTION DUMP and FUNCTION RESTORE.

Each library is the byte 245 and its source text, which is written like a string of DUMP. At the end
are a version and a checksum, also like those of DUMP. The version is ignored: each part of the
payload begins with its type, and unknown types are refused.
"""

from collections.abc import Iterable
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.errors import ProtocolError
from eraft.shardkv.errors import CommandError, limit_error
from eraft.shardkv.rdb import dump_format

_LIBRARY: Final = b"\xf5"
_NOT_INTACT: Final = resp.ReplyError(b"ERR DUMP payload version or checksum are wrong")
_NO_LIBRARY: Final = resp.ReplyError(b"ERR given type is not a function")
_DAMAGED: Final = resp.ReplyError(b"ERR Failed loading library data")
TOO_LARGE: Final = limit_error(b"all libraries have %d bytes at most" % limits.LIBRARIES_SIZE_BYTES)


def dump(sources: Iterable[bytes]) -> bytes:
    """Return the payload of libraries with these source texts."""
    return dump_format.sealed(b"".join(_LIBRARY + dump_format.encode(it) for it in sources))


def load(payload: bytes) -> list[bytes]:
    """Return the source texts in a payload; CommandError if it has anything else."""
    if not dump_format.is_intact(payload):
        raise CommandError(_NOT_INTACT)
    sources = []
    offset = 0
    left_bytes = limits.LIBRARIES_SIZE_BYTES
    while offset < len(payload) - dump_format.FOOTER_BYTES:
        if payload[offset : offset + 1] != _LIBRARY:
            raise CommandError(_NO_LIBRARY)
        try:
            string = dump_format.string_at(payload, offset + 1)
            left_bytes -= string.size_bytes
            if left_bytes < 0:
                raise CommandError(TOO_LARGE)
            sources.append(string.read(payload))
        except ProtocolError:
            raise CommandError(_DAMAGED) from None
        offset = string.end
    return sources
