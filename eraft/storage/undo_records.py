"""The undo records of spilled pages: see `eraft._shared.shadow_pages`.

To *spill* new pages is to write them to the store before the atomic batch that refers to them. If
the node crashes between the two, the store has pages of entries that count as not applied. So
`ReplicaRows.spill` also writes a SPILLED row for each bucket, which the atomic batch deletes. If
`ReplicaRows.recover` finds such a row, it deletes the pages that the row names:

    u16 bucket, u64 number -> nothing: all pages of the bucket from this number on are spilled
"""

from collections.abc import Iterable
from typing import Final

from eraft.storage import rows as layout
from eraft.storage.key_ranges import Range

_KIND_AT: Final = layout.GENERATION_BYTES
_NUMBER_AT: Final = layout.PREFIX_BYTES + 2


def undo_keys(pages: Iterable[bytes]) -> list[bytes]:
    """Return the keys of the SPILLED rows for these pages: one for each bucket's lowest page."""
    first = {key[:_NUMBER_AT]: key for key in sorted(pages, reverse=True)}
    return [_of_kind(key, layout.SPILLED) for key in first.values()]


def orphans(undo_key: bytes) -> Range:
    """Return the range of the pages that a SPILLED row stands for."""
    start = _of_kind(undo_key, layout.PAGE)
    return start, layout.prefix_end(start[:_NUMBER_AT])


def _of_kind(key: bytes, kind: int) -> bytes:
    return b"%b%c%b" % (key[:_KIND_AT], kind, key[_KIND_AT + 1 :])
