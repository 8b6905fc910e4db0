"""The handler of EVAL, FCALL and their variants in cluster mode.

A script runs on the leader of the group that owns its keys. `submit` puts it into that group's
`ScriptQueue` as a `ClientScript`, and the connection waits until the script has run. Transactions
and other requests that need a write set use `submit` too.

`command_handlers.py` and `shortcuts.py` call `execute`.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from eraft import limits
from eraft._impl import apply, hashing, reply_codec, resp
from eraft.node.clients import script_tickets
from eraft.node.clients.cluster import keyless_scripts
from eraft.node.clients.cluster.deposed_requests import Deposed
from eraft.node.clients.connection import Connection, PendingScript
from eraft.node.clients.shard_reads import SettledRead
from eraft.node.execution import reading
from eraft.node.execution.invocation import SCRIPTS, Invocation
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.replica.disk_space import Role
from eraft.node.replica.proposals import CLUSTER_DOWN, Waiter
from eraft.node.routing import router
from eraft.node.session.reply_queue import PendingReply
from eraft.node.shards.script_calls import ScriptCalls
from eraft.node.shards.script_queue import Outcome, QueuedRequest
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import fence
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.tickets import takes
from eraft.shardkv.transactions import EXEC
from eraft.shardkv.write_set import WriteSet

_TAKE: Final = takes.TAKE
_LARGE_BYTES: Final = limits.LARGE_REPLY_BYTES


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Have a script run by the leader of the group that its keys belong to."""
    request = WriteSetRequest(connection.caller, args)
    request.invocation = Invocation(connection.caller, spec, args)
    keys = request.invocation.keys
    # A single short key would pass the check anyway.
    if len(keys) > 1 or (keys and len(keys[0]) > limits.KEY_SIZE_BYTES):
        validation.check_key_list(keys)
    # A script that may pop a job gets the serial number of a ticket. The ticket also names this
    # start of the node, whose number is 0 until it is durable.
    if serial := script_tickets.reserve(connection, keys):
        if not (start := connection.service.tickets.start_number()):
            connection.hold_for_route(spec, args, since_s, router.HOLD)
            return
        request.ticket = connection.service.router.node_id, start, serial
    if keys:
        submit(connection, request, spec, args, hashing.bucket_of(keys[0]), since_s)
    else:
        then = partial(submit, connection, request, spec, args)
        keyless_scripts.execute(connection, request, spec, args, since_s, then)


def submit(
    connection: Connection,
    request: WriteSetRequest,
    spec: CommandSpec,
    args: list[bytes],
    bucket: int,
    since_s: float,
) -> None:
    """Queue a script at the group that owns the bucket, or hold or refuse it."""
    if connection.reads:
        connection.hold(spec, args)
        return
    # A script runs before all other commands of its entry, and an unanswered write may yet be
    # routed to another group. So the script waits for the replies to all earlier commands. Earlier
    # scripts are the exception, because they have already run.
    unanswered = connection.replies.last_unanswered
    if unanswered is not None and type(unanswered) is not PendingScript:
        connection.hold_for_replies(spec, args)
        return
    # A script's reply may be large, so the connection needs room for it.
    if connection.hold_for_room(spec, args):
        return
    turn = connection.turn
    batches = connection.service.batches
    # A script that was held without a deadline comes back with NEVER. Its deadlines begin now.
    since_s = min(since_s, turn.now_s)
    # The table of the parser's fast path saves the routing. It has None unless this node leads the
    # bucket's group, and nothing there refuses writes.
    shard = batches.shards[batches.admit[bucket]]
    is_late = since_s < turn.now_s and connection.is_late(since_s)
    # The parser's fast path is off during CLIENT PAUSE, for example.
    if shard is None or is_late or not connection.parser.fast:
        shard = _route(connection, bucket, spec, args, since_s)
        if shard is None:
            return
    connection.hold_for_group(spec, args, since_s)
    script = ClientScript(connection, bucket, since_s + turn.hold_s)
    script.request = request
    script.shard = shard
    queue = shard.scripts
    queue.add(script)


def _route(
    connection: Connection, bucket: int, spec: CommandSpec, args: list[bytes], since_s: float
) -> ShardReplica | None:
    """Return the replica that may run a script now. Without one, hold or refuse the script."""
    decision = connection.route(bucket, "readonly" not in spec.flags, needs_leader=True)
    if isinstance(decision, router.Hold):
        connection.hold_for_route(spec, args, since_s, decision)
    elif isinstance(decision, router.Serve):
        shard = connection.service.batches.shard(decision.gid)
        is_late = connection.is_late(since_s) and not shard.is_busy
        refusal = shard.refusal_of_all or (CLUSTER_DOWN if is_late else None)
        # A restore fences its database. Only a client that has sent ERAFT.STORED can get here for a
        # database of standalone mode.
        if connection.session.stored and shard.is_fenced(bucket):
            refusal = fence.LOADING
        if refusal is None:
            return shard
        if shard.refusal_of_all is not None:
            shard.host.disk_space.refused[Role.OTHER] += 1
        connection.reply(refusal)
    else:
        connection.reply(decision.reply)
    return None


class ClientScript(QueuedRequest):
    """The request of a connection, in the queue of its group."""

    client: Connection
    request: WriteSetRequest
    shard: ShardReplica
    owner: takes.Owner | None
    """The owner of the script's ticket, if its last run has popped an element."""

    @property
    def script(self) -> bytes:
        args = self.request.args
        return args[1] if args[0].upper() in SCRIPTS else b""

    def row_keys(self) -> list[bytes]:
        name, *rest = self.request.args
        return reading.row_keys(self.shard, [[name.upper(), *rest]])

    def execute(self, calls: ScriptCalls, data: WriteSet) -> Outcome:
        """Run the request on the write set `data`; return its reply and its command for the log."""
        outcome = self.request.execute(self.shard, self, calls, data)
        command = outcome.command
        # `_TAKE` is the logged form of a pop that takes a ticket.
        if command and command[0] == _TAKE:
            self.owner = takes.Owner.decode(command[1])
            return outcome
        self.owner = None
        # If a script has made only one write, the log gets that write without an `_EXEC` around it.
        # That is not safe for a write with a large reply, which could use up the entry's room for
        # replies. Replicas would then refuse the write of a later script, whose reply is already
        # made.
        request = self.request
        is_lone = calls.writes.count == 1 and request.once is None and request.args[0] != EXEC
        if command and is_lone and reply_codec.weight(calls.write_reply) <= _LARGE_BYTES:
            outcome.command = apply.read_command(command[-1], 0)[0]
        return outcome

    def encode(self, reply: Any, command: list[bytes] | None) -> bytes:
        return resp.encode_one(reply, self.client.session.protocol)

    def logged(self, reply: bytes) -> Waiter:
        """Return the waiter that answers the client once the script's writes are applied."""
        pending = self.client.open_held()
        self.client.reserve(len(reply))
        if self.owner is not None:
            redirect = partial(self._redirect, pending)
            return script_tickets.LoggedPop(self.client, pending, reply, self.owner, redirect)
        # A request with a token has its reply in the log, so applying the entry yields that reply.
        return pending if self.request.once else script_tickets.ScriptReply(pending, reply)

    def settled(self, reply: bytes) -> SettledRead:
        """Return the read that answers a script without writes, once the lead is confirmed."""
        pending = self.client.open_held()
        return SettledRead(self.client, pending, reply, partial(self._redirect, pending))

    def _redirect(self, pending: PendingReply) -> None:
        self.client.service.waiting.on_rejected(Deposed(pending, [self.bucket], self.client.turn))
