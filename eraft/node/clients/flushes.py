"""The reply to a FLUSHALL that goes to several groups, or to several databases."""

from typing import Any

from eraft._impl import resp
from eraft.node.replica.proposals import NOT_APPLIED, OUTCOME_UNKNOWN
from eraft.node.routing import masters
from eraft.node.session.reply_queue import PendingReply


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
