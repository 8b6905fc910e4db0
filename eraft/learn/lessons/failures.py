"""Lessons on failures and recovery."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "What if the old leader does not know of the new one?",
    """
    Then two nodes lead for a moment, but in different terms. The old leader can still append to its
    own log. It reaches no quorum, so it commits nothing and gives no client an OK.

    The old leader must not answer reads from its state machine either, because the new leader may
    have committed a newer value. So a leader exchanges heartbeats with a quorum before it answers a
    read.

    In eraft, a leader also steps down when it has heard from no quorum for an election timeout.
    """,
    "Nodes 1 and 2 both lead. Connect node 1. Which of them steps down, and why?",
    answer="Node 1 steps down. It leads term 1, and a message shows it the higher term 2.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.leader:Leadership.quorum_active",
    line="return vote_result(",
    rule="A leader stays in office only while a quorum answers it.",
    paper="8",
)
def old_leader(world: World) -> None:
    world.wait(10)
    world.write(1)
    world.wait(120)
    world.read(1)
    # Node 1 has then just heard from the others, so it does not step down soon after the cut.
    world.wait(64)
    world.cut_off(1)
    world.wait(80)
    world.time_out(2)
    new = world.until_leader(other_than=1)
    world.begin_exercise()
    world.wait(10)
    world.write(new)
    world.write(1)
    while world.nodes[new].x != "2":
        world.wait(1)
    world.read(1)
    world.wait(180)
    world.heal()
    world.wait(240)


@lesson(
    "How does a leader know that a follower's log matches?",
    """
    Each AppendEntries names the entry just before the new ones, by its index and its term. These
    fields are prevLogIndex and prevLogTerm. A follower that lacks this entry rejects the message.
    That is the consistency check.

    The leader keeps a nextIndex for each follower: the next entry to send. After a rejection, it
    lowers nextIndex and tries again. After a success, it records in matchIndex how far the two logs
    match.

    Every entry has passed this check, and so has the entry before it. So if two logs have an entry
    with the same index and term, they are identical up to that entry. The paper calls this the Log
    Matching Property.
    """,
    "Click the AppendEntries that is on its way to node 3. Compare its prevLogIndex with the log of"
    " node 3. Will node 3 accept the message? Press Play to check.",
    answer="No. prevLogIndex is 3, but the log of node 3 ends at index 1. The leader then sends"
    " everything after index 1, and node 3 accepts that.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.follower:append_entries",
    line="log.term(prev) != message.log_term:",
    rule="A follower rejects AppendEntries unless it has an entry at prevLogIndex (prev) whose term"
    " is prevLogTerm (message.log_term).",
    paper="5.3",
)
def log_matching(world: World) -> None:
    world.wait(10)
    world.stop(3)
    world.write(1)
    world.write(1)
    world.wait(170)
    world.stop(1)
    world.start(3)
    world.wait(40)
    world.time_out(2)
    world.until_leader()
    world.wait(12)
    world.say("The new leader assumes that node 3 has its whole log. It sends prevLogIndex 3.")
    world.begin_exercise()
    world.wait(60)
    world.say("The leader has lowered nextIndex to 2. This AppendEntries has prevLogIndex 1.")
    world.wait(30)
    world.say("Node 3 had entry 1 with the right term, so it has accepted. The logs now match.")
    world.wait(160)


@lesson(
    "How can logs disagree?",
    """
    A leader appends an entry to its own log before it knows whether a quorum will store it. If the
    leader is cut off at that moment, it has entries that no other node has.

    The others elect a new leader, which puts different entries at the same indexes. Two entries
    conflict if they have the same index but different terms.

    The current leader's log always wins. When the old leader comes back as a follower, the
    consistency check finds the last entry that both logs share. The follower replaces its entries
    after that one with the leader's. That is safe, because the old ones were never committed.
    """,
    "Only node 1 has x=2 and x=3. Connect it before the others elect a new leader. Are the two"
    " writes lost?",
    answer="No. Node 1 is still the leader, so it replicates and commits both entries. An"
    " uncommitted entry is deleted only when it conflicts with the log of a later leader.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.follower:append_entries",
    line="log.truncate(first)",
    rule="If an entry conflicts with a new one, the follower deletes that entry and all after it.",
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
    world.begin_exercise()
    new = world.until_leader(other_than=1)
    world.wait(80)
    world.write(new)
    world.wait(120)
    world.heal()
    world.wait(240)


@lesson(
    "Can a node that lacks a committed entry become the leader?",
    """
    No. A leader overwrites the logs of its followers, so it must have every committed entry. The
    election restriction ensures this: a node refuses its vote if its own log is more up-to-date
    than the candidate's.

    RequestVote describes the candidate's last entry with lastLogTerm and lastLogIndex. The log
    whose last entry has the later term is more up-to-date. If those terms are equal, the longer log
    is more up-to-date.

    A committed entry is on a majority, and a candidate needs the votes of a majority. At least one
    node is in both, and it refuses a candidate that lacks the entry. The paper calls the result
    Leader Completeness. Lesson 16 shows why it needs one more rule.
    """,
    "Node 3 lacks x=1. Stop node 2 and start node 1. Which of the two running nodes becomes the"
    " leader?",
    answer="Node 1 does. Node 3 needs the vote of node 1, and node 1 refuses because its own log is"
    " more up-to-date.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.rules:ReplicaRules._is_up_to_date",
    line="return (message.log_term, message.index)",
    rule="A voter compares the candidate's lastLogTerm with its own. Only if they are equal does"
    " lastLogIndex decide.",
    paper="5.4.1",
)
def voting_restriction(world: World) -> None:
    world.wait(10)
    world.stop(3)
    world.write(1)
    world.wait(170)
    world.stop(1)
    world.start(3)
    world.wait(40)
    world.time_out(3)
    world.begin_exercise()
    world.wait(100)
    world.time_out(2)
    world.until_leader()
    world.wait(260)


@lesson(
    "What should happen after a server crashes?",
    """
    A crash erases the node's memory, but not its disk. The disk holds the persistent state:
    currentTerm, votedFor and the log. A node writes changes to this state before it replies to a
    message.

    The node restarts as a follower. It rebuilds its state machine by applying the committed entries
    again. Even if all nodes lose power together, every write that got an OK survives.

    A write that got no answer may be lost, or it may be committed later. Its client cannot know
    which, and has to read the value to find out.
    """,
    "All nodes are stopped. Start only node 2. Can it become the leader?",
    answer="No. Node 2 still has x=1 in its log, but its own vote is not a quorum. It starts one"
    " election after another until a second node is back.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.rules:ReplicaRules._on_append",
    line="self._acknowledge(message, matched, durable=True)",
    rule="A follower replies with success only after the entries are on its disk (durable=True).",
    paper="5.5",
)
def crash(world: World) -> None:
    world.wait(10)
    world.write(1)
    world.wait(170)
    # The crash comes before this write reaches a follower, so its client gets no answer.
    world.write(1)
    world.wait(20)
    world.stop(1, 2, 3)
    world.wait(40)
    world.begin_exercise()
    world.wait(20)
    world.start(1, 2, 3)
    world.wait(100)
    world.time_out(1)
    world.until_leader()
    world.wait(240)


def _elect_at_second_try(world: World, node_id: int) -> None:
    """Restart a node that has missed a term. The others have already voted in that term."""
    world.start(node_id)
    world.wait(10)
    world.time_out(node_id)
    world.wait(70)
    world.time_out(node_id)
    world.until_leader()


def _figure_8_up_to_c(world: World) -> None:
    """Play steps (a) to (c). Node 1 has then just sent its entry of term 4 to nodes 3 and 4."""
    world.wait(20)
    world.write(1)
    world.wait(15)
    world.lose(1, 3, 4, 5)
    world.wait(20)
    world.say("Step (a): node 1 leads term 2, and has replicated x=1 at index 2 only to node 2.")
    world.wait(10)
    world.stop(1)
    world.wait(40)
    world.time_out(5)
    world.until_leader()
    world.wait(15)
    world.lose(5)
    world.say("Step (b): node 5 leads term 3, and has a different entry at index 2: its no-op.")
    world.wait(10)
    world.stop(5)
    _elect_at_second_try(world, 1)
    world.wait(15)
    world.lose(1, 2)
    world.wait(115)
    world.say(
        "Step (c): node 1 leads term 4, and has replicated x=1 from term 2 to a majority. The entry"
        " is still not committed."
    )


@lesson(
    "Does a majority mean committed? (Figure 8)",
    """
    Not for an earlier term's entry. Watch index 2.

    (a) Node 1 leads term 2. Only node 2 gets x=1.

    (b) Node 1 crashes. Node 5 wins term 3, and puts its no-op at index 2.

    (c) Node 5 crashes. Node 1 wins term 4, and replicates x=1 to a majority. Its no-op has to
    follow later, because in this scene each AppendEntries carries only one entry.

    (d) Node 1 crashes again. Node 5 still wins, because a later last term beats having x=1: its
    lastLogTerm is 3, and that of the voters is 2. Node 5 then overwrites x=1.

    Had node 1 committed x=1 in step (c), a committed entry would be lost. So a leader counts
    replicas only for entries of its own term.

    Unlike in the paper, index 1 has term 2, and step (c) also reaches node 4.
    """,
    "This is step (c), and a majority has x=1. Stop node 2 instead of node 1. What commits x=1?",
    answer="The no-op of term 4 does, which is already on its way to nodes 3 and 4. Node 1 then"
    " commits it, and all entries before it. The next lesson shows why that is safe.",
    size=5,
    leader=1,
    term=2,
    pre_vote=False,
    code="eraft.raft.leader:Leadership._committable",
    line="return index if index >=",
    rule="A leader counts replicas only for entries of its current term. Those begin at"
    " first_index.",
    paper="5.4.2",
    single_entries=True,  # otherwise x=1 and the first entry of the new term travel together
)
def majority_not_committed(world: World) -> None:
    _figure_8_up_to_c(world)
    world.begin_exercise()
    world.wait(6)
    world.lose(1)
    world.stop(1)
    _elect_at_second_try(world, 5)
    world.wait(100)
    world.say("Step (d): node 5 has won with lastLogTerm 3, and has overwritten x=1 on a majority.")
    world.wait(120)


@lesson(
    "When is an entry from an earlier term committed? (Figure 8e)",
    """
    A leader commits an entry of its own term once a majority has it. That also commits all entries
    before it. This scene repeats Figure 8 up to step (c), and then takes the other ending.

    (e) Node 1 replicates its no-op of term 4 to a majority, and commits it. By the Log Matching
    Property, every log with that entry also has x=1 before it. So x=1 is committed too.

    That is safe even when node 1 crashes. A majority now has lastLogTerm 4, and node 5 has only 3.
    By the election restriction, node 5 cannot win.

    This is why each new leader appends a no-op: it need not wait for a client to supply an entry
    of its term.
    """,
    "Node 5 is back, and node 1 has crashed. Stop node 2 as well. Can node 5 win now?",
    answer="No. Node 5 needs the votes of nodes 3 and 4, and both have an entry of term 4. One of"
    " these two becomes the leader, and x=1 stays.",
    size=5,
    leader=1,
    term=2,
    pre_vote=False,
    code="eraft.raft.leader:Leadership._committable",
    line="return index if index >=",
    rule="When a quorum has an entry of the current term, the commit index moves up to that entry."
    " All earlier entries are committed with it.",
    paper="5.4.2",
    single_entries=True,
)
def current_term(world: World) -> None:
    _figure_8_up_to_c(world)
    world.wait(65)
    world.say("Step (e): a majority also has the no-op of term 4, so x=1 is committed.")
    world.wait(5)
    world.stop(1)
    world.start(5)
    world.wait(10)
    world.time_out(5)
    world.begin_exercise()
    world.wait(70)
    world.time_out(5)
    world.wait(70)
    world.say("Node 5 cannot win, however often it tries. Every future leader has x=1.")
