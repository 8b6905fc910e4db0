"""The handler of commands on all keys in cluster mode, such as SCAN, DBSIZE and FLUSHALL.

A cluster client sends such a command to each master, so a node covers only the groups that it
leads. `routing/masters.py` makes sure that the client asks all nodes that lead.

A read first gets the read index of each of these groups. Then it goes through their keys, one slice
in each turn. If a group gets another leader meanwhile, the node goes on reading it as a follower.
If a bucket that it has still to read moves away, the read fails: the client may be done with the
node that gets the bucket. A flush is logged once in each group.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import closing
from functools import partial
from typing import Any

from eraft._impl import resp
from eraft.node.clients import flushes
from eraft.node.clients.connection import Connection
from eraft.node.clients.service import Service
from eraft.node.clients.shard_reads import ReadBase
from eraft.node.execution.reading import Deferred
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing import masters
from eraft.node.routing.open_scans import Coverage, bucket_bits
from eraft.node.routing.router import FROZEN, HOLD, PAUSED
from eraft.node.session.large_reply import LargeReply
from eraft.node.session.reply_queue import PendingReply
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.turn import Job
from eraft.shardkv import fence, scan
from eraft.shardkv.command_table.arguments import scan_cursor
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import limit_error
from eraft.shardkv.ownership import State
from eraft.shardkv.reply_encoder import ReplyEncoder
from eraft.shardkv.shard_state_machine import ClockBehind, ShardStateMachine

READ_ONLY = resp.ReplyError(b"READONLY You can't write against a read only replica.")
NO_MASTER = resp.ReplyError(b"CLUSTERDOWN This node is not a master, read the slots again")
SCAN_LOST = limit_error(b"keys of this scan have left the node, scan again from cursor 0")


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Execute a command over the groups that this node leads, or hold it."""
    service = connection.service
    now_s = connection.turn.now_s
    write = "write" in spec.flags
    cursor = _cursor_of(args)
    coverage = _coverage(service, cursor)
    # The client sends this command to each master on its list, and misses a group if that list is
    # outdated. So the command waits out elections, and the client is told of any change of masters.
    asks_all_masters = not cursor and (write or spec.name in scan.OF_BUCKET)
    if service.context.pause.stops(write):
        connection.hold_for_route(spec, args, since_s, PAUSED)
    elif connection.reads:
        connection.hold(spec, args)
    elif not coverage.gids <= service.router.groups.keys():
        connection.reply(SCAN_LOST)
    elif asks_all_masters and not service.masters.are_settled(now_s):
        connection.hold_for_route(spec, args, since_s, HOLD)
    elif asks_all_masters and service.masters.take_change(connection.session):
        connection.reply(masters.CHANGED)
    elif _frozen(_shards_of(service, coverage.gids)):
        connection.hold_for_route(spec, args, since_s, FROZEN)
    elif write:
        _flush(
            service, connection.open_reply(now_s), flushes.logged(connection, args[0], spec.name)
        )
    # A client that asks this node takes it for a master, so its list of masters is outdated.
    elif spec.name in scan.OF_BUCKET and not coverage.buckets:
        connection.reply(NO_MASTER)
    else:
        connection.reads += 1
        _KeyspaceRead(connection, connection.open_reply(now_s), args, coverage).begin()


def _cursor_of(args: list[bytes]) -> int:
    """Return the cursor of a SCAN, and 0 for any other command."""
    return scan_cursor(args[1]) if args[0] == b"SCAN" else 0


def _coverage(service: Service, cursor: int) -> Coverage:
    """Return the groups that this node leads, and those that the scan has covered so far.

    A scan that the node has forgotten may have covered any of its replicas.
    """
    earlier = service.scans.coverage(cursor)
    if earlier is None:
        return _served_by(service.router.groups.values())
    return earlier.union(_served_by(service.batches.led))


def _served_by(shards: Iterable[ShardReplica]) -> Coverage:
    coverage = Coverage()
    for shard in shards:
        buckets = bucket_bits(shard.state_machine.ownership.served_runs)
        coverage = coverage.union(Coverage(frozenset((shard.gid,)), buckets))
    return coverage


def _shards_of(service: Service, gids: frozenset[int]) -> list[ShardReplica]:
    return [service.router.groups[gid] for gid in sorted(gids)]


def _frozen(shards: list[ShardReplica]) -> bool:
    """Return whether keys are moving between groups. Neither group would show or delete them."""
    return any(State.FROZEN in shard.state_machine.ownership.states for shard in shards)


def _flush(service: Service, pending: PendingReply, args: list[bytes]) -> None:
    """Execute FLUSHALL: one command in the log of each group that this node leads."""
    led = service.batches.led
    if not led:
        pending.fail(READ_ONLY)
        return
    if refusal := next(filter(None, (shard.refusal_of(args) for shard in led)), None):
        pending.fail(refusal)
        return
    waiter = flushes.Flushes(pending, len(led))
    for shard in led:
        shard.add(args, waiter)


