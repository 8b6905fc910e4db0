"""Moves buckets between two groups by hand: what the leaders of both do, step by step."""

from collections.abc import Iterator
from itertools import count, islice
from typing import Any

from eraft._impl import hashing, resp
from eraft.shardkv.moves import bucket_export
from eraft.shardkv.moves.bucket_export import Page
from eraft.shardkv.moves.bucket_transfer import Import
from eraft.shardkv.ownership import Run, State
from eraft.types import BUCKETS
from tests.shardkv.group import Group

SRC, DST = 1, 2
FIRST, LAST = 100, 355


def keys_in(start: int, end: int) -> Iterator[str]:
    """Yield keys whose buckets are in a range."""
    names = (f"k{number}" for number in count())
    return (name for name in names if start <= hashing.bucket_of(name.encode()) <= end)


KEYS = list(islice(keys_in(FIRST, LAST), 30))
OTHER = next(keys_in(LAST + 1, BUCKETS - 1))


def rows_of(group: Group, *kinds: int) -> list[bytes]:
    return [key for key in group.dump() if key[0] in kinds]


class Mover:
    """One move. The source may be another replica of its group at each step."""

    def __init__(self, epoch: int, start: int, end: int, source: Group, target: Group) -> None:
        self.epoch, self.start, self.end = epoch, start, end
        self.source, self.target = source, target

    def command(self, name: str, *rest: int) -> list[bytes]:
        return [name.encode(), *(b"%d" % number for number in (self.epoch, *rest))]

    def begin(self) -> None:
        imports = self.command("_IMPORT", SRC, self.start, self.end)
        exports = self.command("_EXPORT", DST, self.start, self.end)
        assert self.target.entry(imports) == [resp.OK]
        assert self.source.entry(exports) == [resp.OK]

    def freeze(self) -> Any:
        return self.source.entry(self.command("_FREEZE"))[0]

    def activate(self) -> Any:
        return self.target.entry(self.command("_ACTIVATE"))[0]

    def release(self) -> Any:
        return self.source.entry(self.command("_RELEASE"))[0]

    def cancel(self) -> Any:
        return self.target.entry(self.command("_CANCEL", SRC, self.start, self.end))[0]

    def resume(self, *, cancelled: bool) -> Any:
        numbers = (DST, self.start, self.end, int(cancelled))
        return self.source.entry(self.command("_RESUME", *numbers))[0]

    @property
    def record(self) -> Import:
        return self.target.state_machine.imports[self.epoch]

    def read(self, limit_rows: int = 1000) -> Page:
        record = self.record
        self.source.rows.write()
        return bucket_export.read(
            self.source.state_machine.rows,
            self.source.state_machine.clock_ms,
            Run(self.start, self.end, State.EXPORTING),
            copied=record.copied,
            upto=record.upto,
            cursor=record.cursor,
            limit_bytes=1000,
            limit_rows=limit_rows,
        )

    def chunk(self, page: Page) -> list[list[bytes]]:
        """The commands of the target's entry for a page that was read just now."""
        record, source = self.record, self.source
        run = source.state_machine.ownership.within(self.start, self.end)[0]
        head = [
            *self.command("_CHUNK", record.chunks + 1),
            record.cursor,
            page.until,
            *(
                b"%d" % number
                for number in (
                    record.pass_start or source.index,
                    source.index,
                    source.state_machine.flushed(self.epoch),
                    page.last,
                    run.state == State.FROZEN,
                    len(page.rows),
                )
            ),
        ]
        return [head, *page.rows]

    def pull(self, limit_rows: int = 1000) -> bool:
        """Copy one page; return whether that was the last one of a pass."""
        page = self.read(limit_rows)
        replies = self.target.entry(*self.chunk(page))
        assert not any(isinstance(reply, resp.ReplyError) for reply in replies)
        return page.last

    def copy(self, limit_rows: int = 1000) -> None:
        """Copy one pass."""
        while not self.pull(limit_rows):
            pass
