"""Lessons on the pre-vote, on snapshots, and on changes of a group's members."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What is a pre-vote, and why does eraft use it?",
    """
    The earlier lessons elect leaders as Figure 2 of the paper does. That has a weakness. A node
    that is cut off raises its term with each election timeout. When it comes back, its high term
    forces a healthy leader to step down.

    So eraft, like etcd, holds a trial before each election. The node becomes a pre-candidate and
    sends PreVote, which changes no term and no vote. It becomes a candidate only if a majority
    would vote for it. A node that still hears from a leader ignores the question.

    A real eraft cluster always uses the pre-vote, and so do the lessons from here on.
    """,
    "Stop node 1. Does the pre-vote keep the others from electing a new leader?",
    answer="No. The heartbeats have stopped, so a majority grants the pre-vote. The election takes"
    " one more round trip.",
    leader=1,
    code="eraft.raft.rules:ReplicaRules.campaign",
    line="self._request_votes(PRE_VOTE",
    rule="A node asks about the next term without starting it. Its currentTerm stays the same.",
    paper="6, and section 9.6 of Ongaro's dissertation",
)
def pre_vote(world: World) -> None:
    world.wait(20)
    world.cut_off(3)
    world.wait(600)
    world.reconnect(3)
    world.wait(160)
    world.say("Node 1 still leads term 1. The return of node 3 has caused no election.")


@lesson(
    "What if the leader no longer has the entries that a node needs?",
    """
    A log cannot grow for ever, so each node compacts its log from time to time. It saves its state
    machine as a snapshot, and discards the entries that it has applied.

    A follower that was away for long may need entries that the leader has discarded. The leader
    then sends InstallSnapshot. The follower replaces its state machine and its log with the
    snapshot.

    A snapshot records the index and the term of its last entry, as lastIncludedIndex and
    lastIncludedTerm. The consistency check of the next AppendEntries uses these two.
    """,
    "Node 1 has not compacted its log yet. Start node 3. Does it get a snapshot?",
    answer="No. The leader still has all entries, so it sends them with AppendEntries.",
    leader=1,
    code="eraft.raft.rules:ReplicaRules._on_snapshot",
    line="if self._covers_snapshot(",
    rule="A follower installs the leader's snapshot, unless it already has the last entry that"
    " the snapshot replaces.",
    paper="7",
)
def snapshots(world: World) -> None:
    world.wait(10)
    world.stop(3)
    for _ in range(2):
        world.wait(20)
        world.write(1)
        world.wait(70)
    world.wait(70)
    world.begin_exercise()
    world.wait(20)
    world.compact(1)
    world.wait(20)
    world.write(1)
    world.wait(90)
    world.start(3)
    world.wait(300)


def _split_while_growing(world: World) -> None:
    """Split the network when only the leader counts the new voters, and write to the leader."""
    world.wait(20)
    world.change_voters(1, 2, 3, 4, 5)
    while 4 not in world.voters(1):
        world.wait(1)
    world.partition(2, 3)
    world.wait(50)
    world.write(1)
    world.begin_exercise()


def _elect_and_heal(world: World) -> int:
    """Let nodes 2 and 3 elect a leader before the network works again. Return that leader."""
    world.wait(100)
    world.time_out(2)
    new = world.until_leader(other_than=1)
    world.wait(70)
    world.heal()
    return new


@lesson(
    "Why must two majorities never exist?",
    """
    Nodes 1, 2 and 3 are the voters. Nodes 4 and 5 are learners: they receive the log, but do not
    count towards a quorum. The log entry “+4 +5” makes all five nodes voters.

    This scene switches off one rule of Raft: each node goes straight from the old configuration to
    the new one. In eraft, as in etcd, a node switches when it applies the entry. In the paper, it
    switches when it appends the entry.

    The network splits before nodes 2 and 3 have switched. They are a majority of the old three.
    Nodes 1, 4 and 5 are a majority of the new five. The two quorums share no node, so they commit
    different entries at the same index. Figure 10 of the paper shows the same danger.
    """,
    "The network has just split. Click the link between nodes 1 and 2 to mend it. Do two"
    " majorities still form?",
    answer="No. Node 2 hears from the leader and switches to the five voters. Node 3 alone is no"
    " majority of the old three. The fault needs bad timing, so it is easy to miss.",
    size=5,
    learners=2,
    leader=1,
    joint_consensus=False,
    code="eraft.raft.confchange:simple",
    line="if len(touched) > 1:",
    rule="The real core refuses to change more than one voter in a single step.",
    paper="6",
)
def two_majorities(world: World) -> None:
    _split_while_growing(world)
    _elect_and_heal(world)
    world.wait(200)


@lesson(
    "How do the members of a group change safely?",
    """
    They change in two steps, by joint consensus. The first entry, “+4 +5”, starts a joint
    configuration, which the paper calls C-old,new. Each decision then needs a majority of the old
    voters and also a majority of the new voters. A second entry, “leave”, ends the joint
    configuration, and only the new voters count.

    The network splits as in the previous lesson. This time nodes 1, 4 and 5 cannot commit, because
    they include only one of the old three.

    Nodes 2 and 3 still use the old configuration, so they can elect a leader and commit. That is
    safe, because the other side cannot decide anything without one of them.
    """,
    "x=1 is waiting. Click the link between nodes 1 and 2 to mend it. Is that enough for both"
    " majorities?",
    answer="Yes, x=1 is committed. Nodes 1 and 2 are a majority of the old three. With nodes 4 and"
    " 5, they are also a majority of the new five.",
    size=5,
    learners=2,
    leader=1,
    code="eraft.raft.quorum:commit_index",
    line="for half in (voters, outgoing)",
    rule="In a joint configuration, an entry needs a majority of the new voters and a majority of"
    " the old (outgoing) voters.",
    paper="6",
)
def members(world: World) -> None:
    _split_while_growing(world)
    new = _elect_and_heal(world)
    world.wait(240)
    world.write(new)
    world.wait(20)
