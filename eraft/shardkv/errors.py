"""Errors of commands in Redis's words, and the parsing of integer arguments."""

import re
from typing import Final

from eraft import limits
from eraft._impl import primitives, resp
from eraft.errors import RequestError

INT64_MAX: Final = 2**63 - 1
INT64_MIN: Final = -(2**63)


def error(text: bytes) -> resp.ReplyError:
    """Return an error reply of the general kind."""
    return resp.ReplyError(b"ERR " + text)


REFUSED: Final = b"REFUSED"
"""The code of eraft's own refusals. Clients raise an unknown code, and do not retry. With `ERR`,
phpredis would only return false, which job libraries ignore."""
BUG: Final = b"BUG"
"""The code of an internal error, for the same reason."""
_CODE: Final = re.compile(rb"^(ERR|%b|%b) " % (REFUSED, BUG))
_LIMIT_ERRORS: Final[dict[bytes, resp.ReplyError]] = {}


def refusal(text: bytes, code: bytes = REFUSED) -> resp.ReplyError:
    """Return the error reply for a request that eraft does not execute, for a reason of its own."""
    return resp.ReplyError(b"%b %b" % (code, text))


def limit_error(text: bytes, code: bytes = REFUSED) -> resp.ReplyError:
    """Declare the error for a command that Redis would execute, and eraft does not.

    Such an error stands for a limit of eraft. A script or transaction that meets one is refused as
    a whole, without any effect. Each text is kept for ever, so it must not quote a client.
    """
    reply = refusal(text, code)
    return _LIMIT_ERRORS.setdefault(reply, reply)


def is_limit_error(reply: object) -> bool:
    """Return whether a reply is from `limit_error`. Identity decides: a script can say anything."""
    return type(reply) is resp.ReplyError and _LIMIT_ERRORS.get(reply) is reply


def without_code(text: bytes) -> bytes:
    """Return the text of an error without its code, if that is ERR or one of this module."""
    return _CODE.sub(b"", text)


SYNTAX_ERROR: Final = error(b"syntax error")
NOT_AN_INTEGER: Final = error(b"value is not an integer or out of range")
NOT_A_FLOAT: Final = error(b"value is not a valid float")
TWO_DATABASES: Final = error(
    b"commands on two databases are not supported: use DUMP and RESTORE, or one database"
)
VALUE_TOO_LARGE: Final = limit_error(b"string exceeds maximum allowed size (proto-max-bulk-len)")
REPLY_TOO_LARGE: Final = limit_error(b"the reply exceeds %d bytes" % limits.REPLY_SIZE_BYTES)


class CommandError(RequestError):
    """A command that is refused as it stands; `reply` says why, in Redis's words.

    `command` is the command's name if it has the wrong number of arguments, otherwise empty.
    """

    def __init__(self, reply: resp.ReplyError, command: bytes = b"") -> None:
        super().__init__(reply.decode("utf-8", "backslashreplace"))
        self.reply = reply
        self.command = command


class Aborted(CommandError):
    """A script or transaction that ends without any effect, for a reason that Redis lacks."""

    def __init__(self, reason: bytes) -> None:
        self.reason = without_code(reason)
        super().__init__(refusal(self.reason + b"; nothing was executed"))


def not_yet(what: bytes) -> resp.ReplyError:
    """Return the error for something that nodes of an earlier release would not understand."""
    return error(what + b" needs the upgrade of the cluster to be finished: `eraft upgrade finish`")


def wrong_arity(name: bytes) -> resp.ReplyError:
    """Return the error for a wrong number of arguments."""
    return error(b"wrong number of arguments for '%b' command" % name.lower())


parse_int: Final = primitives.parse_int
"""Returns the 64-bit integer that a text is, or None if it is none."""


def parse_digits(digits: bytes, max_digits: int) -> int | None:
    """Read a decimal number of at most `max_digits` digits after its leading zeros, else None.

    `int` raises ValueError for thousands of digits, even if they are zeros.
    """
    significant = digits.lstrip(b"0")
    if not digits.isdigit() or len(significant) > max_digits:
        return None
    return int(significant or b"0")


def to_int(text: bytes) -> int:
    """Return the integer that an argument is; CommandError if it is none."""
    number = parse_int(text)
    if number is None:
        raise CommandError(NOT_AN_INTEGER)
    return number


def printable(text: bytes, limit: int = 128) -> bytes:
    """Return a client's text as an error shows it: up to a NUL, without line ends, cut off."""
    shown = text.split(b"\0", 1)[0][:limit]
    return shown.replace(b"\r", b" ").replace(b"\n", b" ")
