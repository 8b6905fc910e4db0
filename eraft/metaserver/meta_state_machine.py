"""The metaserver's state machine, which turns logged requests into versions of the config table.

`node/table/meta_replica.py` calls `apply` for each committed entry, and `query` for reads. This
file has the rules for registering a node, for joining a group, and for opening and upgrading the
cluster. `_outcome` passes the other changes of the table on to their modules.

The cluster is *open* once its buckets have been assigned. A *store id* identifies a node's data
directory. It is "" for a first member of the metaserver that has not registered yet. A reply is a
JSON object, or a plain text for an error.
"""

from collections.abc import Callable
from dataclasses import replace
from itertools import pairwise
from typing import Any

from eraft import limits
from eraft.databases import STANDALONE
from eraft.errors import InvariantViolation, ProtocolError
from eraft.metaserver import (
    bucket_moves,
    drains,
    formats,
    membership,
    modes,
    operations,
    table_recovery,
)
from eraft.metaserver.balance import first_assignment
from eraft.metaserver.change_texts import changes
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS
from eraft.metaserver.formats import Format
from eraft.metaserver.membership import Outcome, Reply, next_version
from eraft.metaserver.operation_kinds import AccountsChange, Change, Reading
from eraft.metaserver.parts import Group
from eraft.metaserver.requests import RequestLog
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.metaserver.version_chain import VersionChain
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import METASERVER_GID, NodeAddress, ReplicaAddress

USERS = b"users"
"""The META row with the users and the libraries, once these have been changed."""


class MetaStateMachine:
    """The config table, the users and the libraries, in the rows of the metaserver's replica.

    An entry is one request (see `operations`). Each request that changes the table makes the next
    version.

    Requests are idempotent. Every reply is cached, errors included: the same request id gets the
    same reply and changes nothing. Nodes resend a request while they wait for its reply, and a
    duplicate must not execute a request that was rejected before.

    All state is in the rows; the state machine only holds a copy of the newest table.
    """

    def __init__(self, initial: ConfigTable, known: ConfigTable | None = None) -> None:
        """Begin with `initial`, version 0, the same on every replica (see `initial_table`).

        `known` is a version that the node has already read, usually the newest one.
        """
        self._initial = initial
        self._newest = known or initial
        self.format_of: Callable[[operations.Request], Format] = formats.of
        """Returns the row format of a request."""

    def table(self, rows: ReplicaRows) -> ConfigTable:
        """Return the newest version, as far as applied."""
        newest = VersionChain(rows).newest
        if newest is None:
            return self._initial
        if newest != self._newest.version:
            table = VersionChain(rows).at(newest)
            if table is None:
                raise InvariantViolation(f"version {newest} of the config table cannot be read")
            self._newest = table
        return self._newest

    @staticmethod
    def accounts(rows: ReplicaRows) -> Accounts:
        """Return the users and the libraries, as far as applied."""
        row = rows.meta(USERS)
        return Accounts() if row is None else Accounts.from_json(row)

    def query(self, rows: ReplicaRows, query: Reading) -> Reply:
        """Return the requested version, the changes up to it, or the users, as far as applied."""
        if not isinstance(query, operations.ReadVersion):
            return self.accounts(rows).to_dict()
        newest = self.table(rows)
        version = newest.version if query.version is None else query.version
        if version > newest.version:
            return f"no version {version}: the newest is {newest.version}"
        try:
            if isinstance(query, operations.History):
                return self._history(rows, version)
            # An older version can be malformed, because the installation of a snapshot has checked
            # only that the newest one is consistent.
            found = newest if version == newest.version else VersionChain(rows).at(version)
        except ProtocolError as error:
            return str(error)
        return found.to_dict() if found is not None else f"version {version} is not there"

    def _history(self, rows: ReplicaRows, version: int) -> Reply:
        """Return the changes of the last versions up to this one, the oldest first."""
        before = max(version - limits.HISTORY_VERSIONS, 0)
        tables = VersionChain(rows).versions(before, version)
        return {
            "versions": [
                {"version": new.version, "time_ms": new.time_ms, "changes": changes(old, new)}
                for old, new in pairwise(tables)
            ]
        }

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        """Carry out the request in `payload` and append its Reply to `replies`."""
        reply = self._apply(rows, payload)
        if replies is not None:
            replies.append(reply)

    def _apply(self, rows: ReplicaRows, payload: bytes) -> Reply:
        try:
            request = operations.decode(payload)
        except ProtocolError as error:
            return str(error)
        request_id = request.request_id
        operation = request.operation
        if isinstance(operation, Reading):
            return self.query(rows, operation)
        # An entry must give the same rows as in the release that logged it: see `formats.py`.
        form = self.format_of(request)
        requests = RequestLog(rows, form)
        seen = requests.find(request_id, operation)
        if seen is not None:
            return seen
        if isinstance(operation, AccountsChange):
            reply = self._change_accounts(rows, operation)
        elif isinstance(operation, Change):
            reply = form.reply(self._change_table(rows, operation, request.time_ms, form))
        requests.remember(request_id, operation, reply)
        return reply

    def _change_table(
        self, rows: ReplicaRows, operation: Change, time_ms: int, form: Format
    ) -> Reply:
        table = self.table(rows)
        changed, reply = _outcome(table, operation, time_ms)
        if changed is not table and not isinstance(reply, str):
            changed = replace(changed, time_ms=time_ms)
            chain = VersionChain(rows)
            # Version 0 is stored only with the first change.
            if chain.newest is None:
                chain.append(table, None, form.table)
            chain.append(changed, table, form.table)
            self._newest = changed
            # An upgrade must not change the cluster's behaviour. So if it brings a setting whose
            # default differs from the former behaviour, the former value is stored.
            for name, it in CLUSTER_SETTINGS.items():
                is_new = table.protocol < it.protocol <= changed.protocol
                if table.opened and is_new and it.formerly is not None:
                    self._change_accounts(rows, operations.SETTERS[name](it.formerly))
        return reply

    def _change_accounts(self, rows: ReplicaRows, wanted: AccountsChange) -> Reply:
        accounts = self.accounts(rows)
        try:
            changed = wanted.change(accounts)
        except ProtocolError as error:
            return str(error)
        if changed is not accounts:
            rows.set_meta(USERS, changed.to_json())
        return {
            "revision": changed.revision,
            "removed": len(accounts.users.keys() - changed.users.keys()),
        }


