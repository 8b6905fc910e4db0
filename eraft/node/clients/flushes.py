"""Flushes: their command for the log, and the reply if they go to several groups or databases."""

from typing import Any

from eraft import features, limits
from eraft._impl import resp
from eraft.node.clients.connection import Connection
from eraft.node.replica.proposals import NOT_APPLIED, OUTCOME_UNKNOWN
from eraft.node.routing import masters
from eraft.node.session.reply_queue import PendingReply
from eraft.shardkv.flushes import NAMES, Sender


def logged(connection: Connection, name: bytes, sent: bytes) -> list[bytes]:
    """Return the flush of this name that the log gets for the command that a client has sent."""
    return [name, *sender(connection, sent)]


def sender(connection: Connection, sent: bytes) -> list[bytes]:
    """Return the arguments that name the client of a flush, none for any other command."""
    if sent not in NAMES or connection.service.router.protocol < features.FLUSH_SENDERS:
        return []
    session = connection.session
    fields = Sender(sent, session.user, session.addr.encode(), session.name)
    return [it[: limits.FLUSH_SENDER_BYTES] for it in fields]


class Flushes:
    """Answers FLUSHALL once all groups have executed it.

    If one of several groups has not, another one may have: the outcome is unknown.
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
        if not self._alone:
            error = OUTCOME_UNKNOWN
        elif error is NOT_APPLIED:  # after TRYAGAIN a client would ask only this node again
            error = masters.CHANGED
        self._pending.fail(error)