class _KeyspaceRead:
    """A read of all keys, from its read indexes to its reply."""

    def __init__(
        self,
        client: Connection,
        pending: PendingReply,
        args: list[bytes],
        coverage: Coverage,
    ) -> None:
        shards = _shards_of(client.service, coverage.gids)
        self._client = client
        self._coverage = coverage
        self._pending = pending
        self._args = args
        self._shards = shards
        self._waiting = len(shards)
        self._unasked = shards
        """The replicas that have yet to be asked for a read index."""
        self._begun_s = client.turn.now_s
        self._times_ms: list[int] = []
        """The time of each group at the first attempt. Later attempts use the same times, so one
        new entry brings a group's clock far enough."""
        self._ended = False
        self._large = LargeReply(client.replies)

    def begin(self) -> None:
        """Ask each group for a read index."""
        self._ask()
        if not self._shards:
            self._scan()

    def _ask(self) -> None:
        """Ask the replicas that have no read index yet, and no request for one under way."""
        shards, self._unasked = self._unasked, []
        for shard in shards:
            shard.read(_ReadIndex(self._client, self._pending, self, shard))

    def on_read_index_lost(self, shard: ShardReplica) -> None:
        """Called when a replica gets no read index, as its group is between two leaders."""
        if not self._ended:
            self._unasked.append(shard)
            self._client.wait_for_reads()
            self._client.service.waiting.hold(self)

    def resume(self) -> None:
        """Ask again for the read indexes that were lost, unless that has taken too long."""
        if self._client.is_late(self._begun_s):
            self.answer(CLUSTER_DOWN)
        elif not self._ended:
            self._ask()

    def close_on_error(self, error: Exception) -> None:
        """End the client's connection because of an error in `resume`."""
        self._client.replies.close_on_error(error)

    def on_read_index(self) -> None:
        """Called when one group's read index is confirmed and applied."""
        self._waiting -= 1
        if not self._waiting and not self._ended:
            self._scan()

    def _scan(self) -> None:
        """Go through the keys, a slice in each turn."""
        service = self._client.service
        client = self._client
        state_machines = [shard.state_machine for shard in self._shards]
        self._times_ms = self._times_ms or [shard.now_ms for shard in self._shards]
        begin = partial(self._execute, state_machines, service.random.getrandbits(64))
        steps = self._large.read(begin, self._pending.protocol)
        service.turn.start(Job(self._guarded(steps), self._on_scanned, lambda: client.gone))

    def _execute(
        self, state_machines: list[ShardStateMachine], random_u64: int, encoder: ReplyEncoder
    ) -> Generator[Any, None, Any]:
        """Execute the command, and remember the coverage of a SCAN for its next call."""
        slices = scan.execute(self._args, state_machines, random_u64, encoder, self._times_ms)
        reply: Any = yield from slices
        cursor = _cursor_of(self._args)
        served = _served_by(self._shards)
        gone = self._coverage.buckets & ~served.buckets
        if gone >> scan.bucket_at(cursor):
            return SCAN_LOST if cursor else masters.CHANGED
        if self._args[0] == b"SCAN" and type(reply) is list:
            self._client.service.scans.advance(cursor, int(reply[0]), served)
        return reply

    def _guarded(self, steps: Generator[object, None, Any]) -> Generator[object, None, Any]:
        """Yield the same steps, but stop if a replica gives up its rows, or a database is fenced.

        Rows that a replica has given up may stay torn for good. An error in a step closes the
        client's connection.
        """
        scanned = [(shard, shard.rows) for shard in self._shards]
        try:
            with closing(steps):
                while not any(shard.has_given_up(rows) for shard, rows in scanned):
                    if any(it.state_machine.ownership.fenced for it in self._shards):
                        return fence.LOADING
                    yield next(steps)
            return CLUSTER_DOWN
        except StopIteration as end:
            return end.value
        except ClockBehind:
            return Deferred.BEHIND_CLOCK
        except Exception as error:
            self._client.replies.close_on_error(error)

    def _on_scanned(self, reply: Any) -> None:
        """Answer the client, or begin again if the log's clock was behind.

        In that case, the scan has met a key whose expiry time has passed, but not yet by the time
        of the group's last entry. Each group logs a new entry first, so that the key cannot
        reappear.
        """
        if reply is not Deferred.BEHIND_CLOCK:
            self.answer(reply)
            return
        client = self._client
        turn = self._client.turn
        self._large.close()
        self._large = LargeReply(client.replies)
        self._waiting = len(self._shards)
        # A long KEYS has spent its time on work, so it may still wait for a leader as long as
        # usual.
        self._begun_s = turn.now_s
        for shard in self._shards:
            read = _ReadIndex(client, self._pending, self, shard)
            read.deadline_s = turn.now_s + turn.answer_s
            shard.read_behind_clock(read)

    def answer(self, reply: Any) -> None:
        if not self._ended:
            self._ended = True
            try:
                self._send(reply)
            except Exception as error:
                self._client.replies.close_on_error(error)

    def _send(self, reply: Any) -> None:
        turn = self._client.turn
        session = self._client.session
        # A command's deadline is `answer_s` after its arrival, so this is the time since then.
        duration_s = turn.now_s + turn.answer_s - self._pending.deadline_s
        if duration_s >= turn.slow_s:
            turn.timings.slow.add(turn.wall_ms, duration_s, self._args, session.addr, session.name)
        if reply is self._large:
            send = partial(self._client.replies.send_before, self._pending)
            self._large.send(turn, send, self._fill)
        else:
            self._large.close()
            self._fill(resp.encode_one(reply, self._pending.protocol))

    def _fill(self, data: bytes) -> None:
        self._pending.fill(data)
        self._client.on_read_done()


class _ReadIndex(ReadBase):
    """The read index of one group, for a read of all keys."""

    def __init__(
        self, client: Connection, pending: PendingReply, whole: _KeyspaceRead, shard: ShardReplica
    ) -> None:
        super().__init__(client, pending, after_writes=True)
        self._whole = whole
        self._shard = shard

    def serve(self, _: object) -> bool:
        self._whole.on_read_index()
        return True

    def reroute(self) -> None:
        self._whole.on_read_index_lost(self._shard)

    def expire(self) -> None:
        self._whole.answer(CLUSTER_DOWN)
