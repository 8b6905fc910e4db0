"""FLUSHDB and FLUSHALL: their command for the log, and their reply from several groups.

The logged flush names its sender, so that an operator can later find out who has deleted the data.
FLUSHALL becomes one command for each group in cluster mode (`cluster/keyspace_scans.py`), and one
for each database in standalone mode (`standalone/relayed_commands.py`). `Flushes` waits for all of
them.
"""

from typing import Any

from eraft import features, limits
from eraft._impl import resp
from eraft.node.clients.connection import Connection
from eraft.node.replica.proposals import NOT_APPLIED, OUTCOME_UNKNOWN
from eraft.node.routing import masters
from eraft.node.session.reply_queue import PendingReply
from eraft.shardkv.flushes import NAMES, Sender


def logged(connection: Connection, name: bytes, sent: bytes) -> list[bytes]:
    """Return the flush `name` for the log. `sent` names the command that the client sent."""
    return [name, *sender(connection, sent)]


def sender(connection: Connection, sent: bytes) -> list[bytes]:
    """Return the arguments that name the client of a flush, none for any other command."""
    if sent not in NAMES or connection.service.router.protocol < features.FLUSH_SENDERS:
        return []
    session = connection.session
    fields = Sender(sent, session.user, session.addr.encode(), session.name)
    return [it[: limits.FLUSH_SENDER_BYTES] for it in fields]


class Flushes:
    """The waiter that answers FLUSHALL once all groups or databases have executed it.

    If one of several fails, another may have succeeded. So the outcome is then unknown.
    """

    count = 1

    def __init__(self, pending: PendingReply, groups: int) -> None:
        self.deadline_s = pending.deadline_s
        self.queue = pending.queue
        self._pending = pending
        self._alone = groups == 1
        self._missing = groups

    def resolve(self, replies: list[Any], start: int) -> None:
        if isinstance(replies[start], resp.ReplyError):
            self.fail(replies[start])
            return
        self._missing -= 1
        if not self._missing:
            self._pending.resolve(replies, start)

    def fail(self, error: resp.ReplyError) -> None:
        """Answer with an error. With `masters.CHANGED`, a cluster client reads the slots again."""
        if not self._alone:
            error = OUTCOME_UNKNOWN
        elif error is NOT_APPLIED:  # after TRYAGAIN a client would ask only this node again
            error = masters.CHANGED
        self._pending.fail(error)
