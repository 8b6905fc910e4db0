"""The waiting tickets by key, and the order in which they are served.

Between two commands no ticket waits beside an element. `rows.signalled` has the awaited keys that a
command has written. Replicas differ in its order, and in needless signals, as compiled code signals
less. Neither matters: the oldest ticket whose condition holds is served, until there is none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Container, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import TypeAlias

from eraft import limits
from eraft._impl import resp
from eraft.shardkv import waits
from eraft.shardkv.errors import CommandError
from eraft.shardkv.tickets.records import Ticket
from eraft.shardkv.waits import Condition
from eraft.storage.replica_rows import ReplicaRows

Line: TypeAlias = OrderedDict[Ticket, None]
"""The tickets with one condition at one key, oldest first."""
_Candidate: TypeAlias = tuple[int, int, bytes, Condition, Line]
"""The place of a line's first ticket, and a number that tells equal places apart."""
_numbers = count()


class Lines:
    """Keeps `rows.awaited`, which has the lines of each row key by their condition."""

    def __init__(self, rows: ReplicaRows) -> None:
        self.tickets = 0
        self.keys = 0
        """The sum of `Call.keys` of these tickets."""
        self._rows = rows
        rows.awaited.clear()
        self._of_groups: OrderedDict[tuple[bytes, Condition], Line] = OrderedDict()
        """The lines of consumer groups, in the order in which `find_ended` looks at them."""

    def add(self, ticket: Ticket) -> None:
        """Add a ticket, which is newer than all others of its bucket."""
        awaited, conditions = self._rows.awaited, ticket.call.conditions
        self.tickets += 1
        self.keys += ticket.call.keys
        for row_key, condition in conditions:
            lines = awaited.get(row_key) or awaited.setdefault(row_key, {})
            line = lines.get(condition)
            if line is None:
                line = lines[condition] = OrderedDict()
                if condition.can_end:
                    self._of_groups[row_key, condition] = line
            line[ticket] = None

    def remove(self, ticket: Ticket) -> None:
        """Take a ticket out of its lines."""
        awaited, conditions = self._rows.awaited, ticket.call.conditions
        self.tickets -= 1
        self.keys -= ticket.call.keys
        for row_key, condition in conditions:
            lines = awaited[row_key]
            del lines[condition][ticket]
            if not lines[condition]:
                del lines[condition]
                if condition.can_end:
                    del self._of_groups[row_key, condition]
                if not lines:
                    del awaited[row_key]

    def find_ended(self, clock_ms: int) -> Iterator[tuple[Ticket, resp.ReplyError]]:
        """Look at the next few consumer groups; yield the tickets of those that are gone.

        No replica may fill such a ticket, as a deletion signals nothing.
        """
        for _ in range(min(len(self._of_groups), limits.WAIT_CHECKS)):
            awaited, line = self._of_groups.popitem(last=False)
            self._of_groups[awaited] = line
            try:
                waits.holds(self._rows, clock_ms, *awaited)
            except CommandError as end:
                yield from ((ticket, end.reply) for ticket in line)


def ready(rows: ReplicaRows, clock_ms: int, served: Container[Ticket] = ()) -> Iterator[Ticket]:
    """Yield the tickets that are to be served, as keys were signalled.

    The caller executes each before it asks for the next, and takes it out of its lines or adds it
    to `served`.
    """
    heap: list[_Candidate] = []
    lacks = rows.key_index.lacks
    _push_signalled(rows, heap, served)
    while heap:
        place, _, row_key, condition, line = heappop(heap)
        ticket = _first(line, served)
        if ticket is not None and ticket.place == place:
            try:
                if lacks(row_key) or not waits.holds(rows, clock_ms, row_key, condition):
                    continue
            except CommandError:
                continue  # as in Redis, a ticket waits until the key has its type
            yield ticket
            if ticket.call.args[0] in waits.MOVES:  # no other command adds an element
                _push_signalled(rows, heap, served)
            rows.signalled.clear()
            ticket = _first(line, served)
        if ticket is not None:
            heappush(heap, (ticket.place, next(_numbers), row_key, condition, line))


def _push_signalled(rows: ReplicaRows, heap: list[_Candidate], served: Container[Ticket]) -> None:
    for row_key in rows.signalled:
        for condition, line in rows.awaited.get(row_key, {}).items():
            if (ticket := _first(line, served)) is not None:
                heappush(heap, (ticket.place, next(_numbers), row_key, condition, line))
    rows.signalled.clear()


def _first(line: Line, served: Container[Ticket]) -> Ticket | None:
    for ticket in line:
        if ticket not in served:
            return ticket
    return None
