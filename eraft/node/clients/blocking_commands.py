"""The handler of blocking commands, and the connection's side of their waits.

A command waits in the queue of its group's leader. Once woken it is executed as any other; if it
gets nothing, it waits again. The rules:

- It begins when all earlier commands of its connection are answered. Later ones wait for it.
- It has one step under way at most: a probe or an attempt. Nothing ends it during an attempt, which
  may take an element.
- No pop begins for a client that has hung up, and one that is still queued is withdrawn.
- Null is answered only after a linearizable probe or an attempt has found nothing.
- A wait that its leader drops is routed again, as is an attempt that was not executed.
"""

from __future__ import annotations

from typing import Any, Final

from eraft import limits
from eraft._impl import resp
from eraft.node.clients.attempts import Attempt, PopAttempt, ReadAttempt
from eraft.node.clients.authorization import authorize
from eraft.node.clients.cluster import key_commands
from eraft.node.clients.connection import Connection
from eraft.node.replica.proposals import CLUSTER_DOWN, NEVER
from eraft.node.routing import router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.shards.wait_queue import Wait, WaitQueue
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.errors import CommandError, limit_error
from eraft.shardkv.waits import BLOCKING_COMMANDS, BlockingRequest

_TOO_MANY_KEYS: Final = limit_error(b"a command can wait for at most %d keys" % limits.WAIT_KEYS)
_TOO_MANY_WAITS: Final = limit_error(
    b"the blocked clients of a node can wait for at most %d keys together" % limits.WAITED_KEYS
)


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Block the connection until its command gets something, or times out."""
    request = BLOCKING_COMMANDS[spec.name](args)
    if request is None:
        key_commands.execute(connection, spec, args, since_s)
    elif may_block(connection, spec, args, request):
        _LocalBlocked(connection, spec, args, request).resume()


def may_block(
    connection: Connection, spec: CommandSpec, args: list[bytes], request: BlockingRequest
) -> bool:
    """Return whether a command can begin to wait. Otherwise hold it, or raise CommandError."""
    if len(request.conditions) > limits.WAIT_KEYS:
        raise CommandError(_TOO_MANY_KEYS)
    if len(connection.replies):
        connection.hold_for_replies(spec, args)
        return False
    if connection.service.blocked.keys + len(request.conditions) > limits.WAITED_KEYS:
        raise CommandError(_TOO_MANY_WAITS)
    return True


class Blocked:
    """The command of a blocked connection. Events note what has happened, and `resume` acts."""

    def __init__(
        self, connection: Connection, spec: CommandSpec, args: list[bytes], request: BlockingRequest
    ) -> None:
        self._connection = connection
        self._service, self._turn = connection.service, connection.turn
        self._spec = spec
        self._args = args
        """As the client has sent it."""
        self._request = request
        self._bucket = validation.bucket_of_command(spec, request.args)
        self._account = connection.session.account
        """The user that was authorized to call it."""
        self._pending = connection.open_reply(NEVER)
        self.number: float = next(self._service.blocked.numbers)
        self.keys = len(request.conditions)
        timeout_ms = request.timeout_ms
        self.deadline_s = self._turn.now_s + timeout_ms / 1000 if timeout_ms else NEVER
        self._wait: Any = None
        """None until it is routed with resolved ids, and after its leader has dropped it."""
        self._woken = False
        self._probing = False
        self._attempt: Attempt | ReadAttempt | None = None
        self._stuck_s = NEVER
        """Since when no step has been possible: for lack of a leader, or of room in its batch."""
        self._ended = False
        connection.block(self, spec, request.args)
        self._service.blocked.add(connection.session.id, self)

    # The next step

    def resume(self) -> None:
        """Take the next step, unless one is under way."""
        connection = self._connection
        if self._ended:
            return
        self._turn.answer_budget.left_bytes -= limits.REQUEST_WORK_BYTES * self.keys
        if self._has_hung_up():
            connection.close("the client has hung up while it was blocked")
        elif self._probing or self._attempt is not None:
            pass
        elif self._wait is not None and not self._woken:
            if self._is_due:
                self._probe()
        else:
            self._step()

    def _step(self) -> None:
        """Pin the command, or let it enter the leader's queue, or attempt it as it is woken."""
        raise NotImplementedError

    def _probe(self) -> None:
        """Find out whether a command that waits would get something."""
        raise NotImplementedError

    def _has_hung_up(self) -> bool:
        connection = self._connection
        if connection.gone:
            return True
        if self._spec.kind is Kind.READ:  # it takes nothing, so it goes on until it has to wait
            return connection.session.input_ended and self._wait is not None and not self._woken
        # Before a pop, ask the kernel too: a busy node reads the end of the input late.
        return connection.session.input_ended or (self._woken and connection.has_eof())

    def _resume_later(self) -> None:
        if not self._ended:
            self._service.waiting.resume_later(self)

    @property
    def _is_due(self) -> bool:
        return self._turn.now_s >= self.deadline_s

    def _is_authorized(self) -> bool:
        """Return whether the user may still call the command; otherwise answer it."""
        account = self._connection.session.account
        if account is not self._account or not self._service.authenticator.admits(account):
            try:
                authorize(self._connection, self._spec, self._args)
            except CommandError as refusal:
                self._answer(refusal.reply)
                return False
        return True

    def _has_reply_room(self) -> bool:
        """Return whether there is room for the reply; if not, hold the command."""
        is_stalled = self._service.is_stalled(self._connection.replies)
        if is_stalled:
            self._service.waiting.hold(self)
        return not is_stalled

    # Events of the queue: see `WaitingClient`

    def on_woken(self) -> None:
        self._woken = True
        self._resume_later()

    def on_unblocked(self, error: resp.ReplyError) -> None:
        self.unblock(error)

    def on_dropped(self) -> None:
        self._wait, self._woken = None, False
        if isinstance(self._attempt, PopAttempt):
            self._attempt.prolong(self.deadline_s)
        self._resume_later()

    def on_ids_resolved(self, request: BlockingRequest) -> None:
        self._probing, self._stuck_s, self._request = False, NEVER, request
        self._resume_later()

    def on_probed(self, found: bool) -> None:
        self._probing, self._stuck_s = False, NEVER
        if not found:
            self._answer(resp.NO_ARRAY)
        elif self._wait is not None:
            self._woken = True
        self._resume_later()

    # Events of attempts

    def _on_reply(self, data: bytes | None) -> None:
        self._attempt, self._woken = None, False
        if data is not None or self._ended:
            self._end(data or b"")
        elif self._is_due:
            self._answer(resp.NO_ARRAY)
        else:
            if self._wait is not None:
                self._wait.queue.sleep(self._wait)
            self._resume_later()

    def _on_moved(self) -> None:
        self._attempt = None
        if self._ended:
            self._end(b"")
        else:
            self._service.waiting.hold(self)

    # Events of the connection: see `BlockedCommand`

    def time_out(self) -> bool:
        if self._attempt is not None:
            return False
        self.deadline_s = min(self.deadline_s, self._turn.now_s)
        self._resume_later()
        return True

    def unblock(self, error: resp.ReplyError) -> bool:
        if self._attempt is not None:
            return False
        self._answer(error)
        return True

    def abandon(self) -> None:
        if isinstance(self._attempt, Attempt) and not self._attempt.withdraw():
            self._leave()  # the client may still read the reply
        else:
            self._end(b"")

    def close_on_error(self, error: Exception) -> None:
        """Close the connection because of an error in a step."""
        self._connection.close_on_error(error)

    # The end

    def _answer(self, reply: resp.Reply) -> None:
        self._end(resp.encode([reply], 0, 1, self._pending.protocol))

    def _end(self, data: bytes) -> None:
        self._attempt = None
        self._leave()
        self._pending.fill(data)

    def _leave(self) -> None:
        if self._ended:
            return
        self._ended = True
        if self._wait is not None:
            self._wait.queue.leave(self._wait)
            self._wait = None
        self._service.blocked.remove(self._connection.session.id)
        self._service.waiting.forget(self)
        self._connection.session.active_s = self._turn.now_s  # its idle time begins now
        self._connection.unblock()


