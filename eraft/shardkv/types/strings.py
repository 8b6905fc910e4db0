"""Changes to parts of strings, as by APPEND, SETRANGE and SETBIT.

A small string is *plain*: its row has the whole value. When such a change meets a large string,
`overwrite` makes it *paged*, so that later changes write only a few pages: see `string_pieces.py`.

A `key` here is the key of a row. The *head* of a key is a pair of its expiry time (0 for none) and
the size of its value. It is None if the key does not exist.
"""

from collections.abc import Iterator, Sequence
from typing import TypeAlias

from eraft import features, limits
from eraft.shardkv.types import string_pieces
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.keyspace import Data, Head, View
from eraft.shardkv.types.value_types import PAGED_STRING

Patch: TypeAlias = tuple[int, bytes]
"""An offset, and the bytes from there on."""


class PagedString(Collection):
    """A string whose elements are its pieces."""

    __slots__ = ()

    type = PAGED_STRING

    @property
    def size_bytes(self) -> int:
        """The length of the string."""
        return string_pieces.length_in(self._tree.state)

    def pieces(self) -> Iterator[Patch]:
        """Yield the pieces that are stored."""
        return string_pieces.stored(self._tree, range(len(self)))

    def write(self, offset: int, part: bytes) -> None:
        """Overwrite a part; zeros fill a gap."""
        string_pieces.write(self._tree, offset, part)


def max_size_bytes(view: View) -> int:
    """Return how large `overwrite` may make a string."""
    has_pages = view.protocol >= features.PAGED_STRINGS
    return limits.PAGED_STRING_BYTES if has_pages else limits.VALUE_SIZE_BYTES


def is_paged(view: View, key: bytes, head: Head) -> bool:
    """Return whether the string with this head is paged."""
    return head is not None and view.type_of(key) is PAGED_STRING


def overwrite(data: Data, key: bytes, head: Head, patches: Sequence[Patch], event: bytes) -> None:
    """Change parts of a string, or create it. `event` is the keyspace notification, b"" for none.

    The patches are in ascending order. If the string stays plain, the gaps between them are
    overwritten with zeros. So for a plain string, a gap may lie only beyond its present end.
    """
    expiry_ms, old_bytes = head or (0, 0)
    last_offset, last_part = patches[-1]
    end = last_offset + len(last_part)
    if is_paged(data, key, head):
        paged = PagedString.open(data, key)
    elif max(old_bytes, end) > limits.PLAIN_STRING_BYTES and (
        data.protocol >= features.PAGED_STRINGS
    ):
        value = data.part(key, 0, old_bytes) if old_bytes else b""
        # Convert the plain string. `replace` drops the expiry time, so it is set again.
        paged = PagedString.replace(data, key)
        paged.root.expiry_ms = expiry_ms
        paged.write(0, value)
    else:
        _patch(data, key, head, patches)
        if event:
            data.notify(event, key)
        return
    for offset, part in patches:
        paged.write(offset, part)
    paged.notifying(event).touch()


def _patch(data: Data, key: bytes, head: Head, patches: Sequence[Patch]) -> None:
    """Change or create a plain string. Several patches are joined into one, with zeros between."""
    offset, part = patches[0]
    if len(patches) > 1:
        ends = [start + len(it) for start, it in patches]
        later = zip(ends, patches[1:], strict=False)
        part += b"".join(bytes(start - end) + it for end, (start, it) in later)
    if head is None:
        data.put(key, bytes(offset) + part)
    else:
        expiry_ms, _ = head
        data.patch(key, offset, part, expiry_ms, expiry_ms)
