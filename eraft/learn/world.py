"""The world of a scene: nodes, a network that fails on demand, and simulated time.

A lesson's scene gets a `World`, and calls its methods to write, to crash nodes, to cut links and to
let time pass. `playback.py` creates the world, and calls the same methods for the user's clicks.
The actions add sentences to the story, and changes to the `Recording` from which the page is drawn.
"""

from collections.abc import Mapping, Sequence
from random import Random

from eraft import limits
from eraft.errors import ConfigError
from eraft.learn import member_sentences, sentences
from eraft.learn.clients import Request
from eraft.learn.network import MESSAGE_MS, Frame, Letter, Network
from eraft.learn.portable_random import PortableRandom
from eraft.learn.recording import Facts, Recording
from eraft.learn.scene_clock import Clock
from eraft.learn.scene_node import ELECTION_TICKS, Node
from eraft.learn.story import Story, names
from eraft.learn.without_pre_vote import ReplicaWithoutPreVote
from eraft.raft import RaftReplica, Role
from eraft.types import ConfState, HardState, Message


class SceneOver(Exception):
    """Ends a scene when it reaches `World.limit_ms`: the user's first click, or the time limit."""


class _Nodes(dict[int, Node]):
    def __missing__(self, node_id: int) -> Node:
        raise ConfigError(f"there is no node {node_id}, only {names(self)}")


