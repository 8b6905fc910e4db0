"""One simulation, all from one seed: a cluster under load and faults, repairs, and final checks."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import combinations
from unittest.mock import patch

from eraft import databases, limits
from eraft._impl import row_codec as codec
from eraft.node.node import Node
from eraft.node.peers import handshake
from eraft.node.replica.snapshots.receiving import SNAPSHOT_KEEP_S
from eraft.storage.snapshots import generations
from tests.linear.checker import explain_all
from tests.sim.archiving import ArchiveCheck
from tests.sim.availability import AvailabilityCheck
from tests.sim.change_faults import ChangeFaults
from tests.sim.check_keys import check_keys
from tests.sim.checks import Violation
from tests.sim.clients import SimulatedClient
from tests.sim.cluster_clients import Client
from tests.sim.conditions import Conditions, conditions_of
from tests.sim.faults import Nemesis
from tests.sim.lease_faults import LeaseFaults, enable_leases
from tests.sim.opening import ALL, bootstrapped, histories_of, reopened
from tests.sim.operator import Operator
from tests.sim.pipelining_clients import PipeliningClients
from tests.sim.portable_random import PortableRandom
from tests.sim.replica_rows import rows_of
from tests.sim.token_clients import TokenClient
from tests.sim.watching_clients import WatchingClient
from tests.sim.workload import SMALL_LIMITS, Workload
from tests.sim.world import TICK_US, World

CALM_TICKS = 400
LEFT_OVER_TICKS = CALM_TICKS + int(SNAPSHOT_KEEP_S / limits.TICK_S)
"""Chunks of a snapshot whose sender was removed from the cluster are kept for a while."""
CALM_FLUSH_US = (10_000, 100_000)
"""Short, as a snapshot may wait for two flushes, and another snapshot may follow."""
TAKE_OVER_TICKS = 40
"""After an election timeout a leader sends again what was lost with a connection."""
OPENS_EVERY = 20
"""One seed in so many opens its cluster by commands."""
DIVERGES_EVERY = 5
"""In one seed in so many a replica's state is changed, so that it diverges from the others."""
REPLACES_EVERY = 4
"""In one seed in so many an operator replaces nodes."""
CHANGES_EVERY = 4
"""In one seed in so many the voters change all the time, and faults aim at each change."""
WATCHES_EVERY = 3
"""In one seed in so many some clients increment numbers with WATCH and transactions."""
WATCHERS = 4
TOKENS_EVERY = 2
"""In one seed in so many a client repeats its requests until they are answered."""
SLOW_READS_EVERY = 5
"""In one seed in so many the rows are not in the page cache, and have to be prefetched."""
SLOW_DISKS_EVERY = 7
"""In one seed in so many nodes measure their disks, and these are slow now and then."""
HURRIES_EVERY = 8
"""In the other seeds the first elections wait for timeouts, and so have any winner."""
LEASES_EVERY = 13
"""In one seed in so many leaders read by their leases, and faults aim at those."""
ARCHIVES_EVERY = 11
"""In one seed in so many the cluster is archived, and the archive is replayed."""
PATIENCE_EVERY = 27
"""In one seed in so many the nodes have PATIENCE_S, which some faults outlast."""
PATIENCE_S = 3.0
READ_US = (100, 30_000)
REPLACE_TICKS = 1200
KEYS_LOADED = 2
"""So few keys at a time learns a replica after a start: there are few."""
MIN_OPERATIONS = 200
MIN_STRIKES = 5

EARLY_US = 50_000
"""How much too early a key with a time to live may expire: 1% of that time, and some."""
FAST_US = 5_000_000
"""The same where clocks drift: a clock may have run too fast while it was not compared."""
LATE_US = 5_000_000
"""How much too late a key may expire: as late as the last message of an old leader may come."""
TIME_LOST_US = 100_000
"""The interval at which a leader is asked whether it knows the group's time."""


