"""The *payload* that DUMP returns and RESTORE takes, in Redis's format: its frame and its strings.

    u8 type, value, u16 version of the format, u64 CRC-64 of all before it (little-endian)

Type 0 is a string. A string begins with its length, big-endian. The upper 2 bits of the first byte
say whether the length has 6 bits (00), 14 bits (01), or 32 or 64 bits in the next bytes (10).
With 11, the lower bits name a special encoding instead. That is either an integer of 1, 2 or 4
bytes (little-endian), or a string compressed by LibLZF, after its compressed and its full length.

Later versions of Redis and Valkey write strings in the same way, with a higher version. The other
types are made of such lengths and strings: see `dump_collections.py`.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import bulk_ops
from eraft.errors import ProtocolError
from eraft.shardkv.errors import VALUE_TOO_LARGE, CommandError, parse_int
from eraft.shardkv.types.streams import check_field_count

_VERSION: Final = 10
VERSION_7_4: Final = 12
VALKEY_VERSION: Final = 80
"""The first version that only Valkey writes. Before it, Valkey wrote the version of Redis 7.2."""
_STRING = b"\0"
_VERSION_BYTES = 2
_CRC_BYTES = 8
FOOTER_BYTES: Final = _VERSION_BYTES + _CRC_BYTES
_INTEGERS: Final = {0xC0: 1, 0xC1: 2, 0xC2: 4}
"""The encodings of integers, with their sizes."""
_COMPRESSED = 0xC3
_LONG = 0x80


def dump(value: bytes) -> bytes:
    """Return the payload of a string."""
    return sealed(_STRING + encode(value))


def sealed(data: bytes, version: int = _VERSION) -> bytes:
    """Return a payload with its version and checksum."""
    data += version.to_bytes(_VERSION_BYTES, "little")
    return data + bulk_ops.crc64(data).to_bytes(_CRC_BYTES, "little")


def encode(value: bytes) -> bytes:
    """Return a string with its length before it."""
    number = parse_int(value)
    if number is not None:
        for encoding, size in _INTEGERS.items():
            if -(1 << 8 * size - 1) <= number < 1 << 8 * size - 1:
                return bytes((encoding,)) + number.to_bytes(size, "little", signed=True)
    return encode_length(len(value)) + value


def encode_length(length: int) -> bytes:
    """Return a length, or another number of up to 64 bits."""
    if length < 1 << 6:
        return bytes((length,))
    if length < 1 << 14:
        return (1 << 14 | length).to_bytes(2, "big")
    if length < 1 << 32:
        return bytes((_LONG,)) + length.to_bytes(4, "big")
    return bytes((_LONG + 1,)) + length.to_bytes(8, "big")


def is_intact(payload: bytes) -> bool:
    """Return whether a payload has a footer with the right checksum."""
    return len(payload) >= FOOTER_BYTES and bulk_ops.crc64(payload[:-_CRC_BYTES]) == _crc(payload)


def is_newer(payload: bytes) -> bool:
    """Return whether a payload has a version that Redis 7.0 does not read."""
    return version_of(payload) > _VERSION


def is_one_string(payload: bytes) -> bool:
    """Return whether a payload has a string, and nothing else."""
    try:
        return _value(payload).end == len(payload) - FOOTER_BYTES
    except ProtocolError:
        return False


def downgraded(payload: bytes) -> bytes:
    """Return the payload with the version in its footer changed to that of Redis 7.0.

    The CRC is linear, so the new checksum follows from the old one without a pass over the value,
    and a damaged payload stays damaged.
    """
    difference = (version_of(payload) ^ _VERSION).to_bytes(_VERSION_BYTES, "little")
    crc = _crc(payload) ^ bulk_ops.crc64(difference)
    footer = _VERSION.to_bytes(_VERSION_BYTES, "little") + crc.to_bytes(_CRC_BYTES, "little")
    return payload[:-FOOTER_BYTES] + footer


def version_of(payload: bytes) -> int:
    """Return the version in the footer of a payload."""
    return int.from_bytes(payload[-FOOTER_BYTES:-_CRC_BYTES], "little")


def _crc(payload: bytes) -> int:
    return int.from_bytes(payload[-_CRC_BYTES:], "little")


class Form(NamedTuple):
    """The position and the encoding of a string in a payload."""

    encoding: int
    start: int
    """Where its bytes begin."""
    end: int
    size_bytes: int
    """The string's size, once it is not compressed."""

    def read(self, payload: bytes) -> bytes:
        """Return the string; ProtocolError if it is damaged."""
        data = payload[self.start : self.end]
        if self.encoding in _INTEGERS:
            return b"%d" % int.from_bytes(data, "little", signed=True)
        if self.encoding != _COMPRESSED:
            return data
        try:
            return bulk_ops.decompress(data, self.size_bytes)
        except ValueError as error:
            raise ProtocolError(str(error)) from None


