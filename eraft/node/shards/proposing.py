"""Batching of a data group's writes into entries, and its leader's maintenance commands.

`Replica.drain` asks the leader's `Proposing` whether anything waits, and whether that should linger
for more commands. Otherwise it calls `propose`. An entry begins with the writes of the scripts that
have just run. The write batch follows, with a ration of expensive writes at its end.

At each tick, `maintain` adds the commands that no client sends, such as the removal of expired
keys. A write is outdated if it was admitted before its bucket moved to another group. A move waits
until such writes are applied, and thereby rejected.
"""

from __future__ import annotations

from typing import Any

from eraft import features, limits
from eraft._impl import apply, resp
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.admission.expensive_writes import ExpensiveWrites
from eraft.node.replica.proposals import PROPOSED_S, Proposer
from eraft.node.session.patience import postponed
from eraft.node.shards.group_clock import GroupClock
from eraft.node.shards.long_scripts import LongScript
from eraft.node.shards.pacing import Pacing
from eraft.node.shards.script_queue import ScriptQueue
from eraft.node.shards.shard_base import NoReply, ShardBase
from eraft.node.sizes.sized_databases import SizedDatabases
from eraft.shardkv import eviction, group_config, idempotency

# An entry usually removes at most this many expired keys, which takes each replica less than 1 ms.
EXPIRE_AT_ONCE = 64
# A command that nobody waits for lingers this long for a second command.
UNHURRIED_S = 0.001