def _outcome(table: ConfigTable, operation: Change, time_ms: int) -> Outcome:
    """Return the table after an operation, and the reply."""
    match operation:
        case operations.Register():
            return _register(table, operation)
        case operations.Join():
            return _join(table, operation)
        case operations.Open():
            return _open(table)
        case operations.Mode():
            return modes.choose(table, operation.mode)
        case operations.Replicas():
            return membership.change(table, operation)
        case operations.Settle():
            return membership.settle(table, operation)
        case operations.Recover():
            return table_recovery.recovered(table, operation)
        case operations.Forget():
            return membership.forget(table, operation)
        case operations.Drain():
            return drains.drain(table, operation.machine)
        case operations.Undrain():
            return drains.undrain(table, operation.machine)
        case operations.Replenish():
            return drains.replenish(table, operation)
        case operations.Upgrade():
            return _upgrade(table, operation.protocol)
        case _:
            return bucket_moves.outcome(table, operation, time_ms)


def _register(table: ConfigTable, wanted: operations.Register) -> Outcome:
    """Register a node's store and addresses.

    An initial member's first registration also binds its metaserver replica to its store.
    """
    node = wanted.address
    node_id = node.node_id
    store_id = node.store_id
    known = table.nodes.get(node_id)
    if known == node:
        return table, {"version": table.version}
    if why := never_registers(table, node):
        return table, why
    if known is None and len(table.nodes) >= limits.TABLE_NODES:
        return table, f"no more than {limits.TABLE_NODES} nodes can register"
    groups = table.groups
    if known is not None and known.store_id == "":
        groups = {gid: _bound(group, node_id, store_id) for gid, group in groups.items()}
    nodes = dict(sorted({**table.nodes, node_id: node}.items()))
    return next_version(table, groups=groups, **membership.with_nodes(table, nodes))


