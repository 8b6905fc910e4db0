"""A first write, and why there is a leader, a log and a majority."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What happens to a write?",
    """
    Three nodes keep the same data, so that one of them may fail. One node leads for a while, which
    is called a term. Each term has a number, and here also a colour.

    A client sends its write to the leader. The leader adds it to its log, as the entry with the
    next number, and sends it to the others.

    Once a majority has the entry, it is committed: it stays, whichever node fails. Only then does
    the client get its answer.
    """,
    "Stop node 3 and write to node 1. Then stop node 2 as well and write again. Which write gets an"
    " answer?",
    leader=1,
    code="eraft.raft.leader:Leadership.on_append_reply",
    line="return self._committable(",
    paper="5.3",
)
def first_write(world: World) -> None:
    world.wait(20)
    world.write(1)
    world.wait(140)


@lesson(
    "Why a leader?",
    """
    Two clients may write at the same moment. Someone has to say which write comes first, and it is
    simplest if one node says so for all. That node is the leader.

    The others copy the leader's log and never argue about the order. They send clients to the
    leader. When it fails, they choose another one, which costs a short break.
    """,
    "Write to node 3. Then stop the leader and write to node 3 again at once.",
    leader=1,
    code="eraft.raft.leader:Leadership.send_appends",
    line="while peer.next <= last",
    paper="5",
)
def why_leader(world: World) -> None:
    world.wait(20)
    world.write(2)
    world.wait(30)
    world.write(1)
    world.write(1)
    world.wait(240)


@lesson(
    "Why a log?",
    """
    Nodes that do the same things in the same order come to the same result. The log is that order:
    a list that only grows at its end, with a number for each entry.

    It also helps those who were away. A node that comes back says how far its log goes, and gets
    the rest. Nobody has to compare the data itself.
    """,
    "Stop node 3 again, write three times and start it. How many messages does it need to catch"
    " up?",
    leader=1,
    code="eraft.raft.follower:append_entries",
    line="if prev > last:",
    paper="5.3",
)
def log(world: World) -> None:
    world.wait(10)
    world.write(1)
    world.wait(140)
    world.stop(3)
    world.write(1)
    world.wait(80)
    world.write(1)
    world.wait(100)
    world.start(3)
    world.wait(240)


@lesson(
    "Why a majority?",
    """
    Any two majorities of the same nodes have at least one node in common. So whoever asks a
    majority meets someone who knows what an earlier majority has decided.

    It also says how much may fail: one node of three, two of five. If more are gone, the rest does
    not guess. It waits until enough of them are back.
    """,
    "While x=2 waits, start node 4 instead of node 3. Does it matter which one is back?",
    size=5,
    leader=1,
    code="eraft.raft.quorum:vote_result",
    line="return VoteResult.PENDING if",
    paper="5.4.3",
)
def majority(world: World) -> None:
    world.wait(10)
    world.stop(4)
    world.stop(5)
    world.wait(30)
    world.write(1)
    world.wait(120)
    world.stop(3)
    world.wait(30)
    world.write(1)
    world.wait(100)
    world.start(3)
    world.wait(240)


@lesson(
    "What is split brain, and what is the answer to it?",
    """
    When the network splits, each side may think that the other one is dead. If both went on, they
    would give two different answers to the same question. That is split brain.

    The answer is to count. Only the side with more than half of all nodes may decide anything.
    There cannot be two such sides, so the smaller one has to wait.
    """,
    "Write to both sides while the network is split. Which write gets an answer?",
    size=5,
    leader=1,
    code="eraft.raft.quorum:commit_index",
    line="commit.quorum_index(",
    paper="5.3",
)
def split_brain(world: World) -> None:
    world.wait(20)
    world.partition(1, 2)
    world.wait(30)
    world.write(1)
    new = world.until_leader(other_than=1)
    world.wait(80)
    world.write(new)
    world.wait(120)
    world.heal()
    world.wait(240)
