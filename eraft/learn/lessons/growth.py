"""How a group lasts: its log is compacted, and its members change."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What if the leader no longer has the entries that a node needs?",
    """
    A log cannot grow for ever. So each node compacts its own from time to time: it keeps the result
    of the committed entries, a snapshot, and drops the entries.

    A node that was away for long may need entries that are gone. The leader sends it the snapshot
    instead. The node replaces its own state and log with it.

    A snapshot has the number and the term of its last entry. So the log goes on right after it, by
    the usual rules.
    """,
    "Go back to before node 1 compacts its log, and start node 3. What does it get now?",
    leader=1,
    code="eraft.raft.leader:Leadership.on_fetch_failed",
    line="self._need_snapshot(peer)",
    paper="7",
)
def snapshots(world: World) -> None:
    world.wait(10)
    world.stop(3)
    for _ in range(2):
        world.wait(20)
        world.write(1)
        world.wait(70)
    world.wait(90)
    world.compact(1)
    world.wait(20)
    world.write(1)
    world.wait(90)
    world.start(3)
    world.wait(300)


def _split_while_growing(world: World) -> int:
    """Split the network when only the leader counts the new voters. Return the next leader."""
    world.wait(20)
    world.change_voters(1, 2, 3, 4, 5)
    while 4 not in world.voters(1):
        world.wait(1)
    world.partition(2, 3)
    world.wait(50)
    world.write(1)
    world.wait(100)
    world.time_out(2)
    new = world.until_leader(other_than=1)
    world.wait(70)
    world.heal()
    return new


@lesson(
    "Why must two majorities never exist?",
    """
    Nodes 1, 2 and 3 vote. Nodes 4 and 5 are learners: they get the log, but do not count yet. Now
    all five are to vote. That change, “+4 +5”, is an entry in the log. For this scene one rule of
    Raft is switched off: each node goes straight from the old voters to the new ones.

    In eraft, as in etcd, a node takes that step when it applies the entry, once it knows that it is
    committed. In the Raft paper it does so when the entry reaches its log.

    When the network splits, nodes 2 and 3 have the entry, but do not know that it is committed. So
    they still count three voters, and are a majority of these. Nodes 1, 4 and 5 are a majority of
    the new five. The two have no node in common, so each decides without knowing of the other. This
    is like figure 10 of the paper.
    """,
    "Go back to before the network splits, and write to node 1. Does anything go wrong without a"
    " failure?",
    size=5,
    learners=2,
    leader=1,
    joint_consensus=False,
    code="eraft.raft.confchange:simple",
    line="if len(touched) > 1:",
    paper="6",
)
def two_majorities(world: World) -> None:
    _split_while_growing(world)
    world.wait(200)


@lesson(
    "How do the members of a group change safely?",
    """
    In two steps, which is called joint consensus. The first entry, “+4 +5”, leads to a joint
    configuration, in which each decision needs a majority of the old voters and one of the new.
    Once that is committed, a second entry, “leave”, ends it: only the new voters count.

    So if two nodes are one step apart, their majorities always have a node in common. Here the
    network splits as in the lesson before, but nodes 1, 4 and 5 cannot decide alone.

    Nodes 2 and 3 still count the old three, so node 2 wins and commits with only two of five nodes.
    That is safe: the other side needs a majority of the old three too, and so one of these two.
    """,
    "While x=1 waits, mend the link between nodes 1 and 2. Is that enough for both majorities?",
    size=5,
    learners=2,
    leader=1,
    code="eraft.raft.quorum:commit_index",
    line="for half in (voters, outgoing)",
    paper="6",
)
def members(world: World) -> None:
    new = _split_while_growing(world)
    world.wait(240)
    world.write(new)
    world.wait(20)
