"""The client connection: its user, its held command, its pending replies and its end.

A client may pipeline many commands. They take effect in the order in which they were sent;
`client_states.py` has the rules. `input_parsing.py` takes them from the input, and
`command_handlers.py` executes them. The shell (`net/clients/`) owns the socket.

A command that cannot go on yet is held: the connection keeps it, and parses nothing behind it. Each
`hold_for_` method names what the command waits for. `WaitingClients` later calls `resume`, which
tries the command again.

`Connection.awaits` names the event that has to come before more is parsed. Tables such as PAUSED
and DONE map that state to the next one. The compiled base class has further fields: `reads` counts
the unanswered reads, and `output_full` is set while the client does not read its replies.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Self, TypeAlias

from eraft import limits
from eraft._impl import connection_input, resp
from eraft._shared.pending_replies import Editor
from eraft.node.auth.authenticator import Account
from eraft.node.clients import parser_setup
from eraft.node.clients.client_states import (
    BLOCKED,
    DONE,
    METASERVER,
    PAUSED,
    READ_POSTPONED,
    READS,
    RESUMED,
    WRITE_QUEUED,
    State,
)
from eraft.node.clients.service import Service
from eraft.node.clients.shard_reads import FastPathReads
from eraft.node.execution.caller import Caller
from eraft.node.execution.reading import KeyRead
from eraft.node.replica.proposals import CLUSTER_DOWN, NEVER, NOT_APPLIED, OUTCOME_UNKNOWN
from eraft.node.routing import router
from eraft.node.session.query_buffer import QueryBuffer
from eraft.node.session.reply_queue import ClientMemory, PendingReply, ReplyQueue, do_nothing
from eraft.node.session.session import BlockedCommand, ReplyMode, Session
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import refusal
from eraft.shardkv.watching import Watched

logger = logging.getLogger("eraft.node")

# A waiting connection with at most this much unparsed input is resumed before the others.
LIGHT_INPUT_BYTES = 4 * limits.KIB
ARGUMENT_BYTES = 48
"""The memory of an argument besides its bytes."""
_WATCHED_KEY_BYTES = 112
"""The memory of a watched key and its version, besides the bytes of its name."""
_ON = ReplyMode.ON
_SKIP = ReplyMode.SKIP
_RELAYED = resp.RELAYED_WRITES
_READ_ERRORS = {
    OUTCOME_UNKNOWN: CLUSTER_DOWN,
    NOT_APPLIED: resp.ReplyError(b"TRYAGAIN The read was not executed, the leader has changed"),
}
"""The error for a riding read, by the error of its entry. A read can always be sent again."""

Held: TypeAlias = "tuple[CommandSpec | None, list[bytes], float, Account | None]"
"""A held command: (spec, args, since_s, account). The spec is None before the lookup. `since_s` is
when the command was first due, and the account is the user that was authorized to call it."""


def always_false() -> bool:
    """Stand in for `hung_up` or `has_eof` while the connection has no socket to ask."""
    return False


class PendingScript(PendingReply):
    """The pending reply of a script that has run. All earlier writes of its client have run too."""

    __slots__ = ()


class Connection(connection_input.ConnectionInput):
    """A client connection without its socket. `command_handlers.connect` makes one.

    `retry` executes a held command, and `reroute` takes reads that a replica could not serve.
    `on_output` is called when replies are ready, and `on_close` when the socket has to be closed.
    """

    replies: ReplyQueue
    session: Session
    memory: ClientMemory
    awaits: State
    query_buffer: QueryBuffer | None
    postponed: dict[PendingReply | None, list[tuple[ShardBase, KeyRead]]]

    def __init__(
        self,
        service: Service,
        session: Session,
        callbacks: connection_input.Callbacks[Connection],
        retry: Callable[[Connection, Held], None],
        reroute: Callable[[Connection, PendingReply, list[list[bytes]]], None],
        on_output: Callable[[], None],
        on_close: Callable[[str, bool], None],
    ) -> None:
        turn = service.turn
        batches = service.batches
        memory = service.memory
        parser = parser_setup.new_parser(service)
        replies = ReplyQueue(on_output, self._abort, memory, partial(service.on_error, session))
        replies.session = session
        replies.counts = turn.counts
        replies.on_watch_failed = self.on_watch_failed
        replies.read_errors = _READ_ERRORS
        parser.replies = replies
        super().__init__(
            parser, replies, batches, session, turn, memory, turn.counts, FastPathReads, callbacks
        )
        self.service = service
        self.turn = turn
        self.router = service.router
        self.relays = service.relays
        self.scripts = service.context.scripts
        self.caller = Caller(service.context, service.monitors, session)
        self.held: Held | None = None
        """The command that waits. Nothing behind it is parsed."""
        self.hung_up: Callable[[], bool] = always_false
        """Whether the shell has seen that the client is gone; it may not have told the node yet."""
        self.has_eof: Callable[[], bool] = always_false
        """Whether the client has closed its side, though the shell may not have read so far."""
        self.watch_pending = False
        """Whether a WATCH may be among the unanswered reads."""
        self.has_subscribed = False
        """Whether the client has ever subscribed. If so, `output_full` alone does not stop the
        parser: see `awaits_reader`."""
        self.allowed: frozenset[bytes] = frozenset()
        """The commands that the connection's user may call with any keys."""
        self.provisional = False
        """Whether an old copy of the users has authenticated the connection; its commands wait."""
        self.editor: Editor | None = None
        """The `Editor` that will rework the reply to the present command, as for some EXECs."""
        self.repeated: BlockedCommand | None = None
        """The last blocking command, which a worker repeats for each job."""
        self.unblocked_s = -NEVER
        """When the last blocking command ended."""
        self._retry = retry
        self._reroute = reroute
        self._on_close = on_close
        parser_setup.follow_redirects(parser, session, service)
        self._log_in_as_default()

    @property
    def gone(self) -> bool:
        """Whether the client can no longer be answered."""
        return self.replies.closed or self.hung_up()

    @property
    def stopped(self) -> bool:
        """Whether input has to wait: the shell pauses reading while this is true."""
        return (
            self.awaits is not None
            or self.closed
            or len(self.replies) > limits.CLIENT_PENDING_REPLIES
        )

    @property
    def idle(self) -> bool:
        """Whether no command waits or is unanswered, and the output is not full.

        Only such a connection is closed by the setting `timeout`.
        """
        return self.awaits is None and not self.output_full and not len(self.replies)

    @property
    def awaits_reader(self) -> bool:
        """Whether the connection does nothing until the client has read some of its replies.

        Messages can fill the output of a subscriber at any time. If its next SUBSCRIBE waited for
        that reason, the client would miss the result of a job that it sends on another connection.
        So a subscriber waits only if it has more unread output than messages alone could cause.
        """
        return self.output_full and (
            not self.has_subscribed or self.replies.unread_bytes > self.memory.subscriber_bytes
        )

    @property
    def answered(self) -> bool:
        """Whether the client can expect no further reply to the commands that it has sent.

        That is `idle` for an open connection. A closed one executes no further command, so only its
        pending replies count.
        """
        return not len(self.replies) if self.closed else self.idle

    @property
    def input_bytes(self) -> int:
        """The size of the input that is not parsed yet."""
        query_buffer = self.query_buffer
        return self.parser.buffered_bytes + (0 if query_buffer is None else query_buffer.size_bytes)

    @property
    def has_little_input(self) -> bool:
        """Whether the connection is resumed before those with long pipelines."""
        return self.input_bytes <= LIGHT_INPUT_BYTES

    @property
    def _watched_bytes(self) -> int:
        watched = self.session.watched
        if watched is None:
            return 0
        return watched.size_bytes + _WATCHED_KEY_BYTES * len(watched.versions)

    def count_memory(self, unsent_bytes: int) -> None:
        """Update the count of this connection's memory. The shell still has `unsent_bytes`."""
        held_args = self.held[1] if self.held else ()
        held_bytes = sum(map(len, held_args)) + ARGUMENT_BYTES * len(held_args)
        held_bytes += self.input_bytes + self.unanswered_bytes
        if self.session.transaction is not None:
            held_bytes += self.session.transaction.size_bytes
        held_bytes += self._watched_bytes
        self.replies.unsent_bytes = unsent_bytes
        self.replies.count_memory(held_bytes + unsent_bytes)

    def count_kept(self, size_bytes: int) -> None:
        """Called when a transaction, or the set of watched keys, has grown to `size_bytes`.

        The shell begins to count a connection's memory when it sees large input or output. Many
        small commands show neither, so this call begins the count. The shell then keeps it up to
        date.
        """
        if size_bytes > limits.UNCOUNTED_BYTES and not self.replies.counted:
            self.count_memory(self.replies.unsent_bytes)

    # The session, which the parser's fast path has to follow

    def sync_session(self) -> None:
        """Copy the database, the transaction and the watched keys to the parser, after a change.

        This also updates the session's mode, and turns the fast path on or off. So it is called too
        when the cluster opens, and when MONITOR or CLIENT PAUSE begins or ends.
        """
        parser_setup.follow_session(self.parser, self.session, self.service)

    def sync_subscriber(self) -> None:
        """Turn the fast path on or off, after a change of the subscriptions or barriers."""
        parser_setup.follow_fast_path(self.parser, self.session, self.service)

    def sync_account(self) -> None:
        """Let the parser admit the commands that the connection's user may call."""
        account = self.session.account
        self.allowed = parser_setup.follow_user(
            self.parser, account, self.service, self.provisional
        )
        self.remember(None, None)
        self.sync_session()

    def wait_for_batch(self) -> None:
        """Have the connection resumed when a full write batch has room again."""
        # A client that has no other command under way gets the next free space first.
        is_starved = self.replies.last_unanswered is None
        self.service.waiting.wait_for_batch(self, self.has_little_input, is_starved)

    def remember(self, repeated: BlockedCommand | None, args: list[bytes] | None) -> None:
        """Let the same arguments begin a blocking command again. A change of the user ends that."""
        self.repeated = repeated
        self.parser.remember(args)

    def _log_in_as_default(self) -> None:
        """Let the connection act for the default user, if that needs no password."""
        authenticator = self.service.authenticator
        session = self.session
        session.account = authenticator.enter(session.addr, session.laddr)
        # The node is `behind` while its copy of the users may be outdated.
        self.provisional = authenticator.behind and session.account is not None
        self.sync_account()

    def on_users_changed(self) -> None:
        """Called when users have changed: their new permissions apply from now on."""
        account = self.session.account
        if self.closed:
            return
        if account is None or self.provisional:
            self._log_in_as_default()
        elif (now := self.service.authenticator.accounts.get(account.name)) is None:
            # A client that has removed its own user gets the reply before the end.
            is_asking = self.awaits is METASERVER or self.session.finishes_exec
            self.close("its user was removed", at_once=not is_asking)
        else:
            self.session.account = now
            self.sync_account()

    def on_watched(self, watched: Watched) -> None:
        """Called when keys are watched for the next transaction."""
        self.watch_pending = False
        self.session.watch(watched)
        self.count_kept(self._watched_bytes)
        self.sync_session()

    def on_watch_failed(self) -> None:
        """Called before a WATCH is answered with an error that Redis would not give."""
        self.watch_pending = False
        # The client has sent on without waiting for this reply, and may count on the WATCH. So its
        # next EXEC has to fail.
        if self.held is not None or self.input_bytes or len(self.replies) > 1:
            self.session.watch_failed = True
            self.sync_session()

    def end_transaction(self) -> None:
        """Leave MULTI, and watch no keys any longer."""
        self.session.transaction = None
        self.session.unwatch()
        self.sync_session()

    def route(self, bucket: int, write: bool, needs_leader: bool = False) -> router.Decision:
        """Return where this client's commands on a bucket are served, or that they are paused."""
        session = self.session
        service = self.service
        readonly = session.readonly and not needs_leader
        now_s = self.turn.now_s
        decision = service.router.route(
            bucket, now_s, write=write, readonly=readonly, encrypted=session.encrypted
        )
        is_paused = type(decision) is router.Serve and service.context.pause.stops(write)
        return router.PAUSED if is_paused else decision

    # Pausing and resuming

    def pause(self) -> None:
        """Parse nothing more until the connection is resumed."""
        self.awaits = PAUSED[self.awaits]

    def count_unanswered(self, size_bytes: int) -> None:
        """Count input that waits behind unanswered reads; above the limit, pause parsing."""
        self.unanswered_bytes += size_bytes
        if self.unanswered_bytes > limits.UNANSWERED_BYTES:
            self.pause()

    def wait_for_turn(self) -> None:
        """Pause until the next turn, behind other connections."""
        self.pause()
        self.resume_next_turn()

    def resume_next_turn(self) -> None:
        """Have the connection resumed in the next turn."""
        self.service.waiting.for_next_turn(self, self.has_little_input)

    def resume_later(self) -> None:
        """Have the connection resumed before this turn ends."""
        self.service.waiting.resume_later(self)

    def resume(self: Self) -> None:
        """Continue where the connection stopped: the awaited event has happened."""
        if self.awaits_reader:
            return
        # The connection's relayed commands may have waited for room for their replies.
        if self.replies.writing >= _RELAYED:
            self.relays.wake(self.session.database)
        # Retry only the postponed reads whose reply is next. Any others would be postponed again.
        for shard, read in self.postponed.pop(self.replies.head, ()):
            read.deadline_s = self.turn.now_s + self.turn.answer_s
            shard.read(read)
        # The other reads may be behind a write, whose reply does not resume the connection.
        if self.postponed:
            self.service.waiting.hold(self)
        if self.closed or (self.awaits is READS and self.reads):
            return
        self.awaits = RESUMED[self.awaits]
        if self.awaits is not None:
            return
        if self.held is not None:
            held, self.held = self.held, None
            self._retry(self, held)
        if self.input_bytes:
            self._callbacks.parse_input(self)
        if self.blocked or not self.stopped:
            self.replies.resume_reading()

    # The held command

    def hold(self, spec: CommandSpec | None, args: list[bytes], since_s: float = NEVER) -> None:
        """Hold a command until the connection is resumed.

        That happens by itself when the last read is answered. Otherwise the caller arranges it.
        Without `since_s`, this wait does not count towards the command's deadlines.
        """
        self.held = (spec, args, since_s, self.session.account)
        self.pause()

    def is_late(self, since_s: float) -> bool:
        """Return whether a command that was first due at `since_s` has been held for too long."""
        return self.turn.now_s - self.session.postponed(since_s) >= self.turn.hold_s

    def hold_for_route(
        self, spec: CommandSpec | None, args: list[bytes], since_s: float, decision: router.Hold
    ) -> None:
        """Hold a command until routing may have changed, or refuse it if it is late."""
        if decision is router.PAUSED:
            self.hold(spec, args)  # its time to wait for a leader begins after CLIENT PAUSE
        elif self.is_late(since_s):
            self.reply(decision.reply)
            return
        else:
            self.hold(spec, args, min(since_s, self.turn.now_s))
        self.service.waiting.hold(self)

    def hold_for_replies(self, spec: CommandSpec | None, args: list[bytes]) -> None:
        """Hold a command until all earlier ones are answered, and their replies can have left."""
        self.hold(spec, args)
        if len(self.replies):
            self.replies.on_answered = self.resume_next_turn
        else:
            self.resume_next_turn()

    def hold_for_room(self, spec: CommandSpec, args: list[bytes]) -> bool:
        """Hold a write whose reply can be large, unless there is room; return whether it is held.

        A read can wait until there is room for its reply. A write cannot wait once it is in the
        log, so the room is reserved before.
        """
        parser = self.parser
        replies = self.replies
        # All commands are answered, and little output waits. So the earlier reservations are over.
        if not len(replies) and replies.size_bytes <= limits.REPLY_PIECE_BYTES:
            parser.reserved_bytes = 0
        if parser.reserved_bytes >= limits.RESERVED_REPLY_BYTES:
            self.hold_for_replies(spec, args)
        elif self.memory.scarce and not self.memory.admits(replies, reply=True):
            self.hold(spec, args)
            self.service.waiting.hold(self)
        return self.held is not None

    def hold_for_group(self, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
        """Hold an expensive write or a script while it is in a queue of its group."""
        self.held = (spec, args, since_s, self.session.account)
        self.awaits = WRITE_QUEUED[self.awaits]

    def open_held(self) -> PendingReply:
        """Return a pending reply for the held script."""
        assert self.held is not None, "its input waits until then"
        if self.session.transaction is not None:  # the held command is its EXEC
            self.end_transaction()
        # The deadline counts from the `since_s` of the held command.
        return self.open_reply(self.held[2], PendingScript)

    def route_held(self) -> None:
        """Route the held command again: its group cannot execute it."""
        self.awaits = DONE[self.awaits]
        self.service.waiting.resume_later(self)

    def on_write_taken(self) -> None:
        """Called when the held write is in an entry, or refused."""
        self.held = None
        self.awaits = DONE[self.awaits]
        self.service.waiting.resume_later(self)

    def on_script_run(self) -> None:
        """Called when the held script has run.

        The connection resumes at once, so that the scripts of a pipeline share an entry.
        """
        if self._end_hold():
            return
        try:
            self.resume()
        except Exception as error:
            self.close_on_error(error)

    def block(self, command: BlockedCommand, spec: CommandSpec, args: list[bytes]) -> None:
        """Hold a blocking command. Input is still read and buffered, so that a hang-up is seen."""
        self.held = (spec, args, NEVER, self.session.account)
        self.awaits = BLOCKED[self.awaits]
        self.session.blocked = command
        self.blocked = True

    def unblock(self) -> None:
        """Called when the blocking command has ended."""
        self.session.blocked = None
        self.blocked = False
        self.session.active_s = self.unblocked_s = self.turn.now_s  # its idle time begins now
        if not self._end_hold():
            self.service.waiting.resume_later(self)

    def _end_hold(self) -> bool:
        """End the wait of the held command; return False if buffered input needs a `resume`."""
        self.held = None
        self.awaits = DONE[self.awaits]
        if self.query_buffer is not None or (not self.closed and self.parser.buffered_bytes):
            return False
        self.awaits = RESUMED[self.awaits]
        return True

    # Replies

    def open_reply(self, since_s: float, kind: type[PendingReply] = PendingReply) -> PendingReply:
        """Return a pending reply for the current command, which was first due at `since_s`."""
        session = self.session
        muted = session.reply_mode is not _ON
        if muted and session.reply_mode is _SKIP:
            session.reply_mode = _ON
            self.sync_session()
        deadline_s = since_s + self.turn.answer_s
        name = session.last_command
        pending = self.replies.open(1, session.protocol, deadline_s, muted, name, kind)
        if self.editor is not None:
            pending.editor, self.editor = self.editor, None
        # Track the keys of the command only now that its reply has a place in the output. Otherwise
        # an invalidation could reach the client before the value.
        if (tracker := session.tracker) is not None:
            keys = tracker.reading
            tracker.reading = []
            tracker.has_read = bool(keys)
            if keys:
                self.service.tracking.remember(session.id, keys)
        return pending

    def reply(self, value: Any) -> None:
        """Answer the current command with a reply value."""
        self.open_reply(self.turn.now_s).resolve([value], 0)

    def reserve(self, size_bytes: int) -> None:
        """Reserve room for the reply to an admitted write."""
        self.parser.reserved_bytes += size_bytes

    # Reads that have to wait once more

    def wait_for_reads(self) -> None:
        """Parse nothing more until all reads are answered, so that none is overtaken."""
        self.awaits = READ_POSTPONED[self.awaits]

    def read_later(self, shard: ShardBase, read: KeyRead, pending: PendingReply) -> None:
        """Postpone a read, which asks for a new read index when the connection is resumed.

        That index can be later than the indexes of the reads behind it. So those reads wait too.
        """
        self.wait_for_reads()
        self.postponed.setdefault(pending, []).append((shard, read))
        self.service.waiting.hold(self)

    def reroute(self, pending: PendingReply, commands: list[list[bytes]]) -> None:
        """Route reads again that a replica was to serve, but could not."""
        self._reroute(self, pending, commands)

    # The end

    def on_input_ended(self) -> None:
        """Called when the client sends no more."""
        self.session.input_ended = True
        if self.session.blocked is not None:
            self.session.blocked.resume()

    def close(self, why: str, at_once: bool = False) -> None:
        """Close the connection, by default once all replies are sent."""
        if at_once or not self.closed:
            self._discard(replies=at_once)
            self._on_close(why, at_once)

    def _discard(self, *, replies: bool) -> None:
        """Take no more commands, and drop those that wait. With `replies`, drop all replies too."""
        self.closed = True
        self.held = self.query_buffer = self.repeated = None
        if replies:
            self.postponed.clear()
            self.replies.close()
        if self.session.blocked is not None:
            self.session.blocked.abandon()

    def _abort(self, why: str) -> None:
        self.close(why, at_once=True)

    def close_on_error(self, error: Exception) -> None:
        """Close this connection, and no other, because of an error in `receive` or `resume`."""
        # The error may have left commands in a batch without a waiter. Replies go to the waiters by
        # position, so other clients would get the replies to these commands.
        for shard in self.service.batches.shards:
            if shard is not None:
                shard.await_abandoned()
        for queue in self.relays.queues.values():
            queue.await_abandoned(self.replies)
        self.replies.close_on_error(error)

    def evict(self, why: str, at_once: bool = False) -> None:
        """Close the connection because of its memory, by default with an error as last reply."""
        memory = self.memory
        addr = self.session.addr
        held_mib = memory.held_by(self.replies) / limits.MIB
        logger.warning("disconnected client %s, which used %.1f MiB: %s", addr, held_mib, why)
        memory.on_evicted()
        if not at_once:
            self.reply(refusal(why.encode()))
        self.close(why, at_once)

    def on_lost(self) -> None:
        """Called when the socket is gone. Admitted commands take effect all the same."""
        self._discard(replies=True)
        self._on_close = do_nothing
        self.hung_up = self.has_eof = always_false
        self.parser = None  # type: ignore[assignment]  # frees its buffer
