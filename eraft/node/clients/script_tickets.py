"""The tickets of scripts that pop an element.

A ticket keeps a popped job until its worker has it, so that a failure cannot lose the job. A script
takes a ticket if it pops from the schedule of a job library, or if `redeliver` is `all`.

Only the run of a script shows whether it pops. So the front, which is the client's node, just
reserves a serial number, and sends no message for it. If the script has popped, the leader logs the
pop with a ticket of that number. The front always learns of this, either from the answer to its
batch or from its own entry. It then adopts the ticket into its session with the bucket
(`tickets/bucket_session.py`). From there on, the reply follows the same rules as that of any pop.

`standalone/relayed_commands.py` uses `RelayedScript`, and `cluster/script_commands.py` uses
`LoggedPop`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from eraft import databases, features
from eraft._impl import resp
from eraft.jobs.libraries import SCHEDULE_ENDS, SCHEDULE_STARTS
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.clients.connection import Connection
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import SERIAL_AT
from eraft.node.relay.relay_queue import PendingScripts
from eraft.node.session.reply_queue import PendingReply
from eraft.node.tickets.bucket_session import Receipt
from eraft.shardkv.tickets.takes import Owner

_ALL: Final = Redeliver.ALL
_UNDONE: Final = resp.ReplyError(
    b"TRYAGAIN The script's pop was undone, as this node was out of reach for too long"
)


def reserve(connection: Connection, keys: list[bytes]) -> int:
    """Return the serial number for the ticket of a script with these keys; 0 if it takes none."""
    service = connection.service
    key = keys[0] if keys else b""
    # The authenticator keeps this node's copy of the cluster's settings, along with the users.
    if service.authenticator.copy.redeliver is _ALL:
        has_tickets = service.router.table.protocol >= features.SCRIPT_TICKETS
    elif key.endswith(SCHEDULE_ENDS) or key.startswith(SCHEDULE_STARTS):
        is_wanted = service.context.redeliver is Redeliver.BLOCKING
        has_tickets = is_wanted and service.router.table.protocol >= features.SCHEDULE_TICKETS
    else:
        return 0
    return service.tickets.reserve() if has_tickets else 0


class RelayedScript(PendingScripts):
    """The pending reply to a relayed script that may take a ticket."""

    __slots__ = ("connection", "database", "is_first", "wrapper")
    connection: Connection
    database: int
    is_first: bool
    """Whether the connection awaited no other reply when the script came."""
    wrapper: list[bytes]
    """The `_AS` command that carries the script, its user and its serial number to the leader."""

    def resolve(self, replies: list[Any], start: int) -> None:
        """Take the reply. The relay brings it even after a timeout or a hang-up."""
        reply = replies[start]
        # The leader has wrapped the script's own reply in a pair, to show that there is a ticket.
        if relay_frames.has_ticket(reply):
            data = resp.encode_one(reply[1], self.protocol)
            claimant = _Claimant(self.connection, self, self.is_first, data, self._run_again)
            claimant.adopt(databases.BUCKET_OF[self.database], int(self.wrapper[SERIAL_AT]))
        else:
            PendingScripts.resolve(self, replies, start)

    def _run_again(self) -> None:
        """Relay the script once more, unless later commands of its pipeline may have run."""
        service = self.connection.service
        queue = service.relays.queue(self.database, relay_frames.WRITES)
        if len(self.queue) == 1 and not queue.batch.full:
            self.wrapper[SERIAL_AT] = b"%d" % service.tickets.reserve()
            queue.add(self.wrapper, self)
        else:
            self.fail(_UNDONE)


class ScriptReply:
    """Answers a script with its encoded reply, once its writes are applied."""

    def __init__(self, pending: PendingReply, reply: bytes) -> None:
        self.count = 1
        self.deadline_s = pending.deadline_s
        self.queue = pending.queue
        self.pending = pending
        self._reply = reply

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer with the script's reply; the replies to its writes are ignored."""
        self.pending.fill(self._reply)

    def fail(self, error: resp.ReplyError) -> None:
        """Answer with the error of the script's entry, in place of the script's reply."""
        self.pending.fail(error)


