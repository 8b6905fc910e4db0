"""Lessons on the basics: a first write, and why there is a leader, a log and a majority."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What happens to a write?",
    """
    Three nodes keep the same data, so that one of them may fail. One node is the leader, and the
    others are followers. A leader's period of office is a term. Each term has a number.

    A client sends its write to the leader. The leader appends the write to its log as a new entry.
    Then it sends the entry to the followers in a message called AppendEntries.

    The leader commits an entry of its own term once a quorum has stored it. A quorum is a majority
    of the nodes: here, two of three. A committed entry is never lost, so the leader can now answer
    the client.
    """,
    "Stop node 3 and write to node 1. Then stop node 2 as well and write again. Which write gets"
    " an OK?",
    answer="Only the first write gets an OK. Nodes 1 and 2 are a quorum, but node 1 alone is not."
    " The second write waits, or is refused if node 1 has already given up leading.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.quorum:commit_index",
    line="commit.quorum_index(",
    rule="The leader commits up to the highest index that a quorum has stored, if that entry is"
    " from its own term.",
    paper="5.3",
)
def first_write(world: World) -> None:
    world.wait(20)
    world.write(1)
    world.wait(15)
    world.say("AppendEntries is on its way to both followers.")
    world.wait(20)
    world.say("Each follower has stored the entry on its disk, and replies with success.")
    world.wait(105)


@lesson(
    "Why a leader?",
    """
    Two clients may write at the same moment, and all nodes must agree which write came first. Raft
    lets one node, the leader, choose the order.

    Entries flow only from the leader to the followers. A follower accepts no write, and sends the
    client to the leader instead.

    The leader sends heartbeats to show that it is alive. When the heartbeats stop, the followers
    elect a new leader. Nobody can write until they have done so.
    """,
    "Write to node 3. Then stop node 1. When another node leads, write to that node. Which write"
    " gets an OK?",
    answer="Only the second write gets an OK. Node 3 was a follower when it got the first write, so"
    " it sent the client to node 1.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.state:ReplicaState.propose",
    line="if not self.takes_proposals:",
    rule="Only the leader appends a client's write to the log. Every other node refuses the write.",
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
    Each node keeps its data in a state machine. Here, the state machine is a single variable, x.
    State machines that apply the same commands in the same order reach the same state.

    The log is that order. Each entry has a position, called its index, and records the term in
    which a leader created it. A node applies an entry only after the entry is committed. The leader
    announces its highest committed index in the field leaderCommit.

    The log also helps a node that was away. The leader sends the entries that the node has missed,
    so nobody has to compare the data itself.

    The first entry, the no-op, holds no command. Each leader begins its term with one.
    """,
    "Stop node 3, write to node 1 three times, and start node 3. Does its state machine end with"
    " the same value as the others?",
    answer="Yes, x is 3 on all nodes. Node 3 gets the three entries from the leader, and applies"
    " them in the order of their indexes.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.state:ReplicaState.take_committed",
    line="last = min(",
    rule="A node hands entries to its state machine in log order, and only up to its commit index.",
    paper="2 and 5.3",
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
    Every decision in Raft needs a quorum, and a quorum is a majority of the nodes. Any two
    majorities have at least one node in common. So each new quorum includes a node that knows what
    an earlier quorum has decided.

    The size of a quorum also tells you how many nodes may fail: one of three, or two of five. If
    more nodes fail, the others commit nothing until enough nodes are back.
    """,
    "x=2 is waiting for a third node. Start node 4 instead of node 3. Does it matter which node"
    " comes back?",
    answer="No, any three nodes are a quorum. Node 4 first receives the entry that it has missed,"
    " and then x=2 is committed.",
    size=5,
    leader=1,
    pre_vote=False,
    code="eraft.raft.quorum:_half_result",
    line="majority = len(voters)",
    rule="A quorum is more than half of all voters, including the voters that are down.",
    paper="5.4.3",
)
def majority(world: World) -> None:
    world.wait(10)
    world.stop(4)
    world.stop(5)
    world.wait(30)
    world.write(1)
    world.wait(190)
    world.stop(3)
    world.wait(30)
    world.write(1)
    world.wait(40)
    world.begin_exercise()
    world.wait(60)
    world.start(3)
    world.wait(240)


@lesson(
    "What is split brain, and what is the answer to it?",
    """
    When the network splits, each side may believe that the other side is dead. If both sides kept
    accepting writes, their data would diverge. That is called split brain.

    Raft prevents it by counting. Only a side with a quorum can elect a leader or commit an entry.
    Two sides cannot both have a majority of the nodes, so the smaller side has to wait.
    """,
    "The network is split. Write to node 1 on the small side, and then to the leader of the large"
    " side. Which write gets an OK?",
    answer="Only the write on the large side gets an OK. Nodes 1 and 2 are two of five, so they"
    " cannot commit anything.",
    size=5,
    leader=1,
    pre_vote=False,
    code="eraft.raft.quorum:commit_index",
    line="commit.quorum_index(",
    rule="An entry needs a quorum of all voters. A voter that cannot be reached still counts as one"
    " that lacks the entry.",
    paper="5.3",
)
def split_brain(world: World) -> None:
    world.wait(20)
    world.partition(1, 2)
    world.wait(30)
    world.write(1)
    new = world.until_leader(other_than=1)
    world.begin_exercise()
    world.wait(80)
    world.write(new)
    world.wait(120)
    world.heal()
    world.wait(240)
