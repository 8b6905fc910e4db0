"""The verdict on a pop: whether its front confirms it, or returns the element to its key.

A worker never says that it has begun a job, so the front has to infer it. `Graces` calls `give`
when a grace ends by time, by a hang-up, or after an error, and then at each tick until it is
decided. `docs/internals/tickets.md` has the rules as a table.

A job is *done* once its worker's machine has acknowledged the reply, and the commands that the
worker may have sent since are answered. The front cannot tell which connections are the worker's,
so it waits for all commands of the job's database. The job goes *back* if the worker may have been
turned away: by an error, by a dismissal, or by a stall that outlasts its own timeout.

Two verdicts say that the worker itself has failed to take the job, and the group counts only these:
a reply that it has read in part, and a held reply without a receipt.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from eraft import limits
from eraft.node.relay.relays import Relays
from eraft.node.routing.availability import Availability
from eraft.node.routing.router import Hold, Router
from eraft.node.session.pause import Pause
from eraft.node.session.session import Session
from eraft.node.tickets.evidence import Evidence, Probe
from eraft.node.tickets.graces import Grace, Verdict
from eraft.node.turn import Turn

OUTAGE_ERRORS: Final = (b"-CLUSTERDOWN ", b"-TIMEOUT ", b"-TRYAGAIN ")
_ROUNDING_S: Final = 1e-6  # the error of an arrival time that is computed from a deadline


class Verdicts:
    """Gives the verdicts of a front, and remembers when it has turned clients away."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        relays: Relays,
        availability: Availability,
        pause: Pause,
        has_starved: Callable[[float, float], bool],
    ) -> None:
        """`has_starved` returns whether a command of some period still waits for a batch."""
        self._has_starved = has_starved
        self._turn = turn
        self._router = router
        self._relays = relays
        self._availability = availability
        self._pause = pause
        # When a fault last closed connections, and when a cluster client last got an outage error.
        self._dismissed_s = self._cluster_error_s = -inf
        self._database_error_s: dict[int, float] = {}
        """By database: when a standalone client last got an outage error from its stuck queues."""
        self._closed_s = inf
        """When this node began to stop and took no more commands; inf before that."""
        self._ticked_s = turn.now_s
        self._thawed_s = -inf
        """When this node last went on after it had stood still for as long as a stall."""

    def tick(self) -> None:
        """Notice whether this node has stood still."""
        self._notice_freeze()
        self._ticked_s = self._turn.now_s

    def _notice_freeze(self) -> None:
        if self._turn.now_s - self._ticked_s >= limits.TICKET_STALL_S:
            self._thawed_s = self._turn.now_s

    def on_dismissal(self) -> None:
        """Called when a fault makes this node close connections."""
        self._dismissed_s = self._turn.now_s

    def on_closing(self) -> None:
        """Called when this node stops, and takes no more commands."""
        self._closed_s = min(self._closed_s, self._turn.now_s)

    def on_error(self, client: Session) -> None:
        """Called when a client gets one of the `OUTAGE_ERRORS`."""
        if not client.standalone:
            self._cluster_error_s = self._turn.now_s
        elif self._relays.is_stuck(client.database):  # FLUSHALL and ACL can fail for other groups
            self._database_error_s[client.database] = self._turn.now_s

    def give(self, grace: Grace) -> Verdict:
        """Return the verdict on a reply. After WAIT, each tick has to ask again."""
        if not grace.has_elements:
            return Verdict.DONE
        now_s = self._turn.now_s
        has_hung_up = grace.hung_up_s > -inf
        evidence = grace.evidence = grace.evidence or Evidence(now_s)
        is_followed = grace.followed_s < inf
        # Failures after the worker's next pop cannot have cost it this job.
        if now_s <= grace.followed_s and self._may_have_turned_away(grace, evidence):
            if grace.is_sent:
                return Verdict.BACK
            evidence.was_turned_away = True
        if grace.is_dropped:
            return self._on_undelivered(grace, evidence)
        if is_followed and self._has_arrived(grace, evidence):
            return Verdict.DONE
        if evidence.awaits_note:
            return self._by_note(grace)
        if now_s < grace.began_s + limits.TICKET_GRACE_S and not has_hung_up:
            return Verdict.WAIT
        has_arrived = self._has_arrived(grace, evidence)
        is_silent = now_s - evidence.progress_s >= limits.TICKET_UNACKNOWLEDGED_S
        if not has_arrived and (has_hung_up or is_silent or self._availability.stopping):
            # Reset the connection, so that the job cannot arrive after it has returned.
            verdict = self._on_undelivered(grace, evidence)
            grace.client.socket.reset()
            return verdict
        if is_followed or (grace.is_sent and not self._is_answered(grace, evidence)):
            return Verdict.WAIT
        if has_hung_up or not evidence.is_late:
            evidence.awaits_note = True
            return self._by_note(grace)
        # The worker has had no whole grace in which to begin its job.
        grace.began_s = now_s
        evidence.is_late = not has_arrived
        evidence.probe = None
        return Verdict.WAIT

    def _on_undelivered(self, grace: Grace, evidence: Evidence) -> Verdict:
        """Return the verdict on a reply that will never arrive whole.

        A dead machine may have many blocked connections, and a job passes through all of them. It
        acknowledges nothing, so none of these returns counts.
        """
        if evidence.was_turned_away or self._availability.stopping or grace.start_bytes < 0:
            return Verdict.BACK
        has_begun = grace.client.socket.count_acknowledged() > grace.start_bytes
        return Verdict.UNREAD if has_begun else Verdict.BACK

    def _by_note(self, grace: Grace) -> Verdict:
        """Return the verdict on a job that has arrived, and whose worker was not turned away."""
        if grace.legacy_note is not None:
            return grace.legacy_note.judge()
        if not grace.is_held:
            return Verdict.DONE
        if self._availability.stopping:
            return Verdict.BACK
        # Until then, only a pop, a hang-up or a review can change the verdict.
        grace.due_s = grace.began_s + limits.TICKET_NOTE_S
        if grace.hung_up_s == -inf and self._turn.now_s < grace.due_s:
            return Verdict.WAIT
        self._notice_freeze()  # a hang-up can come before the first tick after a freeze
        # If this node has stood still meanwhile, the missing note is not the worker's fault.
        return Verdict.BACK if self._thawed_s >= grace.began_s else Verdict.UNNOTED

    def _may_have_turned_away(self, grace: Grace, evidence: Evidence) -> bool:
        """Return whether a command that followed the reply may have failed.

        A long command is no stall, unless the worker hangs up meanwhile: it may have timed out.
        """
        began_s = grace.began_s
        client = grace.client
        since_s = max(began_s, evidence.excused_s)
        stalled_s = max(self._turn.now_s - since_s, grace.hung_up_s - began_s)
        has_stalled = stalled_s >= limits.TICKET_STALL_S and not evidence.awaits_note
        if has_stalled or self._dismissed_s >= began_s:
            return True
        if self._closed_s < began_s + limits.TICKET_GRACE_S:
            return True
        if client.standalone:
            return self._database_error_s.get(grace.database, -inf) >= began_s
        # In cluster mode an error names no group. But a group that is led here refuses a command
        # only after it has waited, so an earlier error was about another group.
        wait_s = limits.HOLD_NO_LEADER_S if grace.session.has_led_since(began_s) else 0.0
        return self._cluster_error_s >= since_s + wait_s

    def _has_arrived(self, grace: Grace, evidence: Evidence) -> bool:
        """Return whether the worker's machine has the reply; ask the kernel until it has."""
        if grace.ends_within(evidence.acknowledged_bytes):
            return True
        acknowledged_bytes = grace.client.socket.count_acknowledged()
        if acknowledged_bytes > evidence.acknowledged_bytes:
            evidence.acknowledged_bytes = acknowledged_bytes
            evidence.progress_s = self._turn.now_s
        has_arrived = grace.ends_within(acknowledged_bytes)
        evidence.is_late = evidence.is_late or not has_arrived
        return has_arrived

    def _is_answered(self, grace: Grace, evidence: Evidence) -> bool:
        """Return whether the commands that came during the grace are answered.

        An idle group shows no fault, and a node that was frozen has not read the commands yet. So
        the front first sends a message, and waits for its answer.
        """
        now_s = self._turn.now_s
        session = grace.session
        client = grace.client
        if self._pause.stops(write=True):  # CLIENT PAUSE holds commands where no probe sees them
            evidence.probe = None
            return False
        if (probe := evidence.probe) is None:
            probe = evidence.probe = Probe(now_s)
            session.want_message()
        queues = self._relays.short_queues(grace.database)
        if client.standalone:
            busy_since_s = min((it.busy_since_s for it in queues), default=inf)
            delayed_s = max((it.delayed_s for it in queues), default=-inf)
        else:
            busy_since_s = self._undecided_since_s(session.bucket)
            delayed_s = -inf
        evidence.excused_s = max(evidence.excused_s, session.delayed_s, delayed_s)
        if session.answered_s < probe.asked_s or self._has_starved(grace.began_s, probe.asked_s):
            return False
        probe.awaited_s = min(probe.awaited_s, now_s)
        # Each time that all batches which began by `awaited_s` have ended, count down one.
        while probe.batches and busy_since_s > probe.awaited_s:
            probe.batches = probe.batches - 1
            probe.awaited_s = now_s
        # Behind long pipelines, which the leader cuts, a command can take more batches.
        from_s = grace.began_s - _ROUNDING_S
        return not (probe.batches or any(it.has_put_off(from_s, probe.awaited_s) for it in queues))

    def _undecided_since_s(self, bucket: int) -> float:
        """Return since when commands of cluster clients may wait here; inf if none does.

        They wait for a route, or in the entries of a past leadership. Those of the present leader
        are decided before the message that follows them.
        """
        decision = self._router.route(bucket, self._turn.now_s, write=True, readonly=False)
        if isinstance(decision, Hold):
            return -inf
        shard = self._router.groups.get(self._router.table.owner(bucket))
        deposed = () if shard is None else shard.proposals.deposed.values()
        return min((it.proposed_s for proposals in deposed for it in proposals), default=inf)
