"""Splitting an inline command, a line typed by a person, into arguments as Redis does.

The parser calls `split` for input that does not begin with `*`. It then asks `is_http`, so that it
can turn away a browser.
"""

import re
from typing import Final

__all__ = ["split"]


HTTP_REFUSAL: Final = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"this port speaks the protocol of Redis, not HTTP\n"
)
_HTTP_METHODS = frozenset({b"GET", b"HEAD", b"POST", b"PUT", b"DELETE", b"PATCH", b"OPTIONS"})

_BLANK = re.compile(rb"[ \t\n\v\f\r]*")
# One piece of an argument: bare bytes, "quoted" with escapes, or 'quoted' with \' only.
# Outside quotes, \v and \f are blanks only before an argument; inside one, they belong to it.
_PIECE = re.compile(
    rb"""(?P<bare>[^ \t\n\r"']+)"""
    rb"""|"(?P<double>(?:[^"\\]|\\.)*)"(?=[ \t\n\v\f\r]|\Z)"""
    rb"""|'(?P<single>(?:[^'\\]|\\'|\\(?!'))*)'(?=[ \t\n\v\f\r]|\Z)""",
    re.DOTALL,
)
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_NAMED = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def split(line: bytes) -> list[bytes] | None:
    """Return the arguments of `line` (without its end); None if a quote is not balanced.

    The rules of `sdssplitargs` in Redis: a closing quote must be followed by a
    blank or the end. Between double quotes, `\\n \\r \\t \\b \\a \\xHH` are escapes,
    and any other escaped byte stands for itself.
    """
    args = []
    pos = 0
    while (pos := _after_blanks(line, pos)) < len(line):
        pieces = []
        while pos < len(line) and line[pos] not in b" \t\n\r":
            match = _PIECE.match(line, pos)
            if match is None:
                return None
            pos = match.end()
            if match["bare"] is not None:
                pieces.append(match["bare"])
            elif match["double"] is not None:
                pieces.append(_ESCAPE.sub(_unescape, match["double"]))
                break
            else:
                pieces.append(match["single"].replace(b"\\'", b"'"))
                break
        args.append(b"".join(pieces))
    return args


def _after_blanks(line: bytes, pos: int) -> int:
    match = _BLANK.match(line, pos)
    assert match is not None
    return match.end()


def _unescape(match: re.Match[bytes]) -> bytes:
    if match[1] is not None:
        return bytes.fromhex(match[1].decode("ascii"))
    return _NAMED.get(match[2], match[2])


def is_http(args: list[bytes]) -> bool:
    """Return whether the first line of an HTTP request was taken for a command.

    The lines after it are not executed: a web page could have made a browser send them.
    """
    return len(args) == 3 and args[2][:7] == b"HTTP/1." and args[0] in _HTTP_METHODS
