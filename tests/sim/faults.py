"""Faults of a simulated cluster. The seed decides which, how often and for how long."""

from __future__ import annotations

from collections.abc import Callable

from eraft.errors import StorageError
from eraft.shardkv.urgency import Urgency
from eraft.storage.segments import HEADER_BYTES
from tests.sim.checks import DocumentedLoss
from tests.sim.crash_on_write import CrashOnWrite
from tests.sim.disk import FaultyStore
from tests.sim.leadership_faults import LeadershipFaults
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

SECOND_US = 1_000_000
ROOM = 1 << 40
CHANGES_GAP_US = 500_000


class Nemesis:
    """Injects faults at random, and repairs everything in the end.

    Each seed has some kinds of faults and not others (swarm testing, Groce et al. 2012): faults
    that always come together can hide each other's effects.
    """

    def __init__(self, world: World, rng: PortableRandom) -> None:
        self.world = world
        self.rng = rng
        self.strikes = 0
        self.victims: set[int] = set()
        """Nodes whose disk has lost durable data, or soon will: at most a minority of any group."""
        self.given_up: set[int] = set()
        """Nodes that stay down, or were removed."""
        self.outgoing: set[int] = set()
        """Nodes that the operator replaces or removes. They get no new groups."""
        sizes = [len(group.node_ids) for group in world.table.groups.values()]
        self._most_victims = (min(sizes) - 1) // 2
        self._destructions = [self._wipe, self._flip, self._misdirect]
        self.over = False
        """Whether everything was repaired."""
        self._crash_on_write = CrashOnWrite(world, rng, self._cut_power_writing)
        leadership = self._leadership = LeadershipFaults(world, rng)
        kinds: list[Callable[[], None]] = [
            self.isolate_leader,
            self.isolate_leader,
            self.isolate_one,
            self.swap_leaders,
            self.cut_pair,
            self.cut_one_way,
            self.split,
            self.reset,
            self.cut_power,
            self.cut_power,
            self.kill,
            self.stop,
            self.cut_all_power,
            self.crash_leader,
            self.pause,
            self.pause_leader,
            self.stall_disk,
            self.stall_leader,
            self.stall_store,
            self.jump_clock,
            self.fill_disk,
            self.fail_sync,
            self.fail_reads,
            leadership.step_down,
            leadership.campaign,
            leadership.transfer,
            leadership.rivals,
            leadership.reconfigure,
            leadership.reconfigure,
            self.leave_behind,
            self.destroy,
        ]
        chance = rng.choice((0.25, 0.5, 0.8))
        self.kinds = [kind for kind in kinds if rng.random() < chance] or [self.isolate_leader]
        # A fault that happens all the time meets all others.
        often = rng.choice((None, None, None, leadership.reconfigure, self.leave_behind))
        self.kinds += [often] * len(self.kinds) if often else []
        self.kinds += [self.slow_disks] * 2 if world.conditions.measures_disks else []
        early_kinds: list[Callable[[int, int], None]] = [
            leadership.change_early,
            leadership.transfer_early,
            leadership.read_early,
            leadership.read_early,
            self._stall_early,
            self._crash_early,
            self._cut_early,
        ]
        self._early_kinds = [kind for kind in early_kinds if rng.random() < chance / 2]
        self._early_us = rng.choice((0, 2_000, 50_000))
        if leadership.reconfigure in self.kinds and self.destroy in self.kinds:
            # A minority of the nodes could be a majority of the voters of the moment.
            self.kinds.remove(self.destroy)
        if self.destroy in self.kinds:
            self._keep_voters()
        self.gap_us = rng.choice((500_000, 1_500_000, 3_000_000))
        self.longest_us = rng.choice((1_000_000, 4_000_000, 8_000_000))
        world.on_failure = self._failed

    def destroys(self, often: bool) -> None:
        """Destroy disks again and again, as an operator replaces the nodes."""
        self.kinds = [
            kind for kind in self.kinds if kind.__name__ not in ("reconfigure", "destroy")
        ]
        self.kinds += [self.destroy] * (1 + often * len(self.kinds) // 4)
        self._destructions.append(self._lose_state)
        self._keep_voters()

    def changes_members(self) -> None:
        """Let most faults be membership changes in two steps, and destroy no disk."""
        self.kinds = [kind for kind in self.kinds if kind != self.destroy]
        self.kinds += [self._leadership.reconfigure_jointly] * (1 + 2 * len(self.kinds))
        self.gap_us = min(self.gap_us, CHANGES_GAP_US)

    def _keep_voters(self) -> None:
        """Leave all nodes voters, so that a minority of the nodes is a minority of the voters."""
        self._early_kinds = [kind for kind in self._early_kinds if kind.__name__ != "change_early"]

    def retire(self, node_id: int) -> None:
        """Called when a node has been removed from the cluster."""
        self.world.ids.remove(node_id)
        self.given_up.add(node_id)
        self.victims.discard(node_id)

    @property
    def orderly(self) -> bool:
        """Whether members change only as the config table says."""
        names = {kind.__name__ for kind in (*self.kinds, *self._early_kinds)}
        return names.isdisjoint(("reconfigure", "reconfigure_jointly", "change_early"))

    def strike(self) -> int:
        """Inject a fault. Return the time until the next one, in microseconds."""
        kind = self.rng.choice(self.kinds)
        self.strikes += 1
        kind()
        return self.rng.within((self.gap_us // 10, 2 * self.gap_us))

    def strike_new_leader(self, node_id: int, gid: int) -> None:
        """Called when a node begins to lead a group: a fault may follow soon."""
        if self._early_kinds and not self.over and self.rng.random() < 0.5:
            kind = self.rng.choice(self._early_kinds)
            delay_us = self.rng.within((0, self._early_us))
            self.world.later(delay_us, node_id, self._strike_new_leader, kind, node_id, gid)

    def _strike_new_leader(self, kind: Callable[[int, int], None], node_id: int, gid: int) -> None:
        if not self.over:
            kind(node_id, gid)

    def repair(self) -> None:
        """Repair everything except destroyed disks."""
        world = self.world
        self.over = True
        world.trace("everything is repaired")
        world.heal()
        world.stalled.clear()
        world.slow_us.clear()
        world.paused.clear()
        world.wall_offset_ms.clear()
        for node_id in world.ids:
            self._repair_disk(node_id)
            self.restart(node_id)

    def good(self) -> list[int]:
        """Return the nodes that have all of their data."""
        return self.world.others(*self.victims)

    # Helpers

    def _node(self) -> int:
        chosen: int = self.rng.choice(self.world.ids)
        return chosen

    def _leader(self) -> int:
        gids = sorted({gid for node in self.world.nodes.values() for gid in node.replicas})
        return (self.world.leader(self.rng.choice(gids)) if gids else 0) or self._node()

    def _undo_later(self, action: Callable[..., None], *details: object) -> None:
        """Undo a fault with this action later, unless everything has been repaired by then."""
        delay_us = self.rng.within((self.longest_us // 20, self.longest_us))

        def undo() -> None:
            if not self.over:
                action(*details)

        self.world.later(delay_us, 0, undo)

    def _trace(self, what: str) -> None:
        self.world.trace(f"! {what}")

    # The network

    def isolate_one(self) -> None:
        """Cut a node off from all others."""
        self.cut_off({self._node()})

    def isolate_leader(self) -> None:
        """Cut off the leader of a group."""
        self.cut_off({self._leader()})

    def swap_leaders(self) -> None:
        """Cut off a leader, and let it come back at the moment its successor crashes."""
        gid = self.rng.choice(sorted(self.world.checks.groups))
        first = self.world.leader(gid)
        if not first:
            return
        self._trace(f"[{first}] cut off, until its successor in group {gid} crashes")
        others = self.world.others(first)
        self.world.isolate(first)

        def back() -> None:
            second = self.world.leader(gid)
            if second not in (0, first):
                self.crash(second, power=self.rng.random() < 0.5)
            directions = [(first, other) for other in others]
            self._unblock([*directions, *((other, first) for other in others)])

        self._undo_later(back)

    def split(self) -> None:
        """Split the cluster in two, at random."""
        self.cut_off({node_id for node_id in self.world.ids if self.rng.random() < 0.5})

    def cut_off(self, part: set[int]) -> None:
        """Cut these nodes off from the others for a while."""
        self._trace(f"{sorted(part)} cut off")
        pairs = [
            (a, b) for a in self.world.ids for b in self.world.ids if a in part and b not in part
        ]
        breaks = self.rng.random() < 0.5
        for a, b in pairs:
            if breaks:
                self.world.network.cut(a, b)
            else:
                self.world.network.block(a, b)
                self.world.network.block(b, a)
        self._undo_later(self._unblock, [*pairs, *((b, a) for a, b in pairs)])

    def _unblock(self, directions: list[tuple[int, int]]) -> None:
        for sender, to in directions:
            self.world.network.unblock(sender, to)
        self.world.network.dial_all()

    def _pair(self) -> tuple[int, int]:
        a, b = self.rng.sample(self.world.ids, 2)
        return a, b

    def cut_pair(self) -> None:
        """Cut the connections between two nodes."""
        a, b = self._pair()
        self._trace(f"nodes {a} and {b} cut off from each other")
        self.world.network.cut(a, b)
        self._undo_later(self._unblock, [(a, b), (b, a)])

    def cut_one_way(self) -> None:
        """Block what one node sends to another one, or to all."""
        sender, to = self._pair()
        if self.rng.random() < 0.5:
            sender = self._leader()
        receivers = self.world.others(sender, to)
        blocked = receivers if self.rng.random() < 0.5 else [to]
        directions = [(sender, node_id) for node_id in blocked if node_id != sender]
        self._trace(f"nothing arrives from {directions}")
        for direction in directions:
            self.world.network.block(*direction)
        self._undo_later(self._unblock, directions)

    def reset(self) -> None:
        """Break the connections between two nodes; they are soon made again."""
        a, b = self._pair()
        self._trace(f"the connections of nodes {a} and {b} break")
        self.world.network.break_links(a, b)

    # Processes

    def crash(self, node_id: int, power: bool) -> None:
        """Crash a node, if it runs, and restart it later."""
        if node_id in self.world.nodes:
            self._trace(f"node {node_id} crashes")
            self.world.crash(node_id, power)
            self._undo_later(self.restart, node_id)

    def cut_power(self) -> None:
        """Cut a node's power: it loses what it has not synced."""
        self.crash(self._node(), power=True)

    def kill(self) -> None:
        """Kill a process."""
        self.crash(self._node(), power=False)

    def crash_leader(self) -> None:
        """Crash the leader of a group."""
        self.crash(self._leader(), power=self.rng.random() < 0.5)

    def cut_all_power(self) -> None:
        """Cut the power of all nodes."""
        for node_id in self.world.ids:
            self.crash(node_id, power=True)

    def stop(self) -> None:
        """Stop a node in an orderly way."""
        node_id = self._node()
        if node_id in self.world.nodes and node_id not in self.world.paused:
            self._trace(f"node {node_id} is told to stop")
            with self.world.acting(node_id) as node:
                node.leave()
            self.world.later(self.rng.within((0, SECOND_US)), node_id, self._stop, node_id)

    def _stop(self, node_id: int) -> None:
        if self.over:
            node = self.world.nodes[node_id]
            node.leadership.leaving = node.availability.stopping = False
            return
        self.world.stop(node_id)
        self._undo_later(self.restart, node_id)

    def restart(self, node_id: int) -> None:
        """Start a node that is down, unless it was given up."""
        world = self.world
        if node_id in world.nodes or node_id in self.given_up:
            return
        try:
            world.start(node_id)
        except DocumentedLoss as loss:
            self._trace(f"node {node_id} stays down: {loss}")
            self.given_up.add(node_id)
        except StorageError as error:
            self._trace(f"node {node_id} does not start: {error}")
            self._undo_later(self.restart, node_id)

    def _failed(self, node_id: int, error: StorageError) -> None:
        if self.over and node_id not in self.world.checks.destroyed:
            raise AssertionError(f"progress: an intact disk fails on node {node_id}: {error}")
        self._undo_later(self.restart, node_id)

    def pause(self) -> None:
        """Pause a process."""
        self._pause(self._node())

    def pause_leader(self) -> None:
        """Pause a leader. When it goes on it may not know yet that another node leads."""
        self._pause(self._leader())

    def _pause(self, node_id: int) -> None:
        if node_id in self.world.nodes:
            self._trace(f"node {node_id} pauses")
            self.world.paused.add(node_id)
            self._undo_later(self._unpause, node_id)

    def _unpause(self, node_id: int) -> None:
        self._trace(f"node {node_id} goes on")
        self.world.paused.discard(node_id)
        self.world.resume()

    # New leaders

    def _crash_early(self, node_id: int, gid: int) -> None:
        self.crash(node_id, power=True)

    def _cut_early(self, node_id: int, gid: int) -> None:
        self.cut_off({node_id})

    def _stall_early(self, node_id: int, gid: int) -> None:
        self.stall(node_id)

    # Logs

    def leave_behind(self) -> None:
        """Write much while a node is down: segments are reused, and it may need a snapshot."""
        gid = self.rng.choice([gid for gid in sorted(self.world.checks.groups) if gid])
        leader = self.world.leader(gid)
        if self.rng.random() < 0.5:
            self.crash(self._node(), power=self.rng.random() < 0.5)
        if leader not in self.world.nodes:
            return
        if self.rng.random() < 0.6:
            delay_us = self.rng.within((0, SECOND_US // 2))
            self.world.later(delay_us, 0, self._crash_on_write.arm, leader)
        self._trace(f"much is written on node {leader}")
        conversation = self.world.connect(leader)
        for number in range(self.rng.randint(10, 60)):
            command = f"SET filler{number % 7} {number:0700}"
            self.world.later(number * 10_000, leader, conversation.send, command)

    def _cut_power_writing(self, node_id: int) -> None:
        if not self.over:
            self.crash(node_id, power=True)

    # Clocks

    def jump_clock(self) -> None:
        """Set the wall clock of a node to another time."""
        node_id = self._node()
        max_ms = self.rng.choice((10_000, 3_600_000))
        self.world.wall_offset_ms[node_id] = self.rng.randint(-max_ms, max_ms)
        self._trace(f"the clock of node {node_id} is {self.world.wall_offset_ms[node_id]} ms off")

    # Disks

    def stall_disk(self) -> None:
        """Stall a disk."""
        self.stall(self._node())

    def slow_disks(self) -> None:
        """Slow down one disk or all of them for a while."""
        node_ids = self.rng.choice(([self._node()], [self._leader()], self.world.ids))
        delay_us = self.rng.within((100_000, 700_000))
        self._trace(f"each sync of nodes {node_ids} takes {delay_us} us longer")
        self.world.slow_us |= dict.fromkeys(node_ids, delay_us)
        self._undo_later(self.world.slow_us.clear)

    def stall_leader(self) -> None:
        """Stall the disk of a leader."""
        self.stall(self._leader())

    def stall(self, node_id: int) -> None:
        """Stall the disk of a node for a while."""
        self._trace(f"the disk of node {node_id} stalls")
        self.world.stalled.add(node_id)
        self._undo_later(self.unstall, node_id)

    def unstall(self, node_id: int) -> None:
        """Let the disk of a node answer again."""
        self._trace(f"the disk of node {node_id} answers")
        self.world.stalled.discard(node_id)
        self.world.resume()

    def stall_store(self) -> None:
        """Stall the writes of a state store."""
        node_id = self._node()
        self._trace(f"the store of node {node_id} stalls")
        self.world.disks[node_id].store.stalls = True
        self._undo_later(self._repair_disk, node_id)

    def fill_disk(self) -> None:
        """Fill a disk: the node is told so, or also gets ENOSPC. Or nearly fill all of them."""
        node_id, chance = self._node(), self.rng.random()
        if chance > 0.6:
            self._shorten_disks()
            return
        self._trace(f"the disk of node {node_id} is full")
        self.world.disks[node_id].free_bytes = 1
        if chance < 0.3:
            self.world.disks[node_id].files.full = True
        self._undo_later(self._repair_disk, node_id)

    def _shorten_disks(self) -> None:
        """Put each disk below the mark of some urgency of writes, but leave it its reserve."""
        for node_id, node in self.world.nodes.items():
            urgency = self.rng.choice([it for it in Urgency if it is not Urgency.DRAIN])
            self._trace(f"the disk of node {node_id} has no room for urgency {urgency.name}")
            self.world.disks[node_id].free_bytes = node.disk_space.budget.mark_bytes(urgency) - 1
            self._undo_later(self._repair_disk, node_id)

    def fail_sync(self) -> None:
        """Fail the next sync: the node stops."""
        node_id = self._node()
        self._trace(f"a sync of node {node_id} fails")
        self.world.disks[node_id].files.failing_syncs = 1

    def fail_reads(self) -> None:
        """Fail all reads of a disk: the node stops, or cannot start."""
        node_id = self._node()
        self._trace(f"the disk of node {node_id} cannot be read")
        self.world.disks[node_id].files.failing_reads = True
        self._undo_later(self._repair_disk, node_id)

    def _repair_disk(self, node_id: int) -> None:
        disk = self.world.disks[node_id]
        disk.store.stalls = False
        disk.files.full = disk.files.failing_reads = False
        disk.files.failing_syncs = 0
        disk.free_bytes = ROOM

    def destroy(self) -> None:
        """Destroy durable data of a node, on at most a minority; it then counts as failed."""
        node_id = self._node()
        if node_id in self.victims or len(self.victims) >= self._most_victims:
            return
        self.victims.add(node_id)
        self.world.checks.destroyed.add(node_id)
        destroy: Callable[[int], None] = self.rng.choice(self._destructions)
        destroy(node_id)

    def _wipe(self, node_id: int) -> None:
        """Give the node an empty disk under its old id; the other nodes must refuse it."""
        if node_id in self.world.nodes:
            self.world.crash(node_id)
        self._trace(f"the disk of node {node_id} is replaced by an empty one")
        self.world.format(node_id, f"{node_id + 1000:032x}")
        self._undo_later(self.restart, node_id)

    def _lose_state(self, node_id: int) -> None:
        """Empty the state store but not the log, which may no longer have the first entries."""
        if node_id in self.world.nodes:
            self.world.crash(node_id)
        self._trace(f"the state store of node {node_id} is lost")
        self.world.disks[node_id].store = FaultyStore()
        self._undo_later(self.restart, node_id)

    def _flip(self, node_id: int) -> None:
        """Flip a bit of the log, maybe in its last record."""
        if node_id in self.world.nodes:
            self.world.crash(node_id)
        files = self.world.disks[node_id].files
        files.failing_reads = False
        files.failing_syncs = 0
        name = self.rng.choice([name for name in files.names() if name.endswith(".log")])
        file = files.open(name)
        used = len(file.pread(file.size(), 0).rstrip(b"\0"))
        offset = self.rng.within((HEADER_BYTES, max(used - 1, HEADER_BYTES)))
        bit = 1 << self.rng.randrange(8)
        self._trace(f"a bit flips at offset {offset} of {name} of node {node_id}")
        (byte,) = file.pread(1, offset)
        file.pwrite(bytes([byte ^ bit]), offset)
        file.sync()
        self._undo_later(self.restart, node_id)

    def _misdirect(self, node_id: int) -> None:
        """Write the next record to a wrong offset. The node can notice only at its next start."""
        self._trace(f"the next write of node {node_id} goes to a wrong offset")
        self.world.disks[node_id].misdirects = True
        self._undo_later(self.crash, node_id, False)
