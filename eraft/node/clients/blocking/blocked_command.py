"""The handler of blocking commands, and the command of a blocked connection.

A command waits as a ticket in the log of its group: see `eraft.node.tickets`. The rules here:

- It begins when all earlier commands of its connection are answered. Later ones wait for it.
- No element goes to a client that has hung up, or whose user has lost the permission.
- In cluster mode it waits only while this node leads. Then it gets its element, or is redirected.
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
_RESOLVED_ID_BYTES: Final = 41  # by which a call grows at most when an id replaces `$`
_TOO_MANY_KEYS: Final = limit_error(b"a command can wait for at most %d keys" % limits.WAIT_KEYS)
_TOO_MANY_WAITS: Final = limit_error(
    b"the blocked clients of a node can wait for at most %d keys together" % limits.WAITED_KEYS
)
_TOO_LONG: Final = limit_error(
    b"a blocking command can have at most %d bytes" % limits.TICKET_CALL_BYTES
)


def block(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Block the connection until its command gets something; False if that takes no ticket.

    A pop that never waits takes one only with `redeliver` as `all`.
    """
    request = None
    if spec.name in BLOCKING_COMMANDS:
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
    return tags.add(spec, args, connection.parser.tag) if connection.session.standalone else args


class Claim(Protocol):
    """The place of a command among those that wait: a ticket, or a poller."""

    @property
    def can_cancel(self) -> bool:
        """Whether `cancel` is sure to succeed."""

    def leave(self) -> None:
        """Let it wait no longer."""

    def cancel(self) -> bool:
        """Give it up. Return False if that is too late: then its claimant is still called."""


