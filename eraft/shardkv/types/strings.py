"""Changes to parts of strings. One that is large then becomes *paged*: see `string_pieces.py`."""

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
    """Change parts of a string, which may not exist, and report that unless `event` is empty.

    The patches ascend. In a plain string, only zeros lie between them.
    """
    expiry_ms, old_bytes = head or (0, 0)
    end = patches[-1][0] + len(patches[-1][1])
    if is_paged(data, key, head):
        paged = PagedString.open(data, key)
    elif max(old_bytes, end) > limits.PLAIN_STRING_BYTES and (
        data.protocol >= features.PAGED_STRINGS
    ):
        value = data.part(key, 0, old_bytes) if old_bytes else b""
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
    offset, part = patches[0]
    if len(patches) > 1:
        ends = [start + len(it) for start, it in patches]
        later = zip(ends, patches[1:], strict=False)
        part += b"".join(bytes(start - end) + it for end, (start, it) in later)
    if head is None:
        data.put(key, bytes(offset) + part)
    else:
        data.patch(key, offset, part, head[0], head[0])