class Proposing(Proposer):
    """Makes one entry of the write batch, and of the scripts and expensive writes that wait."""

    def __init__(self, shard: ShardBase, clock: GroupClock) -> None:
        self.replica = shard
        self.clock = clock
        self.expensive = ExpensiveWrites(shard)
        self.scripts = ScriptQueue(shard, self.expensive)
        self.sizes = SizedDatabases(shard)
        self.pacing = Pacing(shard, shard.turn, shard.host.journal)
        self.commit_s = 0.0
        """How long the last entry took until it was applied here."""
        self.maintenance = Maintenance(0, shard)
        """The waiter for commands that no client waits for."""
        self.proposed = 0
        """How many commands were proposed since the last tick, not counting maintenance."""
        self.next_is_outdated = False
        """Whether the next entry may have commands for buckets that this group has given away."""
        self.outdated_index = 0
        """The index of the last entry that may have such commands."""
        # When the next entry stops lingering: in `_lingers_for_half`, and after `linger_for_next`.
        self._linger_until_s = self._unhurried_until_s = 0.0
        self._removals = 0
        """How many expired keys may still be removed before the next tick."""
        self._expensive_first = False
        """Whether scripts have left no room for expensive writes in their last entry."""

    def is_waiting(self) -> bool:
        batch = self.replica.batch
        expensive = self.expensive
        scripts = self.scripts
        return bool(
            batch.count
            or (expensive.waiting and expensive.ready)
            or scripts.running
            or (scripts.waiting and scripts.ready)
        )

    def lingers(self) -> bool:
        if self.replica.proposals.pending and self._lingers_for_half():
            return True
        return self._lingers_for_share()

    def _lingers_for_half(self) -> bool:
        """Return whether the next entry lingers for more commands, while others are in flight.

        An entry costs the nodes as much as dozens of commands. So the next entry waits until it has
        half of all outstanding commands. When the batch reaches that size, it has the replica
        drained again.
        """
        replica = self.replica
        turn = self.replica.turn
        proposals = replica.proposals
        batch = replica.batch
        if self.scripts.waiting:
            if not self.scripts.ready:  # called again when an entry is applied
                return True
            # If scripts have used up their CPU time for this turn, the waiting ones run in the next
            # turn, and share their entry with the other writes.
            if turn.scripts_wait:
                turn.touch(replica)
            return bool(turn.scripts_wait)
        if (
            turn.now_s >= self._linger_until_s
            or self.commit_s > limits.BATCH_COMMIT_S
            or batch.full
            or (self.expensive.waiting and self.expensive.ready)
        ):
            return False
        # While two or more entries are in flight, the next one waits for them, whatever its size.
        enough_bytes = limits.ENTRY_SIZE_BYTES
        if len(proposals.pending) == 1:
            # The batch has half of all commands once it is about as large as the entry in flight.
            # COMMANDS_OFFSET is the size of the timestamp with which a payload begins.
            enough_bytes = proposals.pending_bytes - 2 * apply.COMMANDS_OFFSET + 1
            if batch.size_bytes >= enough_bytes:
                return False
        batch.rearm(enough_bytes)
        turn.linger(replica, self._linger_until_s)
        return True

    def linger_for_next(self) -> None:
        """Let the only command of the write batch linger for a second one, as it is not urgent."""
        self._unhurried_until_s = self.replica.turn.now_s + UNHURRIED_S

    def _lingers_for_share(self) -> bool:
        """Return whether the next entry lingers, for a second command or for its group's share."""
        replica = self.replica
        turn = self.replica.turn
        batch = self.replica.batch
        is_unhurried = batch.count == 1 and turn.now_s < self._unhurried_until_s
        is_shared = self.pacing.share > 1 and self.commit_s <= limits.BATCH_COMMIT_S
        if not (is_unhurried or is_shared):
            return False
        if self.scripts.waiting or self.scripts.running or self.expensive.waiting:
            return False
        if not is_unhurried:
            return self.pacing.lingers(batch, bool(replica.proposals.pending))
        # The next command that joins the batch has the replica drained again.
        batch.rearm(0)
        turn.linger(replica, self._unhurried_until_s)
        return True

    def propose(self) -> None:
        """Propose one entry of the writes that wait."""
        replica = self.replica
        batch = replica.batch
        now_s = replica.turn.now_s
        clock_ms = self.clock.read(now_s)
        written = None
        if self.scripts.waiting and self.scripts.ready:
            written = self.run_scripts(clock_ms)
            # A long script has reserved the next entry, and proposes it by itself when it ends.
            if self.scripts.long is not None:
                self._release_reads()
                return
        has_room = written is None or not written.full
        if written is not None and not has_room and replica.batch_overfull:
            # The clients of the scripts have sent more meanwhile than the entry has room for.
            self._propose_alone(written, clock_ms)
            replica.turn.touch(replica)
            return
        expensive = has_room and self.expensive.waiting and self.expensive.take()
        if not batch.count and written is None:
            self._release_reads()
            return
        full = batch.full
        count = batch.count
        self._unhurried_until_s = 0.0
        self.pacing.on_entry(batch, self.commit_s)
        waiters = batch.take_waiters()
        payload = batch.take(clock_ms)
        if written is not None:
            count += written.count
            waiters = written.take_waiters() + waiters
            payload = written.take(clock_ms) + payload[apply.COMMANDS_OFFSET :]
        replica.loads.on_entry(payload, count, now_s)
        self.proposed += count
        if len(waiters) != 1 or waiters[0] is not self.maintenance:  # maintenance delays no client
            self._linger_until_s = now_s + limits.BATCH_LINGER_S
        index = replica.propose(payload, waiters)
        if replica.reads.behind_writes:
            replica.reads.on_proposed(index)
        if self.next_is_outdated:
            self.next_is_outdated = self.expensive.outdated
            self.outdated_index = index
        if expensive:
            self.expensive.on_proposed(index)
        if full:
            replica.host.listener.on_batch_drained()

    def run_scripts(self, clock_ms: int) -> resp.WriteBatch | None:
        """Run the scripts that are ready. Return their writes, if any."""
        shard = self.replica
        # Scripts and expensive writes take turns, so that scripts cannot fill every entry.
        if self._expensive_first and self.expensive.ready:
            self._expensive_first = False
            shard.turn.touch(shard)
            return None
        written = resp.WriteBatch(shard.rows.data_prefix, limits.ENTRY_TARGET_BYTES)
        clock_ms = max(clock_ms, shard.state_machine.clock_ms)
        self.scripts.take(written, shard.entries.last_index + 1, clock_ms)
        self._expensive_first = written.full
        if self.scripts.long is not None:
            LongScript(
                shard, self.scripts, self.scripts.long, clock_ms, self._propose_alone
            ).start()
        return written if written.count else None

    def _propose_alone(self, written: resp.WriteBatch, clock_ms: int) -> None:
        """Propose the writes of scripts, if there are any, with the time at which they ran."""
        replica = self.replica
        count = written.count
        if count:
            waiters = written.take_waiters()
            payload = written.take(clock_ms)
            replica.loads.on_entry(payload, count, replica.turn.now_s)
            self.proposed += count
            replica.propose(payload, waiters)
        self._release_reads()

    def _release_reads(self) -> None:
        """Release the reads that came while scripts ran, unless writes still wait in the batch."""
        if not self.replica.batch.count:
            self.replica.reads.on_proposed(self.replica.entries.last_index)

    @property
    def has_outdated(self) -> bool:
        """Whether writes that came before the last change of buckets are not all applied."""
        waiting = self.next_is_outdated and (self.replica.batch.count or self.expensive.outdated)
        return bool(waiting) or self.replica.applied < self.outdated_index

    def on_ownership_changed(self) -> None:
        """Called when an entry has changed which buckets the group has."""
        self.next_is_outdated = True
        self.expensive.put_outdated_first()
        pending = self.replica.proposals.pending
        self.outdated_index = pending[-1].index if pending else 0

    # Refusals

    def expire(self, error: resp.ReplyError) -> None:
        """Refuse commands that have waited too long to be answered in time."""
        batch = self.replica.batch
        now_s = self.replica.turn.now_s
        deadline_s = batch.deadline_s
        if deadline_s - now_s < PROPOSED_S and any(
            postponed(it, deadline_s) - now_s < PROPOSED_S for it in batch.waiters
        ):
            self.refuse_batch(error)
        self.expensive.expire(now_s)
        self.scripts.expire(now_s)

    def refuse_batch(self, error: resp.ReplyError) -> None:
        """Refuse the write batch: it was never proposed, so it is certainly not executed."""
        shard = self.replica
        batch = self.replica.batch
        full = batch.full
        waiters = batch.take_waiters()
        batch.clear()
        for waiter in waiters:
            waiter.fail(error)
        shard.reads.on_refused()
        if full:
            shard.host.listener.on_batch_drained()

    # Maintenance

    def maintain(self) -> None:
        """At a tick, log the settings, claim buckets, and remove expired keys and garbage.

        A tick may remove limits.EXPIRE_BATCH expired keys, or as many as commands were proposed
        since the last tick, if that is more. Otherwise expired keys would pile up. New pages raise
        the limit too, because one script or relayed batch can make many collections.

        A new group *claims* the buckets that the config table has given it, by a command in its
        log. `unmeasured` has the collections whose largest element may have gone, and has to be
        found anew.
        """
        shard = self.replica
        self._removals = max(self.proposed, shard.rows.new_pages, limits.EXPIRE_BATCH)
        self.proposed = 0
        shard.state_machine.garbage.tick()
        shard.state_machine.unmeasured.tick()
        if not self.maintenance.waiting:
            claim = shard.host.claim(shard.gid, shard.state_machine.ownership)
            protocol = shard.host.table.protocol
            budget_bytes = _wanted_budget_bytes(shard)
            config = group_config.due(shard.rows, protocol, budget_bytes, _wanted_returns(shard))
            if claim is not None:
                self._add([*config, claim])
            elif config:
                self._add(config)
            elif shard.state_machine.tokens.outlived(shard.now_ms):
                self._add([[idempotency.FORGET]])
            else:
                self._clean_up()

    def on_applied(self) -> None:
        """Called when entries are applied: the next keys can be removed."""
        if self.expensive.sizes:
            self.expensive.on_applied()
        if not self.replica.serving:
            return
        machine = self.replica.state_machine
        has_more = self._removals or machine.garbage.allowance > 0 or machine.unmeasured.due
        if (has_more or self.sizes.due) and not self.maintenance.waiting:
            self._clean_up()

    def _clean_up(self) -> None:
        """Propose a few removals, sweeps, measurements and evictions.

        More follow when these are applied. All at once would delay the commands of clients, and
        nobody waits for this work.
        """
        shard = self.replica
        limit = min(self._removals, max(EXPIRE_AT_ONCE, self._removals // 8))
        commands = shard.state_machine.due(shard.now_ms, limit) if limit else []
        self._removals = self._removals - len(commands) if commands else 0
        commands += shard.state_machine.garbage.take()
        if shard.state_machine.unmeasured.due and shard.rows.protocol >= features.MEASURED_ELEMENTS:
            commands += shard.state_machine.unmeasured.take()
        if self.sizes.due:
            commands += self.sizes.take()
        self._add(commands)

    def _add(self, commands: list[list[bytes]]) -> None:
        batch = self.replica.batch
        count = 0
        for command in commands:
            # Keys can be long. The remaining commands come again at the next tick.
            if self.replica.batch_overfull:
                break
            batch.add(command)
            count += 1
        if count:
            self.proposed -= count
            self.maintenance = Maintenance(count, self.replica)
            batch.enqueue(self.maintenance)


class Maintenance(NoReply):
    """The waiter for a leader's maintenance commands. It counts expired and evicted keys.

    The removal of an expired key has the reply 1.
    """

    __slots__ = ("_host",)

    def __init__(self, count: int, shard: ShardBase) -> None:
        super().__init__(count, shard.turn.now_s)
        self._host = shard.host

    def resolve(self, replies: list[Any], start: int) -> None:
        own = replies[start : start + self.count]
        self._host.turn.counts.expired += own.count(1)
        if evicted := own.count(eviction.EVICTED):
            self._host.counters["evicted_keys"] += evicted
        super().resolve(replies, start)


def _wanted_returns(shard: ShardBase) -> int:
    """Return the `max_returns` that a leader wants for its group.

    That setting limits how often a job returns to its queue before it is set aside. While this
    node's copy of the settings may be outdated (`behind`), the group keeps its value.
    """
    authenticator = shard.host.authenticator
    if authenticator.behind:
        return shard.rows.max_returns
    # With `never`, a front confirms a task before its worker can write a note for it. The group
    # must not conclude from this that the worker writes no notes.
    return 0 if authenticator.copy.redeliver is Redeliver.NEVER else authenticator.copy.max_returns


def _wanted_budget_bytes(shard: ShardBase) -> int:
    """Return the memory budget that a leader wants for its group: see `shardkv.types.budget`.

    That is the leader's setting, or less if the disk of a member could not take so large a write.
    The share of the disk is rounded down to a power of two, so that it seldom changes.
    """
    host = shard.host
    memory_bytes = shard.command_memory_bytes
    measured = map(host.disk_space.room_bytes_of, {host.node_id, *shard.members.nodes.values()})
    free_bytes = min(filter(None, measured), default=None)
    if free_bytes is None:
        return memory_bytes
    share_bytes = int(host.disk_space.spare_bytes(free_bytes) * limits.BUDGET_SHARE)
    return min(memory_bytes, 1 << max(share_bytes, limits.MIN_BUDGET_BYTES).bit_length() - 1)