class LoggedPop(ScriptReply):
    """The waiter for the `_TAKE` command that logs the pop of a script which ran on this node."""

    def __init__(
        self,
        connection: Connection,
        pending: PendingReply,
        data: bytes,
        owner: Owner,
        redirect: Callable[[], None],
    ) -> None:
        super().__init__(pending, data)
        is_first = connection.replies.head is pending
        self._claimant = _Claimant(connection, pending, is_first, data, redirect)
        self._owner = owner

    def resolve(self, replies: list[Any], start: int) -> None:
        """Called when the ticket exists."""
        self._claimant.adopt(self._owner.bucket, self._owner.serial)

    def fail(self, error: resp.ReplyError) -> None:
        """Answer with an error. If the entry is applied all the same, the element returns."""
        self.pending.fail(error)
        self._claimant.adopt(self._owner.bucket, self._owner.serial)


class _Claimant:
    """The `Claimant` of a script's ticket. It sends the script's reply, not that of the ticket.

    `on_undone` is called if the element has returned to its key before the reply could be sent.
    That happens when the leader evicts a front that is out of reach.
    """

    # The ticket is filled from the start, so this claimant waits for no keys.
    keys = 0
    stored = ()
    takes_elements = follows_leader = True
    is_move = is_prompt = False

    def __init__(
        self,
        connection: Connection,
        pending: PendingReply,
        is_first: bool,
        data: bytes,
        on_undone: Callable[[], None],
    ) -> None:
        self.client_id = connection.session.id
        self._connection = connection
        self._pending = pending
        self._is_first = is_first
        self._data = data
        self._on_undone = on_undone
        self._claim: Any = None

    @property
    def patience_s(self) -> float:
        return self._connection.session.patience_s

    def adopt(self, bucket: int, serial: int) -> None:
        """Give the ticket to the front's session with its bucket. A second call does nothing."""
        if self._claim is None:
            tickets = self._connection.service.tickets
            self._claim = tickets.adopt(self, bucket, serial)
            if self.takes_reply():
                # A client that pops again has got its previous job, so the grace of that job can
                # end.
                tickets.graces.end(self.client_id)

    def takes_reply(self) -> bool:
        """Return whether the client may get the reply now. If not, give the element back."""
        connection = self._connection
        pending = self._pending
        if pending.data is None:
            if connection.gone:
                connection.close("the client has hung up")
            elif self._prolongs_stop():
                connection.close("this node stops")
            else:
                return True
        self._claim.cancel()
        pending.fill(b"")
        return False

    def _prolongs_stop(self) -> bool:
        """Return whether the reply has to be withheld because this node stops.

        A node that stops waits for the end of all graces, so it gives out no further pop. But it
        finishes a pipeline, whose client might otherwise repeat or discard all of it.
        """
        connection = self._connection
        if not (connection.service.context.availability.stopping and self._is_first):
            return False
        has_input = not connection.closed and (connection.stopped or connection.input_bytes)
        return len(connection.replies) == 1 and not has_input

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        """Send the script's reply. `receipt` is later told whether the kernel has taken it."""
        replies = self._connection.replies
        is_next = replies.head is self._pending
        self._pending.fill(self._data)
        replies.add_receipt(receipt if is_next else partial(self._on_output_sent, receipt))

    def _on_output_sent(self, receipt: Receipt, is_sent: bool) -> None:
        """Call the receipt, unless the script's reply still waits behind an earlier reply."""
        replies = self._connection.replies
        if is_sent and replies.holds(self._pending):
            replies.add_receipt(partial(self._on_output_sent, receipt))
        else:
            receipt(is_sent)

    def on_gone(self, args: list[bytes] | None = None) -> None:
        self._on_undone()

    on_left = on_gone

    def on_failed(self, error: resp.ReplyError) -> None:
        self._pending.fail(error)

    def unblock(self, reply: resp.Reply) -> bool:
        return False
