"""What clients have left open when the replica that answers them is replaced, quarantined or moved.

Nothing hangs, no old state shows, and no write is lost or done twice.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.types import BUCKETS
from tests.sim.commands import Refusal, Reply, parse
from tests.sim.conversation import Conversation
from tests.sim.scenario import GID, SMALL_LOG, Scenario, reliable
from tests.sim.world import World

pytestmark = pytest.mark.slow


NOT_EXECUTED = (b"MOVED", b"CLUSTERDOWN", b"TRYAGAIN")
UNKNOWN = b"TIMEOUT outcome unknown"


class Holder:
    """A client that sends commands, and does not read the replies before it is released."""

    def __init__(
        self, scenario: Scenario, node_id: int, readonly: bool, commands: tuple[str, ...]
    ) -> None:
        self.commands = commands
        self.conversation: Conversation = scenario.world.connect(node_id)
        self.conversation.client.session.readonly = readonly
        self.conversation.take = lambda: None  # type: ignore[method-assign]
        self.conversation.send("".join(f"{command}\r\n" for command in commands).encode())
        while not self.conversation.client.replies:
            scenario.world.run_one()
        # What the node has begun for this client has to wait from now on.
        self.conversation.client.output_full = True

    def release(self) -> None:
        """Read on."""
        del self.conversation.take
        self.conversation.client.output_full = False
        self.conversation._resume()

    @property
    def replies(self) -> list[Reply]:
        """All replies so far."""
        found, offset = [], 0
        while (item := parse(self.conversation.received, offset)) is not None:
            found.append(item[0])
            offset = item[1]
        return found

    def check(self) -> None:
        """Check that no reply shows an old state."""
        for command, reply in zip(self.commands, self.replies, strict=True):
            refused = isinstance(reply, Refusal)
            if refused and reply == UNKNOWN:
                assert command.startswith("APPEND")
            elif refused:
                assert reply.startswith(NOT_EXECUTED)
            elif command.startswith(("GET", "MGET")):
                assert reply in (b"new", [b"new", b"new"])
            elif command.startswith("KEYS"):
                assert b"{t}a" in reply

    @property
    def answered(self) -> bool:
        """Whether nothing is open."""
        return len(self.replies) == len(self.commands)


def order(world: World, node_id: int, *words: object) -> None:
    """Send a META command that must succeed."""
    reply = world.meta(node_id, *map(str, words))
    assert reply.startswith(b"$"), reply


def snapshot(scenario: Scenario, node_id: int) -> None:
    """Let the node get its state as a snapshot from another one."""
    before = scenario.generation(node_id)
    others = scenario.others(node_id)
    scenario.cut_off(node_id)
    scenario.leads_among(others)
    write(scenario, others, "new")
    scenario.compact(others)
    scenario.join(node_id)
    scenario.until(lambda: scenario.generation(node_id) != before)


def quarantine(scenario: Scenario, node_id: int) -> None:
    """Let the node's replica take part in nothing until the node starts again."""
    scenario.world.checks.diverged.add(node_id)
    with scenario.world.acting(node_id) as node:
        node.replicas[GID].isolation.suspend("for this test")
    write(scenario, scenario.others(node_id), "new")


def replace(scenario: Scenario, node_id: int) -> None:
    """Let the group leave the node, and come back with another replica."""
    world = scenario.world
    other = scenario.others(node_id)[0]
    for action in ("REMOVE", "ADD"):
        order(world, other, "REPLICAS", GID, action, node_id)
        scenario.until(lambda: not world.nodes[node_id].table.groups[GID].changing)
        if action == "REMOVE":
            scenario.until(lambda: GID not in world.nodes[node_id].replicas)
            write(scenario, scenario.others(node_id), "new")
    scenario.until(lambda: GID in world.nodes[node_id].replicas)


def move(scenario: Scenario, node_id: int) -> None:
    """Let another group on the same nodes have all buckets; the first one is dissolved."""
    world = scenario.world
    write(scenario, world.ids, "new")
    order(world, node_id, "JOIN", 2, *world.ids)
    order(world, node_id, "LEAVE", 1)
    scenario.until(lambda: all({*node.replicas} == {0, 2} for node in world.nodes.values()), 60)


