"""The tickets of scripts that pop: from the schedules of job libraries, or with `redeliver all`.

Only its run shows whether a script pops. So the front just reserves a serial number, and sends no
message. If the script has popped, the leader logs that with a ticket of this number. The front
always learns of it, from the answer to the batch or from its own entry. Its session then adopts the
ticket, and the reply waits for the session's rules as that of any pop does.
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
    service, key = connection.service, keys[0] if keys else b""
    if service.authenticator.copy.redeliver is _ALL:
        has_tickets = service.router.table.protocol >= features.SCRIPT_TICKETS
    elif key.endswith(SCHEDULE_ENDS) or key.startswith(SCHEDULE_STARTS):
        is_wanted = service.context.redeliver is Redeliver.BLOCKING
        has_tickets = is_wanted and service.router.table.protocol >= features.SCHEDULE_TICKETS
    else:
        return 0
    return service.tickets.reserve() if has_tickets else 0


class RelayedScript(PendingScripts):
    """The pending reply to a relayed script that may take a ticket, with its `_AS`."""

    __slots__ = ("connection", "database", "is_first", "wrapper")
    connection: Connection
    database: int
    is_first: bool
    """Whether its connection awaited no other reply when it came."""
    wrapper: list[bytes]

    def resolve(self, replies: list[Any], start: int) -> None:
        """Take the reply. The relay also brings it after a timeout or a hang-up."""
        reply = replies[start]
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
        """Take an error in place of them."""
        self.pending.fail(error)


class LoggedPop(ScriptReply):
    """The waiter for the `_TAKE` of a script that has run on this node, with the encoded reply."""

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

    `on_undone` is called if an eviction has returned the element before the reply could be sent.
    """

    keys, stored = 0, ()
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
        """Give the ticket to its session, unless that is done."""
        if self._claim is None:
            tickets = self._connection.service.tickets
            self._claim = tickets.adopt(self, bucket, serial)
            if self.takes_reply():
                tickets.graces.end(self.client_id)

    def takes_reply(self) -> bool:
        connection, pending = self._connection, self._pending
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
        """A node that stops waits for the end of all graces, so it gives out no further pop.

        But it finishes a pipeline, whose client might otherwise repeat or discard all of it.
        """
        connection = self._connection
        if not (connection.service.context.availability.stopping and self._is_first):
            return False
        has_input = not connection.closed and (connection.stopped or connection.input_bytes)
        return len(connection.replies) == 1 and not has_input

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        replies = self._connection.replies
        is_next = replies.head is self._pending
        self._pending.fill(self._data)
        replies.add_receipt(receipt if is_next else partial(self._on_output_sent, receipt))

    def _on_output_sent(self, receipt: Receipt, is_sent: bool) -> None:
        """The reply may still wait behind that to an earlier command of the pipeline."""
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
