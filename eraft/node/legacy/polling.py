"""Blocking commands in a cluster that has no tickets yet: they poll their keys.

`Blocked` enters a command here until the cluster has features.TICKETS. Nothing keeps a popped
element, so the element is lost if its front fails.

Each blocked command (the *claimant*) gets a `Poller`, which executes it as an ordinary command.
That is an *attempt*. If the attempt gets nothing, the poller sleeps in a *line* with the pollers
that have the same arguments. Each tick takes a *look* at the keys of some lines, which is a read
that probes them (see `probes.py`). If something is there, the oldest poller makes an attempt, and
after a success the next one. A command that times out gets its null reply only after a last
attempt.

A claimant that `follows_leader` reaches any leader through the relay, as in standalone mode. Any
other one needs the leader on this node. The claimant's `on_gone` has its command routed again, and
its `on_left` ends the wait without an element.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any, Protocol

from eraft import features
from eraft._impl import resp
from eraft.node.admission.write_path import WritePath, add_to_batch, classify
from eraft.node.clients.shard_reads import CommandRead
from eraft.node.legacy.older_fronts import OlderFronts
from eraft.node.legacy.probes import probe
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.relay.relay_queue import NeedsOutcome, RelayQueue
from eraft.node.relay.relays import Relays
from eraft.node.replica.proposals import CLUSTER_DOWN, NOT_APPLIED
from eraft.node.replica.read_request import LoneRead
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import PendingReply, ReplyQueue
from eraft.node.shards.shard_base import ShardBase
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.tickets.bucket_session import Claimant
from eraft.node.turn import Turn
from eraft.shardkv.shard_state_machine import NotOwned
from eraft.shardkv.waits import BLOCKING_COMMANDS, BlockingRequest

LOOKS = 64  # the max number of lines whose keys are probed in a tick
POP_OUTCOME_S = 7.5  # the extra time for which a pop under way awaits its outcome after `recall`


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
        """Let the oldest sleeping poller make an attempt."""
        if poller := next((it for it in self if it.attempt is None), None):
            poller.try_once()


class Polling:
    """The pollers of a node. `is_paused(is_write)` tells whether CLIENT PAUSE stops a command."""

    def __init__(self, router: Router, relays: Relays, is_paused: Callable[[bool], bool]) -> None:
        self.router = router
        self.relays = relays
        self.lines: OrderedDict[bytes, Line] = OrderedDict()
        """By encoded command, in the order in which ticks look at them."""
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
        """Recall the commands that can get tickets now, or that have to wait at another node."""
        has_tickets = self.router.protocol >= features.TICKETS
        for poller in [it for line in self.lines.values() for it in line]:
            claimant = poller.claimant
            if has_tickets or not (
                claimant.follows_leader or self.router.leader_here(claimant.bucket)
            ):
                poller.recall()


def _on_seen(line: Line, seen: Any) -> None:
    """Take the result of a look: wake a poller of the line if its command would get something."""
    line.is_looking = False
    if seen and type(seen) is not resp.ReplyError:
        line.wake()


class Poller:
    """One blocked command. It stands in for a ticket's `Claim`, with one attempt at a time."""

    def __init__(self, polling: Polling, claimant: PollingClaimant, call: bytes) -> None:
        self.claimant = claimant
        self.attempt: Attempt | ReadAttempt | Look | None = None
        self._polling = polling
        self._call = call
        self._line = polling.lines[call]
        self._line[self] = None
        self._is_leaving = False

    def start(self) -> None:
        """Try the command. If it has stream ids such as `$`, first let a look resolve them."""
        if self._line.request.resolve_ids is None:
            self.try_once()
        elif (look := self.look(self._on_resolved)) is not None:
            self.attempt = look
        else:
            self.on_moved()

    def _on_resolved(self, seen: Any) -> None:
        """Give the command back to be routed again, with the ids that the look has resolved."""
        if self not in self._line:
            return
        self._remove()
        if type(seen) is resp.ReplyError and seen is not NOT_APPLIED:
            self.claimant.on_failed(seen)
        else:
            self.claimant.on_gone(seen if type(seen) is list else None)

    def look(self, on_seen: Callable[[Any], None]) -> Look | None:
        """Begin a look at the command's keys; return None if it has to go to another node."""
        claimant = self.claimant
        polling = self._polling
        connection = self.claimant.connection
        look = Look(connection.turn, claimant.bucket, self._line.request, on_seen)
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
        claimant = self.claimant
        polling = self._polling
        connection = self.claimant.connection
        args = claimant.stored
        pending = claimant.pending
        turn = connection.turn
        # The client may be gone, or no longer authorized. `takes_reply` then cancels this poller.
        if not claimant.takes_reply():
            return
        if claimant.follows_leader:
            relayed = self.attempt = RelayedAttempt(self, pending, turn)
            kind = WRITES if claimant.is_write else READS
            relayed.relay = polling.relays.queue(connection.session.database, kind)
            relayed.relay.add(args, relayed)
        elif (shard := polling.router.leader_here(claimant.bucket)) is None:
            self.on_moved()
        elif claimant.is_write:
            pop = self.attempt = PopAttempt(self, pending, turn)
            pop.submit(shard, args)
        else:
            read = ReadAttempt(connection, pending, args, claimant.bucket, False)
            read.origin = self
            read.pieces = []
            read.deadline_s = turn.now_s + turn.answer_s
            self.attempt = read
            shard.read(read)

    def on_reply(self, data: bytes | None) -> None:
        """Called with the encoded reply, or with None if the attempt has got nothing."""
        self.attempt = None
        if data is not None:
            self._remove()
            self.claimant.on_encoded(data)
            # The keys may have more, so the next poller tries without waiting for a look.
            self._line.wake()
        elif self._is_leaving:
            self._remove()
            self.claimant.on_left()

    def on_moved(self) -> None:
        """Called if the attempt certainly had no effect."""
        self._remove()
        self.claimant.on_gone()

    def recall(self) -> None:
        """Give the command back to be routed again, unless an attempt is under way."""
        if self.attempt is None:
            self.on_moved()
        elif isinstance(self.attempt, PopAttempt):
            self.attempt.prolong()

    @property
    def can_cancel(self) -> bool:
        return self.attempt is None or isinstance(self.attempt, Look)

    def leave(self) -> None:
        """End the wait, as at a timeout, after a last attempt. That one may still get a reply."""
        self._is_leaving = True
        if self.attempt is None and self in self._line:
            self.try_once()

    def cancel(self) -> bool:
        """Give the command up. Return False if that is too late, as an attempt may take effect."""
        attempt = self.attempt
        self._is_leaving = True
        if attempt is None or isinstance(attempt, Look) or attempt.withdraw():
            self._remove()
        return self not in self._line

    def _remove(self) -> None:
        if self in self._line:
            del self._line[self]
            if not self._line:
                del self._polling.lines[self._call]


