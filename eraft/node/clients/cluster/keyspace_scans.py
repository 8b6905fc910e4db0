"""Commands on all keys of this node, such as SCAN, DBSIZE and FLUSHALL.

A read first gets the read index of each group that the node leads. Then it goes through their
keys, a slice in each turn.
"""

from __future__ import annotations

from collections.abc import Generator
from contextlib import closing
from functools import partial
from typing import Any

from eraft._impl import resp
from eraft.node.clients.cluster.shard_reads import ReadBase
from eraft.node.clients.connection import Connection
from eraft.node.clients.service import Service
from eraft.node.replica.proposals import CLUSTER_DOWN, OUTCOME_UNKNOWN
from eraft.node.routing.router import FROZEN, PAUSED
from eraft.node.session.large_reply import LargeReply
from eraft.node.session.reply_queue import PendingReply
from eraft.node.turn import Job
from eraft.shardkv import scan
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.ownership import State

READ_ONLY = resp.ReplyError(b"READONLY You can't write against a read only replica.")


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Execute a command over the groups that this node leads, or hold it."""
    service, now_s = connection.service, connection.turn.now_s
    write = "write" in spec.flags
    if service.context.pause.stops(write):
        connection.hold_for_route(spec, args, since_s, PAUSED)
    elif connection.reads:
        connection.hold(spec, args)
    elif _frozen(service) and (write or not connection.is_late(since_s)):
        connection.hold_for_route(spec, args, since_s, FROZEN)
    elif write:
        _flush(service, connection.open_reply(now_s), args)
    else:
        connection.reads += 1
        _KeyspaceRead(connection, connection.open_reply(now_s), args).begin()


def _frozen(service: Service) -> bool:
    """Return whether keys move between groups now: neither group would show or delete them."""
    return any(
        State.FROZEN in shard.state_machine.ownership.states for shard in service.batches.led
    )


def _flush(service: Service, pending: PendingReply, args: list[bytes]) -> None:
    """Execute FLUSHALL: one command in the log of each group that this node leads."""
    led = service.batches.led
    if not led:
        pending.fail(READ_ONLY)
        return
    if refusal := next(filter(None, (shard.refusal_of(args) for shard in led)), None):
        pending.fail(refusal)
        return
    flushes = Flushes(pending, len(led))
    for shard in led:
        shard.add(args, flushes)


class _KeyspaceRead:
    """A read of all keys, from its read indexes to its reply."""

    def __init__(self, client: Connection, pending: PendingReply, args: list[bytes]) -> None:
        self._client = client
        self._pending = pending
        self._args = args
        self._led = client.service.batches.led
        self._waiting = len(self._led)
        self._ended = False
        self._large = LargeReply(client.replies)

    def begin(self) -> None:
        """Ask each group for a read index."""
        for shard in self._led:
            shard.read(_ReadIndex(self._client, self._pending, self))
        if not self._led:
            self._scan()

    def on_read_index(self) -> None:
        """Called when one group's read index is confirmed and applied."""
        self._waiting -= 1
        if not self._waiting and not self._ended:
            self._scan()

    def _scan(self) -> None:
        """Go through the keys, a slice in each turn."""
        service, client = self._client.service, self._client
        state_machines = [shard.state_machine for shard in self._led]
        begin = partial(scan.execute, self._args, state_machines, service.random.getrandbits(64))
        steps = self._large.read(begin, self._pending.protocol)
        service.turn.start(Job(self._guarded(steps), self.answer, lambda: client.gone))

    def _guarded(self, steps: Generator[object, None, Any]) -> Generator[object, None, Any]:
        """Yield the same steps, unless a replica gives up its rows, which may stay torn for good.

        An error in them closes the client's connection.
        """
        scanned = [(shard, shard.rows) for shard in self._led]
        try:
            with closing(steps):
                while not any(shard.has_given_up(rows) for shard, rows in scanned):
                    yield next(steps)
            return CLUSTER_DOWN
        except StopIteration as end:
            return end.value
        except Exception as error:
            self._client.replies.close_on_error(error)

    def answer(self, reply: Any) -> None:
        if not self._ended:
            self._ended = True
            try:
                self._send(reply)
            except Exception as error:
                self._client.replies.close_on_error(error)

    def _send(self, reply: Any) -> None:
        turn, session = self._client.turn, self._client.session
        duration_s = turn.now_s + turn.answer_s - self._pending.deadline_s
        if duration_s >= turn.slow_s:
            turn.timings.slow.add(turn.wall_ms, duration_s, self._args, session.addr, session.name)
        if reply is self._large:
            send = partial(self._client.replies.send_before, self._pending)
            self._large.send(turn, send, self._fill)
        else:
            self._large.close()
            self._fill(resp.encode([reply], 0, 1, self._pending.protocol))

    def _fill(self, data: bytes) -> None:
        self._pending.fill(data)
        self._client.on_read_done()


class _ReadIndex(ReadBase):
    """The read index of one group, for a read of all keys."""

    def __init__(self, client: Connection, pending: PendingReply, whole: _KeyspaceRead) -> None:
        super().__init__(client, pending, after_writes=True)
        self._whole = whole

    def serve(self, _: object) -> bool:
        self._whole.on_read_index()
        return True

    def reroute(self) -> None:
        self._whole.answer(CLUSTER_DOWN)

    expire = reroute


class Flushes:
    """Answers FLUSHALL once all groups have executed it.

    If one of several groups has not, another one may have: the outcome is unknown.
    """

    count = 1

    def __init__(self, pending: PendingReply, groups: int) -> None:
        self.deadline_s = pending.deadline_s
        self.queue = pending.queue
        self._pending = pending
        self._alone = groups == 1
        self._missing = groups

    def resolve(self, replies: list[Any], start: int) -> None:
        if isinstance(replies[start], resp.ReplyError):
            self.fail(replies[start])
            return
        self._missing -= 1
        if not self._missing:
            self._pending.resolve(replies, start)

    def fail(self, error: resp.ReplyError) -> None:
        self._pending.fail(error if self._alone else OUTCOME_UNKNOWN)
