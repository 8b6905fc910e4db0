"""A probe for the shortcuts past dispatch."""

from eraft.node.clients import shortcuts
from tests.sim.conversation import Conversation


def takes_shortcut(client: Conversation, args: list[bytes]) -> bool:
    """Send a command to the shortcuts alone; return whether one has admitted it."""
    left = []
    with client._world.acting(client.node_id):
        shortcuts.admit(lambda _, args: left.append(args), client.client, args)
    if not left:
        client.ask()
    return not left
