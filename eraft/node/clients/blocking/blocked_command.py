"""The handler of blocking commands such as BLPOP, and the command of a blocked connection.

`command_handlers.py` calls `block`, which makes a `Blocked` for the command. The command then waits
as a ticket, which is a replicated row of its group: see `eraft.node.tickets`. In a cluster that is
too old for tickets, it waits as a poller (`legacy/polling.py`). Its hold on either one is its
claim. These rules apply:

- The command begins when all earlier commands of its connection are answered. Later commands wait
  for it.
- No element goes to a client that has hung up, or whose user has lost the permission.
- In cluster mode, the command waits only while this node leads the group. When that ends, the
  command either gets its element or is redirected.
"""

from __future__ import annotations

from typing import Any, Final, Protocol

from eraft import features, limits
from eraft._impl import resp
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.clients.authorization import authorize
from eraft.node.clients.connection import Connection
from eraft.node.relay import linger
from eraft.node.replica.proposals import CLUSTER_DOWN, NEVER, OUTCOME_UNKNOWN
from eraft.node.routing import router
from eraft.node.tickets.bucket_session import Receipt
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import CommandError, limit_error
from eraft.shardkv.tickets import calls
from eraft.shardkv.tickets.returns import RETURNED
from eraft.shardkv.waits import BLOCKING_COMMANDS, MOVES, BlockingRequest

_NOTHING: Final = resp.NO_ARRAY
# When an id replaces the `$` of XREAD, the encoded command grows by at most this much.
_RESOLVED_ID_BYTES: Final = 41
_TOO_MANY_KEYS: Final = limit_error(b"a command can wait for at most %d keys" % limits.WAIT_KEYS)
_TOO_MANY_WAITS: Final = limit_error(
    b"the blocked clients of a node can wait for at most %d keys together" % limits.WAITED_KEYS
)
_TOO_LONG: Final = limit_error(
    b"a blocking command can have at most %d bytes" % limits.TICKET_CALL_BYTES
)


