"""Disaster recovery of groups that have lost their quorum for good.

A recovered group starts again with a single new replica on this node. That replica begins with the
rows and the log of the old one, or empty if no replica is left. The old replica is *set aside*,
which means that it no longer takes part in its group. Writes that had not reached it are lost.

`Placement` calls `Recovery` when the config table says that a data group is to be recovered, and
when an operator recovers the metaserver. `reinstate` uses the same steps to take a replica of the
metaserver out of quarantine (see `reinstate.py`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from eraft._impl import entry_log
from eraft.errors import LogCorrupt
from eraft.metaserver.meta_state_machine import USERS, MetaStateMachine
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.table_recovery import recovered_metaserver, with_new_revision
from eraft.metaserver.users import Accounts
from eraft.metaserver.version_chain import VersionChain
from eraft.node.disk.flushing import Flushing
from eraft.node.placement.reinstate import reinstated
from eraft.node.replica.replica_host import ReplicaHost, StoredReplica
from eraft.raft.kinds import CHECK, COMMANDS, CONF_CHANGE, NOOP
from eraft.shardkv.moves import bucket_recovery, bucket_transfer
from eraft.storage.items import entries_item, group_state_item, hard_state_item
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.retention import NO_LIMIT
from eraft.types import METASERVER_GID, ConfState, GroupState, HardState, ReplicaAddress

logger = logging.getLogger("eraft.recovery")

Begin = Callable[[StoredReplica], None]

_STARTS = 1000
"""A recovered metaserver gets a number from the time in ms and a random part below this bound. The
random part tells apart two nodes that recover it in the same millisecond.
"""


class Recovery:
    """Bootstraps groups again, each with one replica that begins with the state of an older one.

    The new replica exists once a log record says so. Its initial state is durable before that, so a
    crash leads either back to the old replica or on to the new one.
    """

    def __init__(self, host: ReplicaHost, flushing: Flushing, begin: Begin) -> None:
        """`begin` is called to start each new replica, once its log record is durable."""
        self._host = host
        self._flushing = flushing
        self._begin = begin
        self.under_way: set[int] = set()
        """The groups whose new replica does not exist yet."""

    def take_over(self, old: GroupState, own: ReplicaAddress) -> None:
        """Make `own` the only replica, with the state of an older one, which is set aside."""
        gid = old.gid
        logger.critical("RECOVERY: group %d restarts from replica %d alone", gid, old.replica_id)
        self._start_recovery(gid)
        rows = self._host.generations.rows(old.gid, old.generation)

        def on_logged() -> None:
            entries = self._unapplied(old, rows)
            self._end_log(gid, entries)
            self._bootstrap(gid, own, rows, entries, old.hard_state.term)

        self._when_logged(old, on_logged)

    def bootstrap_empty(self, gid: int, own: ReplicaAddress) -> None:
        """Bootstrap an empty group in place of one that has no replica left."""
        logger.critical("RECOVERY: group %d has no replica left, and restarts empty", gid)
        self._start_recovery(gid)
        entries = entry_log.EntryLog()
        self._end_log(gid, entries)
        rows = self._host.generations.rows(gid, self._host.generations.new())
        self._bootstrap(gid, own, rows, entries, 1)

    def recover_metaserver(
        self,
        old: GroupState | None,
        table: ConfigTable,
        accounts: Accounts,
        on_done: Callable[[int], None],
    ) -> None:
        """Recover the metaserver on this node alone; `on_done` gets the version of its table.

        Every node has a copy of the table and of the users. This one may also have a replica, which
        is set aside. The newer of the two states is used.
        """
        logger.critical("RECOVERY: the metaserver restarts on this node alone")
        self._start_recovery(METASERVER_GID)
        generations = self._host.generations
        if old is None:
            rows = generations.rows(METASERVER_GID, generations.new())
            self._recover_metaserver(rows, entry_log.EntryLog(), 1, table, accounts, on_done)
            return
        rows = generations.rows(METASERVER_GID, old.generation)

        def on_logged() -> None:
            entries = self._unapplied(old, rows)
            self._recover_metaserver(
                rows, entries, old.hard_state.term, table, accounts, on_recovered
            )

        def on_recovered(version: int) -> None:
            generations.delete(old.generation)
            on_done(version)

        self._when_logged(old, on_logged)

    def _recover_metaserver(
        self,
        rows: ReplicaRows,
        entries: entry_log.EntryLog,
        term: int,
        table: ConfigTable,
        accounts: Accounts,
        on_done: Callable[[int], None],
    ) -> None:
        """Bootstrap the metaserver from the newer of two states: the node's, and the replica's.

        `table` and `accounts` are the node's copies. The replica's state is `rows`, with `entries`
        applied to them. Both are empty if this node has no replica.
        """
        state_machine = MetaStateMachine(table)
        for index in range(entries.first_index, entries.last_index + 1):
            if entries.kind(index) == COMMANDS:
                state_machine.apply(rows, index, entries.term(index), entries.payload(index), None)
        newest = max(table, state_machine.table(rows), key=lambda it: it.version)
        users = max(accounts, state_machine.accounts(rows), key=lambda it: it.revision)
        # The old rows stay as they are: after a crash, the old replica may take part once more.
        rows = self._host.generations.rows(METASERVER_GID, self._host.generations.new())
        start = self._host.turn.wall_ms * _STARTS + self._host.random.randrange(_STARTS)
        recovered = recovered_metaserver(newest, self._host.node_id, start)
        VersionChain(rows).append(recovered, None)
        rows.set_meta(USERS, with_new_revision(users, start).to_json())
        # The new replica begins as if from a snapshot: all is applied, and its log is empty.
        last, last_term = max(entries.last_index, 1), entries.last_term or term
        rows.set_applied(last, last_term, 0)
        own = recovered.groups[METASERVER_GID].replicas[0]
        entries = entry_log.EntryLog(last, last_term)
        self._bootstrap(
            METASERVER_GID, own, rows, entries, term, lambda: on_done(recovered.version)
        )

    def reinstate(self, old: GroupState, initial_table: ConfigTable) -> None:
        """End the quarantine of a metaserver's replica, if `reinstated` can repair its state."""
        host = self._host
        gid = old.gid
        entries = host.journal.log.load_before_quarantine(gid)
        if entries is None:
            return
        rows = host.generations.rows(gid, host.generations.new())
        old_rows = host.generations.rows(gid, old.generation)
        state = reinstated(old, entries, initial_table, old_rows, rows)
        if state is None:
            return
        logger.warning("group %d: replica %d is active again", gid, old.replica_id)
        self._start_recovery(gid)

        def begin() -> None:
            applied, applied_term, _ = rows.applied()
            left = host.journal.log.load(gid, applied, applied_term)
            self._begin(StoredReplica(state, state.hard_state, left, rows))
            host.generations.delete(old.generation)

        self._log_replica(state, rows, entries, begin)

    # The old replica

    def _start_recovery(self, gid: int) -> None:
        """Mark a group as under way, and remove its old replica from the parts of the node."""
        self.under_way.add(gid)
        self._host.listener.forget(gid)

    def _when_logged(self, old: GroupState, call: Callable[[], None]) -> None:
        """Call back when all that the old replica has received can be read from the log."""
        # Records become durable in order, so this one follows all earlier ones of the replica.
        self._host.journal.persist(hard_state_item(old.gid, old.hard_state))
        self._host.journal.call_durable(call)

    def _unapplied(self, old: GroupState, rows: ReplicaRows) -> entry_log.EntryLog:
        """Return the entries that were not applied to the old replica's rows in the store.

        Clients may have been told that the last entries are committed, so all count as committed.
        But an entry that begins or ends a move becomes a no-op unless it certainly was committed,
        because the other group may have done the opposite.
        """
        applied, applied_term, _ = rows.applied()
        entries = entry_log.EntryLog(applied, applied_term)
        try:
            found = self._host.journal.log.load(old.gid, applied, applied_term)
        except LogCorrupt:  # it was quarantined, and has no log
            return entries
        for index in range(found.first_index, found.last_index + 1):
            kind = found.kind(index)
            payload = found.payload(index)
            uncertain = index > old.hard_state.commit and kind == COMMANDS
            if kind in (CONF_CHANGE, CHECK) or (
                uncertain and self._has_buckets(old.gid) and bucket_transfer.moves_buckets(payload)
            ):
                # Membership changes and digest checks concern members that are lost.
                kind = NOOP
                payload = b""
            entries.append(found.term(index), kind, payload)
        return entries

    def _end_log(self, gid: int, entries: entry_log.EntryLog) -> None:
        """Add an entry by which the state machine learns that later ones may be lost."""
        table = self._host.table
        if self._has_buckets(gid) and table.opened:
            last = bucket_recovery.entry(table, gid)
            entries.append(max(entries.last_term, 1), COMMANDS, last)

    def _has_buckets(self, gid: int) -> bool:
        """Return whether a group has buckets, and not a state machine of the user's program."""
        return gid != METASERVER_GID and self._host.state_machine is None

    # The new replica

    def _bootstrap(
        self,
        gid: int,
        own: ReplicaAddress,
        rows: ReplicaRows,
        entries: entry_log.EntryLog,
        term: int,
        on_bootstrapped: Callable[[], None] = lambda: None,
    ) -> None:
        """Make the only replica of a group; all of these entries are committed."""
        conf = ConfState((own.replica_id,))
        rows.set_conf(conf, (own,))
        hard_state = HardState(max(term, entries.last_term), 0, entries.last_index)
        base = entries.base_index, entries.base_term
        state = GroupState(gid, own.replica_id, rows.generation, conf, (own,), hard_state, *base)

        def begin() -> None:
            self._begin(StoredReplica(state, hard_state, entries, rows))
            on_bootstrapped()

        self._log_replica(state, rows, entries, begin)

    def _log_replica(
        self,
        state: GroupState,
        rows: ReplicaRows,
        entries: entry_log.EntryLog,
        begin: Callable[[], None],
    ) -> None:
        """Log this state and these entries as those of a replica, then call `begin`."""
        gid = state.gid
        first = entries.first_index
        last = entries.last_index

        def on_flushed() -> None:
            journal = self._host.journal
            journal.persist(group_state_item(state))
            if first <= last:
                blob, _ = entries.slice(first, last, NO_LIMIT)
                journal.persist(entries_item(gid, first, blob))
            journal.call_durable(on_durable)

        def on_durable() -> None:
            self.under_way.discard(gid)
            begin()

        self._when_flushed(rows, on_flushed)

    def _when_flushed(self, rows: ReplicaRows, call: Callable[[], None]) -> None:
        """Call back when the rows are durable."""
        self._host.writing.write(rows)
        if rows.pending:  # the store stalls
            self._flushing.call_flushed(lambda: self._when_flushed(rows, call))
        else:
            self._flushing.call_flushed(call)
