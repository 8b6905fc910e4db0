"""The ids of stream entries, as arguments and in replies.

An id is one integer: its milliseconds times `SEQUENCES`, plus its sequence number. So the next id
is that integer plus 1. `missing_sequence` is the sequence number for a text that has none.
"""

import re
from typing import Final

from eraft._impl import resp
from eraft.shardkv.errors import CommandError, error, parse_int
from eraft.shardkv.types.streams import MAX_ID, SEQUENCES, Entry, id_text

_ID_CHARS: Final = 127
_SHORT_DIGITS: Final = 19
"""Any number of at most this many digits is below `SEQUENCES`."""
_NUMBER: Final = re.compile(rb"\s*[+-]?[0-9]+")
_INVALID: Final = error(b"Invalid stream ID specified as stream command argument")
_ENDS: Final = {b"-": 0, b"+": MAX_ID}


def parse_id(text: bytes, missing_sequence: int = 0) -> int | None:
    """Read `milliseconds[-sequence]`; None if the text is no id. As in C, a NUL ends the text."""
    if len(text) > _ID_CHARS:
        return None
    first, dash, second = text.partition(b"\0")[0].partition(b"-")
    time_ms = _parse_part(first)
    sequence = _parse_part(second) if dash else missing_sequence
    return None if time_ms is None or sequence is None else time_ms * SEQUENCES + sequence


def _parse_part(text: bytes) -> int | None:
    """Read a number as Redis does: like C's strtoull, but an ordinary negative one is refused."""
    if len(text) <= _SHORT_DIGITS and text.isdigit():
        return int(text)
    if not _NUMBER.fullmatch(text) or abs(int(text)) >= SEQUENCES or (parse_int(text) or 0) < 0:
        return None
    return int(text) % SEQUENCES


def to_id(text: bytes, missing_sequence: int = 0) -> int:
    """Return the id that an argument is; CommandError if it is none."""
    entry_id = parse_id(text, missing_sequence)
    if entry_id is None:
        raise CommandError(_INVALID)
    return entry_id


def to_bound(text: bytes, missing_sequence: int = 0) -> int:
    """Read an id, `-` or `+`."""
    return _ENDS[text] if text in _ENDS else to_id(text, missing_sequence)


def to_start(text: bytes) -> int:
    """Return the first id of a range. A leading `(` excludes the given id."""
    first_id = to_id(text[1:]) + 1 if text.startswith(b"(") else to_bound(text)
    if first_id > MAX_ID:
        raise CommandError(error(b"invalid start ID for the interval"))
    return first_id


def to_end(text: bytes) -> int:
    """Return the last id of a range, as `to_start` does the first."""
    sequence = SEQUENCES - 1
    last_id = to_id(text[1:], sequence) - 1 if text.startswith(b"(") else to_bound(text, sequence)
    if last_id < 0:
        raise CommandError(error(b"invalid end ID for the interval"))
    return last_id


def entry_reply(entry: Entry) -> resp.Reply:
    """Return an entry as a reply. An entry without fields is still pending, but was deleted."""
    return [id_text(entry.id), entry.fields or resp.NO_ARRAY]
