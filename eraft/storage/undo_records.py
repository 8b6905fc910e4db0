"""The undo records of spilled pages: see `eraft._shared.shadow_pages`.

After a crash, spilled pages are in the store although the entries that made them are not. A SPILLED
row, which that atomic batch deletes, tells where they begin:

    u16 bucket, u64 number -> nothing: the bucket has no other pages from this number on
"""

from collections.abc import Iterable
from typing import Final

from eraft.storage import rows as layout
from eraft.storage.key_ranges import Range

_KIND_AT: Final = layout.GENERATION_BYTES
_NUMBER_AT: Final = layout.PREFIX_BYTES + 2


def undo_keys(pages: Iterable[bytes]) -> list[bytes]:
    """Return the keys of the SPILLED rows for these keys of pages."""
    first = {key[:_NUMBER_AT]: key for key in sorted(pages, reverse=True)}
    return [_of_kind(key, layout.SPILLED) for key in first.values()]


def orphans(undo_key: bytes) -> Range:
    """Return the range of the pages that a SPILLED row stands for."""
    start = _of_kind(undo_key, layout.PAGE)
    return start, layout.prefix_end(start[:_NUMBER_AT])


def _of_kind(key: bytes, kind: int) -> bytes:
    return b"%b%c%b" % (key[:_KIND_AT], kind, key[_KIND_AT + 1 :])