class Blocked:
    """An admitted command that takes a ticket: a `Claimant` and a `BlockedCommand`.

    A worker sends the same one for each job. So this looks everything up once, and can begin again
    when it is answered.
    """

    def __init__(
        self,
        connection: Connection,
        spec: CommandSpec,
        args: list[bytes],
        request: BlockingRequest | None,
    ) -> None:
        """`request` is None for a pop that never waits. CommandError if it exceeds a limit."""
        service, session = connection.service, connection.session
        self.connection, self.client_id, self.tag = connection, session.id, connection.parser.tag
        self._spec, self.name, self.args = spec, spec.name, args
        self._admitted = _stored(connection, spec, args) if request is None else request.args
        """With the names of the stored keys. `on_gone` may change `stored`, until its end."""
        self._call = calls.encode(self.tag, self._admitted)
        self.keys, self._timeout_s, self._renewal_s, growth_bytes = 0, 0.0, NEVER, 0
        if request is not None:
            self.keys, self._timeout_s = len(request.conditions), request.timeout_ms / 1000 or NEVER
            self._renewal_s = request.renewal_ms / 1000 or NEVER
            growth_bytes = self.keys * _RESOLVED_ID_BYTES if request.resolve_ids else 0
        if self.keys > limits.WAIT_KEYS:
            raise CommandError(_TOO_MANY_KEYS)
        if len(self._call) + growth_bytes > limits.TICKET_CALL_BYTES:
            raise CommandError(_TOO_LONG)
        self.bucket = validation.bucket_of_command(spec, self._admitted)
        self.takes_elements, self.is_move = spec.name in RETURNED, spec.name in MOVES
        self.is_write, self.follows_leader = spec.kind is Kind.WRITE, session.standalone
        self._service, self._turn = service, connection.turn
        self._front, self._others = service.tickets, service.blocked
        self._availability = service.context.availability
        self._authenticator = service.authenticator
        self._has_tickets = service.router.protocol >= features.TICKETS
        self._account = session.account
        """The user that was authorized to call it."""

    def has_room(self) -> bool:
        """Return whether the blocked clients of this node may wait for its keys too."""
        return self._others.keys + self.keys <= limits.WAITED_KEYS

    def remember(self, sent: list[bytes]) -> None:
        """Let these arguments repeat it. A poller may call its claimant after the end."""
        if self._has_tickets and len(self._call) <= calls.CACHED_CALL_BYTES:
            self.sent = sent
            self.connection.remember(self, sent)

    def begin(self) -> None:
        """Block the connection, all of whose commands are answered."""
        connection, now_s = self.connection, self._turn.now_s
        self.stored, self._encoded = self._admitted, self._call
        self.is_prompt = now_s - connection.unblocked_s < linger.PROMPT_S
        self._end_s = now_s + self._timeout_s
        self.deadline_s = min(self._end_s, now_s + self._renewal_s)
        """When it leaves its place. Before `_end_s`, it then takes a new one."""
        self.pending = connection.open_reply(NEVER)
        self._claim: Claim | None = None
        self._last_reply: resp.Reply = _NOTHING
        """Its reply if it leaves without anything."""
        self._stuck_s = NEVER
        """Since when no leader has been known."""
        self._has_waited = False
        """Whether `WaitingClients` may have it."""
        self._ended = False
        connection.block(self, self._spec, self.stored)
        self._others.add(self.client_id, self, self.keys, self.deadline_s)
        self.resume()

    def resume(self) -> None:
        """Take the next step, if one is possible."""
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
        """Return whether it can take its place now. Otherwise hold the command, or answer it."""
        is_stopping = self._availability.stopping  # then the node waits for the end of all graces
        if self.follows_leader:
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

        One that has closed only its own side still gets a reply that takes nothing from others, or
        for which it need not wait. A busy node reads the end of the input late, so the kernel is
        asked before a step that cannot be undone.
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
        if self._close_if_gone(asks_kernel=True):
            return False
        if self.connection.session.account is not self._account or self._authenticator.only:
            try:
                authorize(self.connection, self._spec, self.args)
            except CommandError as refusal:
                self._give_up(self._encode(refusal.reply))
                return False
        return True

    def on_filled(self, reply: Any, receipt: Receipt) -> None:
        self.on_encoded(self._encode(reply))
        self.connection.replies.add_receipt(receipt)

    def on_encoded(self, data: bytes) -> None:
        """Called with its reply in RESP."""
        self._end()
        self.pending.fill(data)

    def on_left(self) -> None:
        is_early = self._turn.now_s < self._end_s
        if self.connection.session.input_ended and is_early:
            self.connection.close("the client has hung up while it was blocked")
        elif is_early and self.deadline_s < self._end_s and not self._ended:
            self._others.remove(self.client_id, self.keys)
            self.deadline_s = min(self._end_s, self._turn.now_s + self._renewal_s)
            self._others.add(self.client_id, self, self.keys, self.deadline_s)
            self.on_gone()
            return
        self._answer(self._last_reply)

    def on_gone(self, args: list[bytes] | None = None) -> None:
        self._claim = None
        if self._ended or self._last_reply is not _NOTHING:
            self._answer(self._last_reply)
            return
        if args is not None:
            self.stored, self._encoded = args, calls.encode(self.tag, args)
        self._resume_later()

    def on_failed(self, error: resp.ReplyError) -> None:
        self._answer(OUTCOME_UNKNOWN if error is CLUSTER_DOWN and self._may_last else error)

    @property
    def _may_last(self) -> bool:
        """Whether it can keep an effect although its ticket is cancelled."""
        return self.is_move or (self.is_write and not self.takes_elements)

    # As a `BlockedCommand`

    def time_out(self) -> None:
        self.deadline_s = min(self.deadline_s, self._turn.now_s)
        self._resume_later()

    def _resume_later(self) -> None:
        self._has_waited = True
        self._service.waiting.resume_later(self)

    def unblock(self, reply: resp.Reply) -> bool:
        claim = self._claim
        if not self.keys or not (claim is None or claim.can_cancel):
            return False
        if claim is not None and self._may_last:
            self._last_reply, self._end_s = reply, self._turn.now_s
            self.time_out()
        else:
            self._give_up(self._encode(reply))
        return True

    def abandon(self) -> None:
        self._give_up(b"")

    def close_on_error(self, error: Exception) -> None:
        """Close the connection because of an error in a step."""
        self.connection.close_on_error(error)

    # The end

    def _give_up(self, data: bytes) -> None:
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
            self._ended, self._claim = True, None
            self._others.remove(self.client_id, self.keys)
            if self._has_waited:
                self._service.waiting.forget(self)
            self.connection.unblock()
