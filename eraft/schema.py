"""Strict schemas: validating readers for data from peers, disks and clients, and a JSON writer.

Each reader takes a value and `where` it was found, and raises a ProtocolError that names both.
Unknown fields are refused too: a table that is read and written again must be the same on every
node.

A record is a dataclass. The annotation of each field says how it is read, and a `Codec` follows it:

    @dataclass(slots=True, frozen=True)
    class Disk:
        node_id: Annotated[int, whole(1, U32)]
        full: bool
        zone: Annotated[str, name, Since(2)] = ""

    DISK = Codec(Disk)
"""

import re
from collections.abc import Callable, Collection
from inspect import signature
from struct import Struct
from typing import Annotated, Any, Generic, NamedTuple, TypeAlias, TypeVar, get_type_hints

import orjson

from eraft import limits
from eraft.errors import ProtocolError

_NAME = re.compile(r"[0-9A-Za-z_.:-]*")
_HOST = re.compile(r"[0-9A-Za-z_.-]+|\[[0-9A-Fa-f:.]+\]")

U32 = 2**32 - 1
U63 = 2**63 - 1

_V = TypeVar("_V")
Reader: TypeAlias = Callable[[object, str], _V]
"""Returns a checked value from its JSON form; the second argument says where that was found."""


def document(body: bytes | bytearray | memoryview, what: str) -> object:
    """Return the JSON document in `body`, at most limits.TABLE_SIZE_BYTES long."""
    if len(body) > limits.TABLE_SIZE_BYTES:
        raise ProtocolError(f"{what}: {len(body)} bytes, at most {limits.TABLE_SIZE_BYTES}")
    try:
        return orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise ProtocolError(f"{what}: not JSON: {error}") from error


def unpack(layout: Struct, data: bytes, what: str, *, is_head: bool = False) -> tuple[Any, ...]:
    """Return the fields of binary data that have this layout, or with `is_head` begin with it."""
    if len(data) < layout.size or (len(data) > layout.size and not is_head):
        expected = f"{layout.size} or more" if is_head else layout.size
        raise ProtocolError(f"{what} of {len(data)} bytes instead of {expected}")
    return layout.unpack_from(data)


def record(value: object, where: str, fields: Collection[str]) -> dict[str, Any]:
    """Return a JSON object with exactly these fields."""
    found = mapping(value, where)
    for name in fields:
        if name not in found:
            raise ProtocolError(f"{where}: no field {name!r}")
    for name in found:
        if name not in fields:
            raise ProtocolError(f"{where}: unknown field {short(name)}")
    return found


def mapping(value: object, where: str) -> dict[str, Any]:
    """Return a JSON object with any fields."""
    if not isinstance(value, dict):
        raise ProtocolError(f"{where}: must be an object, not {short(value)}")
    return value


def sequence(value: object, where: str, maximum: int) -> list[Any]:
    """Return a JSON array of at most `maximum` elements."""
    if not isinstance(value, list):
        raise ProtocolError(f"{where}: must be an array, not {short(value)}")
    if len(value) > maximum:
        raise ProtocolError(f"{where}: {len(value)} elements, at most {maximum}")
    return value


def integer(value: object, where: str, minimum: int, maximum: int) -> int:
    """Return a JSON number without a fraction, from `minimum` to `maximum`."""
    # `isinstance` would take true and false for numbers.
    if type(value) is not int:
        raise ProtocolError(f"{where}: must be a whole number, not {short(value)}")
    if not minimum <= value <= maximum:
        raise ProtocolError(f"{where}: must be from {minimum} to {maximum}, not {short(value)}")
    return value


def number_key(text: str, where: str, minimum: int, maximum: int) -> int:
    """Return the number in a field's name, which has no sign and no leading zero."""
    if not (text.isascii() and text.isdigit() and len(text) <= 20 and str(int(text)) == text):
        raise ProtocolError(f"{where}: must be a whole number, not {short(text)}")
    return integer(int(text), where, minimum, maximum)


def boolean(value: object, where: str) -> bool:
    """Return true or false."""
    if not isinstance(value, bool):
        raise ProtocolError(f"{where}: must be true or false, not {short(value)}")
    return value


def name(value: object, where: str, minimum: int = 0) -> str:
    """Return an identifier: `minimum` to limits.NAME_CHARS letters, digits and _.:-"""
    if not isinstance(value, str):
        raise ProtocolError(f"{where}: must be a string, not {short(value)}")
    if not minimum <= len(value) <= limits.NAME_CHARS:
        raise ProtocolError(
            f"{where}: must have {minimum} to {limits.NAME_CHARS} characters, not {len(value)}"
        )
    if not _NAME.fullmatch(value):
        raise ProtocolError(f"{where}: only letters, digits and _.:- may stand in {short(value)}")
    return value