def never_registers(table: ConfigTable, node: NodeAddress) -> str:
    """Return why a node can never register, in this version or a later one; "" if it may."""
    node_id = node.node_id
    known = table.nodes.get(node.node_id)
    if node_id in table.removed_nodes:
        return f"node {node_id} was removed from the cluster: its node id is not used again"
    if known is not None and known.store_id not in ("", node.store_id):
        return (
            f"node {node_id} is registered with store {known.store_id}, not {node.store_id}: "
            "a wiped node must come back under a new node id"
        )
    return ""


def _bound(group: Group, node_id: int, store_id: str) -> Group:
    """Return the group with this store id in its replicas on that node."""

    def bound(replicas: tuple[ReplicaAddress, ...]) -> tuple[ReplicaAddress, ...]:
        return tuple(
            replace(replica, store_id=store_id) if replica.node_id == node_id else replica
            for replica in replicas
        )

    return replace(group, replicas=bound(group.replicas), leaving=bound(group.leaving))


def _join(table: ConfigTable, wanted: operations.Join) -> Outcome:
    if wanted.gid in table.groups:
        return table, f"group {wanted.gid} has already joined"
    if wanted.gid in table.removed_groups:
        return table, f"group {wanted.gid} has left: its number is not used again"
    if len(table.groups) >= limits.TABLE_GROUPS:
        return table, f"no more than {limits.TABLE_GROUPS} groups can join"
    replicas: list[ReplicaAddress] = []
    for replica_id, node_id in enumerate(wanted.nodes, start=table.next_replica_id):
        node = table.nodes.get(node_id)
        if node is None or node.store_id == "":
            return table, f"node {node_id} has not registered"
        replicas.append(ReplicaAddress(replica_id, node_id, node.store_id))
    groups = {**table.groups, wanted.gid: Group.bootstrapped(wanted.weight, tuple(replicas))}
    changed = replace(
        table,
        version=table.version + 1,
        next_replica_id=table.next_replica_id + len(replicas),
        groups=dict(sorted(groups.items())),
    )
    reply: dict[str, Any] = {
        "version": changed.version,
        "gid": wanted.gid,
        "replicas": [replica.replica_id for replica in replicas],
    }
    if table.opened and table.mode == STANDALONE:
        reply["note"] = bucket_moves.ON_REQUEST
    elif table.opened:
        reply["note"] = (
            f"the cluster is open: group {wanted.gid} stays empty until `eraft meta rebalance`;"
            f" eraft meta leave {wanted.gid} removes it"
        )
    return changed, reply


def _upgrade(table: ConfigTable, protocol: int) -> Outcome:
    """Let the cluster use a newer version, once all nodes know it."""
    if protocol < table.protocol:
        return table, f"the cluster uses version {table.protocol}, and there is no way back"
    old = [str(node_id) for node_id, node in table.nodes.items() if node.protocol < protocol]
    if old:
        return table, f"these nodes do not know version {protocol} yet: {', '.join(old)}"
    return next_version(table, protocol=protocol)


def _open(table: ConfigTable) -> Outcome:
    """Open the cluster: assign all buckets, and use the newest protocol that all nodes know."""
    if table.opened:
        return table, "the cluster is already open"
    weights = {gid: group.weight for gid, group in table.groups.items() if gid != METASERVER_GID}
    if not weights:
        return table, "no group has joined: a cluster opens with at least one"
    if table.mode == STANDALONE and (why := modes.refusal(table)):
        # A node without standalone mode has registered since the mode was chosen.
        return table, why
    known = min(node.protocol for node in table.nodes.values() if node.store_id)
    changed = replace(table, version=table.version + 1, opened=True, protocol=known)
    changed = changed.with_owners(first_assignment(weights))
    counts = {str(gid): changed.bucket_count(gid) for gid in weights}
    return changed, {"version": changed.version, "buckets": counts}
