"""The node's copy of the config table, and the node's registration in that table.

New versions come from the metaserver's replica on this node (`adopt`), from other nodes
(`on_update`), or from an operator (`import_update`). `Catalog` stores them, and then passes the
newest one to `on_table`, so that the node acts on it. A version with other members is first flushed
to the state store. A version that only moves buckets takes effect at once, and is written to the
write-ahead log a little later, which is cheaper.

The catalog's rows also keep the time of the last backup, and the progress of the archive.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable
from math import inf
from typing import Any

import orjson

from eraft import limits, schema
from eraft._impl import frames
from eraft.errors import ConfigError, ProtocolError, TooOld
from eraft.metaserver.operations import Register
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.version_chain import VersionChain, follow
from eraft.node.disk.flushing import Flushing
from eraft.node.observers import Observers
from eraft.node.peers.gossip import Gossip
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.table.archive_note import ArchiveNote
from eraft.node.table.meta_client import MetaClient
from eraft.storage.items import node_item
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import PROTOCOL, NodeAddress

logger = logging.getLogger("eraft.table")

# A version that only moves buckets is written to the write-ahead log. These two bound how often
# that happens: the min pause between two such writes, and their max rate.
TABLE_KEPT_S = 0.1
TABLE_KEPT_BYTES_PER_S = 1 * limits.MIB
# The pause after a refused registration. Each attempt takes an entry in the metaserver's log.
REGISTER_AGAIN_S = 5.0
_BACKUP_ROW = b"backup"


def known(table: ConfigTable) -> ConfigTable:
    """Return the table; TooOld if its protocol version is newer than this program supports."""
    if table.protocol > PROTOCOL:
        raise TooOld(
            f"the cluster uses version {table.protocol} of formats and protocols, but this eraft"
            f" supports only {PROTOCOL}: start the newer eraft"
        )
    return table


class Catalog:
    """The versions of the config table that this node knows, stored in rows of their own.

    All versions are committed, so a node may take them from any other node. Raft frames and
    announcements carry the sender's version, and a node that is behind asks the sender for the
    difference.

    The node acts on a version with other members only once that version is durable here. Otherwise
    a crash could take it back to an older one, which might admit a wiped node that it has already
    refused.
    """

    def __init__(
        self,
        rows: ReplicaRows,
        bootstrap: ConfigTable,
        address: NodeAddress,
        on_table: Callable[[ConfigTable], None],
        host: ReplicaHost,
        gossip: Gossip,
        flushing: Flushing,
        meta: MetaClient,
        observers: Observers,
    ) -> None:
        """`on_table` is called with each version that the node has to act on."""
        self.rows = rows
        self.chain = VersionChain(rows)
        self._journal = host.journal
        # The write-ahead log may have a newer version than the rows: see `_keep`.
        logged = b"" if self._journal.quarantined else self._journal.log.node
        if logged and (table := ConfigTable.from_json(logged)).version > (self.chain.newest or 0):
            self.chain.append(table, None)
        self.newest = known(self.chain.latest() or bootstrap)
        """The newest version that this node knows."""
        self.table = self.newest
        """The version that this node acts on. It lags behind `newest` during a flush."""
        self.recent = deque([self.newest], limits.CONSOLE_VERSIONS)
        """The last versions, the newest last, as far as this node has seen them."""
        self.refusal = ""
        """Why the metaserver did not take this node's last registration, "" if it did."""
        self._observers = observers
        self._copy = "", -inf
        """The peer address at which a copy of this node has last registered, and when."""
        self.archive = ArchiveNote(rows, host.turn, self.flush_soon, lambda: self.table.protocol)
        self._address = address
        self._on_table = on_table
        self._turn = host.turn
        self._peers = host.peers
        self._outbox = host.outbox
        self._writing = host.writing
        self._gossip = gossip
        self._flushing = flushing
        self._meta = meta
        self._flushed: ConfigTable | None = self.newest
        """The last version that needs no further flush."""
        self._members_durable = True
        """Whether the members in the newest version are the same as in the last flushed one."""
        self._to_log: ConfigTable | None = None
        """The newest version, if it is neither flushed nor logged."""
        self._log_s = host.turn.now_s
        """The earliest time at which the next version may be logged."""
        self._logged = bool(logged)
        """Whether the log has a version."""
        self._registering = False
        self._register_s = host.turn.now_s
        self._adopted_s = -limits.TABLE_REQUEST_INTERVAL_S
        """When the metaserver's replica on this node last applied a version."""

    def adopt(self, tables: Iterable[ConfigTable]) -> None:
        """Add the versions that the metaserver's replica on this node has applied, in order."""
        self._adopted_s = self._turn.now_s
        newer = [table for table in tables if table.version > self.newest.version]
        for table in newer:
            self._append(table, self.newest if table.version == self.newest.version + 1 else None)
        if newer:
            self._flush()

    def tick(self) -> None:
        """Flush, log and register, if any of these had to wait."""
        self._flush()
        self._keep()
        self._register()

    # Other nodes

    def on_version(self, node_id: int, version: int) -> None:
        """Called with the version that a node has: ask that node for versions missing here."""
        own = self.newest.version
        if version <= own or self._turn.now_s - self._adopted_s < limits.TABLE_REQUEST_INTERVAL_S:
            return  # the metaserver's replica on this node will apply it soon
        peer = self._peers[node_id]
        if self._turn.now_s - peer.asked_s >= limits.TABLE_REQUEST_INTERVAL_S:
            peer.asked_s = self._turn.now_s
            body = orjson.dumps({"version": own})
            self._outbox.send_frame(node_id, frames.encode_frame(frames.TABLE_REQUEST, body))

    def on_request(self, node_id: int, body: bytes) -> None:
        """Called when a node asks for the versions that it lacks."""
        where = f"table request of node {node_id}"
        fields = schema.record(schema.document(body, where), where, ("version",))
        version = schema.integer(fields["version"], f"{where}: version", 0, schema.U63)
        update = self.chain.update(version)
        if update is not None:
            self._outbox.send_frame(node_id, frames.encode_frame(frames.TABLE, update))

    def on_update(self, node_id: int, body: bytes) -> None:
        """Called with the versions that another node sent."""
        # The request is answered, so the node may be asked again at once.
        self._peers[node_id].asked_s = -1.0
        self._take(follow(self.newest, body))

    def import_update(self, update: bytes) -> str:
        """Take versions that an operator brings from another node; return why not, "" if taken.

        A table that does not have this node's store may be another cluster's, and
        would have this node delete all its replicas.
        """
        try:
            versions = follow(self.newest, update)
        except ProtocolError as error:
            return str(error)
        address = self._address
        for table, _ in versions:
            known = table.nodes.get(address.node_id)
            if known is None or known.store_id != address.store_id:
                return f"that config table does not have node {address.node_id} with its store"
            if self.newest.buckets and not table.buckets:
                return "in that config table no group owns a bucket"
        self._take(versions)
        return ""

    def _take(self, versions: list[tuple[ConfigTable, ConfigTable | None]]) -> None:
        """Add versions, each with the one before it."""
        for table, before in versions:
            self._append(table, before)
        self._flush()

    def flush_soon(self) -> None:
        """Flush the changes that other parts of the node have made to `rows`."""
        self._flushed = None
        self._members_durable = False
        self._flush()

    @property
    def last_backup_ms(self) -> int:
        """When the last complete backup began, in Unix ms; 0 if none is known."""
        return int(self.rows.meta(_BACKUP_ROW) or 0)

    def note_backup(self, began_ms: int) -> None:
        """Keep the time that `eraft backup create` tells each node, also over restarts."""
        self.rows.set_meta(_BACKUP_ROW, b"%d" % began_ms)
        self.flush_soon()

    # Known and active versions

    def _append(self, table: ConfigTable, before: ConfigTable | None) -> None:
        """Store a newer version, as a difference to `before` if the chain ends with that one."""
        if before is not None and self.chain.newest != before.version:
            before = None
        self.chain.append(table, before)
        # This raises TooOld if the node's release cannot follow the cluster's protocol.
        known(table)
        self._notice_copy(table)
        self._members_durable = self._members_durable and table.same_members(self.newest)
        self.newest = table
        self.recent.append(table)
        self._gossip.announce_soon()
        logger.info("config table updated to version %d", table.version)

    def _flush(self) -> None:
        """Flush the newest version, and then act on it. If the store stalls, `tick` retries.

        Versions that only move buckets are frequent, and the node acts on them without a flush. It
        does no harm if a crash loses them here.
        """
        table = self.newest
        if table is self._flushed:
            return
        if self._members_durable:
            self._flushed = self._to_log = table
            self._act_on(table)
            return
        self._writing.write(self.rows)
        if not self.rows.pending:
            self._flushed = table
            self._flushing.call_flushed(lambda: self._on_flushed(table))

    def _keep(self) -> None:
        """Log the newest version if it is not flushed: after a crash, no other copy may exist."""
        if self._to_log is None or self._turn.now_s < self._log_s:
            return
        table = self._to_log.to_json()
        self._to_log = None
        self._log(table)
        pause_s = max(TABLE_KEPT_S, len(table) / TABLE_KEPT_BYTES_PER_S)
        self._log_s = self._turn.now_s + pause_s

    def _log(self, table: bytes) -> None:
        """Write a version in JSON to the write-ahead log. With b"", remove the logged one."""
        if not self._journal.quarantined:
            self._logged = bool(table)
            self._journal.persist(node_item(table))

    def _on_flushed(self, table: ConfigTable) -> None:
        self._members_durable = table is self.newest
        if self._members_durable:
            self._to_log = None
            if self._logged:
                # Remove the logged version, or each new segment of the log would repeat it.
                self._log(b"")
        self._act_on(table)

    def _act_on(self, table: ConfigTable) -> None:
        if table is not self.table:
            self.table = table
            self._on_table(table)

    # Registration

    @property
    def copy_warning(self) -> str:
        """The warning that a copy of this node is running; "" if none has registered lately."""
        where, seen_s = self._copy
        if self._turn.now_s - seen_s > limits.COPY_WARN_S:
            return ""
        return f"a copy of its directory runs at {where}: stop that copy, or writes can be lost"

    def _notice_copy(self, table: ConfigTable) -> None:
        """Note if another process has replaced this node's registration, with the same store."""
        own = self._address
        other = table.nodes.get(own.node_id, own)
        was_own = self.newest.nodes.get(own.node_id) == own
        if was_own and other.store_id == own.store_id and other.peer != own.peer:
            was_known = bool(self.copy_warning)
            self._copy = other.peer, self._turn.now_s
            if not was_known:
                logger.error("%s", self.copy_warning)

    def check_address(self) -> None:
        """Raise ConfigError if the node's names or addresses keep it from ever serving."""
        if (flaw := Register(self._address).flaw) and not self._was_registered:
            raise ConfigError(f"the metaserver would refuse this node: {flaw}")

    @property
    def _was_registered(self) -> bool:
        """Whether the table has this node with its store, or has removed this node."""
        own = self._address
        table = self.newest
        if (registered := table.nodes.get(own.node_id)) is None:
            return own.node_id in table.removed_nodes
        return registered.store_id == own.store_id

    def _register(self) -> None:
        """Tell the metaserver this node's store and addresses until the table has them."""
        address = self._address
        if self._registering or self.newest.nodes.get(address.node_id) == address:
            return
        if self._turn.now_s < self._register_s:
            return
        self._registering = True
        operation = Register(address)
        # A flawed request is not sent, because the receiving node would close the connection.
        if flaw := operation.flaw:
            self._on_registered({"error": flaw, "final": True})
        else:
            self._meta.request(operation, self._on_registered)

    def _on_registered(self, answer: dict[str, Any]) -> None:
        self._registering = False
        refusal = str(answer.get("error", ""))
        if refusal:
            self._register_s = self._turn.now_s + REGISTER_AGAIN_S
        # `final` means that no later attempt can succeed. A node that was registered before keeps
        # running all the same.
        if answer.get("final") and not self._was_registered:
            self._observers.on_shut_out(refusal)
        elif refusal and refusal != self.refusal:
            logger.error("this node is not registered yet: %s", refusal)
        self.refusal = refusal
