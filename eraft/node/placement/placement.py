"""Creation and removal of this node's replicas.

At the node's start, `Placement.restore` makes the replicas that the write-ahead log records. After
that, `follow` is called with each config table that the node acts on. It creates the replicas that
the table assigns to this node, and deletes those that the table has removed. If the table says that
a group is to be recovered, it hands over to `group_recovery.py`.

A group's *founders* are its first replicas, and all later ones join. The *origin* of a recovered
group is the old replica whose state it continues from.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace

from eraft._impl import entry_log
from eraft.errors import LogCorrupt, ProtocolError
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.node.disk.flushing import Flushing
from eraft.node.placement.group_recovery import Recovery
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost, StoredReplica
from eraft.node.replica.skipping import warn_of_other_groups
from eraft.storage.items import group_state_item, tombstone_item
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import METASERVER_GID, ConfState, GroupState, HardState, ReplicaAddress

logger = logging.getLogger("eraft.groups")


class Placement:
    """Creates and removes the node's replicas. A replica id is never used again."""

    def __init__(
        self,
        host: ReplicaHost,
        store_id: str,
        replicas: dict[int, Replica],
        quarantines: dict[int, GroupState],
        make: Callable[[StoredReplica], Replica],
        flushing: Flushing,
        initial_table: ConfigTable,
    ) -> None:
        self._host = host
        self._store_id = store_id
        self._replicas = replicas
        self._quarantines = quarantines
        self._make_kind = make
        self._initial_table = initial_table
        self._removed: dict[int, int] = {}
        """By group: no replica with this id or a smaller one comes back to this node."""
        self.recovery = Recovery(host, flushing, self._begin)
        self._followed = ConfigTable()
        """The table with which `follow` was last called."""

    def restore(self) -> None:
        """Make the replicas that the log knows.

        LogCorrupt when a replica's state and its log contradict each other.
        """
        host = self._host
        write_ahead_log = self._host.journal.log
        self._removed = dict(write_ahead_log.tombstones)
        host.generations.restore(
            {gid: it.state.generation for gid, it in write_ahead_log.groups.items()}
        )
        warn_of_other_groups(host.options.skip_commands, write_ahead_log.groups)
        for gid, logged in sorted(write_ahead_log.groups.items()):
            if logged.state.quarantined:
                host.listener.on_quarantined(logged.state)
                self.on_quarantine_logged(gid)
                continue
            rows = host.generations.rows(gid, logged.state.generation)
            applied, applied_term, _ = rows.applied()
            entries = write_ahead_log.load(gid, applied, applied_term)
            state = _with_conf(logged.state, rows)
            replica = self._make(StoredReplica(state, logged.hard_state, entries, rows))
            logger.info(
                "group %d: replica %d loaded, last index %d, applied index %d",
                replica.gid,
                replica.replica_id,
                entries.last_index,
                replica.applied,
            )
            if host.generations.is_mixed(rows.generation):
                why = "an older release could not read the rows without data_prefix in its snapshot"
                replica.isolation.quarantine(why, applied, applied_term)

    def on_quarantine_logged(self, gid: int) -> None:
        """Called when the log has all that a replica had before it was quarantined."""
        if gid == METASERVER_GID and gid in self._quarantines:
            self.recovery.reinstate(self._quarantines[gid], self._initial_table)

    def follow(self, table: ConfigTable) -> None:
        """Make the replicas that the config table wants on this store, end those it has removed.

        A replica that is to be replaced by another one on the same store stays
        until it has left its group: it may be needed for a quorum until then.
        """
        changed = self._changed(table)
        # `hosted` has the replicas that the table wants on this node, by gid.
        hosted = dict(changed.hosted(self._host.node_id, self._store_id))
        for gid, replica_id in self._known():
            if table.removed(gid, replica_id):
                if self._succeeds(table, gid, replica_id):
                    self._set_aside(gid, "the config table does not know of its recovery")
                else:
                    self._end(gid)
        known = dict(self._known())
        for gid, own in hosted.items():
            group = table.groups[gid]
            if own.replica_id <= self._removed.get(gid, 0) or gid in self.recovery.under_way:
                continue
            if gid in known:
                # This node has a replica already. It makes way only if it is the origin of a
                # recovery.
                if known[gid] == group.origin and not group.begins_anew:
                    self._set_aside(gid, "the group goes on from it alone")
                    self.recovery.take_over(self._quarantines[gid], own)
            elif own.replica_id not in group.founders:
                self.join(gid, own, group.members)
            elif group.begins_anew:
                # The group is recovered, and no replica of it has survived.
                self.recovery.bootstrap_empty(gid, own)
            elif group.origin:
                logger.critical(
                    "group %d: cannot recover: replica %d is missing on this node",
                    gid,
                    group.origin,
                )
            elif gid != METASERVER_GID:  # `eraft init` alone bootstraps that one
                self.bootstrap(gid, own, group.founders, group.members)
        for gid, group in changed.groups.items():
            if gid not in self._replicas:
                continue
            if group.origin and self._replicas[gid].replica_id < group.founders[0]:
                # This replica is from before the group's recovery, and could still form a majority
                # with the other old ones. So it is deactivated. Its data is kept until the new
                # replica leads.
                self._set_aside(gid, f"the group goes on from replica {group.origin} alone")
            else:
                self._replicas[gid].members.follow(group.members)

    def _succeeds(self, table: ConfigTable, gid: int, replica_id: int) -> bool:
        """Return whether a replica was recovered from an older one that the table still names.

        Then two parts of the cluster were recovered without each other, and this replica may be all
        that is left of the group.
        """
        members = table.groups[gid].members if gid in table.groups else ()
        return any(
            it.node_id == self._host.node_id and it.replica_id < replica_id for it in members
        )

    def _set_aside(self, gid: int, why: str) -> None:
        """Deactivate a replica, so that its group can be recovered."""
        if gid in self._replicas:
            self._replicas[gid].isolation.set_aside(why)

    def recover_metaserver(
        self, table: ConfigTable, accounts: Accounts, on_done: Callable[[int], None]
    ) -> None:
        """Recover the metaserver on this node alone; see `Recovery`."""
        self._set_aside(METASERVER_GID, "the metaserver goes on here, alone")
        self.recovery.recover_metaserver(
            self._quarantines.get(METASERVER_GID), table, accounts, on_done
        )

    def _begin(self, stored: StoredReplica) -> None:
        """Make the only replica of a recovered group, which the log knows by now."""
        replica = self._make(stored)
        # The table may have changed during the recovery, so `follow` has to look at this group
        # again.
        groups = {gid: it for gid, it in self._followed.groups.items() if gid != replica.gid}
        self._followed = replace(self._followed, groups=groups)
        self.follow(self._host.table)

    def _changed(self, table: ConfigTable) -> ConfigTable:
        """Return the table with only those groups that are not as in the one before it.

        Versions share the groups that stay the same, so there is no need to compare them.
        """
        before, self._followed = self._followed, table
        groups = {
            gid: group for gid, group in table.groups.items() if before.groups.get(gid) is not group
        }
        return replace(table, groups=groups)

    def _known(self) -> list[tuple[int, int]]:
        """Return (gid, replica id) of all replicas on this node."""
        known = [(gid, replica.replica_id) for gid, replica in self._replicas.items()]
        return known + [(gid, state.replica_id) for gid, state in self._quarantines.items()]

    def _end(self, gid: int) -> None:
        """Remove a replica. An active one leaves its group, and a quarantined one is deleted."""
        replica = self._replicas.get(gid)
        if replica is not None:
            replica.leave()
        else:
            state = self._quarantines.pop(gid)
            self.delete(gid, state.replica_id, state.generation)

    def bootstrap(
        self,
        gid: int,
        own: ReplicaAddress,
        founders: tuple[int, ...],
        members: tuple[ReplicaAddress, ...],
    ) -> None:
        """Bootstrap a replica of a new group, with `founders` as its voters."""
        addresses = tuple(member for member in members if member.replica_id in founders)
        self._create(gid, own, ConfState(founders), addresses)

    def join(self, gid: int, own: ReplicaAddress, members: tuple[ReplicaAddress, ...]) -> None:
        """Make a replica that joins an existing group.

        It knows no configuration, does not vote, and waits for the leader of
        the group, one of `members`, to send it a snapshot once it is a member.
        """
        self._create(gid, own, ConfState(), ())
        self._replicas[gid].members.follow(members)

    def delete(self, gid: int, replica_id: int, generation: int) -> None:
        """Delete a replica that has left its group, keeping only a tombstone."""
        self._removed[gid] = replica_id
        journal = self._host.journal
        journal.persist(tombstone_item(gid, replica_id))
        # The log must not lead back to rows that are gone.
        journal.call_durable(lambda: self._host.generations.delete(generation))
        logger.info("group %d: replica %d is no longer in the group", gid, replica_id)

    def _create(
        self,
        gid: int,
        own: ReplicaAddress,
        conf: ConfState,
        members: tuple[ReplicaAddress, ...],
    ) -> None:
        generations = self._host.generations
        state = GroupState(gid, own.replica_id, generations.new(), conf, members)
        self._host.journal.persist(group_state_item(state))
        rows = generations.rows(gid, state.generation)
        self._make(StoredReplica(state, HardState(), entry_log.EntryLog(), rows))
        logger.info("group %d: replica %d created", gid, own.replica_id)

    def _make(self, stored: StoredReplica) -> Replica:
        replica = self._make_kind(stored)
        self._replicas[replica.gid] = replica
        self._host.turn.touch(replica)
        return replica


def _with_conf(state: GroupState, rows: ReplicaRows) -> GroupState:
    """Return the state as of the applied index: the configuration in the log may be older."""
    try:
        conf = rows.conf()
    except ProtocolError as error:
        raise LogCorrupt(f"group {state.gid}: {error}") from None
    if conf is None:
        return state
    conf_state, members = conf
    return replace(state, conf=conf_state, members=members)
