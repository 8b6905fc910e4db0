"""The leader's side of tickets: it logs the messages of fronts, and answers them.

A ticket must survive its leader, so each message goes through the log as a `_TICKETS`, and is
answered once that is applied. `TicketChannel` brings the messages. `replica_events.py` reports
which groups this node leads, and each of these gets its `Deliveries` and `Evictions`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from eraft import features, quoting
from eraft._impl import resp
from eraft.jobs.dead_jobs import in_words
from eraft.node.commands.context import TicketCounts
from eraft.node.routing.router import Router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.tickets import ticket_frames
from eraft.node.tickets.deliveries import Deliveries
from eraft.node.tickets.evictions import Evictions
from eraft.node.tickets.ticket_frames import HeadFields, Notice, TicketChannel
from eraft.node.turn import Turn
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.messages import BACK_AT, CALLS_AT, LEAVE_AT, Answer, Cause
from eraft.shardkv.tickets.return_counts import DeadJob
from eraft.shardkv.transactions import ERROR
from eraft.shardkv.urgency import Urgency

logger = logging.getLogger("eraft.node")

LINGERING_CALLS = 32  # a message with more different calls is worth an entry of its own
_ANSWER = Notice.ANSWER


class _Led:
    """A group whose replica here is `serving`."""

    def __init__(self, shard: ShardReplica, deliveries: Deliveries, evictions: Evictions) -> None:
        self.shard = shard
        self.deliveries = deliveries
        self.evictions = evictions


class TicketServer:
    """Works on one message at most for each bucket and front.

    `is_own` is `Front.looks_after` of this node. `wait_for_batch` resumes a request once a full
    write batch has been proposed.
    """

    def __init__(
        self,
        turn: Turn,
        router: Router,
        channel: TicketChannel,
        is_own: Callable[[int, int], bool],
        is_connected: Callable[[int], bool],
        wait_for_batch: Callable[[Request, bool], None],
    ) -> None:
        self.turn = turn
        self.channel = channel
        self.wait_for_batch = wait_for_batch
        self.requests: dict[tuple[int, int], Request] = {}
        """By bucket and front."""
        self._returned = 0
        """How many elements the groups have returned while they were led here."""
        self._router = router
        self._is_own = is_own
        self._is_connected = is_connected
        self._led: dict[int, _Led] = {}
        self.channel.on_message = self._on_message

    def count(self) -> TicketCounts:
        """Return the statistics of tickets in the groups that this node leads."""
        counts = [it.shard.state_machine.tickets.count() for it in self._led.values()]
        all_waiting = sum([waiting for waiting, _ in counts])
        all_filled = sum([filled for _, filled in counts])
        return TicketCounts(all_waiting, all_filled, self._returned)

    def on_ownership_changed(self, shard: ShardReplica) -> None:
        """Called when a replica may have begun or ceased to serve, or has other buckets."""
        if not shard.serving:
            self._led.pop(shard.gid, None)
            return
        if shard.gid not in self._led:
            evictions = Evictions(shard, self._is_own, self.requests, self._is_connected)
            self._led[shard.gid] = _Led(shard, Deliveries(shard, self.channel), evictions)
        self._led[shard.gid].evictions.check()

    def on_front_lost(self) -> None:
        """Called when a link is down. Evict that front's waiting tickets before they take jobs."""
        for led in self._led.values():
            led.evictions.check()

    def on_applied(self, shard: ShardReplica) -> None:
        """Called when entries have filled tickets, or have returned elements."""
        table = shard.state_machine.tickets
        led = self._led.get(shard.gid)
        if led is None:
            table.filled.clear()
        else:
            self._returned += table.returned
            led.deliveries.on_filled()
        if table.returned:  # this includes the elements that were set aside
            if led is not None:
                for job in table.counts.dead_jobs:
                    _log_dead_job(job)
            table.counts.dead_jobs.clear()
            table.returned = 0

    def tick(self) -> None:
        """Repeat deliveries, and evict silent fronts."""
        for led in self._led.values():
            led.deliveries.tick()
            led.evictions.tick()

    def check_invariants(self) -> None:
        """Raise InvariantViolation unless each group delivers its filled tickets. For tests."""
        for led in self._led.values():
            if led.shard.serving:
                led.deliveries.check_invariants()

    def redirect(self, head: HeadFields) -> None:
        """Let a front find out by another attempt whether its message was executed."""
        bucket, _, _, _, _ = head
        leader = self._router.server_of(bucket, self.turn.now_s)
        self.channel.notify(Notice.REDIRECT, head, b"%d" % leader)

    def _on_message(self, head: HeadFields, args: list[bytes]) -> None:
        bucket, front, _, _, _ = head
        shard = self._router.leader_here(bucket)
        before = self.requests.get((bucket, front))
        if shard is None or self._router.protocol < features.TICKETS:
            self.redirect(head)
            return
        # A repeated message joins the request that is under way, if the same leadership has that.
        if before is None or before.head < head or not before.shard.serves_in(before.term):
            request = self.requests[bucket, front] = Request(self, shard, head, args)
            request.resume()
        if shard.has_extended_deadlines:
            self.channel.notify(Notice.BUSY, head, b"")


