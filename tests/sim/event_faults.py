"""A node that falls behind the events of one group, while all else works."""

from collections.abc import Callable

from eraft._impl import frames
from eraft.node.events.event_frames import decode_events
from tests.sim.world import World


def lose_events(world: World, node_id: int, gid: int) -> Callable[[], None]:
    """Drop a group's EVENTS frames at a node, until the returned function is called."""
    handlers, losing = world.inbounds[node_id]._handlers, {gid}
    handler = handlers[frames.EVENTS]

    def take(sender: int, body: bytes) -> None:
        if not losing or decode_events(body)[0].gid != gid:
            handler(sender, body)

    handlers[frames.EVENTS] = take
    world.has_lost_frames = True
    return losing.clear
