"""Checks of the tickets of blocked commands, by the rows of replicas and by the log."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any, NamedTuple
from unittest.mock import patch

from eraft._impl import apply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.command_table import validation
from eraft.shardkv.handlers import READS
from eraft.shardkv.tickets import messages
from eraft.shardkv.tickets.messages import Cause, Head
from eraft.shardkv.tickets.records import KINDS, Records, State, Ticket
from eraft.shardkv.tickets.returns import Return
from eraft.shardkv.tickets.ticket_table import TicketTable
from eraft.shardkv.types.keyspace import View
from eraft.storage import rows as layout
from tests.sim.check_state import Violation
from tests.sim.world import World


class TicketChecks:
    """The rules for the tickets of a replica between two entries."""

    def __init__(self) -> None:
        self._checked: dict[tuple[int, int], int] = {}
        """By node and group: the applied index at the last check."""
        self._rows: dict[tuple[int, int], list[tuple[bytes, bytes]]] = {}
        """By group and applied index. The digest does not cover the replies in these rows."""

    def check(self, node_id: int, replica: ShardReplica) -> None:
        """Check that replicas have the same tickets, and that none waits beside an element."""
        if self._checked.get((node_id, replica.gid)) == replica.applied:
            return
        self._checked[node_id, replica.gid] = replica.applied
        where = f"group {replica.gid}, entry {replica.applied} on node {node_id}"
        rows = [
            (key[layout.GENERATION_BYTES :], row)
            for kind in KINDS
            for key, row in replica.rows.scan(*layout.kind_range(replica.rows.generation, kind))
        ]
        if rows != (first := self._rows.setdefault((replica.gid, replica.applied), rows)):
            raise Violation(f"equal tickets: {where}: {sorted({*rows} ^ {*first})}")
        waiting = [it.call for it in stored_tickets(replica) if it.state is State.WAITING]
        for key in sorted({key for call in waiting for key, _ in call.request.conditions}):
            if has_jobs(replica, key):
                raise Violation(f"waits: {where}: a ticket waits beside an element of {key!r}")


def stored_tickets(replica: ShardReplica) -> Iterator[Ticket]:
    """Yield the tickets of the buckets that a replica serves, from its rows."""
    for first, last in replica.state_machine.ownership.served_runs:
        yield from Records(replica.rows).scan(first, last)


def has_jobs(replica: ShardReplica, key: bytes) -> bool:
    """Return whether a stored key has an element, or an entry that its group has not delivered."""
    kind = _read(replica, b"TYPE", key)
    if kind != b"stream":
        return bool(kind != b"none")
    return any(group[b"lag"] for group in _read(replica, b"XINFO", b"GROUPS", key))


def _read(replica: ShardReplica, *words: bytes) -> Any:
    args = validation.admit(validation.lookup([*words]), [*words])
    return READS[args[0]](View(replica.rows, replica.clock_ms, replica.clock_ms), args)


class Moment(NamedTuple):
    """A moment in the life of a front."""

    world: World
    node_id: int
    incarnation: int
    commits: dict[int, int]
    """The commit index of each group."""

    @classmethod
    def of(cls, world: World, node_id: int) -> Moment:
        """Return the present one."""
        commits = {gid: group.commit for gid, group in world.checks.groups.items()}
        return cls(world, node_id, world.incarnation(node_id), commits)

    def has_failed_since(self) -> bool:
        """Return whether the front has ended, or a group has evicted its filled tickets."""
        if self.world.incarnation(self.node_id) != self.incarnation:
            return True
        return any(self.evictions_since())

    def has_returned_since(self) -> bool:
        """Return whether the front has given a job back."""
        return any(messages.Message.read(it).back for it in self._logged_since(messages.TICKETS))

    def evictions_since(self) -> Iterator[bool]:
        """Yield for each committed eviction of the front whether it takes filled tickets too."""
        return (args[2] != b"0" for args in self._logged_since(messages.EVICT))

    def _logged_since(self, name: bytes) -> Iterator[list[bytes]]:
        for gid, group in self.world.checks.groups.items():
            for index in range(self.commits.get(gid, 0) + 1, group.commit + 1):
                term, _ = group.committed.get(index, (0, 0))
                *_, payload = group.entries.get((index, term), (b"",))
                offset = apply.COMMANDS_OFFSET
                while name in payload[offset:]:
                    args, offset = apply.read_command(payload, offset)
                    if args[0] == name and Head.decode(args[1]).node == self.node_id:
                        yield args


def watching_returns(on_returned: Callable[[bytes], None]) -> AbstractContextManager[object]:
    """Call back with each element that an entry returns, when the first replica does that."""
    put_back, seen = TicketTable._return, set()

    def watched(table: TicketTable, ticket: Ticket, found: Return, cause: Cause | None) -> Any:
        for *_, element in reversed(found.elements):
            if (event := (table._data.version, table._data.clock_ms, element)) not in seen:
                seen.add(event)
                on_returned(element)
        return put_back(table, ticket, found, cause)

    return patch.object(TicketTable, "_return", watched)