def address(value: object, where: str, optional: bool = False) -> str:
    """Return a host:port that another node can connect to; "" too if `optional`."""
    if optional and value == "":
        return ""
    if not isinstance(value, str):
        raise ProtocolError(f"{where}: must be a string, not {short(value)}")
    host, _, port = value.rpartition(":")
    good_port = port.isascii() and port.isdigit() and len(port) <= 5 and 1 <= int(port) <= 65535
    if not good_port or len(host) > limits.HOST_CHARS or not _HOST.fullmatch(host):
        raise ProtocolError(f"{where}: must be host:port, not {short(value)}")
    return value


def whole(minimum: int, maximum: int) -> Reader[int]:
    """Return the reader of whole numbers from `minimum` to `maximum`."""

    def read(value: object, where: str) -> int:
        # This repeats the checks of `integer`, to save a call for nearly all numbers.
        if type(value) is int and minimum <= value <= maximum:
            return value
        return integer(value, where, minimum, maximum)

    return read


def optional(read: Reader[_V]) -> Reader[_V | None]:
    """Return the reader of what `read` takes, or null."""
    return lambda value, where: None if value is None else read(value, where)


def array(read: Reader[_V], maximum: int) -> Reader[tuple[_V, ...]]:
    """Return the reader of arrays of at most `maximum` elements, each of which `read` takes."""
    return lambda value, where: tuple([read(it, where) for it in sequence(value, where, maximum)])


Gid = Annotated[int, whole(1, U32)]
NodeId = Annotated[int, whole(1, U32)]

_PLAIN: dict[object, Reader[Any]] = {bool: boolean, int: whole(0, U63), str: name}
"""The readers of fields whose annotation names none."""

VERSION = 1
"""The version of formats in which records are written by default. The first release has 0.

It is not the cluster's protocol version. A field with a higher `Since` is written only if it
differs from its default."""


class Since(NamedTuple):
    """The first version of formats whose records always have a field.

    A record that is written in an older version has the field only if it differs from its default.
    So nodes that do not know the field can read the record, as long as nothing uses that field.
    """

    version: int


class Codec(Generic[_V]):
    """The strict reader and the writer of one kind of record."""

    def __init__(self, kind: type[_V], **annotations: object) -> None:
        """`annotations` replace those of the fields, for a class that does not declare readers."""
        self._kind = kind
        self.readers: dict[str, Reader[Any]] = {}
        """The reader of each field, in field order."""
        self._since: dict[str, tuple[int, object]] = {}
        """For each field with a `Since`: that version, and the field's default."""
        hints = get_type_hints(kind, include_extras=True) | annotations
        for field, parameter in signature(kind).parameters.items():
            marks = getattr(hints[field], "__metadata__", ())
            read = next(filter(callable, marks), None)
            self.readers[field] = read or _PLAIN[getattr(hints[field], "__origin__", hints[field])]
            for mark in marks:
                if isinstance(mark, Since):
                    self._since[field] = mark.version, parameter.default
        _CODECS[kind] = self

    def read(self, value: object, where: str) -> _V:
        """Return the record in a parsed JSON object."""
        found = mapping(value, where)
        if found.keys() != self.readers.keys():  # fields of later versions may be missing
            record({**self._since, **found}, where, self.readers)
        return self._kind(
            **{
                field: read(found[field], f"{where}: {field}")
                for field, read in self.readers.items()
                if field in found
            }
        )

    def read_array(self, value: object, where: str) -> _V:
        """Return the record in a parsed JSON array of its fields."""
        values = sequence(value, where, len(self.readers))
        if len(values) != len(self.readers):
            known = ", ".join(self.readers)
            raise ProtocolError(f"{where}: {len(values)} fields, not {len(self.readers)}: {known}")
        fields = zip(self.readers.items(), values, strict=True)
        return self._kind(*[read(it, f"{where}: {field}") for (field, read), it in fields])

    def write(self, value: _V, version: int = VERSION) -> dict[str, Any]:
        """Return the fields of the JSON object, with values that `dumps` takes."""
        form = {field: getattr(value, field) for field in self.readers}
        for field, (since, default) in self._since.items():
            if since > version and form[field] == default:
                del form[field]
        return form


_CODECS: dict[type, Codec[Any]] = {}
"""The codec of each kind of record, by which `dumps` writes nested records."""


def dumps(value: object, version: int = VERSION, option: int = 0) -> bytes:
    """Return JSON text; equal values give equal bytes. Named tuples become arrays.

    `option` has further flags of `orjson`.
    """

    def plain(item: Any) -> object:
        return tuple(item) if isinstance(item, tuple) else _CODECS[type(item)].write(item, version)

    return orjson.dumps(value, plain, orjson.OPT_PASSTHROUGH_DATACLASS | option)


def short(value: object) -> str:
    """Return a value as an error message shows it: on one line, cut at 60 characters."""
    if isinstance(value, dict | list):  # repr() of a deep one would exhaust the stack
        return "an object" if isinstance(value, dict) else "an array"
    text = repr(value)
    return text if len(text) <= 60 else text[:57] + "..."
