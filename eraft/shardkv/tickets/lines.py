"""The order in which waiting tickets are served. Each waits in a *line* for each of its conditions.

After each command, all tickets that can be served are served. A command *signals* the awaited keys
that it writes, by adding them to `rows.signalled`. Replicas may signal keys in different orders,
and those without compiled code signal more keys needlessly. Neither changes the result: the oldest
ticket whose condition holds is served, until there is none.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from functools import partial

from eraft import limits
from eraft._impl import resp
from eraft._shared import ticket_index
from eraft.shardkv import waits
from eraft.shardkv.errors import CommandError
from eraft.shardkv.tickets.records import Ticket
from eraft.shardkv.waits import Condition
from eraft.storage.replica_rows import ReplicaRows


def ready(rows: ReplicaRows, clock_ms: int, served: Container[Ticket] = ()) -> Iterator[Ticket]:
    """Yield the tickets that can be served at the signalled keys, oldest first.

    Before it asks for the next ticket, the caller executes this one. It then takes the ticket out
    of its lines, or adds it to `served`, whose tickets are skipped.
    """
    return ticket_index.ready(rows, partial(_holds, rows, clock_ms), served)


def _holds(rows: ReplicaRows, clock_ms: int, row_key: bytes, condition: Condition) -> bool:
    try:
        return waits.holds(rows, clock_ms, row_key, condition)
    except CommandError:
        return False  # as in Redis, a ticket waits until the key has its type


def find_ended(
    index: ticket_index.TicketIndex, rows: ReplicaRows, clock_ms: int
) -> Iterator[tuple[Ticket, resp.ReplyError]]:
    """Look at the next few consumer groups; yield the tickets of those that are gone.

    The deletion of a group or of its stream does not serve the tickets that wait for it. So this
    search finds them, each with the error for its client.

    `index.ending` has the lines that wait for a consumer group. Each call rotates through a few.
    """
    for _ in range(min(len(index.ending), limits.WAIT_CHECKS)):
        awaited, line = index.ending.popitem(last=False)
        index.ending[awaited] = line
        try:
            waits.holds(rows, clock_ms, *awaited)
        except waits.GroupGone as gone:
            for ticket in line:  # its client knows the key without the tag of its database
                yield ticket, waits.GroupGone(awaited[0], gone.group, ticket.call.tag).reply
        except CommandError as end:
            # Unlike a pop, a waiting XREADGROUP ends at any error, such as a key of another type.
            yield from ((ticket, end.reply) for ticket in line)