def block(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Block the connection until its command has a reply; return False if it takes no ticket.

    The caller then executes the command as an ordinary one. A pop that never waits, such as LPOP,
    takes a ticket only if the setting `redeliver` is `all`.
    """
    request = None
    if spec.name in BLOCKING_COMMANDS:
        # There is no request if the arguments ask for no wait, as in XREAD without BLOCK.
        if (request := BLOCKING_COMMANDS[spec.name](_stored(connection, spec, args))) is None:
            return False
    elif connection.service.context.redeliver is not Redeliver.ALL:
        return False
    blocked = Blocked(connection, spec, args, request)
    if len(connection.replies):
        connection.hold_for_replies(spec, args)
    elif blocked.has_room():
        blocked.remember(args)
        blocked.begin()
    else:
        raise CommandError(_TOO_MANY_WAITS)
    return True


def _stored(connection: Connection, spec: CommandSpec, args: list[bytes]) -> list[bytes]:
    """Return the command with its keys as they are stored: in standalone mode, with their tag."""
    return tags.add(spec, args, connection.parser.tag) if connection.session.standalone else args


class Claim(Protocol):
    """A command's position among the commands that wait. It is a ticket or a poller."""

    @property
    def can_cancel(self) -> bool:
        """Whether `cancel` is sure to succeed."""

    def leave(self) -> None:
        """Ask to end the wait. If an element is popped first, the command still gets it."""

    def cancel(self) -> bool:
        """Give the claim up. Return False if it is too late: the command is then still called."""


class Blocked:
    """An admitted command that takes a ticket.

    It is a `Claimant` for the ticket, and a `BlockedCommand` for the session. A worker sends the
    same command for each job. So the constructor looks everything up once, and `begin` can be
    called again after each reply.
    """

    def __init__(
        self,
        connection: Connection,
        spec: CommandSpec,
        args: list[bytes],
        request: BlockingRequest | None,
    ) -> None:
        """Raise CommandError if the command exceeds a limit.

        `request` is None for a pop that never waits.
        """
        service = connection.service
        session = connection.session
        self.connection = connection
        self.client_id = session.id
        self.tag = connection.parser.tag
        self._spec = spec
        self.name = spec.name
        self.args = args
        self._admitted = _stored(connection, spec, args) if request is None else request.args
        """The command with the names of the stored keys. Each wait begins with a copy in `stored`,
        which `on_gone` may replace for the rest of that wait."""
        self._call = calls.encode(self.tag, self._admitted)
        self.keys = 0
        """The number of keys that the command waits for; 0 for a pop that never waits."""
        self._timeout_s = 0.0
        # XREADGROUP with CLAIM can get an entry merely because time passes. So such a command gives
        # up its claim at this interval, and is executed anew.
        self._renewal_s = NEVER
        growth_bytes = 0
        if request is not None:
            self.keys = len(request.conditions)
            self._timeout_s = request.timeout_ms / 1000 or NEVER
            self._renewal_s = request.renewal_ms / 1000 or NEVER
            growth_bytes = self.keys * _RESOLVED_ID_BYTES if request.resolve_ids else 0
        if self.keys > limits.WAIT_KEYS:
            raise CommandError(_TOO_MANY_KEYS)
        if len(self._call) + growth_bytes > limits.TICKET_CALL_BYTES:
            raise CommandError(_TOO_LONG)
        self.bucket = validation.bucket_of_command(spec, self._admitted)
        # Whether the command removes elements that return to their key if the client never gets
        # them.
        self.takes_elements = spec.name in RETURNED
        self.is_move = spec.name in MOVES
        self.is_write = spec.kind is Kind.WRITE
        # In standalone mode, the command goes on waiting here whichever node leads its group.
        self.follows_leader = session.standalone
        self._service = service
        self._turn = connection.turn
        self._front = service.tickets
        self._others = service.blocked
        self._availability = service.context.availability
        self._authenticator = service.authenticator
        self._has_tickets = service.router.protocol >= features.TICKETS
        self._account = session.account
        """The user that was authorized to call the command."""

    def has_room(self) -> bool:
        """Return whether the node's limit on waited keys leaves room for this command's keys."""
        return self._others.keys + self.keys <= limits.WAITED_KEYS

    def remember(self, sent: list[bytes]) -> None:
        """Let the connection reuse this object when the client sends the same arguments again.

        A poller rules that out, because it may still call this object after the wait has ended.
        """
        if self._has_tickets and len(self._call) <= calls.CACHED_CALL_BYTES:
            self.sent = sent
            """The list that the parser returns again whenever the client repeats the command."""
            self.connection.remember(self, sent)

    def begin(self) -> None:
        """Block the connection. All of its earlier commands must be answered."""
        connection = self.connection
        now_s = self._turn.now_s
        self.stored = self._admitted
        self._encoded = self._call
        # A worker that has asked again at once is expected to do so after the next job too. The
        # front's messages to the leader linger for such workers.
        self.is_prompt = now_s - connection.unblocked_s < linger.PROMPT_S
        self._end_s = now_s + self._timeout_s
        self.deadline_s = min(self._end_s, now_s + self._renewal_s)
        """When the command gives up its claim. If that is before `_end_s`, the client's timeout,
        the command then takes a new claim."""
        self.pending = connection.open_reply(NEVER)
        self._claim: Claim | None = None
        self._last_reply: resp.Reply = _NOTHING
        """The reply if the wait ends without an element."""
        self._stuck_s = NEVER
        """Since when no leader has been known."""
        self._has_waited = False
        """Whether `WaitingClients` may have this command in one of its queues."""
        self._ended = False
        connection.block(self, self._spec, self.stored)
        self._others.add(self.client_id, self, self.keys, self.deadline_s)
        self.resume()

    def resume(self) -> None:
        """Take the next step, if one is possible."""
        # A popped element can still return to its key, but any other write cannot be undone.
        if self._ended or self._close_if_gone(asks_kernel=not self.takes_elements):
            return
        self._turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES * self.keys
        if self._claim is None and self._may_begin():
            self._stuck_s = NEVER
            if self._has_tickets or self._service.router.protocol >= features.TICKETS:
                self._claim = self._front.ask(self, self.bucket, self._encoded)
            else:
                self._claim = poller = self._service.polling.enter(self, self._encoded)
                poller.start()
        is_over = self._turn.now_s >= self.deadline_s or self.connection.session.input_ended
        if self._claim is not None and is_over:
            self._claim.leave()

    def _may_begin(self) -> bool:
        """Return whether the command may take a claim now. If not, hold it or answer it."""
        # A node that stops waits for the end of all graces, so it must not begin another pop.
        is_stopping = self._availability.stopping
        if self.follows_leader:
            # CLIENT PAUSE turns the fast path off, so a client on the fast path is not paused.
            may_pause = not self.connection.parser.fast
            if not (
                is_stopping or (may_pause and self._service.context.pause.stops(self.is_write))
            ):
                return True
        else:
            decision = self.connection.route(self.bucket, self.is_write, needs_leader=True)
            if isinstance(decision, router.Serve):
                if not is_stopping:
                    return True
                decision = router.PAUSED
            is_paused = decision is router.PAUSED
            self._stuck_s = NEVER if is_paused else min(self._stuck_s, self._turn.now_s)
            if not isinstance(decision, router.Hold) or self.connection.is_late(self._stuck_s):
                self._answer(decision.reply)
                return False
        self._has_waited = True
        self._service.waiting.hold(self)
        return False

    def _close_if_gone(self, asks_kernel: bool) -> bool:
        """Close the connection if its client has hung up; return whether that is so.

        A client may have closed only its sending side. That counts as a hang-up only for a blocking
        write, which would take an element from other clients. A busy node reads the end of the
        input late. So before a step that cannot be undone, the caller sets `asks_kernel` to check
        the socket itself.
        """
        connection = self.connection
        is_gone = connection.gone
        if self.is_write and self.keys and not is_gone:
            is_gone = connection.session.input_ended or (asks_kernel and connection.has_eof())
        if is_gone:
            connection.close("the client has hung up while it was blocked")
        return is_gone

    # As a `Claimant`

    @property
    def patience_s(self) -> float:
        return self.connection.session.patience_s

    def takes_reply(self) -> bool:
        """Return whether the client may get a reply now. If not, give the claim up."""
        if self._close_if_gone(asks_kernel=True):
            return False
        # The user has changed during the wait, or a restore admits `only` one user.
        if self.connection.session.account is not self._account or self._authenticator.only:
            try:
                authorize(self.connection, self._spec, self.args)
            except CommandError as refusal:
                self._give_up(self._encode(refusal.reply))
                return False
        return True

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        """Send the reply. `receipt` is later told whether the kernel has taken it."""
        self.on_encoded(self._encode(reply))
        self.connection.replies.add_receipt(receipt)

    def on_encoded(self, data: bytes) -> None:
        """Called with the command's reply, encoded in RESP."""
        self._end()
        self.pending.fill(data)

    def on_left(self) -> None:
        """Called when the claim has ended without an element, as `Claim.leave` has asked."""
        is_early = self._turn.now_s < self._end_s
        if self.connection.session.input_ended and is_early:
            self.connection.close("the client has hung up while it was blocked")
        elif is_early and self.deadline_s < self._end_s and not self._ended:
            # Only the interval of renewal is over, not the client's timeout. Take a new claim.
            self._others.remove(self.client_id, self.keys)
            self.deadline_s = min(self._end_s, self._turn.now_s + self._renewal_s)
            self._others.add(self.client_id, self, self.keys, self.deadline_s)
            self.on_gone()
            return
        self._answer(self._last_reply)

    def on_gone(self, args: list[bytes] | None = None) -> None:
        """Called when the command needs a new claim, with `args` in place of its own if given."""
        self._claim = None
        # No new claim is needed if the wait is over, or if `unblock` has left an error as reply.
        if self._ended or self._last_reply is not _NOTHING:
            self._answer(self._last_reply)
            return
        if args is not None:
            self.stored = args
            self._encoded = calls.encode(self.tag, args)
        self._resume_later()

    def on_failed(self, error: resp.ReplyError) -> None:
        """Called when no leader can tell the outcome. An element that was popped will return."""
        self._answer(OUTCOME_UNKNOWN if error is CLUSTER_DOWN and self._may_last else error)

    @property
    def _may_last(self) -> bool:
        """Whether the command's effect can last although its ticket is cancelled."""
        return self.is_move or (self.is_write and not self.takes_elements)

    # As a `BlockedCommand`

    def time_out(self) -> None:
        """Let the command time out now. It still has to leave its claim before it is answered."""
        self.deadline_s = min(self.deadline_s, self._turn.now_s)
        self._resume_later()

    def _resume_later(self) -> None:
        self._has_waited = True
        self._service.waiting.resume_later(self)

    def unblock(self, reply: resp.Reply) -> bool:
        """End the wait with this reply, as for CLIENT UNBLOCK; return False if it is too late."""
        claim = self._claim
        if not self.keys or not (claim is None or claim.can_cancel):
            return False
        if claim is not None and self._may_last:
            # The command may already have taken effect. So it leaves its claim as at a timeout, and
            # gets `reply` only if it has not.
            self._last_reply = reply
            self._end_s = self._turn.now_s
            self.time_out()
        else:
            self._give_up(self._encode(reply))
        return True

    def abandon(self) -> None:
        """End the wait, as the connection is closed."""
        self._give_up(b"")

    def close_on_error(self, error: Exception) -> None:
        """Close the connection because of an error in a step."""
        self.connection.close_on_error(error)

    # The end

    def _give_up(self, data: bytes) -> None:
        """Cancel the claim, and answer with `data`. If that is too late, the claim answers."""
        if self._claim is None or self._claim.cancel():
            self.on_encoded(data)
        else:
            self._end()  # the client may still read the reply

    def _encode(self, reply: Any) -> bytes:
        return resp.encode_one(reply, self.pending.protocol)

    def _answer(self, reply: resp.Reply) -> None:
        self.on_encoded(b"" if self._ended else self._encode(reply))

    def _end(self) -> None:
        if not self._ended:
            self._ended = True
            self._claim = None
            self._others.remove(self.client_id, self.keys)
            if self._has_waited:
                self._service.waiting.forget(self)
            self.connection.unblock()
