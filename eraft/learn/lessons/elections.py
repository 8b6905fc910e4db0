"""How a leader is found."""

from eraft.learn.registry import lesson
from eraft.learn.world import World


@lesson(
    "How is there at most one leader in a term?",
    """
    Time is divided into terms, which are numbered. In each term, a node votes once, and it writes
    its vote to its disk before it sends it. So not even a crash lets it vote twice.

    To lead, a node needs the votes of more than half. Two nodes cannot both have that in the same
    term.

    Before the election comes a trial, the pre-vote. It changes no term and binds nobody, so a node
    may grant it to several others.
    """,
    "Stop a node just after it has voted and start it again. Does it still know its vote?",
    size=5,
    code="eraft.raft.rules:ReplicaRules._on_vote",
    line="granted = self.vote in",
    paper="5.2",
)
def one_leader(world: World) -> None:
    world.wait(30)
    world.time_out(1, 2)  # two candidates, three voters
    world.until_leader()
    world.wait(140)


@lesson(
    "How does a server learn of a new leader?",
    """
    A new leader tells everyone at once, and then again and again: its messages are also a sign of
    life. Each message has the number of its term.

    A node that was away sees a higher number than its own. So it knows that its own term is over,
    and follows the sender.

    A node that hears nothing holds a pre-vote before it starts a term. Unless a majority would vote
    for it, it keeps the old one. So a node that was cut off does not disturb the others when it
    comes back.
    """,
    "While node 1 is stopped, cut it off, then start it. What does it do without news, and what"
    " happens to its term?",
    leader=1,
    code="eraft.raft.rules:ReplicaRules._on_other_term",
    line="self._become_follower(message.term",
    paper="5.1",
)
def new_leader(world: World) -> None:
    world.wait(30)
    world.stop(1)
    world.until_leader()
    world.wait(100)
    world.start(1)
    world.wait(160)


@lesson(
    "What if an election does not succeed?",
    """
    Each node has one vote in a term. If all three stand for election at the same moment, each
    votes for itself, and nobody has two votes.

    Nothing is lost. Everyone waits for a new, random time. The first whose time is over asks for
    votes in the next term, and the others have not voted in that one yet.
    """,
    "Stop node 3 when the term begins. Can two nodes still elect a leader?",
    code="eraft.raft.rules:ReplicaRules._count_vote",
    line="if result is VoteResult.LOST:",
    paper="5.2",
)
def split_vote(world: World) -> None:
    world.wait(40)
    world.time_out(1, 2, 3)  # all at the same moment: that is rare
    world.until_leader()
    world.wait(120)


@lesson(
    "How are split votes avoided?",
    """
    Each node waits for a random time before it stands for election. Look at the arcs: they do not
    end together. The first one usually has all the votes before the second one wakes up.

    Chance does not make split votes impossible. It makes two in a row unlikely, and that is
    enough.
    """,
    "Press “Other random times”, and play it again. Who is first now?",
    size=5,
    leader=1,
    code="eraft.raft.state:ReplicaState._draw_timeout",
    line="random.randrange(",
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
    It must be much longer than a message takes. Otherwise nodes lose patience while the answers
    are still on their way, and hardly any election succeeds.

    It should not be longer than needed either: after the leader has failed, nobody can write until
    the time is over. Ten times the usual delay is a good start.
    """,
    "Go back to where messages become slow. How long does it take until someone leads?",
    leader=1,
    code="eraft.raft.rules:ReplicaRules.tick",
    line="if self._elapsed >= self._timeout:",
    paper="5.6",
)
def timeout(world: World) -> None:
    world.wait(40)
    world.slow(140, 200)
    world.wait(40)
    world.stop(1)
    world.wait(1300)
    world.slow()
    world.until_leader()
    world.wait(120)
