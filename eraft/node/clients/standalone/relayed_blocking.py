"""Blocking commands in standalone mode: they wait at the leader, and are executed in a batch."""

from __future__ import annotations

from typing import Any

from eraft._impl import resp
from eraft.node.clients import blocking_commands
from eraft.node.clients.attempts import Attempt
from eraft.node.clients.blocking_commands import Blocked
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone import relayed_commands
from eraft.node.relay import relay_frames
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.relay.relay_queue import RelayQueue
from eraft.node.relay.remote_waits import RemoteWait
from eraft.shardkv.command_table import tags
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.waits import BLOCKING_COMMANDS


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Block the connection until its command gets something, or times out."""
    request = BLOCKING_COMMANDS[spec.name](tags.add(spec, args, connection.parser.tag))
    if request is None:
        relayed_commands.execute(connection, spec, args, since_s)
    elif blocking_commands.may_block(connection, spec, args, request):
        _RelayedBlocked(connection, spec, args, request).resume()


class _RelayedBlocked(Blocked):
    """A blocked command that stays so while leaders change."""

    _wait: RemoteWait | None
    _has_tried = False
    """A read takes nothing from others, so it waits only after its first attempt."""

    def _queue(self, kind: int) -> RelayQueue:
        return self._service.relays.queue(self._connection.session.database, kind)

    def _step(self) -> None:
        if self._service.context.pause.stops(self._spec.kind is Kind.WRITE):
            self._service.waiting.hold(self)
        elif self._request.resolve_ids is not None:
            self._probe()
        elif self._wait is None and (self._has_tried or self._spec.kind is Kind.WRITE):
            self._enter()
        elif self._is_authorized() and self._has_reply_room():
            self._try(self._queue(WRITES if self._spec.kind is Kind.WRITE else READS))

    def _enter(self) -> None:
        relays = self._service.relays
        wait_id = b"%x:%x" % (relays.nonce, int(self.number))
        route = relays.routes[self._connection.session.database]
        self._wait = relays.waits.enter(self, wait_id, route, self._request.args)
        if self._is_due or self._connection.session.input_ended:
            self._resume_later()

    def _has_room(self, queue: RelayQueue) -> bool:
        if queue.batch.full:
            self._service.waiting.wait_for_batch(self, True)
        return not queue.batch.full

    def _probe(self) -> None:
        queue = self._queue(READS)
        if self._has_room(queue):
            self._probing = True
            command = [relay_frames.PROBE, relay_frames.encode_command(self._request.args)]
            queue.add(command, _Probe(self, self._connection))

    def _try(self, queue: RelayQueue) -> None:
        if self._has_room(queue):
            self._has_tried = True
            attempt = self._attempt = _RelayedAttempt(self._pending, self._on_reply, self._on_moved)
            attempt.relay, attempt.deadline_s = queue, self._turn.now_s + self._turn.answer_s
            queue.add(self._request.args, attempt)


class _RelayedAttempt(Attempt):
    """One execution of a blocking command, in a batch."""

    relay: RelayQueue
    needs_outcome = True
    """The queue never answers "outcome unknown": with that, a pop would lose its element."""

    def withdraw(self) -> bool:
        self.relay.withdraw(self)
        return False


class _Probe:
    """The waiter for `_LOOK`."""

    count = 1

    def __init__(self, blocked: Blocked, connection: Connection) -> None:
        self.deadline_s = connection.turn.now_s + connection.turn.answer_s
        self.queue = connection.replies
        self._blocked = blocked

    def resolve(self, replies: list[Any], start: int) -> None:
        reply = replies[start]
        if type(reply) is resp.ReplyError:
            self.fail(reply)
        elif type(reply) is list and (resolved := BLOCKING_COMMANDS[reply[0]](reply)) is not None:
            self._blocked.on_ids_resolved(resolved)
        else:
            self._blocked.on_probed(bool(reply))

    def fail(self, error: resp.ReplyError) -> None:
        self._blocked.on_unblocked(error)
