"""Replies in RESP2 or RESP3 as trees that keep every byte, so that parts of them can be sorted."""

from typing import BinaryIO, NamedTuple


class Frame(NamedTuple):
    """A reply, or a part of one."""

    mark: bytes
    """The first byte, which tells the type."""
    line: bytes
    """The rest of the first line: the text, the number or the length."""
    text: bytes = b""
    """Of a bulk string."""
    items: tuple["Frame", ...] = ()
    """Of an array or a set. A map has names and values in turn."""

    @classmethod
    def read(cls, stream: BinaryIO) -> "Frame":
        first = stream.readline()
        assert first.endswith(b"\r\n"), first
        mark, line = first[:1], first[1:-2]
        if mark in b"$=" and line != b"-1":
            return cls(mark, line, text=stream.read(int(line) + 2)[:-2])
        if mark in b"*~%":
            count = int(line) * (2 if mark == b"%" else 1)
            return cls(mark, line, items=tuple(cls.read(stream) for _ in range(count)))
        return cls(mark, line)

    def in_order(self, width: int = 1) -> "Frame":
        """Return it with its items sorted, in runs of `width` that stay together."""
        runs = sorted(self.items[at : at + width] for at in range(0, len(self.items), width))
        return self._replace(items=tuple(item for run in runs for item in run))

    def shape(self) -> "Frame":
        """Return it without the contents of its bulk strings."""
        if self.mark == b"$" and self.line != b"-1":
            return Frame(b"$", b"")
        return self._replace(items=tuple(item.shape() for item in self.items))
