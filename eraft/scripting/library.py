"""A library of functions, as FUNCTION LOAD gets it, and the parsing of its first line."""

import re
from dataclasses import dataclass
from hashlib import sha1
from typing import Final

from eraft.scripting.script import ScriptError, unquoted

_NAME: Final = re.compile(rb"\w+", re.ASCII)


@dataclass(frozen=True, slots=True)
class Function:
    """The metadata of a registered function."""

    name: bytes
    description: bytes | None
    flags: frozenset[bytes]


@dataclass(frozen=True, slots=True)
class Library:
    """A library, as `Library.of(source)` makes it."""

    source: bytes
    sha1: bytes
    name: bytes

    @classmethod
    def of(cls, source: bytes) -> "Library":
        """Return the library of a source text; ScriptError if its first line is wrong."""
        return cls(source, sha1(source, usedforsecurity=False).hexdigest().encode(), _name(source))

    @property
    def body(self) -> bytes:
        """The Lua code. The first line is left empty, so that line numbers stay right."""
        return self.source[self.source.index(b"\n") :]


def _name(source: bytes) -> bytes:
    line, end, _ = source.partition(b"\n")
    if not line.startswith(b"#!"):
        raise ScriptError(b"ERR Missing library metadata")
    if not end:
        raise ScriptError(b"ERR Invalid library metadata")
    engine, *options = line[2:].split(b" ")
    name = None
    for option in filter(None, options):
        if not option.lower().startswith(b"name="):
            raise ScriptError(b"ERR Invalid metadata value given: " + option)
        if name is not None:
            raise ScriptError(b"ERR Invalid metadata value, name argument was given multiple times")
        name = unquoted(option[5:])
    if name is None:
        raise ScriptError(b"ERR Library name was not given")
    if not _NAME.fullmatch(name):
        raise ScriptError(
            b"ERR Library names can only contain letters, numbers, or underscores(_) and must be at"
            b" least one character long"
        )
    if engine.lower() != b"lua":
        raise ScriptError(b"ERR Engine '%b' not found" % engine)
    return name
