"""What must hold at every moment, whatever fails: figure 3 of the Raft paper, and more.

The checks do not rely on what nodes say about themselves. A record is durable when its sync has
ended, a promise is made when its message leaves, and an entry is committed as soon as one replica
commits it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, deque
from itertools import chain
from typing import TYPE_CHECKING

from eraft import limits
from eraft._impl import frames
from eraft._impl import wal as codec
from eraft.errors import ProtocolError
from eraft.node.node import Node
from eraft.node.replica.replica import Replica
from eraft.node.shards.shard_replica import ShardReplica
from eraft.raft import Role, confchange
from eraft.raft.kinds import (
    APPEND,
    APPEND_REPLY,
    CONF_CHANGE,
    HEARTBEAT_REPLY,
    VOTE,
    VOTE_REPLY,
)
from eraft.storage import rows as layout
from eraft.storage.items import Item, decode_group_state, decode_hard_state
from eraft.storage.write_ahead_log import WriteAheadLog
from eraft.types import ConfState, GroupState, HardState, Message
from tests.sim.check_commits import CommitChecks
from tests.sim.check_elections import ElectionChecks
from tests.sim.check_flow import FlowChecks
from tests.sim.check_invariants import InvariantChecks
from tests.sim.check_members import MemberChecks
from tests.sim.check_moves import MoveChecks
from tests.sim.check_reads import ReadChecks, check_leases
from tests.sim.check_requests import RequestChecks
from tests.sim.check_state import (
    NOTHING,
    DocumentedLoss,
    DurableGroup,
    History,
    Seen,
    Violation,
    entries_of,
    parse_entries,
    recovered,
)
from tests.sim.proposing import announce

if TYPE_CHECKING:
    from tests.sim.world import World

LEADER = Role.LEADER
PROMISES = frozenset((APPEND_REPLY, VOTE_REPLY, VOTE, HEARTBEAT_REPLY))
"""Kinds of messages that may leave only when what they say is durable."""
STALLED_S = 2 * limits.ELECTION_TICKS * limits.TICK_S
"""A node whose disk does not answer for so long must no longer lead."""


class Checks:
    """The rules, and the state that is needed to check them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.groups: dict[int, History] = {}
        self.destroyed: set[int] = set()
        """Nodes whose disk has lost something that was durable."""
        self.recovered: dict[int, int] = {}
        """By group that was recovered: the replica with which it has begun anew."""
        self.diverged: set[int] = set()
        """Nodes whose applied state a test has changed."""
        self.disks: dict[int, dict[int, DurableGroup]] = {}
        self.sent: Counter[int] = Counter()
        """The number of Raft messages sent, by kind."""
        self._positions: dict[int, int] = {}
        self._under_way: dict[int, deque[tuple[int, list[Item]]]] = {}
        self._written: set[int] = set()
        """Nodes whose disk has new durable records since their last turn."""
        self._since_us: dict[int, int] = {}
        self._seen: dict[int, dict[int, Seen]] = {}
        """By node and group: the replica after its last turn; cleared when the node starts."""
        self.commits = CommitChecks(self)
        self.members = MemberChecks(self, world)
        self.moves = MoveChecks(world)
        self.invariants = InvariantChecks(world)
        self._flow = FlowChecks()
        self._elections = ElectionChecks(self)
        self._reads = ReadChecks(self)
        self._requests = RequestChecks()

    # The disk

    def formatted(self, node_id: int) -> None:
        """Called when a node gets an empty disk."""
        self.disks.pop(node_id, None)
        self.members.formatted(node_id)

    def opened(self, node_id: int, log: WriteAheadLog | None, corrupt: str) -> None:
        """Check what a starting node recovers: exactly what was durable, or a reported error.

        Records whose sync had not ended may be there or not, but only whole, and none without
        those before it.
        """
        if log is None:
            if node_id not in self.destroyed:
                raise Violation(f"recovery: node {node_id} calls an intact log corrupt: {corrupt}")
            return
        under_way = self._under_way.pop(node_id, deque())
        if node_id in self.disks:
            position = self._positions[node_id]
            if log.position < position:
                self._lost(node_id, position, log.position)
            while under_way and under_way[0][0] <= log.position:
                self._apply(node_id, *under_way.popleft())
            self._compare(node_id, log)
        else:
            self.disks[node_id] = {gid: recovered(log, gid) for gid in log.groups}
            for gid, group in log.groups.items():
                self.members.bootstrapped(node_id, gid, group.state.replica_id)
                self._learn(gid, log)
            self._positions[node_id] = log.position
        self._under_way[node_id] = deque()
        self._tail(node_id, log)

    def _learn(self, gid: int, log: WriteAheadLog) -> None:
        """Add the entries that were durable before the simulation began."""
        known = self.group(gid).entries
        before = log.groups[gid].base_term
        for index, (term, kind, payload) in enumerate(
            entries_of(log, gid), log.groups[gid].base_index + 1
        ):
            known[index, term] = (before, kind, payload)
            before = term

    def _tail(self, node_id: int, log: WriteAheadLog) -> None:
        """Check that no torn record behind the last one could be read as valid later."""
        segment = log._current
        data = segment.file.pread(segment.size_bytes, 0)
        if data.find(segment.salt.to_bytes(8, "little"), segment.end) >= 0:
            raise Violation(
                f"recovery: node {node_id} leaves torn records in {segment.file.name} behind"
                f" offset {segment.end}"
            )

    def _lost(self, node_id: int, position: int, found: int) -> None:
        if node_id in self.destroyed and found == position - 1:
            raise DocumentedLoss(f"node {node_id} takes its damaged last record for a torn one")
        raise Violation(
            f"recovery: node {node_id} finds {found} records and reports no error, but"
            f" {position} were durable"
        )

    def _compare(self, node_id: int, log: WriteAheadLog) -> None:
        disk = self.disks[node_id]
        if list(disk) != list(log.groups) and sorted(disk) != sorted(log.groups):
            raise Violation(
                f"recovery: node {node_id} finds groups {list(log.groups)}, not {list(disk)}"
            )
        for gid, expected in disk.items():
            found = recovered(log, gid)
            first = max(found.base_index, expected.base_index)
            if (
                found.hard_state != expected.hard_state
                or found.last_index != expected.last_index
                or found.since(first) != expected.since(first)
            ):
                raise Violation(
                    f"recovery: node {node_id} finds {found} of group {gid} instead of {expected}"
                )

    def started(self, node_id: int, node: Node, log: WriteAheadLog | None) -> None:
        """Observe what the node gives to its disk and sends to other nodes."""
        self._seen[node_id] = {}
        self._requests.watch(node)
        if node.quarantined and node_id not in self.destroyed:
            raise Violation(f"recovery: node {node_id} has an intact disk, but {node.quarantined}")
        if log is None or node.quarantined:
            return
        self.members.started(node_id, node)
        for replica in node.replicas.values():
            self._watch(node_id, replica)
        append, send, take_frames = log.append, node.outbox.send, node.outbox.take_frames
        under_way = self._under_way[node_id]

        def watched_append(items: list[Item]) -> object:
            request = append(items)
            under_way.append((request.position, list(items)))
            self._since_us[node_id] = self._world.now_us
            return request

        def watched_send(to: int, message: Message, bulk: bool) -> None:
            self._leaves(node_id, message)
            send(to, message, bulk)

        def watched_frames() -> dict[int, list[bytes]]:
            found = take_frames()
            self.leave(node_id, found)
            return found

        log.append = watched_append  # type: ignore[method-assign,assignment]
        node.outbox.send = watched_send  # type: ignore[method-assign]
        node.outbox.take_frames = watched_frames  # type: ignore[method-assign]

    def leave(self, node_id: int, data: dict[int, list[bytes]]) -> None:
        """Called with encoded frames that leave: only messages of the fast path are among them."""
        for frame in chain.from_iterable(data.values()):
            if frame[frames.FRAME_HEADER_BYTES] == frames.RAFT:
                body = frame[frames.FRAME_HEADER_BYTES + 1 :]
                for message in frames.decode_messages(body)[1]:
                    self._leaves(node_id, message)

    def _leaves(self, node_id: int, message: Message) -> None:
        kind = message.kind
        self.sent[kind] += 1
        if kind == VOTE:
            self._elections.asked(message)
        elif kind == APPEND:
            self._flow.sent(node_id, message)
        if message.context:
            self._reads.sent(message)
        if kind in PROMISES:
            self._promised(node_id, message)

    def _watch(self, node_id: int, replica: Replica) -> Seen:
        self._elections.watch(node_id, replica)
        self._reads.watch(node_id, replica)
        if isinstance(replica, ShardReplica):
            self.moves.watch(node_id, replica)
            announce(self._world, replica)
        seen = self._seen[node_id][replica.gid] = Seen(replica)
        return seen

    def durable(self, node_id: int, position: int) -> None:
        """Called when the sync of a record has ended."""
        under_way = self._under_way[node_id]
        while under_way and under_way[0][0] <= position:
            self._apply(node_id, *under_way.popleft())

    def _apply(self, node_id: int, position: int, items: list[Item]) -> None:
        self._positions[node_id] = position
        self._written.add(node_id)
        disk = self.disks[node_id]
        for gid, kind, first_index, payload in items:
            if kind == codec.NODE:
                continue
            if kind == codec.TOMBSTONE:
                gone = disk.pop(gid, None)
                if gone is not None:
                    self.members.tombstoned(node_id, gid, gone.replica_id)
                continue
            group = disk.get(gid)
            if kind == codec.GROUP_STATE and self._begins_anew(gid, group, payload):
                group = None
            if group is None:
                group = disk[gid] = DurableGroup()
            if kind == codec.ENTRIES:
                self._entries(node_id, gid, group, first_index, payload)
            elif kind == codec.HARD_STATE:
                self._hard_state(node_id, gid, group, decode_hard_state(payload))
            elif kind == codec.GROUP_STATE:
                state = decode_group_state(payload)
                group.replica_id = state.replica_id
                self.members.made(node_id, gid, state.replica_id)
                self._hard_state(node_id, gid, group, state.hard_state)
                group.base_index, group.base_term = state.base_index, state.base_term
                group.generation = state.generation
                group.terms.clear()
                group.changes.clear()
        for gid, kind, _, _ in items:
            if kind == codec.ENTRIES:
                self._one_change_uncommitted(node_id, gid, position)

    def _one_change_uncommitted(self, node_id: int, gid: int, position: int) -> None:
        """Check that a crash after this record leaves at most one change above the commit index."""
        group = self.disks[node_id].get(gid, NOTHING)
        if len(group.changes) > 1 and group.changes[-2] > group.hard_state.commit:
            raise Violation(
                f"logged commit index: after record {position} node {node_id} has the changes"
                f" {group.changes[-2:]} of group {gid}, but {group.hard_state}"
            )

    def _begins_anew(self, gid: int, group: DurableGroup | None, payload: bytes) -> bool:
        """Forget the past of a group that goes on with one new replica; return whether it does."""
        state = decode_group_state(payload)
        alone = state.conf.voters == (state.replica_id,) and state.hard_state.commit > 0
        if not alone or (group is not None and group.replica_id == state.replica_id):
            return False
        # Another one can have been chosen since.
        self.recovered[gid] = max(state.replica_id, self.recovered.get(gid, 0))
        self.groups.pop(gid, None)
        self.members.recovered(gid)
        self.moves.recovered(gid)
        return True

    def _hard_state(self, node_id: int, gid: int, group: DurableGroup, new: HardState) -> None:
        old = group.hard_state
        if (
            new.term < old.term
            or (new.term == old.term and old.vote not in (0, new.vote))
            or new.commit < old.commit
        ):
            raise Violation(f"hard state: node {node_id}, group {gid}: {new} follows {old}")
        if (new.term, new.vote) != (old.term, old.vote):
            self._elections.voted(node_id, gid, group.replica_id, new)
        group.hard_state = new

    def _entries(
        self, node_id: int, gid: int, group: DurableGroup, first_index: int, blob: bytes
    ) -> None:
        """Check log matching: index and term determine an entry and the term of the one before."""
        known = self.group(gid).entries
        if not group.base_index < first_index <= group.last_index + 1:
            raise Violation(
                f"log: node {node_id}, group {gid}: entries from {first_index} on do not fit a log"
                f" from {group.base_index} to {group.last_index}"
            )
        before = group.term(first_index - 1)
        del group.terms[first_index - group.base_index - 1 :]
        del group.changes[bisect_left(group.changes, first_index) :]
        for index, (term, kind, payload) in enumerate(parse_entries(blob), first_index):
            entry = (before, kind, payload)
            if known.setdefault((index, term), entry) != entry:
                raise Violation(
                    f"log matching: group {gid}, entry {index} of term {term} on node {node_id}"
                    f" is {entry}, elsewhere {known[index, term]}"
                )
            group.terms.append(term)
            before = term
            if kind == CONF_CHANGE:
                group.changes.append(index)
                self._one_change(gid, group, index, term, payload)

    def _one_change(
        self, gid: int, group: DurableGroup, index: int, term: int, payload: bytes
    ) -> None:
        """Check that a change waits for the one before it, and for its leader's first commit.

        Leaving a joint configuration need not wait for the leader's first commit: until then no
        other change can be committed (seed 339).
        """
        try:
            leaves = not confchange.decode(payload).changes
        except ProtocolError:
            return  # a malformed change has no effect
        known = self.group(gid)
        position = index - 1
        while position > max(known.commit, group.base_index):
            entry = known.entries[position, group.term(position)]
            if entry[1] == CONF_CHANGE:
                raise Violation(
                    f"one change at a time: group {gid}, entries {position} and {index} change the"
                    f" configuration, but only {known.commit} is committed"
                )
            position -= 1
        if index > known.commit and group.term(known.commit) != term and not leaves:
            raise Violation(
                f"change before the first commit: group {gid}, entry {index} of term {term} changes"
                f" the configuration, but the commit index is {known.commit}, of term"
                f" {group.term(known.commit)}"
            )

    def group(self, gid: int) -> History:
        """Return what is known of a group."""
        found = self.groups.get(gid)
        if found is None:
            found = self.groups[gid] = History()
        return found

    # From time to time

    def check_rarely(self, node_id: int, node: Node) -> None:
        """Check what need not be checked after every turn."""
        stalled_s = 0.0
        if self._under_way.get(node_id):
            stalled_s = (self._world.now_us - self._since_us[node_id]) / 1e6
        for gid, replica in node.replicas.items():
            others = {*replica.members.voter_nodes} - {node_id}
            are_fast = others and others.isdisjoint({*node.disk_speed.slow, *node.disk_speed.away})
            if stalled_s > STALLED_S and replica.leading and are_fast:
                raise Violation(
                    f"stalled disk: node {node_id} leads group {gid} although its disk has not"
                    f" answered for {stalled_s} s"
                )

    # Promises

    def _promised(self, node_id: int, message: Message) -> None:
        """Check that what a message promises is durable when the message leaves."""
        group = self.disks[node_id].get(message.gid, NOTHING)
        state = group.hard_state
        if message.reject or state.term > message.term:
            return  # a promise of an earlier term can no longer be broken
        if message.kind == APPEND_REPLY:
            kept = message.index <= group.last_index
        elif message.kind == HEARTBEAT_REPLY:
            kept = not message.context or state.term == message.term
        elif message.kind == VOTE:
            kept = (state.term, state.vote) == (message.term, message.sender)
        else:
            kept = (state.term, state.vote) == (message.term, message.to)
        if not kept:
            raise Violation(
                f"promise: node {node_id} sends {message}, but durable are {state} and a log to"
                f" {group.last_index}"
            )

    # Replicas

    def confs(self, node_id: int, replica: Replica) -> tuple[ConfState, ConfState]:
        """Return the configuration before the node's last turn, and the one after it."""
        seen = self._seen[node_id].get(replica.gid)
        if seen is None or seen.replica is not replica:
            return replica.raft.conf, replica.raft.conf
        return seen.conf_before, seen.conf

    def woken(self, node_id: int, node: Node) -> None:
        """Check after an event or a turn that the node knows of all groups that have work."""
        for gid, replica in node.replicas.items():
            if replica.raft._dirty and node.turn.to_drain.get(gid) is not replica:
                raise Violation(f"wakes: node {node_id} forgets group {gid}, which has work")
            if replica.batching and self._forgotten(node, replica):
                raise Violation(f"wakes: node {node_id} forgets the commands of group {gid}")

    def _forgotten(self, node: Node, replica: Replica) -> bool:
        """Whether commands could become an entry, but nothing is going to propose them."""
        return (
            replica.raft.takes_proposals
            and not replica.proposals.pending
            and not replica.saturated
            and not any(
                replica.gid in waiting
                for waiting in (node.turn.to_drain, node.turn.lingering, node.journal.want_idle)
            )
        )

    def dissolved(self, gid: int) -> bool:
        """Return whether a group has left the cluster, so that its replicas delete their state."""
        return gid in self._world.table.removed_groups

    def _set_aside(self, state: GroupState) -> bool:
        """Whether a replica may take part in nothing because its group was recovered."""
        group = self._world.table.groups.get(state.gid)
        return state.gid in self.recovered or (group is not None and group.origin > 0)

    def turned(self, node_id: int, node: Node) -> None:
        """Called when a node has had its turn."""
        quarantines = node.quarantines
        suspect = quarantines and not all(map(self._set_aside, quarantines.values()))
        if suspect and node_id not in self.diverged:
            raise Violation(f"equal replicas: node {node_id} quarantines {quarantines}")
        all_seen, written = self._seen[node_id], node_id in self._written
        self._written.discard(node_id)
        for seen in all_seen.values():
            if seen.replica.members.removed:  # it may have applied that and left in one turn
                self.members.applied(seen.replica)
        for gid, replica in node.replicas.items():
            if gid in self.recovered and replica.replica_id < self.recovered[gid]:
                continue  # it counts no longer, and will learn that
            seen = all_seen.get(gid)
            if seen is None or seen.replica is not replica:
                seen = self._watch(node_id, replica)
            raft = replica.raft
            seen.conf_before, seen.conf = seen.conf, raft.conf
            now = (raft.term, raft.commit, raft.role, replica.applied)
            if now != seen.now:
                before = seen.now or (0, raft.log.base_index, Role.FOLLOWER, 0)
                seen.now = now
                self._changed(node_id, replica, before, now)
            log = raft.log
            end = (raft.durable_index, log.last_index, log.last_term)
            if end != seen.end or written:
                seen.end = end
                self._durable(node_id, replica)
                self._announce_change(node_id, seen)
        self._flow.turned(node_id, node.replicas)
        self.invariants.turned(node)

    def _announce_change(self, node_id: int, seen: Seen) -> None:
        """Tell the world's `on_change` of a membership change that a leader has just appended."""
        raft, world = seen.replica.raft, self._world
        index = raft._pending_change
        is_new = raft.role is LEADER and index > max(seen.change, raft.applied)
        if is_new and world.on_change is not None and raft.log.kind(index) == CONF_CHANGE:
            seen.change = index
            world.on_change(node_id, seen.replica, index)

    def _durable(self, node_id: int, replica: Replica) -> None:
        """Check that the entry at a replica's durable index is on disk as it is in memory."""
        disk = self.disks[node_id].get(replica.gid)
        if disk is None or disk.generation != replica.rows.generation:
            return
        index, log = replica.raft.durable_index, replica.raft.log
        if index <= log.base_index or index <= disk.base_index:
            return
        term = log.term(index) if index <= log.last_index else 0
        if not term or disk.term(index) != term:
            raise Violation(
                f"durable: node {node_id} takes entry {index} of term {term} of group"
                f" {replica.gid} for durable, but its disk has term {disk.term(index)}"
            )

    def _changed(
        self,
        node_id: int,
        replica: Replica,
        before: tuple[int, int, Role, int],
        now: tuple[int, int, Role, int],
    ) -> None:
        gid, group, raft = replica.gid, self.group(replica.gid), replica.raft
        term, commit, role, applied = now
        self._elections.turned(node_id, replica)
        self.members.applied(replica)
        counts = raft.conf.voters and not replica.retired
        if counts and group.confs.setdefault(applied, raft.conf) != raft.conf:
            raise Violation(
                f"configuration: node {node_id} has {raft.conf} as of entry {applied} of group"
                f" {gid}, but others have {group.confs[applied]}"
            )
        if term < before[0]:
            raise Violation(f"terms: node {node_id}, group {gid} goes from {before[0]} to {term}")
        led = before[2] is LEADER and before[0] == term
        if role is LEADER and not led:
            self._leads(node_id, replica, group)
            if self._world.on_leader is not None:
                self._world.later(0, 0, self._world.on_leader, node_id, gid)
        if commit < before[1]:
            raise Violation(f"commit: node {node_id}, group {gid} from {before[1]} to {commit}")
        if commit > before[1]:
            first = commit > group.commit
            self.commits.advanced(node_id, replica, group, before[1] + 1, before[3])
            if role is LEADER and led and first and group.committed[commit][0] != term:
                raise Violation(
                    f"commit by count: node {node_id} leads group {gid} in term {term} and commits"
                    f" {commit} of term {group.committed[commit][0]}"
                )
        disk = self.disks[node_id].get(gid, NOTHING)
        if disk.generation != replica.rows.generation:
            # The replica has switched to a snapshot. The rows are durable, the switch is not yet.
            self._switching(node_id, replica, disk, before[3])
        elif applied > before[3] and not self._may_apply(group, disk, applied, commit):
            raise Violation(
                f"applied: node {node_id}, group {gid} has applied {applied}, but committed is"
                f" {commit}, and durable is a log to {disk.last_index}, with that entry of term"
                f" {disk.term(applied)}"
            )

    def _may_apply(self, group: History, disk: DurableGroup, index: int, commit: int) -> bool:
        """Whether the entry is committed, and the replica's own disk has the committed one."""
        known = group.committed.get(index)
        return index <= commit and (known is None or disk.has(index, known[0]))

    def _switching(
        self, node_id: int, replica: Replica, disk: DurableGroup, applied_before: int
    ) -> None:
        """Check a switch to a snapshot that is not durable yet.

        After a crash the replica goes on from its old state, so that must still exist. The new
        state must already be durable.
        """
        where = f"node {node_id}, group {replica.gid}"
        store = self._world.disks[node_id].store
        if replica.applied != replica.raft.log.base_index:
            raise Violation(f"switch: {where} has applied {replica.applied} on top of a snapshot")
        if store.unflushed(replica.rows.generation.to_bytes(4, "big")):
            raise Violation(f"switch: {where} uses a snapshot that is not durable")
        counts = applied_before and disk.last_index  # otherwise there was no old state
        if counts and store.get(layout.applied_key(disk.generation)) is None:
            raise Violation(
                f"switch: {where} has deleted the state that a crash would lead back to"
            )

    def _leads(self, node_id: int, replica: Replica, group: History) -> None:
        raft = replica.raft
        other = group.leaders.setdefault(raft.term, replica.replica_id)
        if other != replica.replica_id:
            raise Violation(
                f"one leader per term: group {replica.gid}, replicas {other} and"
                f" {replica.replica_id} lead in term {raft.term}"
            )
        durable = self.disks[node_id][replica.gid].hard_state
        if (durable.term, durable.vote) != (raft.term, replica.replica_id):
            raise Violation(
                f"promise: node {node_id} leads group {replica.gid} in term {raft.term} by its own"
                f" vote, but durable is {durable}"
            )
        self._elections.leads(node_id, replica, self.confs(node_id, replica))
        check_leases(self._world.nodes, node_id, replica)
        index = group.commit
        while index in group.committed and group.committed[index][1] >= raft.term:
            index -= 1
        if index <= raft.log.base_index or index not in group.committed:
            return
        if raft.log.last_index < index or raft.log.term(index) != group.committed[index][0]:
            raise Violation(
                f"leader completeness: node {node_id} leads group {replica.gid} in term"
                f" {raft.term} without entry {index}, committed in term {group.committed[index][1]}"
            )
