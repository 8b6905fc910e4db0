"""A script of EVAL, and the flags in its shebang line.

A script that needs more than one turn is run again as a *long script*, which has higher limits.
"""

from dataclasses import dataclass
from hashlib import sha1
from typing import Final

FLAGS: Final = frozenset(
    {b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"}
)


class ScriptError(Exception):
    """A script that cannot be used; the text is an error reply in Redis's words."""

    def __init__(self, text: bytes) -> None:
        super().__init__(text.decode(errors="replace"))
        self.text: Final = text


class Stopped(ScriptError):
    """A script met a limit that Redis does not have, so its writes must be dropped.

    `reason` names the limit and its value, as in "it takes more than 80 ms of CPU time".
    """

    def __init__(self, reason: str) -> None:
        super().__init__(b"ERR Error running script: " + reason.encode())


class Exceeded(Stopped):
    """A script met a limit that is higher for long scripts, so it may succeed as one of those."""


@dataclass(frozen=True, slots=True)
class Script:
    """A script, as `Script.of(source)` makes it."""

    source: bytes
    sha1: bytes
    flags: frozenset[bytes]
    has_first_line: bool
    """Whether it begins with `#!lua`. Without that, Redis treats a script more leniently."""

    @classmethod
    def of(cls, source: bytes) -> "Script":
        """Return the script of a source text; ScriptError if its first line is wrong."""
        name = cls.sha1_of(source)
        if not source.startswith(b"#!"):
            return cls(source, name, frozenset(), False)
        return cls(source, name, _flags(source), True)

    @staticmethod
    def sha1_of(source: bytes) -> bytes:
        """Return the name by which EVALSHA calls a text."""
        return sha1(source, usedforsecurity=False).hexdigest().encode()

    @property
    def body(self) -> bytes:
        """The Lua code. A shebang line is left empty, so that line numbers stay right."""
        return self.source[self.source.index(b"\n") :] if self.has_first_line else self.source


def unquoted(word: bytes) -> bytes:
    """Return a word of a first line without the quotes around it."""
    is_quoted = len(word) > 1 and word[:1] == word[-1:] and word[:1] in b"'\""
    return word[1:-1] if is_quoted else word


def _flags(source: bytes) -> frozenset[bytes]:
    line, end, _ = source.partition(b"\n")
    if not end:
        raise ScriptError(b"ERR Invalid script shebang")
    engine, *options = line.split()
    if engine != b"#!lua":
        raise ScriptError(b"ERR Unexpected engine in script shebang: " + engine)
    found: set[bytes] = set()
    for word in options:
        option = unquoted(word)
        if not option.startswith(b"flags="):
            raise ScriptError(b"ERR Unknown lua shebang option: " + option)
        found |= {flag for flag in option.removeprefix(b"flags=").split(b",") if flag}
    for flag in sorted(found - FLAGS):
        raise ScriptError(b"ERR Unexpected flag in script shebang: " + flag)
    return frozenset(found)
