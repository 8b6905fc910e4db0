"""Lessons on failures and recovery."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What if the old leader does not know of the new one?",
    """
    Then there are two leaders for a moment, in different terms. The old one can still write to its
    own log, but it finds no majority, so it commits nothing and tells no client that it did.

    It may not answer reads from memory either: the new leader may have committed a newer value. So
    it first asks a majority whether it still leads. If it hears from none for a while, it stops
    leading by itself.
    """,
    "Connect node 1 again while both lead. Which of them gives up, and why?",
    leader=1,
    code="eraft.raft.leader:Leadership.quorum_active",
    line="return vote_result(",
    paper="8",
)
def old_leader(world: World) -> None:
    world.wait(10)
    world.write(1)
    world.wait(147)
    world.read(1)
    world.wait(64)  # it has just heard from the others, so it does not give up soon
    world.cut_off(1)
    world.wait(146)
    world.time_out(2)
    new = world.until_leader(other_than=1)
    world.write(new)
    world.write(1)
    while world.nodes[new].x != "2":
        world.wait(1)
    world.read(1)
    world.wait(100)
    world.heal()
    world.wait(240)


@lesson(
    "How can logs disagree?",
    """
    A leader writes to its own log before it knows whether a majority will follow. If it is cut off
    then, its log has entries that no other log has.

    The others elect a new leader and go on. A node votes for nobody whose log is behind its own,
    and a majority has what was committed. So each new leader has it too, and it stays.

    When the old leader comes back, the new one looks for the last entry that both have. The old one
    removes what comes after it, which was never committed, and takes the new entries instead.
    """,
    "Go back to before the network fails, and stop node 1 instead. Which entries does it have when"
    " it starts again?",
    leader=1,
    code="eraft.raft.follower:append_entries",
    line="log.truncate(first)",
    paper="5.3",
)
def logs_disagree(world: World) -> None:
    world.wait(20)
    world.write(1)
    world.wait(160)
    world.cut_off(1)
    world.wait(20)
    world.write(1)  # node 1 still thinks that it leads
    world.write(1)
    new = world.until_leader(other_than=1)
    world.wait(80)
    world.write(new)
    world.wait(120)
    world.heal()
    world.wait(240)


@lesson(
    "What should happen after a server crashes?",
    """
    Its memory is gone, its disk is not. There it has its term, its vote and its log, because it
    wrote them before it promised anything to the others.

    So it starts as a follower, reads its log, and asks nobody for permission. Even if all nodes
    lose power together, nothing that a client was told is lost.

    A write without an answer may be lost, or still be committed later. Its client cannot know, and
    has to look.
    """,
    "While all are stopped, start only node 2. What can it do before a second one is there?",
    leader=1,
    code="eraft.raft.state:check_restart",
    line="if max(hard_state.commit, applied)",
    paper="5.5",
)
def crash(world: World) -> None:
    world.wait(10)
    world.write(1)
    world.wait(170)
    world.write(1)  # nobody else gets it, and no client an answer
    world.wait(20)
    world.stop(1, 2, 3)
    world.wait(60)
    world.start(1, 2, 3)
    world.until_leader()
    world.wait(180)


@lesson(
    "Does a majority mean committed?",
    """
    Not always. A leader may find an entry of an earlier term on a majority, and still a node
    without it can win the next election and replace it. All it needs is a last entry of a later
    term, which counts more than a longer log. This is figure 8 of the Raft paper.

    So a leader counts only entries of its own term, and begins with an empty one. Once that is
    committed, all entries before it are too, because nobody without it can win an election any
    more.
    """,
    "Go back to where a majority has x=1, and write to the leader instead. What commits x=1?",
    size=5,
    leader=1,
    code="eraft.raft.leader:Leadership._committable",
    line="return index if index >=",
    paper="5.4.2",
    single_entries=True,  # otherwise x=1 and the first entry of the new term travel together
)
def majority_not_committed(world: World) -> None:
    world.wait(20)
    world.stop(3, 4, 5)
    world.write(1)  # only node 2 gets it
    world.wait(70)
    world.stop(1)
    world.start(3, 4, 5)
    world.wait(170)
    world.time_out(5)
    other = world.until_leader()
    world.write(other)
    world.stop(2, 3, 4, 5)  # before anybody gets x=2
    world.wait(40)
    world.start(2, 3, 4, 5)
    world.wait(170)
    world.time_out(2)
    world.until_leader()
    world.stop(other)  # so that it keeps x=2
    world.wait(133)  # the others have x=1 now, but the first entry of this term is still on its way
    world.stop(2, 3, 4, 5)
    world.wait(40)
    world.start(3, 4, 5)
    world.wait(80)
    world.time_out(other)
    world.until_leader()
    world.start(1, 2)
    world.wait(360)
