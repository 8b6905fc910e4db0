"""The recording of a run: data from which the page draws every moment.

The `World` calls `Recording.look` after each action and each step of the clock. If anything has
changed, the recording adds a *frame*, which has the time and the changed facts. `trace` returns the
frames together with all messages and sentences, for the page.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from eraft.learn import message_fields
from eraft.learn.clients import Request
from eraft.learn.entries import label_of
from eraft.learn.network import Frame, Letter, Network
from eraft.learn.scene_clock import Clock
from eraft.learn.scene_node import ELECTION_TICKS, Node
from eraft.learn.story import Story
from eraft.raft import EntryLog, Role
from eraft.types import HardState

Facts = dict[str, Any]

REQUESTS = 20
"""A frame has the newest requests only, so that its size has a limit."""


class Recording:
    """The changes of a run. A node that does not change is not repeated."""

    def __init__(
        self,
        clock: Clock,
        network: Network,
        story: Story,
        nodes: Mapping[int, Node],
        requests: Sequence[Request],
        facts: Callable[[], Facts],
    ) -> None:
        self._clock = clock
        self._network = network
        self._story = story
        self._nodes = nodes
        self._requests = requests
        self._facts_of_world = facts
        self._entries: dict[tuple[int, ...], list[tuple[int, str]]] = {}
        """A cache of the logs as the page shows them. Its key is the node, the base index, and the
        index and term of the last entry. Logs with the same last entry are equal up to it (Raft
        paper, figure 3, Log Matching)."""
        self._last: Facts = {}
        self._frames: list[Facts] = []

    def begin(self) -> None:
        """Forget what has happened so far."""
        self._last = {}
        self._frames.clear()
        self._story.events.clear()
        self.look()

    def look(self) -> None:
        """Add a frame with the facts that have changed since the last one, if any have."""
        now: Facts = {str(node.id): self._node(node) for node in self._nodes.values()}
        now["cuts"] = sorted(sorted(link) for link in self._network.cuts)
        newest = range(len(self._requests))[-REQUESTS:]
        now["requests"] = [{"id": n + 1, **vars(self._requests[n])} for n in newest]
        now["delay"] = sum(self._network.delay_ms) // 2
        now["timeout"] = self._clock.tick_ms * ELECTION_TICKS
        now |= self._facts_of_world()
        if changed := {name: facts for name, facts in now.items() if self._last.get(name) != facts}:
            self._frames.append({"t": self._clock.now_ms, **changed})
            self._last = now

    def _node(self, node: Node) -> Facts:
        raft = node.raft
        if raft is None:
            return self._facts(node, "stopped", node.hard_state, node.disk)
        state = HardState(raft.term, raft.vote, raft.commit)
        facts = self._facts(node, raft.role.value, state, raft.log)
        facts["x"] = node.x  # the whole state machine of a lesson is this one variable
        # In a joint configuration there are two lists: the old voters and the new ones.
        facts["voters"] = [half for half in (raft.conf.outgoing, raft.conf.voters) if half]
        if raft.role is not Role.LEADER and raft.conf.votes(node.id):
            # The page draws the running election timeout from its start and its length.
            status = raft.status()
            tick_ms = self._clock.tick_ms
            facts["since"] = self._clock.ticked_ms - status.waited_ticks * tick_ms
            facts["timeout"] = status.timeout_ticks * tick_ms
            facts["votes"] = status.votes
        return facts

    def _facts(self, node: Node, role: str, state: HardState, log: EntryLog) -> Facts:
        end = (node.id, log.base_index, log.last_index, log.last_term)
        if end not in self._entries:
            indexes = range(log.first_index, log.last_index + 1)
            self._entries[end] = [(log.term(index), label_of(log, index)) for index in indexes]
        snapshot = node.snapshot
        return {
            "role": role,
            "term": state.term,
            "vote": state.vote,
            "snapshot": {"index": snapshot.index, "term": snapshot.term, "x": snapshot.x},
            "log": self._entries[end],
            "commit": state.commit,
        }

    def trace(self) -> Facts:
        """Return the whole run up to now."""
        return {
            "until": self._clock.now_ms,
            "size": len(self._nodes),
            "frames": self._frames,
            # A message that has ended before time 0 belongs to the unseen first election. The last
            # point of its `way` begins with the time of its end.
            "messages": [
                _letter(letter) for letter in self._network.letters if letter.way[-1][0] >= 0
            ],
            "events": [
                {"t": event.at_ms, "text": event.text, "is_step": event.is_step}
                for event in self._story.events
            ],
        }


def _letter(letter: Letter) -> Facts:
    message = letter.message
    return {
        "id": letter.number,
        "from": message.sender,
        "to": message.to,
        **message_fields.describe(message),
        # This `Frame` is no frame of the recording, but a message between two groups about a move.
        "term": 0 if isinstance(message, Frame) else message.term,
        "takes": letter.takes_ms,
        "way": letter.way,
        "state": letter.state,
    }
