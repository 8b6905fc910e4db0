"""A simulated cluster with two nodes that have no data, and workers that wait there."""

from dataclasses import dataclass

from eraft import limits
from eraft._impl import frames
from eraft.node.shards.proposing import UNHURRIED_S
from eraft.types import PROTOCOL
from tests.node.relay.fronts import intercept, replies, shard_of
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import reopened
from tests.sim.world import TICK_US, World

FRONT, PRODUCER = 5, 6
JOB = replies([b"q", b"a"])
NULL = b"*-1\r\n"


def standalone(protocol: int = PROTOCOL) -> World:
    """Return two groups on the first four nodes."""
    world = reopened(2, PRODUCER, 2, Conditions(), replicas=3, mode="standalone", protocol=protocol)
    world.tick(4)
    return world


def let_tickets_be_logged(world: World) -> None:
    """A front's first message lingers, and so does the next one, with all other tickets."""
    world.settle()
    world.run_for(round(2 * UNHURRIED_S * 1e6) + 2)


def worker(world: World, command: str = "BLPOP q 0", node_id: int = FRONT) -> Conversation:
    client = world.connect(node_id)
    client.ask(command)
    let_tickets_be_logged(world)
    return client


def counts(world: World) -> tuple[int, int]:
    """Return how many tickets wait in database 0, and how many are filled."""
    return shard_of(world).state_machine.tickets.count()


def pass_time(world: World, seconds: float) -> None:
    world.tick(round(seconds * 1e6 / TICK_US))


def until_returned(world: World) -> None:
    world.until(lambda: counts(world) == (0, 0), ticks=round(2e6 * limits.EVICT_FILLED_S / TICK_US))


def mute(world: World, node_id: int = FRONT) -> list[tuple[int, bytes]]:
    """Lose the messages of a front from now on."""
    return intercept(world, node_id, frames.TICKETS)


@dataclass
class Socket:
    """The socket of a worker whose machine acknowledges only what the test says."""

    written_bytes: int = 100
    acknowledged_bytes: int = 0
    is_reset: bool = False

    def count_acknowledged(self):
        return self.acknowledged_bytes

    def prompt_acknowledgement(self):
        pass

    def reset(self):
        self.is_reset = True