def lead(scenario: Scenario, node_id: int) -> None:
    """Let the node lead the group that has the key."""
    world = scenario.world
    gid = world.table.owner(hashing.bucket_of(b"{t}"))
    successor = world.nodes[node_id].replicas[gid].replica_id
    if world.leader(gid) != node_id:
        with world.acting(world.leader(gid)) as node:
            node.replicas[gid].raft.transfer_leadership(successor)
            node.turn.touch(node.replicas[gid])
    scenario.until(lambda: world.leader(gid) == node_id)


def write(scenario: Scenario, among: list[int], value: str) -> None:
    """Write a value, as a client of these nodes."""
    client = scenario.world.connect(scenario.leads_among(among))
    client.send(f"SET {{t}}a {value}")
    scenario.until(lambda: client.received == b"+OK\r\n")


def outcomes_of(holders: list[Holder]) -> dict[str, set[int]]:
    """Return how long the value of each key can be to which a client has appended once."""
    found = {}
    for holder in holders:
        for command, reply in zip(holder.commands, holder.replies, strict=True):
            name, *args = command.split()
            if name == "APPEND":
                refused = isinstance(reply, Refusal)
                size = len(args[1])
                found[args[0]] = {0, size} if reply == UNKNOWN else {0} if refused else {size}
    return found


@pytest.mark.parametrize("readonly", [False, True])
@pytest.mark.parametrize("change", [snapshot, quarantine, replace, move])
def test_what_is_open_is_answered_from_the_present_state(
    change: Callable[[Scenario, int], None], readonly: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "EXPENSIVE_WRITE_BYTES", 200)
    monkeypatch.setattr(limits, "CHEAP_WRITE_BYTES", 100)
    monkeypatch.setattr(limits, "MOVE_BUCKETS", BUCKETS)
    scenario = Scenario(4, seed=2, conditions=reliable(**SMALL_LOG))
    world = scenario.world
    leader = scenario.leader
    node_id = scenario.others(leader)[0] if readonly else leader
    write(scenario, world.ids, "old")
    scenario.agree()

    large = "1" * 150
    read = "GETRANGE {t}a 0 -1"  # a GET would ride with the write, and be answered at once
    postponed = [("GET {t}a",) * 2, ("GETRANGE {t}a 0 -1",) * 2, ("MGET {t}a {t}a", "GET {t}a")]
    under_way: list[tuple[str, ...]] = []
    if not readonly:
        postponed += [
            (read, "APPEND {t}1 1", read),
            (read, f"APPEND {{t}}2 {large}", read),
        ]
        under_way = [
            ("APPEND {t}3 1", read),
            (f"APPEND {{t}}4 {large}", read),
            (f"APPEND {{t}}5 {large}", read),  # waits until the one before is applied
            ("KEYS *",),
            ("APPEND {t}6 1", read),
        ]
    holders = [Holder(scenario, node_id, readonly, commands) for commands in postponed]
    scenario.run(0.1)
    if readonly:  # these reads know their position, but it is not applied here
        world.stalled.add(node_id)
        write(scenario, world.ids, "old")
        under_way = [("GET {t}a",) * 2, ("GETRANGE {t}a 0 -1",)]
    holders += [Holder(scenario, node_id, readonly, commands) for commands in under_way]
    if readonly:
        scenario.run(0.05)
        world.later(0, 0, world.stalled.clear)
    change(scenario, node_id)
    scenario.run(1)
    for holder in holders:
        holder.release()
    scenario.until(lambda: all(holder.answered for holder in holders))
    for holder in holders:
        holder.check()

    # What was executed is there once, what was refused is not there.
    asker = world.connect(world.leader(world.table.owner(hashing.bucket_of(b"{t}"))))
    for name, outcomes in outcomes_of(holders).items():
        asker.received = b""
        asker.send(f"STRLEN {name}")
        scenario.until(lambda: bool(asker.received))
        assert asker.received in {b":%d\r\n" % size for size in outcomes}, name

    # If the node leads again, it serves the present state.
    if change is not quarantine:
        lead(scenario, node_id)
        asker = world.connect(node_id)
        asker.send("GET {t}a\r\nSET {t}a newer\r\nGET {t}a")
        scenario.until(lambda: asker.received.endswith(b"newer\r\n"))
        assert asker.received == b"$3\r\nnew\r\n+OK\r\n$5\r\nnewer\r\n"