class World:
    """The actions of scenes and users. Nodes are called by their numbers, from 1 on.

    A run depends only on the arguments and on what is done when. All times are in milliseconds.
    """

    core = RaftReplica
    core_without_pre_vote: type[RaftReplica] = ReplicaWithoutPreVote
    group_count = 1
    beginning_ms = -300
    """If a scene begins with a leader, its election and the first heartbeats happen before time 0.
    """

    def __init__(
        self,
        size: int = 3,
        seed: int = 1,
        leader: int = 0,
        *,
        single_entries: bool = False,
        learners: int = 0,
        pre_vote: bool = True,
        term: int = 1,
    ) -> None:
        if not (0 <= leader <= size and 1 <= size <= limits.LEARN_NODES // self.group_count):
            raise ConfigError(f"no lesson can have {size} nodes and leader {leader}")
        if not 0 <= learners <= size - max(leader, 1):
            raise ConfigError(
                f"the last {learners} of {size} nodes cannot be learners: a leader votes"
            )
        if term < 1:
            raise ConfigError(f"there is no term {term}: the first one is 1")
        random = PortableRandom(seed)
        self.limit_ms = limits.LEARN_MS
        """Time does not pass beyond this moment."""
        self._clock = Clock(self.beginning_ms if leader else 0)
        self._network = Network(self._clock, random, self._deliver)
        self._story = Story()
        self.requests: list[Request] = []
        """All requests of clients with their answers, oldest first."""
        self.exercise_ms = 0
        """The moment at which the exercise of the lesson begins."""
        self._writes = 0
        self._pre_vote = pre_vote
        self._single_entries = single_entries
        self.nodes: Mapping[int, Node] = _Nodes(self._make_nodes(size, learners, random))
        for node in self.nodes.values():
            # The first election raises the term by one, to `term`.
            node.hard_state = HardState(term - 1)
            node.start()
        self._clock.after(self._clock.tick_ms, self._tick)
        self.recording = Recording(
            self._clock, self._network, self._story, self.nodes, self.requests, self._facts
        )
        if leader:
            self.time_out(*self._first_leaders(leader))
            self.wait(-self.beginning_ms)
        self.recording.begin()

    def _make_nodes(self, size: int, learners: int, random: Random) -> Mapping[int, Node]:
        members = tuple(range(1, size + 1))
        conf = ConfState(members[: size - learners], members[size - learners :])
        return {
            node_id: Node(
                node_id,
                conf,
                PortableRandom(random.getrandbits(32)),
                single_entries=self._single_entries,
                tell=self._tell,
                send=self._network.send,
                requests=self.requests,
                core=self.core if self._pre_vote else self.core_without_pre_vote,
            )
            for node_id in members
        }

    def _first_leaders(self, leader: int) -> Sequence[int]:
        return (leader,)

    def _facts(self) -> Facts:
        """Return what there is to show besides the nodes and the network."""
        return {}

    def _tick(self) -> None:
        self._clock.ticked_ms = self.now_ms
        self._clock.after(self._clock.tick_ms, self._tick)
        for node in self.nodes.values():
            node.tick()

    def _deliver(self, message: Message | Frame) -> None:
        assert isinstance(message, Message), "only leaders of two groups send others"
        self.nodes[message.to].receive(message)

    def _tell(self, pattern: str, *nodes: int) -> None:
        self._story.tell(self._clock.now_ms, pattern, *nodes)

    # The lesson's text

    def say(self, text: str) -> None:
        """Add a sentence of the scene's own to the events."""
        self._story.name_step(self.now_ms, text)

    def begin_exercise(self) -> None:
        """Note that the exercise begins at this moment, and not at time 0."""
        self.exercise_ms = self.now_ms

    # Time

    @property
    def now_ms(self) -> int:
        """The time since the beginning of the scene."""
        return self._clock.now_ms

    @property
    def timeout_ms(self) -> int:
        """The shortest election timeout. Each node draws its own, below twice this one."""
        return self._clock.tick_ms * ELECTION_TICKS

    def set_timeout(self, ms: int) -> None:
        """Change the election timeout of all nodes. The heartbeat interval changes in step."""
        if ms <= 0 or ms % ELECTION_TICKS:
            raise ConfigError(f"an election timeout is a multiple of {ELECTION_TICKS} ms, not {ms}")
        self._clock.tick_ms = ms // ELECTION_TICKS
        self._tell(f"Election timeouts are now between {ms} and {2 * ms} ms.")
        self.recording.look()

    def wait(self, ms: int) -> None:
        """Let time pass."""
        if ms < 0:
            raise ConfigError(f"nobody can wait {ms} ms")
        end_ms = self.now_ms + ms
        while self._clock.step(min(end_ms, self.limit_ms)):
            self.recording.look()
        if end_ms > self.limit_ms:
            raise SceneOver

    def leader(self, gid: int = 1) -> int:
        """Return the node that leads the newest term of a group, 0 if there is none."""
        leading = [
            (node.raft.term, node.id)
            for node in self.nodes.values()
            if node.gid == gid and node.raft is not None and node.raft.role is Role.LEADER
        ]
        _, node_id = max(leading, default=(0, 0))
        return node_id

    def until_leader(self, other_than: int = 0) -> int:
        """Let time pass until there is a leader, or another one. Return it."""
        while self.leader() in (0, other_than):
            self.wait(1)
        return self.leader()

    # Clients

    def write(self, node_id: int) -> None:
        """Let a client ask a node to write the next value of x: 1, 2, 3 and so on."""
        self._writes += 1
        self.nodes[node_id].write(f"x={self._writes}")
        self.recording.look()

    def read(self, node_id: int) -> None:
        """Let a client read x from a node."""
        self.nodes[node_id].read()
        self.recording.look()

    # Nodes

    def stop(self, *node_ids: int) -> None:
        """Let nodes crash. The others notice that their connections to them break."""
        running = [it for it in dict.fromkeys(node_ids) if self.nodes[it].raft is not None]
        if running:
            self._tell(sentences.CRASHES, *sorted(running))
        for node_id in running:
            self.nodes[node_id].stop()
            for other in self.nodes.values():
                other.on_disconnected(node_id)
        self.recording.look()

    def start(self, *node_ids: int) -> None:
        """Start stopped nodes again."""
        for node_id in node_ids:
            node = self.nodes[node_id]
            if node.raft is None:
                node.start()
                self._tell(sentences.STARTS, node_id)
        self.recording.look()

    def time_out(self, *node_ids: int) -> None:
        """Let the election timeout of these nodes end now.

        With the pre-vote, nodes that still hear a leader do not answer them.
        """
        for node_id in node_ids:
            self.nodes[node_id].campaign()
        self.recording.look()

    def compact(self, *node_ids: int) -> None:
        """Let these nodes replace the entries that they have applied by a snapshot."""
        for node_id in node_ids:
            self.nodes[node_id].compact()
        self.recording.look()

    # Members

    def change_voters(self, *node_ids: int) -> None:
        """Ask the leader to make these nodes the voters, and all others learners."""
        voters = sorted({self.nodes[node_id].id for node_id in node_ids})
        if not voters:
            raise ConfigError("a group needs a voter")
        if leader := self.leader():
            self.nodes[leader].change_voters(voters)
        else:
            self._tell(member_sentences.wanted(voters, member_sentences.NO_LEADER))
        self.recording.look()

    def voters(self, node_id: int) -> set[int]:
        """Return the nodes that this one counts, old and new; none while it is stopped."""
        raft = self.nodes[node_id].raft
        return set() if raft is None else {*raft.conf.voters, *raft.conf.outgoing}

    # The network

    def cut(self, one: int, other: int) -> None:
        """Cut the link between two nodes."""
        self._cut([(one, other)], f"The link between nodes {one} and {other} fails.")

    def join(self, one: int, other: int) -> None:
        """Mend the link between two nodes."""
        self._join([(one, other)], f"The link between nodes {one} and {other} works again.")

    def cut_off(self, node_id: int) -> None:
        """Cut all links of a node."""
        others = [(node_id, other) for other in self.nodes if other != node_id]
        state = "is stopped" if self.nodes[node_id].raft is None else "still runs"
        self._cut(others, f"The network fails: node {node_id} is cut off. It {state}.")

    def reconnect(self, node_id: int) -> None:
        """Mend all links of a node."""
        others = [(node_id, other) for other in self.nodes if other != node_id]
        self._join(others, f"Node {node_id} is connected again.")

    def partition(self, *side: int) -> None:
        """Cut the links between these nodes and all others."""
        rest = [node_id for node_id in self.nodes if node_id not in side]
        self._cut(
            [(one, other) for one in side for other in rest],
            f"The network splits: {_nodes(side)} here, {_nodes(rest)} there.",
        )

    def heal(self) -> None:
        """Mend all links."""
        self._join(
            [(a, b) for a in self.nodes for b in self.nodes if a < b], "The network works again."
        )

    def slow(self, least_ms: int = MESSAGE_MS[0], most_ms: int = MESSAGE_MS[1]) -> None:
        """Let each message take so long from now on; without arguments, as long as usual."""
        self._network.delay_ms = (least_ms, most_ms)
        self._tell(f"Messages now take {least_ms} to {most_ms} ms.")
        self.recording.look()

    def lose(self, sender: int, *receivers: int) -> None:
        """Lose the messages on their way from a node to these nodes, or to all others."""
        named = [self.nodes[it].id for it in receivers]
        self._network.lose(self.nodes[sender].id, named or self.nodes)
        to = f" to {_nodes(named)}" if named else ""
        self._tell(f"The network loses the messages that node {sender} has just sent{to}.")

    def on_their_way(self) -> list[Letter]:
        """Return the messages on their way, oldest first."""
        return self._network.on_their_way()

    def hold(self, number: int) -> None:
        """Hold the message with this number back, or let it go on."""
        self._network.hold(number)

    def _cut(self, links: list[tuple[int, int]], text: str) -> None:
        self._tell(text)
        for one, other in links:
            self._network.cut(frozenset((one, other)))
            self.nodes[one].on_disconnected(other)
            self.nodes[other].on_disconnected(one)
        self.recording.look()

    def _join(self, links: list[tuple[int, int]], text: str) -> None:
        self._tell(text)
        self._network.cuts -= {frozenset(link) for link in links}
        self.recording.look()


def _nodes(node_ids: "tuple[int, ...] | list[int]") -> str:
    return f"node{'s' if len(node_ids) > 1 else ''} {names(node_ids)}"
