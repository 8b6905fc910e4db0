"""The function cache, in which FCALL finds a function by its name.

The metaserver stores the libraries of FUNCTION LOAD. Each node has a copy of them, which the
`Authenticator` keeps together with the users. `Functions` builds its index anew whenever that copy
has changed. The node's `Scripts` owns it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar, Final

from eraft._impl import resp
from eraft.metaserver.libraries import LibraryRecord
from eraft.node.auth.authenticator import Authenticator
from eraft.scripting import Library
from eraft.shardkv.errors import CommandError

_NOT_FOUND: Final = resp.ReplyError(b"ERR Function not found")


@dataclass(slots=True, frozen=True)
class CachedFunction:
    """A function, with what is needed to run it."""

    library: Library
    name: bytes
    flags: frozenset[bytes]
    has_first_line: ClassVar[bool] = True
    """Every library begins with a `#!lua` line, so a function's flags always apply. A `Script` has
    this field too."""


class Functions:
    """Finds functions by their names, among those that the metaserver keeps."""

    def __init__(self, authenticator: Authenticator) -> None:
        self._authenticator = authenticator
        self._libraries: tuple[LibraryRecord, ...] = ()
        self._functions: dict[bytes, CachedFunction] = {}
        """The functions of `_libraries`, by their names in lower case."""

    def find(self, name: bytes) -> CachedFunction:
        """Return a function; CommandError if there is none with this name."""
        libraries = self._authenticator.copy.libraries
        if libraries is not self._libraries:
            self._libraries = libraries
            self._functions = {
                function.name.lower(): function
                for library in libraries
                for function in _functions(library)
            }
        found = self._functions.get(name.lower())
        if found is None:
            raise CommandError(_NOT_FOUND)
        return found


def _functions(record: LibraryRecord) -> Iterator[CachedFunction]:
    # The metaserver stores bytes as text, with one Latin-1 character for each byte.
    library = Library.of(record.code.encode("latin-1"))
    for function in record.functions:
        flags = frozenset(flag.encode() for flag in function.flags)
        yield CachedFunction(library, function.name.encode("latin-1"), flags)