class Attempt:
    """The waiter for one execution."""

    count = 1  # the number of commands, and so of replies, that this waiter stands for

    def __init__(self, origin: Poller, pending: PendingReply, turn: Turn) -> None:
        self.deadline_s = turn.now_s + turn.answer_s
        self.queue = pending.queue
        self.closed = False
        """Whether it has an outcome, or was withdrawn."""
        self._protocol = pending.protocol
        self._origin = origin

    def withdraw(self) -> bool:
        """Take the command back if that is still possible; return whether it certainly was."""
        raise NotImplementedError

    def resolve(self, replies: list[Any], start: int) -> None:
        if self.closed:
            return
        self.closed = True
        reply = replies[start]
        try:
            if reply is NOT_APPLIED or type(reply) is NotOwned:
                self._origin.on_moved()
            elif reply is None or reply is resp.NO_ARRAY:
                self._origin.on_reply(None)
            else:
                self._origin.on_reply(resp.encode_one(reply, self._protocol))
        except Exception as error:
            self.queue.on_exception(error)

    def fail(self, error: resp.ReplyError) -> None:
        self.resolve([error], 0)


class PopAttempt(Attempt):
    """One execution of a blocking write, in a group that this node leads."""

    _taken = _is_prolonged = False
    """Whether it is in a write batch or in the log, and whether its deadline was prolonged."""

    def submit(self, shard: ShardReplica, args: list[bytes]) -> None:
        """Add the write to the write batch of its group, or to the expensive writes."""
        if refusal := shard.refusal_of(args):
            self.fail(refusal)
        elif (estimate := classify(shard, args)).path is WritePath.EXPENSIVE or shard.batch.full:
            shard.expensive.add(args, self, self)
        else:
            add_to_batch(shard, args, self, estimate)
            self._taken = True

    def on_write_taken(self) -> None:
        self._taken = True

    def withdraw(self) -> bool:
        self.closed = self.closed or not self._taken
        return not self._taken

    def prolong(self) -> None:
        """Wait longer for the outcome, because an unknown outcome may lose the popped element."""
        if self._taken and not self._is_prolonged:
            self._is_prolonged = True
            self.deadline_s = self.deadline_s + POP_OUTCOME_S


class RelayedAttempt(Attempt, NeedsOutcome):
    """One execution of a blocking command that the relay sends to the leader."""

    relay: RelayQueue

    def withdraw(self) -> bool:
        # The relay may already have sent the command, so the withdrawal is never certain.
        self.relay.withdraw(self)
        return False


class ReadAttempt(CommandRead):
    """One execution of a blocking read.

    Its reply is sent whole. Pub/sub messages do not wait for this reply, so one of them could
    otherwise land between two pieces.
    """

    __slots__ = ("origin", "pieces")
    origin: Poller
    pieces: list[bytes]

    def _send_piece(self, piece: bytes) -> None:
        self.pieces.append(piece)

    def answer(self, data: bytes) -> None:
        data = b"".join((*self.pieces, data))
        is_null = data == resp.encode_one(resp.NO_ARRAY, self.pending.protocol)
        self.origin.on_reply(None if is_null else data)

    def reroute(self) -> None:
        self.origin.on_moved()

    def withdraw(self) -> bool:
        """Return False: a read is not worth taking back."""
        return False


class Look(LoneRead):
    """A linearizable `probe`, at a replica here or as the waiter for a relayed one.

    The relayed command is `_LOOK`, whose constant is `relay_frames.PROBE`.
    """

    __slots__ = ("_bucket", "_on_seen", "_request", "queue")
    count = 1  # as in `Attempt`

    def __init__(
        self, turn: Turn, bucket: int, request: BlockingRequest, on_seen: Callable[[Any], None]
    ) -> None:
        super().__init__(turn)
        self.queue: ReplyQueue
        """The pending replies of a connection that waits for the result."""
        self._bucket = bucket
        self._request = request
        self._on_seen = on_seen

    def serve(self, shard: ShardBase) -> bool:
        self._on_seen(probe(shard, self._request) if shard.serves(self._bucket) else NOT_APPLIED)
        return True

    def reroute(self) -> None:
        self._on_seen(NOT_APPLIED)

    def expire(self) -> None:
        self._on_seen(CLUSTER_DOWN)

    def close_on_error(self, error: Exception) -> None:
        self.queue.on_exception(error)

    def resolve(self, replies: list[Any], start: int) -> None:
        self._on_seen(replies[start])

    def fail(self, error: resp.ReplyError) -> None:
        self._on_seen(error)