def size_of(payload: bytes) -> int:
    """Return how large the string in a payload says that it is, 0 if there is none."""
    try:
        return _value(payload).size_bytes
    except ProtocolError:
        return 0


def load(payload: bytes) -> bytes:
    """Return the string in an intact payload; ProtocolError if there is none."""
    return _value(payload).read(payload)


def _value(payload: bytes) -> Form:
    if payload[:1] != _STRING:
        raise ProtocolError("this is no string")
    return string_at(payload, 1)


def string_at(payload: bytes, pos: int) -> Form:
    """Return the string whose length is at a position; ProtocolError if there is none."""
    form = form_at(payload, pos)
    if form.end > len(payload):
        raise ProtocolError("a string is cut off")
    return form


def form_at(payload: bytes, pos: int) -> Form:
    """Return the string whose length is at a position, even if it ends behind the payload."""
    try:
        encoding = payload[pos]
        if encoding in _INTEGERS:
            size = _INTEGERS[encoding]
            start = pos + 1
            end = start + size
        elif encoding == _COMPRESSED:
            compressed_bytes, start = _length(payload, pos + 1)
            size, start = _length(payload, start)
            end = start + compressed_bytes
        else:
            size, start = _length(payload, pos)
            end = start + size
    except LookupError:
        raise ProtocolError("there is no length") from None
    if encoding > _COMPRESSED:
        raise ProtocolError("a string has an unknown encoding")
    return Form(encoding, start, end, size)


def _length(payload: bytes, pos: int) -> tuple[int, int]:
    """Return the length at a position, and where it ends; LookupError if there is none."""
    head = payload[pos]
    number = head & 63
    end = pos + 1
    if head >> 6 == 0b01:
        return number << 8 | payload[end], end + 1
    if head >> 6 == 0b10:
        size = (4, 8)[number]
        return int.from_bytes(payload[end : end + size], "big"), end + size
    return number, end


class Reader:
    """A position in dumped data. Its methods raise ProtocolError if that is damaged.

    Args:
        data: The bytes to read, without a footer.
        on_read: Is called with the size of each string and item, if possible before that is
            decoded. It may pause, or raise an error to bound the work: a few compressed bytes can
            stand for millions.
    """

    def __init__(self, data: bytes, on_read: Callable[[int], None]) -> None:
        self.pos = 0
        self.on_read = on_read
        self._data = data

    def take(self, size_bytes: int) -> bytes:
        """Return the next bytes as they are."""
        start = self.pos
        self.pos += size_bytes
        if self.pos > len(self._data):
            raise ProtocolError("the data is cut off")
        return self._data[start : self.pos]

    def integer(self, size_bytes: int) -> int:
        """Return a signed little-endian number."""
        return int.from_bytes(self.take(size_bytes), "little", signed=True)

    def on_producer_id(self) -> None:
        """Called for each id of XADD IDMP, which eraft drops. The importer overrides this."""

    def check_fields(self, count: int) -> None:
        """Raise CommandError if no entry of a stream may have so many fields.

        The importer overrides this, because it leaves the limits to its destination.
        """
        check_field_count(count)

    def length(self) -> int:
        """Return a length, or another number."""
        try:
            length, end = _length(self._data, self.pos)
        except LookupError:
            raise ProtocolError("there is no length") from None
        if self.take(end - self.pos)[0] >= min(_INTEGERS):
            raise ProtocolError("there is a string in place of a length")
        return length

    def string(self, max_bytes: int = limits.VALUE_SIZE_BYTES) -> bytes:
        """Return a string; CommandError if it is too large."""
        form = string_at(self._data, self.pos)
        self._count(form.size_bytes, max_bytes)
        self.pos = form.end
        return form.read(self._data)

    def block(self, read: Callable[[bytes], Iterator[bytes]]) -> Iterator[bytes]:
        """Yield the items in a string, by a reader of `dump_blocks.py`; raises as `string`."""
        for item in read(self.string(limits.LARGEST_VALUE_BYTES)):
            self._count(len(item), limits.VALUE_SIZE_BYTES)
            yield item

    def _count(self, size_bytes: int, max_bytes: int) -> None:
        if size_bytes > max_bytes:
            raise CommandError(VALUE_TOO_LARGE)
        self.on_read(size_bytes)
