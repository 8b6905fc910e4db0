"""A job's times, attempts and error, and the conversions of what the libraries store for them.

Any client may have written these values. So a conversion returns None for a value that makes no
sense, and the other details of the job are still shown.
"""

from __future__ import annotations

import re
from calendar import timegm
from typing import Any, Final, NamedTuple

from eraft.jobs.reader import or_unknown

_MAX_MS: Final = 253_402_300_800_000
"""The end of the year 9999. Later times are rejected, as a browser cannot show some of them."""
_MAX_ATTEMPTS: Final = 2**31
_ISO_TIME: Final = re.compile(
    rb"(\d{4})-(\d\d)-(0[1-9]|[12]\d|3[01])T([01]\d|2[0-3]):([0-5]\d):([0-5]\d)"
    rb"(?P<fraction>\.\d{1,9})?"
    rb"(?:Z|(?P<sign>[+-])(?P<hours>[01]\d|2[0-3]):(?P<minutes>[0-5]\d))?"
)
_CHAINING: Final = re.compile(
    rb"\n\n(?:During handling of the above exception|The above exception was).*:\n\n"
)
"""The line by which Python separates the tracebacks of chained exceptions."""
_EXCEPTION: Final = re.compile(rb"^(?:  \| )?(?!Traceback \()(?=\S)", re.MULTILINE)
"""The start of the first line that is neither a traceback's heading nor part of an indented frame.
The lines of an exception group begin with a bar."""


class Details(NamedTuple):
    """What a library stores about the life of a job. The JSON of a job has these fields.

    Times are in Unix milliseconds. A field is None if the library has not stored it.
    """

    created_ms: int | None = None
    enqueued_ms: int | None = None
    """When the job last began to wait."""
    due_ms: int | None = None
    started_ms: int | None = None
    """When the last attempt began."""
    ended_ms: int | None = None
    """When the last attempt ended, with or without an error."""
    attempts: int | None = None
    retries_left: int | None = None
    """For the libraries that count down, and so do not know the number of attempts."""
    error: bytes | None = None
    """The error of the last attempt that failed."""


def time_ms(value: Any, per_s: float = 1000) -> int | None:
    """Return a Unix time in milliseconds.

    `value` is a number or its text, with `per_s` units in a second.
    """
    found = (or_unknown(float, value) or 0) * (1000 / per_s)
    return round(found) if 1 <= found < _MAX_MS else None


def iso_time_ms(text: bytes | None) -> int | None:
    """Return a time in ISO 8601 as Unix milliseconds. A time without a zone is in UTC."""
    match = _ISO_TIME.fullmatch(text or b"")
    if match is None or (time_s := or_unknown(timegm, tuple(map(int, match.groups()[:6])))) is None:
        return None
    if match["sign"]:
        offset_s = 3600 * int(match["hours"]) + 60 * int(match["minutes"])
        time_s += offset_s if match["sign"] == b"-" else -offset_s
    return time_ms(1000 * (time_s + float(match["fraction"] or 0)))


def count(value: Any) -> int | None:
    """Return a number of attempts or of retries. `value` is a number or its text."""
    found = or_unknown(int, value)
    return found if found is not None and 0 <= found <= _MAX_ATTEMPTS else None


def exception_in(traceback: bytes) -> bytes | None:
    """Return the end of a traceback of Python, which has the last exception and its message."""
    last = _CHAINING.split(traceback)[-1]
    # The search goes forwards, because the message may quote the frames of another traceback.
    return _EXCEPTION.split(last, maxsplit=1)[-1].strip() or None