def _log_dead_job(job: DeadJob) -> None:
    logger.warning(
        "database %d: a job of the queue %s is set aside after %s: %s; see `eraft queues`",
        job.database,
        quoting.shown(job.queue),
        quoting.counted(job.record.returns, "return"),
        in_words([job.record.reason]),
    )


class Request:
    """A message on its way through the log, and the waiter for its `_TICKETS`."""

    # As a waiter, it gets the reply to one command: the `_TICKETS`.
    count = 1

    def __init__(
        self, server: TicketServer, shard: ShardReplica, head: HeadFields, args: list[bytes]
    ) -> None:
        bucket, front, _, _, _ = head
        self.head = head
        self._key = bucket, front
        self.deadline_s = 0.0
        self._server = server
        self.shard = shard
        self._args = args
        self.term = self.shard.raft.term

    def resume(self) -> None:
        """Add the message to the write batch, once there is room."""
        server = self._server
        shard = self.shard
        args = self._args
        if not shard.serves_in(self.term):
            self._redirect()
        # The disks are too full for any entry.
        elif refusal := shard.refusal_of_all:
            self._close()
            server.channel.notify(Notice.REFUSED, self.head, bytes(refusal))
        elif shard.batch.full:
            # With True, the message is resumed first, like a client that has sent little.
            server.wait_for_batch(self, True)
        else:
            bucket, _ = self._key
            if shard.may_refuse(bucket):
                args[CALLS_AT:] = map(self._unless_refused, args[CALLS_AT:])
                if shard.refused_urgency(bucket) >= Urgency.EXCHANGE:
                    # No worker can write its note, so a missing one does not count against a job.
                    args[BACK_AT] = ticket_frames.without_cause(args[BACK_AT], Cause.UNNOTED)
            self.deadline_s = server.turn.now_s + server.turn.answer_s
            shard.add(args, self)
            if shard.batch.count == 1 and self._only_waits():
                shard.proposing.linger_for_next()

    def _only_waits(self) -> bool:
        """Return whether the message has new tickets that must all wait, and none that leaves.

        Then no client gains from an early entry, so the message may linger for the next push.
        """
        rows = self.shard.rows
        new = self._args[CALLS_AT:]
        if not 0 < len(new) <= LINGERING_CALLS or self._args[LEAVE_AT] or rows.partial:
            return False
        table = self.shard.state_machine.tickets
        for call in new:  # noqa: SIM110  # a generator would cost as much as one call
            if not table.has_to_wait(table.index.read(call)):
                return False
        return True

    def _unless_refused(self, call: bytes) -> bytes:
        """Return a call, or its error if the leader refuses it."""
        bucket, _ = self._key
        tag, args = calls.split(call)
        shard = self.shard
        # Only the call of a client in standalone mode has a tag.
        refusal = shard.refusal_of_relayed(bucket, args) if tag else shard.refusal_of(args)
        return calls.encode(b"", [ERROR, bytes(refusal)]) if refusal else call

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer the front. Tickets that could not leave are filled, so deliver those again."""
        answer = replies[start]
        if type(answer) is not Answer:
            self._redirect()
            return
        self._close()
        if answer.kept:
            table = self.shard.state_machine.tickets
            tickets = table.of_fronts.get(self._key, {})
            table.filled.extend([tickets[it] for it in answer.kept if it in tickets])
        bucket, node, node_start, number, _ = self.head
        head = bucket, node, node_start, number, answer.evictions
        self._server.channel.notify(_ANSWER, head, [answer.evictions_before, *answer.kept])

    def fail(self, error: resp.ReplyError) -> None:
        """Called if the message was not applied, or if that is unknown."""
        self._redirect()

    def close_on_error(self, error: Exception) -> None:
        """Stop the node: the message has passed its checks, so `resume` cannot fail."""
        raise error

    def _redirect(self) -> None:
        self._close()
        self._server.redirect(self.head)

    def _close(self) -> None:
        if self._server.requests.get(self._key) is self:
            del self._server.requests[self._key]
