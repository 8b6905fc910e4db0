"""The three places from which a client's command reaches the executor at its group's leader.

A test that takes `place`, `world` or `client` runs in each: at the leader in cluster mode, at a
front that leads, and at a front without a replica. Clients see the same, except for this:

- **Keys.** Only cluster mode answers MOVED and CROSSSLOT. Only standalone mode has databases.
- **CLIENT PAUSE** holds the clients of one node. A paused leader executes the batches of other
  fronts. If it is deposed, its waiting clients get MOVED in cluster mode, and wait on at a front.
- **Tokens.** A repeated token waits for the next entry in cluster mode, and for the next batch at
  a front. The replies are the same.
- **Prefetch.** A cold read delays only its connection in cluster mode, and its whole batch at a
  front. The leader estimates a relayed APPEND, and reads its row for that without a prefetch.
- **Long reads.** A front sends those of a database one at a time. It needs a further frame to end
  the read of a client that has gone.
- **SLOWLOG.** In cluster mode the time of a script without writes ends before its read index.
- **ACL LOG.** The client's node records the denied commands, but the leader those of scripts.
- **Names.** A batch does not name its clients, so in ACL LOG the leader calls them `relay:0`.
"""

from typing import Any, Final

import pytest

from tests.node.relay.fronts import answer
from tests.sim.commands import parse
from tests.sim.conditions import Conditions
from tests.sim.conversation import Conversation
from tests.sim.opening import reopened

PLACES: Final = ("cluster", "leading-front", "bare-front")
CLUSTER, LEADING_FRONT, BARE_FRONT = PLACES
FRONTS: Final = (LEADING_FRONT, BARE_FRONT)
ADDRESS: Final = b"10.0.0.9:9"
"""The address of each simulated client."""


class Place:
    """One group on nodes 1 to 3, and the node to which clients connect."""

    def __init__(self, request: pytest.FixtureRequest) -> None:
        self.name = request.param
        mode = "cluster" if self.name == CLUSTER else "standalone"
        nodes = 4 if self.name == BARE_FRONT else 3
        seed = 2  # the disks were made with 1, and have its request ids
        self.world = reopened(1, nodes, seed, Conditions(), replicas=3, mode=mode)
        self.leader = self.world.leader(1)
        self.node_id = 4 if self.name == BARE_FRONT else self.leader
        self.query(self.node_id, "DEL none")  # a front takes writes once its start is durable

    def connect(self) -> Conversation:
        return self.world.connect(self.node_id)

    def query(self, node_id: int, command: str) -> Any:
        """Return the decoded reply of a node to a new client."""
        return parse(answer(self.world, self.world.connect(node_id), command), 0)[0]


def only_in(*names: str) -> pytest.MarkDecorator:
    """Return the marker for a test of an intended difference."""
    return pytest.mark.parametrize("place", names, indirect=True)
