"""The metaserver's replica on this node.

While it leads, `Node.request_meta` passes it the requests of all nodes. It answers a query after a
read index, and proposes any other operation unless it has to refuse it. Whether it leads or not, it
hands each applied version of the config table to the `Catalog`, and the users to the
`Authenticator`.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from eraft import features
from eraft.errors import NotLeader, ProtocolError
from eraft.metaserver import modes, operations, requests, version_chain
from eraft.metaserver.membership import Reply
from eraft.metaserver.meta_state_machine import USERS, MetaStateMachine, never_registers
from eraft.metaserver.operation_kinds import Operation, Reading
from eraft.metaserver.operations import Mode, Recover, Register
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.users import Accounts
from eraft.node.auth.authenticator import Authenticator
from eraft.node.replica.proposals import OneReply
from eraft.node.replica.read_request import AnsweredRead
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost, StoredReplica
from eraft.node.table.catalog import Catalog
from eraft.node.table.meta_client import OnAnswer
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

RETRY = {"retry": True}  # the answer that makes `MetaClient` send the request again


def answer(reply: Reply) -> dict[str, Any]:
    """Return the answer to a request, given the reply of the state machine."""
    return {"error": reply} if isinstance(reply, str) else {"ok": reply}


class MetaReplica(Replica):
    """A replica of the metaserver. Operations are rare, so each gets an entry of its own."""

    state_machine: MetaStateMachine
    applies_at_once = True  # the whole cluster acts on the config table

    def __init__(
        self,
        host: ReplicaHost,
        stored: StoredReplica,
        catalog: Catalog,
        bootstrap: ConfigTable,
        authenticator: Authenticator,
    ) -> None:
        state_machine = MetaStateMachine(bootstrap, catalog.table)
        super().__init__(host, *stored, state_machine)
        self._catalog = catalog
        self._bootstrap = bootstrap
        self._authenticator = authenticator
        self._users = b""
        """The row of the users that was last passed to the authenticator."""
        self._table: ConfigTable | None = None
        """The newest version, as far as applied."""
        self._newer: list[ConfigTable] = []
        """The applied versions that the node's copy of the table does not have yet."""

    def request(self, body: bytes, on_answer: OnAnswer) -> None:
        """Execute an operation in its JSON form, from this node or another one."""
        try:
            request = operations.decode(body)
        except ProtocolError as error:
            on_answer({"error": str(error)})
            return
        request_id = request.request_id
        operation = request.operation
        if not self.serving or not self.proposes or self.saturated:
            on_answer(RETRY)
        elif isinstance(operation, Reading):
            read = partial(self._query, operation)
            self.read(AnsweredRead(self.turn, read, on_answer, rerouted=RETRY, expired=RETRY))
        elif (seen := requests.RequestLog(self.rows).find(request_id, operation)) is not None:
            # The request is a repetition. It gets no further entry, because a sender that no answer
            # reaches would repeat it many times.
            on_answer(answer(seen))
        elif why := self._final_refusal(operation):
            # `final` tells the node that it need not try to register again.
            on_answer({"error": why, "final": True})
        elif why := self._refusal(operation):
            on_answer({"error": why})
        else:
            waiter = OneReply(
                lambda reply: on_answer(answer(reply)), lambda _: on_answer(RETRY), self.turn.now_s
            )
            try:
                self.propose(body, [waiter])
            except NotLeader:
                on_answer(RETRY)
        self.turn.touch(self)

    def _query(self, query: Reading) -> dict[str, Any]:
        return answer(self.state_machine.query(self.rows, query))

    def _final_refusal(self, operation: Operation) -> str:
        """Return why the node of a `Register` can never register, "" in all other cases."""
        if not isinstance(operation, Register):
            return ""
        return never_registers(self.state_machine.table(self.rows), operation.address)

    def _refusal(self, operation: Operation) -> str:
        """Return why an operation must not reach the log, "" if it may."""
        if isinstance(operation, Recover) and self.host.leader_of(operation.gid):
            return f"group {operation.gid} has a leader: it needs no recovery"
        if isinstance(operation, Mode):
            # The state machine has the same check, but a refused `Mode` must not be logged. This
            # release would store the error in the rows of the `RequestLog`. A replica whose release
            # does not know `Mode` would store nothing, and so would diverge.
            return modes.refusal(self.state_machine.table(self.rows))
        protocol = self.state_machine.table(self.rows).protocol
        if isinstance(operation, operations.WatchQueue) and protocol < features.WATCHED_QUEUES:
            return "there are no named queues before `eraft upgrade finish`"
        # `Replenish` gives a group back the replicas that it has lost in a drain.
        is_of_drains = isinstance(operation, operations.MachineChange | operations.Replenish)
        if is_of_drains and protocol < features.DRAINS:
            return "the config table records no drains before `eraft upgrade finish`"
        return ""

    def check_row(self, key: bytes, row: bytes) -> None:
        """Validate one row of a received snapshot."""
        version_chain.check_row(key, row)
        requests.check_row(key, row)
        if key == bytes((layout.META,)) + USERS:
            Accounts.from_json(row)

    def check_rows(self, rows: ReplicaRows) -> None:
        version_chain.check_rows(rows)

    def execute(self, index: int, term: int, payload: bytes, replies: list[Any] | None) -> bool:
        """Apply an entry as every replica does, and keep each version for the node's copy."""
        done = super().execute(index, term, payload, replies)
        self._note()
        return done

    def on_rows_replaced(self) -> None:
        self.state_machine = MetaStateMachine(self._bootstrap, self._catalog.table)
        self.on_applied()

    def on_applied(self) -> None:
        """Pass the new versions of the table and the new users on to the node's copies."""
        self._note()
        if self._newer:
            newer, self._newer = self._newer, []
            self._catalog.adopt(newer)
        users = self.rows.meta(USERS)
        if users is not None and users != self._users:
            self._users = users
            self._authenticator.learn(Accounts.from_json(users))

    def _note(self) -> None:
        """Queue the version of the table for the catalog, if the last entries have changed it."""
        table = self.state_machine.table(self.rows)
        # The state machine returns the same object until the version changes.
        if table is not self._table:
            self._table = table
            self._newer.append(table)
