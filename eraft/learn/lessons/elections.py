"""Lessons on elections: votes, terms, split votes and the election timeout.

The times in the scenes are simulated milliseconds. A message usually takes about 30 of them.
"""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "How is there at most one leader in a term?",
    """
    A follower that hears from no leader waits for its election timeout, and then becomes a
    candidate. The candidate increments its currentTerm, votes for itself, and sends RequestVote to
    the other nodes. It becomes the leader if a majority votes for it.

    Each node votes for at most one candidate in a term. It records that candidate on its disk, as
    votedFor, before it replies. So even a crash cannot make it vote twice.

    Two candidates therefore cannot both win a majority in the same term. The paper calls this
    property Election Safety.
    """,
    "Node 4 has just voted. Stop it, and start it again. Does it still know its vote?",
    answer="Yes. Node 4 reads currentTerm and votedFor from its disk, so it cannot give the other"
    " candidate a vote in term 1.",
    size=5,
    pre_vote=False,
    code="eraft.raft.rules:ReplicaRules._on_vote",
    line="granted = self.vote in",
    rule="A node grants its vote only if votedFor is empty or already names this candidate.",
    paper="5.2",
)
def one_leader(world: World) -> None:
    world.wait(30)
    world.time_out(1, 2)  # two candidates, three voters
    world.wait(35)
    world.begin_exercise()
    world.until_leader()
    world.wait(140)


@lesson(
    "How does a server learn of a new leader?",
    """
    A new leader sends AppendEntries to all nodes at once. After that, it sends heartbeats at
    regular intervals. In the paper, a heartbeat is an AppendEntries without entries. Each heartbeat
    restarts the follower's election timeout.

    Every message carries the term of its sender. A node that sees a higher term adopts that term
    and becomes a follower. A node that gets a request with a lower term rejects the request.

    So a node that was away needs only one heartbeat to find the new leader.
    """,
    "Node 1 is stopped. Cut it off, and then start it. What happens to its term while no heartbeat"
    " reaches it?",
    answer="Its term keeps rising. Node 1 becomes a candidate after each election timeout, and"
    " never gets a vote. A later lesson shows how eraft avoids these useless elections.",
    leader=1,
    pre_vote=False,
    code="eraft.raft.rules:ReplicaRules._on_other_term",
    line="self._become_follower(message.term",
    rule="A node that sees a term above its currentTerm adopts that term and becomes a follower.",
    paper="5.1",
)
def new_leader(world: World) -> None:
    world.wait(30)
    world.stop(1)
    world.until_leader()
    world.wait(80)
    world.begin_exercise()
    world.wait(20)
    world.start(1)
    world.wait(160)


@lesson(
    "What if an election does not succeed?",
    """
    If all three nodes become candidates at the same moment, each one votes for itself. No candidate
    gets a majority, so the term ends without a leader. This is called a split vote.

    A split vote costs only time. Each node waits for a new, random election timeout. The first node
    to time out starts the next term, in which the others have not voted yet.
    """,
    "All three nodes are candidates. Stop node 3. Can the other two still elect a leader?",
    answer="Yes, in a later term. Two of three nodes are a quorum, but both have already used their"
    " votes in term 1.",
    pre_vote=False,
    code="eraft.raft.rules:ReplicaRules._count_vote",
    line="if result is VoteResult.LOST:",
    rule="A candidate needs a majority to lead. In eraft, a candidate that can no longer get one"
    " waits for its next election timeout as a follower.",
    paper="5.2",
)
def split_vote(world: World) -> None:
    world.wait(40)
    world.time_out(1, 2, 3)  # all at the same moment: that is rare
    world.begin_exercise()
    world.until_leader()
    world.wait(120)


@lesson(
    "How are split votes avoided?",
    """
    Each node draws its election timeout at random. The arc around a node shows how much of that
    time is left, and the arcs do not end together. The first candidate usually collects its votes
    before a second node times out.

    Random timeouts do not make a split vote impossible. They make several split votes in a row
    unlikely, and that is enough.
    """,
    "Press “Other random times”, and then Play. Does the same node become the leader?",
    answer="Only by chance. Raft prefers no node. If the logs are equal, the node that times out"
    " first usually wins.",
    size=5,
    leader=1,
    pre_vote=False,
    code="eraft.raft.state:ReplicaState._draw_timeout",
    line="random.randrange(",
    rule="Each election timeout is a random time between the configured timeout and twice as much.",
    paper="5.2",
)
def random_waits(world: World) -> None:
    world.wait(40)
    world.stop(1)
    world.until_leader()
    world.wait(120)


@lesson(
    "How is the election timeout chosen?",
    """
    The election timeout must be much longer than a round trip between the nodes, which the paper
    calls broadcastTime. Otherwise a candidate times out while its votes are still on their way, and
    hardly any election succeeds.

    The timeout should not be longer than necessary either. After a leader fails, nobody can write
    until a follower times out. Ten times the round trip is a good start.
    """,
    "Set the message delay to 200 ms, and stop node 1. Watch a few elections. Then set the election"
    " timeout to 800 ms. When does a candidate win?",
    answer="A candidate wins once the timeout is 800 ms. A vote needs a round trip of about 400 ms."
    " With the shorter timeout, the nodes start the next term before the votes arrive.",
    leader=1,
    pre_vote=False,
    timing=True,
    code="eraft.raft.rules:ReplicaRules.tick",
    line="if self._elapsed >= self._timeout:",
    rule="A follower or a candidate starts a new election when its election timeout has elapsed.",
    paper="5.6",
)
def timeout(world: World) -> None:
    world.wait(40)
    world.slow(180, 220)
    world.wait(40)
    world.stop(1)
    world.wait(1100)
    world.slow()  # back to the usual delay
    world.until_leader()
    world.wait(120)
