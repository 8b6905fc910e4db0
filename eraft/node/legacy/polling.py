"""Blocking commands before features.TICKETS: they poll, and an element is lost with its front.

A command is tried as an ordinary one. After null it sleeps in the line of its equals. A tick looks
at the keys of some lines. If something is there, the oldest poller tries, and after a success the
next one. Null is answered only after a last attempt.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any, Protocol

from eraft import features
from eraft._impl import resp
from eraft.node.legacy import attempts
from eraft.node.legacy.older_fronts import OlderFronts
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.relay.relays import Relays
from eraft.node.replica.proposals import NOT_APPLIED
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import PendingReply
from eraft.node.tickets.bucket_session import Claimant
from eraft.shardkv.waits import BLOCKING_COMMANDS, BlockingRequest

LOOKS = 64  # at lines, in a tick


class PollingClaimant(Claimant, Protocol):
    """A blocked command, as polling needs it."""

    connection: Any
    pending: PendingReply
    stored: list[bytes]
    bucket: int
    is_write: bool

    def on_encoded(self, data: bytes) -> None:
        """Called with its reply in RESP."""


class Line(dict["Poller", None]):
    """The pollers with one command, oldest first."""

    def __init__(self, request: BlockingRequest) -> None:
        super().__init__()
        self.request = request
        self.is_looking = False

    def wake(self) -> None:
        """Let the oldest poller try that sleeps."""
        if poller := next((it for it in self if it.attempt is None), None):
            poller.try_once()


class Polling:
    """The pollers of a node. `is_paused` tells whether CLIENT PAUSE stops writes, or reads."""

    def __init__(self, router: Router, relays: Relays, is_paused: Callable[[bool], bool]) -> None:
        self.router = router
        self.relays = relays
        self.lines: OrderedDict[bytes, Line] = OrderedDict()
        """By call, in the order in which ticks look at them."""
        self.older_fronts = OlderFronts(relays.turn, router, relays.channel)
        self._is_paused = is_paused

    @property
    def waiting(self) -> int:
        """How many pollers sleep."""
        return sum(it.attempt is None for line in self.lines.values() for it in line)

    def enter(self, claimant: PollingClaimant, call: bytes) -> Poller:
        """Let a command begin. The caller has to `start` it."""
        if call not in self.lines:
            request = BLOCKING_COMMANDS[claimant.stored[0]](claimant.stored)
            assert request is not None, "it blocks"
            self.lines[call] = Line(request)
        return Poller(self, claimant, call)

    def tick(self) -> None:
        """Look at the keys of the next lines, also for the clients of older fronts."""
        self.older_fronts.tick()
        if self.router.protocol >= features.TICKETS:
            self.route_again()
        for call, line in list(islice(self.lines.items(), LOOKS)):
            self.lines.move_to_end(call)
            first = next(iter(line))
            if not (line.is_looking or first.attempt or self._is_paused(first.claimant.is_write)):
                line.is_looking = first.look(partial(_on_seen, line)) is not None

    def route_again(self) -> None:
        """Let the commands ask again that can take tickets now, or have to wait at another node."""
        has_tickets = self.router.protocol >= features.TICKETS
        for poller in [it for line in self.lines.values() for it in line]:
            claimant = poller.claimant
            if has_tickets or not (
                claimant.follows_leader or self.router.leader_here(claimant.bucket)
            ):
                poller.recall()


def _on_seen(line: Line, seen: Any) -> None:
    line.is_looking = False
    if seen and type(seen) is not resp.ReplyError:
        line.wake()


class Poller:
    """A `Claim` that has one attempt under way at most."""

    def __init__(self, polling: Polling, claimant: PollingClaimant, call: bytes) -> None:
        self.claimant = claimant
        self.attempt: attempts.Attempt | attempts.ReadAttempt | attempts.Look | None = None
        self._polling = polling
        self._call = call
        self._line = polling.lines[call]
        self._line[self] = None
        self._is_leaving = False

    def start(self) -> None:
        """Try the command, or first resolve its ids."""
        if self._line.request.resolve_ids is None:
            self.try_once()
        elif (look := self.look(self._on_resolved)) is not None:
            self.attempt = look
        else:
            self.on_moved()

    def _on_resolved(self, seen: Any) -> None:
        if self not in self._line:
            return
        self._remove()
        if type(seen) is resp.ReplyError and seen is not NOT_APPLIED:
            self.claimant.on_failed(seen)
        else:
            self.claimant.on_gone(seen if type(seen) is list else None)

    def look(self, on_seen: Callable[[Any], None]) -> attempts.Look | None:
        """Begin a look at its keys, unless it is to be redirected."""
        claimant, polling, connection = self.claimant, self._polling, self.claimant.connection
        look = attempts.Look(connection.turn, claimant.bucket, self._line.request, on_seen)
        look.queue = connection.replies
        if claimant.follows_leader:
            command = [relay_frames.PROBE, resp.encode_command(claimant.stored)]
            polling.relays.queue(connection.session.database, READS).add(command, look)
        elif shard := polling.router.leader_here(claimant.bucket):
            shard.read(look)
        else:
            return None
        return look

    def try_once(self) -> None:
        """Begin an attempt."""
        claimant, polling, connection = self.claimant, self._polling, self.claimant.connection
        args, pending, turn = claimant.stored, claimant.pending, connection.turn
        if not claimant.takes_reply():
            return
        if claimant.follows_leader:
            relayed = self.attempt = attempts.RelayedAttempt(self, pending, turn)
            kind = WRITES if claimant.is_write else READS
            relayed.relay = polling.relays.queue(connection.session.database, kind)
            relayed.relay.add(args, relayed)
        elif (shard := polling.router.leader_here(claimant.bucket)) is None:
            self.on_moved()
        elif claimant.is_write:
            pop = self.attempt = attempts.PopAttempt(self, pending, turn)
            pop.submit(shard, args)
        else:
            read = attempts.ReadAttempt(connection, pending, args, claimant.bucket, False)
            read.origin, read.pieces, read.deadline_s = self, [], turn.now_s + turn.answer_s
            self.attempt = read
            shard.read(read)

    def on_reply(self, data: bytes | None) -> None:
        self.attempt = None
        if data is not None:
            self._remove()
            self.claimant.on_encoded(data)
            self._line.wake()
        elif self._is_leaving:
            self._remove()
            self.claimant.on_left()

    def on_moved(self) -> None:
        self._remove()
        self.claimant.on_gone()

    def recall(self) -> None:
        """Let the command ask again, unless an attempt is under way."""
        if self.attempt is None:
            self.on_moved()
        elif isinstance(self.attempt, attempts.PopAttempt):
            self.attempt.prolong()

    @property
    def can_cancel(self) -> bool:
        return self.attempt is None or isinstance(self.attempt, attempts.Look)

    def leave(self) -> None:
        self._is_leaving = True
        if self.attempt is None and self in self._line:
            self.try_once()

    def cancel(self) -> bool:
        attempt, self._is_leaving = self.attempt, True
        if attempt is None or isinstance(attempt, attempts.Look) or attempt.withdraw():
            self._remove()
        return self not in self._line

    def _remove(self) -> None:
        if self in self._line:
            del self._line[self]
            if not self._line:
                del self._polling.lines[self._call]