class _LocalBlocked(Blocked):
    """A blocked command of a cluster client, which is redirected unless this node leads."""

    _wait: Wait | None

    def _step(self) -> None:
        if (shard := self._route()) is None:
            pass
        elif self._request.resolve_ids is not None:
            self._probe_in(shard.waits)
        elif self._wait is None:
            self._enter(shard)
        elif self._is_authorized() and self._has_reply_room() and self._has_room(shard):
            self._try(shard)

    def _probe(self) -> None:
        assert self._wait is not None, "it sleeps"
        self._probe_in(self._wait.queue)

    def _is_late(self) -> bool:
        """Note that no step is possible; return whether that has been so for too long."""
        self._stuck_s = min(self._stuck_s, self._turn.now_s)
        return self._connection.is_late(self._stuck_s)

    def _route(self) -> ShardReplica | None:
        """Return the leader of the bucket if it is here. Otherwise hold or answer the command."""
        write = self._spec.kind is Kind.WRITE
        decision = self._connection.route(self._bucket, write, needs_leader=True)
        if isinstance(decision, router.Serve):
            return self._service.batches.shard(decision.gid)
        if decision is router.PAUSED:
            self._stuck_s = NEVER
        elif not isinstance(decision, router.Hold) or self._is_late():
            self._answer(decision.reply)
            return None
        self._service.waiting.hold(self)
        return None

    def _enter(self, shard: ShardReplica) -> None:
        self._stuck_s = NEVER
        self._wait = shard.waits.enter(self, self._bucket, self._request)
        if self._is_due or self._connection.session.input_ended:
            self._resume_later()

    def _probe_in(self, queue: WaitQueue) -> None:
        self._probing = True
        self._stuck_s = min(self._stuck_s, self._turn.now_s)
        queue.probe(self, self._bucket, self._request)

    def _has_room(self, shard: ShardReplica) -> bool:
        """Return whether there is room for the command; if not, hold or answer it."""
        refusal = shard.refusal_of(self._request.args)
        if self._spec.kind is Kind.READ or not (refusal or shard.batch.full):
            return True
        if refusal or (self._is_late() and not shard.has_extended_deadlines):
            self._answer(refusal or CLUSTER_DOWN)
        else:
            self._service.waiting.wait_for_batch(self, True)
        return False

    def _try(self, shard: ShardReplica) -> None:
        self._stuck_s, args, pending = NEVER, self._request.args, self._pending
        if self._spec.kind is Kind.WRITE:
            self._attempt = PopAttempt(pending, self._on_reply, self._on_moved)
            self._attempt.submit(shard, args)
        else:
            self._attempt = ReadAttempt(
                self._connection, pending, args, self._bucket, self._on_reply, self._on_moved
            )
            shard.read(self._attempt)

    def on_probe_failed(self) -> None:
        self._probing = False
        if self._is_late():
            self._answer(CLUSTER_DOWN)
        elif not self._ended:
            self._service.waiting.hold(self)
