"""Function libraries (FUNCTION LOAD), stored by the rules of Redis.

The libraries are a part of `users.Accounts`. The metaserver only stores them, and runs no Lua. The
node that received the command has already run their code, and sends the list of their functions
along.

Clients send texts as bytes, but JSON has only strings. So each byte is stored as one character
(Latin-1).
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Final

from eraft import limits, schema
from eraft.errors import ProtocolError, TooManyAccounts


def read_text(value: object, where: str) -> str:
    """Return a JSON string that stands for bytes, so that all its characters are in Latin-1."""
    if isinstance(value, str):
        with suppress(UnicodeEncodeError):
            value.encode("latin-1")
            return value
    raise ProtocolError(f"{where}: must be a string of bytes, not {schema.short(value)}")


Text = Annotated[str, read_text]


@dataclass(slots=True, frozen=True)
class FunctionRecord:
    """A function's entry in FUNCTION LIST."""

    name: Text
    description: Annotated[str | None, schema.optional(read_text)] = None
    flags: Annotated[tuple[str, ...], schema.array(schema.name, limits.FUNCTION_FLAGS)] = ()


_FUNCTION: Final = schema.Codec(FunctionRecord)


@dataclass(slots=True, frozen=True)
class LibraryRecord:
    """A library: its source text, and the functions that it registers."""

    name: Text
    code: Text
    functions: Annotated[
        tuple[FunctionRecord, ...], schema.array(_FUNCTION.read, limits.LIBRARIES_SIZE_BYTES)
    ]


_LIBRARY: Final = schema.Codec(LibraryRecord)

Libraries = Annotated[tuple[LibraryRecord, ...], schema.array(_LIBRARY.read, limits.LIBRARIES)]


def joined(
    known: Iterable[LibraryRecord], new: Iterable[LibraryRecord], *, replaces: bool
) -> tuple[LibraryRecord, ...]:
    """Return all libraries, in the order of their names; ProtocolError if they do not fit together.

    A new library may reuse a name only if it is identical, or with `replaces`.
    """
    libraries = {library.name: library for library in known}
    for library in new:
        if not replaces and libraries.get(library.name, library) != library:
            raise ProtocolError(f"Library '{library.name}' already exists")
        # The new library goes to the end, so that a clash is reported with its function's name.
        libraries.pop(library.name, None)
        libraries[library.name] = library
    names: set[str] = set()
    for library in libraries.values():
        for function in library.functions:
            if function.name.lower() in names:
                raise ProtocolError(f"Function {function.name} already exists")
            names.add(function.name.lower())
    if len(libraries) > limits.LIBRARIES:
        raise TooManyAccounts(f"there are {limits.LIBRARIES} libraries, and can be no more")
    found = tuple(libraries[name] for name in sorted(libraries))
    if len(schema.dumps(found)) > limits.LIBRARIES_SIZE_BYTES:
        raise TooManyAccounts(f"all libraries have {limits.LIBRARIES_SIZE_BYTES} bytes at most")
    return found


def clashing(known: Libraries, new: Libraries) -> list[LibraryRecord]:
    """Return the known libraries that cannot stay beside the new ones, for a name of theirs."""
    libraries = {library.name for library in new}
    functions = {it.name.lower() for library in new for it in library.functions}
    return [
        library
        for library in known
        if library not in new
        and (
            library.name in libraries
            or any(it.name.lower() in functions for it in library.functions)
        )
    ]