@dataclass(slots=True, frozen=True)
class Profile:
    """The size of a simulation."""

    nodes: int = 3
    groups: int = 1
    replicas: int = ALL
    """The number of replicas of each data group, at most one on each node."""
    keys: tuple[int, int, int, int] = (3, 2, 1, 1)
    """The number of texts, numbers, pairs and others that each group has in the beginning."""
    clients: int = 5
    ticks: int = 600
    operations: int = MIN_OPERATIONS
    """Faults go on beyond `ticks` until there were so many."""


STANDARD = Profile()


@dataclass(slots=True)
class Outcome:
    """What a simulation did."""

    seed: int
    digest: int
    operations: int
    strikes: int
    events: int
    kinds: list[str]


class Simulation:
    """Runs one seed."""

    mode = databases.CLUSTER

    def __init__(
        self, seed: int, profile: Profile = STANDARD, trace_lines: list[str] | None = None
    ):
        self.seed = seed
        self.profile = profile
        self._changes_members = seed % CHANGES_EVERY == 3
        self.rng = PortableRandom(seed)
        conditions = conditions_of(self.rng)
        self._choose_ways(conditions)
        conditions.hurries = seed % HURRIES_EVERY == 0
        conditions.patience_s = PATIENCE_S if seed % PATIENCE_EVERY == 0 else 0.0
        start = replace(conditions, drop=0.0, duplicate=0.0, late=0.0, spike_chance=0.0)
        self.world = self._open(start)
        self.world.checks.invariants.is_on = True
        has_leases = seed % LEASES_EVERY == LEASES_EVERY - 1
        if has_leases:
            enable_leases(self.world)
        if seed % SLOW_READS_EVERY == 4:
            conditions.read_us = READ_US
        conditions.measures_disks = seed % SLOW_DISKS_EVERY == 0
        self.world.trace_lines = trace_lines
        self.world.trace(f"seed {seed}: {conditions}")
        self.world.conditions = conditions
        self.histories = histories_of(self.world, profile.groups, profile.keys)
        readers = self.rng.choice((0, 1, 2))
        self.clients = [
            self._client(number, readonly=number > profile.clients - readers)
            for number in range(1, profile.clients + 1)
        ]
        self.nemesis = Nemesis(self.world, self.rng)
        if has_leases:
            faults = LeaseFaults(self.world, self.nemesis, PortableRandom(seed + (1 << 43)))
            self.nemesis.kinds += faults.kinds * (1 + len(self.nemesis.kinds) // 8)
        self.histories.early_us = FAST_US if conditions.drift else EARLY_US
        self.histories.late_us = LATE_US
        jumps = self.nemesis.jump_clock in self.nemesis.kinds
        self.histories.wall_clocks = not jumps and not conditions.drift
        self.workload = Workload(self.rng, self.histories, self._flush_name)
        if self.workload.large:
            self.world.conditions.read_bytes = self.workload.read_bytes
        self.token_client: TokenClient | None = None
        counts = self.workload.counts and self.histories.numbers
        if self.seed % TOKENS_EVERY == 0 and counts:
            rng = PortableRandom(seed + (1 << 48))
            self.token_client = TokenClient(self.world, self.histories, 99, rng)
        self.watching_clients: list[WatchingClient] = []
        if self.seed % WATCHES_EVERY == 0 and counts:
            self.watching_clients = [
                WatchingClient(self.world, self.histories, PortableRandom(seed + (number << 52)))
                for number in range(1, WATCHERS + 1)
            ]
            self.histories.scripts = True
        self.pipelining_clients = PipeliningClients(
            self.histories, self.workload.flush, PortableRandom(seed + (1 << 47))
        )
        self._over = False
        self.archives = seed % ARCHIVES_EVERY == ARCHIVES_EVERY - 1
        self.archive: ArchiveCheck | None = None
        self.operator: Operator | None = None
        if seed % REPLACES_EVERY == 2:
            self.operator = Operator(self.world, self.nemesis, PortableRandom(seed + (1 << 40)))
        self._aim_at_changes()

    @property
    def _flush_name(self) -> str:
        """The operation by which clients delete keys of all kinds."""
        return "FLUSHALL" if self.profile.groups == 1 else "FLUSHSOME"

    def _aim_at_changes(self) -> None:
        """Decide how often faults aim at membership changes, also at those of an operator."""
        rng = PortableRandom(self.seed + (1 << 45))
        chance = rng.choice((0.0, 0.3))
        if self._changes_members:
            self.nemesis.changes_members()
            chance = 1.0
        self.world.on_change = ChangeFaults(self.world, self.nemesis, rng, chance).on_change

    def _choose_ways(self, conditions: Conditions) -> None:
        """Decide which nodes let messages take the fast path, and how often."""
        rng = PortableRandom(self.seed + (1 << 44))
        if self.seed % 3 == 2 or self._changes_members:
            conditions.fast_path = 1.0  # the slow path cannot make up for what it forgets
        elif self.seed % 3 == 1:
            nodes = range(1, self.profile.nodes + 1)
            conditions.only_slow_path = frozenset(rng.sample(nodes, rng.choice((1, 2))))

    def _open(self, conditions: Conditions) -> World:
        """Return an open cluster, mostly a copy of one, as opening takes time."""
        open_one = bootstrapped if self.seed % OPENS_EVERY == 0 else reopened
        size = self.profile
        return open_one(
            size.groups, size.nodes, self.seed, conditions, replicas=size.replicas, mode=self.mode
        )

    def _client(self, number: int, readonly: bool) -> Client:
        return SimulatedClient(self.world, self.histories, number, self.rng, readonly)

    def run(self) -> Outcome:
        """Run the seed. AssertionError (mostly a `Violation`) if a check fails."""
        with patch.multiple(limits, **self._limits()):
            return self._run()

    def _limits(self) -> dict[str, object]:
        """Draw the limits that differ in this seed, by name."""
        return {"KEYS_LOADED": KEYS_LOADED, **(SMALL_LIMITS if self.workload.large else {})}

    def _run(self) -> Outcome:
        world = self.world
        world.trace(f"kinds of faults: {sorted({kind.__name__ for kind in self.nemesis.kinds})}")
        if self.archives:
            self.archive = ArchiveCheck(world, PortableRandom(self.seed + (1 << 54)))
        self._start_clients()
        self._strike()
        world.on_leader = self._on_leader
        for gid in self._gids()[1:]:
            self._watch_group_time(world.leader(gid), gid)
        end_us = world.now_us + self.profile.ticks * TICK_US
        while world.now_us < end_us or not self._enough():
            world.run_for(TICK_US)
            if world.now_us == end_us:
                self.workload.hurry()
        self._over = True
        self.pipelining_clients.stop()
        self._recover()
        self._check_outcome()
        if self.archive is not None:
            self.archive.finish()
        self._check_last_faults()
        return Outcome(
            self.seed,
            world.digest,
            self._operations(),
            self.nemesis.strikes,
            world.events,
            sorted({kind.__name__ for kind in self.nemesis.kinds}),
        )

    def _operations(self) -> int:
        """Count the operations, except those that may yet be refused and leave their history."""
        pending = {id(it) for client in self.clients for it in client.unanswered}
        pending.update(id(client.operation) for client in self.watching_clients)
        return sum(id(it) not in pending for its in self.histories.of_key.values() for it in its)

    def _enough(self) -> bool:
        has_faults = self.nemesis.strikes >= MIN_STRIKES
        return has_faults and self._operations() >= self.profile.operations

    # Faults and load

    def _start_clients(self) -> None:
        for client in self.clients:
            self._think_later(client)
        if self.token_client is not None:
            self._count_on(self.token_client)
        for watching_client in self.watching_clients:
            self._watch_on(watching_client)
        self.pipelining_clients.start()

    def _strike(self) -> None:
        if not self._over:
            self.world.later(self.nemesis.strike(), 0, self._strike)

    def _on_leader(self, node_id: int, gid: int) -> None:
        """Called when a node begins to lead a group: some clients read from it at once."""
        if gid:
            self._watch_group_time(node_id, gid)
        if self._over:
            return
        self.nemesis.strike_new_leader(node_id, gid)
        if gid and self.rng.random() < self.workload.early_reads:
            for client in self.clients[:2]:
                if not client.waiting:
                    client.go_to(node_id)
                    client.send(self.workload.pipeline(reads_only=True))

    def _watch_group_time(self, node_id: int, gid: int, known: bool = True) -> None:
        """Record the moments at which a leader does not know how long its group was down."""
        node = self.world.nodes.get(node_id)
        replica = None if node is None else node.replicas.get(gid)
        if replica is None or not replica.leading:
            return
        knows = replica.group_time.is_set
        if not knows:
            self.world.later(TIME_LOST_US, node_id, self._watch_group_time, node_id, gid, False)
        if not (known and knows):
            self.histories.lose_time(replica.clock_ms)

    def _think_later(self, client: Client) -> None:
        self.world.later(self.workload.pause_us(), 0, self._think, client)

    def _think(self, client: Client) -> None:
        if self._over:
            return
        rng = self.rng
        client.look()
        if rng.random() < (0.05 if client.waiting else 0.01):
            client.leave("by chance")
        if not client.waiting or rng.random() < 0.1:
            reads_only = client.readonly or self.workload.reads_only()
            commands = self.workload.pipeline(reads_only)
            client.send(commands)
            self._watch_within(commands)
        self._think_later(client)

    def _watch_within(self, commands: list[tuple[str, bytes]]) -> None:
        """Let clients watch numbers that an entry is to change twice: it may be applied in part."""
        increments = [key for name, key in commands if name == "INCR"]
        twice = sorted(key for key in {*increments} if increments.count(key) > 1)
        for client in self.watching_clients if twice else ():
            client.advance(self.rng.choice(twice))

    def _count_on(self, client: TokenClient) -> None:
        if self._over:
            return
        client.look()
        if client.operation is None:
            client.begin()
        self.world.later(self.workload.pause_us(), 0, self._count_on, client)

    def _watch_on(self, client: WatchingClient) -> None:
        if not self._over or client.busy:
            client.advance()
            # Most attempts are refused, or another client is faster.
            self.world.later(self.workload.pause_us() // 4, 0, self._watch_on, client)

    # After the faults

    def _recover(self) -> None:
        """Repair everything. Soon all groups must serve reads and writes of all keys again."""
        world = self.world
        conditions = world.conditions
        conditions.drop = conditions.duplicate = conditions.late = conditions.spike_chance = 0.0
        conditions.asked_twice = 0.0
        conditions.flush_us = CALM_FLUSH_US
        self._finish_operators()
        self.nemesis.repair()
        if self.operator is not None:
            self._replace(self.operator)
        self._settle()
        if self.operator is None:
            self._check_availability()
        commands: dict[int, list[tuple[str, bytes]]] = {}
        for key in self.histories.of_key:
            read, write = self.workload.read_of(key), self.workload.write_of(key)
            of_group = commands.setdefault(self._owner(key), [])
            of_group += [(read, key), (write, key), (read, key)]
        for client in self.clients[:2]:
            for of_group in commands.values():
                self._until_executed(client, of_group)

    def _finish_operators(self) -> None:
        """Let operators only end what they have begun."""
        if self.operator is not None:
            self.operator.finish()

    def _settle(self) -> None:
        self._until(self._settled, "all groups have a leader and all clients have their replies")
        self._until(self._has_room, "all nodes know that their disks have room")

    def _await_calm(self) -> None:
        """Wait until the repaired faults have no more effects."""
        # Late messages may still come from a leader of before. And a replica that needs a snapshot,
        # which may wait for a slow flush, cannot replace another one.
        conditions = self.world.conditions
        self.world.run_for(max(conditions.late_us[1], conditions.spike_us[1]))
        self._until(
            lambda: self._settled() and all(map(self._caught_up, self._gids())),
            "all groups have a leader, and all their replicas have applied the same entries",
        )

    def _check_availability(self) -> None:
        """Let one node fail again, and check that all groups answer nevertheless."""
        self._await_calm()
        check = AvailabilityCheck(self.world, self.rng, self.nemesis.good())
        wrong = check.begin()
        if wrong:
            self.world.trace(f"! {wrong}, and stays so")
            for key in self.histories.texts[:: len(self.histories.texts) // self.profile.groups]:
                check.answered(self.clients[0], [("SET", key), ("GET", key)], wrong)
            self.nemesis.repair()
            self._settle()

    def _gids(self) -> list[int]:
        """Return all groups, the metaserver first."""
        return sorted(self.world.table.groups)

    def _owner(self, key: bytes) -> int:
        """Return the group that owns a key."""
        return self.world.table.owners()[self.world.bucket_of(key)]

    def _replace(self, operator: Operator) -> None:
        what = "the operator has replaced all damaged nodes"
        self._until(lambda: operator.idle, what, REPLACE_TICKS)

    def _has_room(self) -> bool:
        """Whether all nodes have noticed that their disks have room; they check once a second."""
        return not any(node.disk_space.shortage for node in self.world.nodes.values())

    def _until_executed(self, client: Client, commands: list[tuple[str, bytes]]) -> None:
        for _ in range(20):
            before = client.executed
            client.send(commands)
            self._until(lambda: not client.waiting, f"client {client.number} has its replies")
            if client.executed - before == len(commands):
                return
        raise Violation(f"progress: {commands} are not executed")

    def _until(self, condition: object, what: str, ticks: int = CALM_TICKS) -> None:
        for _ in range(ticks):
            for client in self.clients:
                client.look()
            if self.token_client is not None:
                self.token_client.look()
            if condition():  # type: ignore[operator]
                return
            self.world.run_for(TICK_US)
        raise Violation(f"progress: it does not happen in time that {what}")

    def _settled(self) -> bool:
        world = self.world
        good = [world.nodes[node_id] for node_id in self.nemesis.good()]
        for gid in self._gids():
            leader = world.leader(gid)
            if not leader or any(node.leader_of(gid) != leader for node in good):
                return False
        if self.token_client is not None and self.token_client.operation is not None:
            return False
        return not any(client.waiting for client in (*self.clients, self.pipelining_clients))

    # Final checks

    def _check_outcome(self) -> None:
        world = self.world
        self.histories.widen_lifetimes()
        found = explain_all(self.histories.of_all_keys)
        if found:
            raise Violation(f"linearizable: {found}")

        for gid in self._gids():
            what = "all replicas have applied the same entries"
            self._until(lambda gid=gid: self._caught_up(gid), what)
            first, *others = self._replica_nodes(gid)
            rows = rows_of(world.nodes[first].replicas[gid])
            for node_id in others:
                found = rows_of(world.nodes[node_id].replicas[gid])
                if found != rows:
                    differing = sorted(set(rows) ^ set(found))[:4]
                    raise Violation(
                        f"equal replicas: group {gid} on nodes {first} and {node_id}: {differing}"
                    )
            for node_id in (first, *others):
                check_keys(node_id, world.nodes[node_id].replicas[gid])
        self._until(self._as_wanted, "nodes have the replicas that the config table wants there")
        what = "state that was replaced is deleted"
        self._until(lambda: not self._left_over(), what, LEFT_OVER_TICKS)

    def _as_wanted(self) -> bool:
        """Whether nodes have exactly the replicas of the config table, and these vote."""
        table = self.world.table
        for node in map(self.world.nodes.__getitem__, self.nemesis.good()):
            wanted = table.hosted(node.identity.node_id, node.identity.store_id)
            found = {gid: replica.replica_id for gid, replica in node.replicas.items()}
            if found != {gid: replica.replica_id for gid, replica in wanted}:
                return False
        if any(group.changing for group in table.groups.values()):
            return False
        if not self.world.checks.members.orderly:
            return True
        leaders = {gid: self.world.nodes.get(self.world.leader(gid)) for gid in table.groups}
        return all(
            leader is not None
            and {*leader.replicas[gid].raft.conf.voters}
            == {replica.replica_id for replica in table.groups[gid].replicas}
            for gid, leader in leaders.items()
        )

    def _left_over(self) -> bool:
        """Whether a store has state that no replica uses, for example of a replaced snapshot."""
        for node_id in self.nemesis.good():
            node = self.world.nodes[node_id]
            used = {replica.rows.generation for replica in node.replicas.values()}
            if {*generations(self.world.disks[node_id].store)} - used:
                return True
        return False

    def _check_last_faults(self) -> None:
        """Break all connections, and in some seeds change a row."""
        self._check_new_connections()
        if not self.nemesis.victims and self.seed % DIVERGES_EVERY == 0:
            self._check_divergence()
            if self.operator is not None:
                self._replace(self.operator)
                self._check_outcome()

    def _check_new_connections(self) -> None:
        """Break all connections while nothing is written. Soon every follower must be in sync."""
        network = self.world.network
        for a, b in combinations(self.nemesis.good(), 2):
            network.break_links(a, b)
        self._until(
            lambda: self._settled() and all(map(self._linked, self._followers())),
            "leaders are connected with their followers again",
        )
        self._until(
            lambda: (
                self._settled() and all(state == "replicate" for _, _, state in self._followers())
            ),
            "every follower can take over",
            TAKE_OVER_TICKS,
        )

    def _linked(self, follower: tuple[Node, int, str]) -> bool:
        links = self.world.network.links
        ends = follower[0].identity.node_id, follower[1]
        return all(links[a, b, handshake.MAIN].up for a, b in (ends, ends[::-1]))

    def _followers(self) -> Iterator[tuple[Node, int, str]]:
        """Yield the leader's node, the own node id and the progress state of each good follower."""
        good = self.nemesis.good()
        for node in map(self.world.nodes.__getitem__, good):
            for replica in node.replicas.values():
                for peer in replica.raft.status().peers if replica.serving else ():
                    node_id = replica.members.nodes[peer.replica_id]
                    if node_id in good:
                        yield node, node_id, peer.state

    def _check_divergence(self) -> None:
        """Change the state of one replica: it must be quarantined, and no other one."""
        world = self.world
        key = self.histories.texts[0]
        gid = self._owner(key)
        replicas = {
            its_node: world.nodes[its_node].replicas[gid] for its_node in self._replica_nodes(gid)
        }
        voters = {*replicas[world.leader(gid)].raft.conf.voters}
        node_id = self.rng.choice(
            [
                its_node
                for its_node, replica in replicas.items()
                if 2 * len(voters - {replica.replica_id}) > len(voters)
            ]
        )
        world.checks.diverged.add(node_id)
        rows = replicas[node_id].rows
        rows.rows[codec.data_key(rows.data_prefix, key)] = codec.encode_row(1, 0, b"rotten")
        world.trace(f"! the state of group {gid} on node {node_id} is changed")
        self._until_executed(self.clients[0], [("APPEND", key)])
        what = f"node {node_id} quarantines its replica, which differs from the others"
        self._until(lambda: gid in world.nodes[node_id].quarantines, what)
        self.nemesis.victims.add(node_id)

    def _caught_up(self, gid: int) -> bool:
        nodes = self.world.nodes
        node_ids = [nodes[node_id] for node_id in self._replica_nodes(gid)]
        if not all(gid in node.replicas for node in node_ids):
            return False
        return len({node.replicas[gid].applied for node in node_ids}) == 1

    def _replica_nodes(self, gid: int) -> list[int]:
        """Return the good nodes that have a replica of a group."""
        good = self.nemesis.good()
        return [node_id for node_id in self.world.table.groups[gid].node_ids if node_id in good]


def simulate(
    seed: int, profile: Profile = STANDARD, trace_lines: list[str] | None = None
) -> Outcome:
    """Run one seed. AssertionError if a check fails."""
    return Simulation(seed, profile, trace_lines).run()
