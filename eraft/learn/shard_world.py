"""A world with two groups, between which a bucket moves.

`playback.py` makes a `ShardWorld` for a lesson with `groups=2`. Its nodes are `ShardNode`s, which
run the real code of a move. The only key is x, and only its bucket moves. The world follows the
state of that bucket in each group, and adds a sentence to the story for each change.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from random import Random

from eraft.errors import ConfigError
from eraft.learn import shard_sentences
from eraft.learn.clients import Request
from eraft.learn.metaserver import Metaserver
from eraft.learn.network import Frame
from eraft.learn.portable_random import PortableRandom
from eraft.learn.recording import Facts
from eraft.learn.scene_node import Node
from eraft.learn.shard import Shard
from eraft.learn.shard_node import BUCKET, ShardNode
from eraft.learn.world import World
from eraft.metaserver import operations
from eraft.raft import Role
from eraft.shardkv.moves.bucket_transfer import Import
from eraft.shardkv.ownership import State
from eraft.types import Message

SHOWN = range(BUCKET - 3, BUCKET + 5)
"""The buckets on the page: at first each group has half of them."""


@dataclass(frozen=True)
class Progress:
    """A group's buckets after the last entry that any of its nodes has applied.

    What is applied is committed, so no crash takes it back.
    """

    applied: int = 0
    states: tuple[str, ...] = ("none",) * len(SHOWN)
    """The state of each bucket in `SHOWN`, as the name of a `State` in lower case."""
    copied: bool = False
    """Whether the first copy of a bucket that it imports is complete."""
    rows: int = 0
    """How many keys it has copied."""


class ShardWorld(World):
    """Two groups of `size` nodes, which neither compact their logs nor change their voters."""

    group_count = 2
    beginning_ms = -500
    """Before time 0, both groups elect their leaders and claim their first buckets."""
    nodes: Mapping[int, ShardNode]

    def _make_nodes(self, size: int, learners: int, random: Random) -> Mapping[int, Node]:
        if learners:
            raise ConfigError("only a lesson with one group can have learners")
        if not self._pre_vote:
            raise ConfigError("only a lesson with one group can do without the pre-vote")
        self.groups = {1: tuple(range(1, size + 1)), 2: tuple(range(size + 1, 2 * size + 1))}
        """The nodes of each group."""
        self._progress = dict.fromkeys(self.groups, Progress())
        self._metaserver = Metaserver(self._clock, self.groups, BUCKET)
        return {
            node_id: ShardNode(
                gid,
                node_id,
                members,
                PortableRandom(random.getrandbits(32)),
                self._clock,
                self._metaserver,
                tell=self._tell,
                send=self._network.send,
                requests=self.requests,
                redirect=self._redirect,
                on_applied=self._on_applied,
            )
            for gid, members in self.groups.items()
            for node_id in members
        }

    def _first_leaders(self, leader: int) -> Sequence[int]:
        return (leader, self.groups[2][0])

    def _tick(self) -> None:
        """Tell each node the leaders that it can reach, as a real cluster's gossip does."""
        now_s = self._clock.elapsed_s
        for node in self.nodes.values():
            for other in self.nodes.values():
                is_cut = frozenset((node.id, other.id)) in self._network.cuts
                if other.raft is not None and not is_cut:
                    node.shard.router.on_link_up(other.id)
                    if other.raft.role is Role.LEADER:
                        node.shard.router.note_lead(other.gid, other.raft.term, other.id, now_s)
        super()._tick()

    def _deliver(self, message: Message | Frame) -> None:
        if isinstance(message, Frame):
            self.nodes[message.to].receive_frame(message)
        else:
            super()._deliver(message)

    def _redirect(self, node_id: int, request: Request) -> None:
        # The client reaches the other node after the minimum delay of a message.
        self._clock.after(self._network.delay_ms[0], lambda: self.nodes[node_id].ask(request))

    def compact(self, *node_ids: int) -> None:
        raise ConfigError("only a lesson with one group can compact a log")

    def change_voters(self, *node_ids: int) -> None:
        raise ConfigError("only a lesson with one group can change its voters")

    # Buckets

    def move(self, gid: int) -> None:
        """Let an operator move the bucket of x to a group."""
        changed = self._metaserver.change(operations.Move(gid, ((BUCKET, BUCKET),)))
        self._tell(shard_sentences.wanted(BUCKET, gid, changed=changed))
        self.recording.look()

    def state(self, gid: int) -> str:
        """Return in which state a group has the bucket of x: `frozen`, for example."""
        return self._progress[gid].states[SHOWN.index(BUCKET)]

    def until(self, gid: int, state: str) -> None:
        """Let time pass until a group has the bucket of x in this state.

        If that never happens, `wait` ends the scene at the world's time limit.
        """
        while self.state(gid) != state:
            self.wait(1)

    def _on_applied(self, shard: Shard) -> None:
        """Update a group's progress when the first of its nodes applies an entry, and tell it."""
        gid = shard.gid
        before = self._progress[shard.gid]
        if shard.applied <= before.applied:
            return
        ownership = shard.state_machine.ownership
        # A *run* is a range of buckets in one state, here only the bucket of x. It has that state,
        # and the epoch and the other group of the bucket's move.
        run = ownership.within(BUCKET, BUCKET)[0]
        record = shard.state_machine.imports.get(run.epoch, Import())
        states = tuple(State(ownership.states[bucket]).name.lower() for bucket in SHOWN)
        known = self.state(gid)
        self._progress[gid] = Progress(shard.applied, states, record.copied, record.rows)
        if self.state(gid) != known:
            self._tell(shard_sentences.STATES[run.state].format(gid=gid, peer=run.peer))
        elif record.rows > before.rows:
            rows = record.rows - before.rows
            self._tell(shard_sentences.copied(gid, rows, again=before.copied))

    def _facts(self) -> Facts:
        return {
            "buckets": [*SHOWN],
            "home": BUCKET,
            "groups": [
                {"nodes": self.groups[gid], "states": progress.states}
                for gid, progress in self._progress.items()
            ],
        }
