"""The sentences with which a lesson describes elections, writes, reads and snapshots.

`scene_node.py` and `world.py` add them to the story. Each reason in them comes from the core's own
`RoleChange` or `Refusal`, and is never guessed.

Most sentences are patterns, in which `{}` stands for the nodes, and `[is|are]` for a word that
depends on their number (see `story.Event`). An empty result means that there is nothing to say.
"""

from collections.abc import Iterable, Sequence

from eraft.learn.entries import text_of
from eraft.learn.snapshot import Snapshot
from eraft.learn.story import Event, names
from eraft.raft import Cause, EntryLog, Fetch, RaftReplica, Reason, Refusal, Role, RoleChange
from eraft.types import ConfState, Message, MessageKind

NODES = "[Node|Nodes] {} "

CRASHES = NODES + "[crashes|crash]. The disk keeps currentTerm, votedFor and the log."
STARTS = NODES + "[starts again from its disk, as a follower|start again from their disks]."
NOBODY = "Node {} is stopped, so nobody answers the client."
WRITES = (
    "A client asks node {{}} to write {}. The leader appends the entry to its log, and replicates"
    " it with AppendEntries."
)
ASKS_LEADER = (
    "A client reads x from node {}. Before it answers, it asks the leader what is committed."
)
ASKS_MAJORITY = (
    "A client reads x from node {}. Before it answers, it asks a quorum whether it still leads."
)
NO_READ = "Node {} knows no leader, so it does not answer the client: its x may be old."
LOST_READ = "Node {} gets no answer in time. It refuses the read, because its x may be old."
NOTHING_TO_COMPACT = "Node {} has nothing to compact now."


def beginning(leaders: Sequence[int], others: Sequence[int]) -> str:
    """Name the leaders when a scene begins, for people who see no picture."""
    parts = [
        (leaders, "[leads|lead]."),
        (others, "[follows|follow]." if leaders else "[has|have] no leader yet."),
    ]
    return " ".join(Event(0, NODES + does, [*nodes]).text for nodes, does in parts if nodes)


def asked(text: str, *, leads: bool) -> str:
    """Describe how a node takes a write, or a read if `text` is empty."""
    if text:
        return WRITES.format(text)
    return ASKS_MAJORITY if leads else ASKS_LEADER


def redirected(text: str, leader_id: int) -> str:
    """Describe how a node that does not lead answers a write."""
    wish = f"A client asks node {{}} to write {text}, but node {{}} does not lead."
    if leader_id:
        return f"{wish} It sends the client to node {leader_id}."
    return f"{wish} It knows no leader either, so it refuses the write."


def value(x: str) -> str:
    """Return `x is 1`, for example."""
    return f"x is {x or 'not set'}"


def answers(x: str) -> str:
    """Describe the answer to a read that was confirmed."""
    return f"Now node {{}} is sure, and answers the client: {value(x)}."


def unanswered(text: str) -> str:
    """Describe the outcome for a client that never gets an answer."""
    if not text:
        return "A client gets no answer from node {}. It can read x again."
    return f"A client gets no answer from node {{}}, and cannot know whether {text} was written."


def not_written(text: str, index: int) -> str:
    """Describe the answer to a write at whose index another entry is committed."""
    return (
        f"Node {{}} tells the client that {text} was not written: something else is committed as"
        f" entry {index}."
    )


def written_after_all(text: str) -> str:
    """Describe the answer to a write that was committed in a later term."""
    return f"Node {{}} can now answer the client that has waited: {text} is written."


def role_changed(change: RoleChange, conf: ConfState) -> str:
    """Describe a change of role. Return "" if another sentence already covers it."""
    term = change.term
    leader_id = change.leader_id
    if change.role is Role.PRE_CANDIDATE:
        return NODES + (
            "[reaches its|reach their] election timeout and [sends|send] PreVote: would you vote"
            " for me? The term does not change."
        )
    if change.role is Role.CANDIDATE:
        why = "[reaches its|reach their] election timeout"
        if change.was is Role.PRE_CANDIDATE:
            why = "[wins|win] the pre-vote"
        return NODES + (
            f"{why} and [becomes a candidate|become candidates] in term {term}. [It|Each] votes for"
            " itself and sends RequestVote."
        )
    if change.role is Role.LEADER:
        return f"Node {{}} has the votes of a majority and becomes the leader of term {term}."
    if change.was is Role.LEADER and change.why == Cause.NO_QUORUM:
        heard = "not heard from both majorities" if conf.outgoing else "heard from no quorum"
        return (
            f"Node {{}} has {heard} for a while. It steps down, because it cannot commit anything."
        )
    if change.was is Role.LEADER and change.why == Cause.NO_VOTER:
        return "Node {} is no voter any more, so it stops leading."
    if change.was is Role.LEADER:
        return f"Node {{}} sees the higher term {term}, so it steps down and becomes a follower."
    if leader_id:
        return NODES + f"[follows|follow] node {leader_id}, the leader of term {term}."
    if change.why == Cause.LOST:
        return NODES + (
            "cannot get a majority any more. [It|Each] waits for a new election timeout."
        )
    return ""


def refused(raft: RaftReplica, refusal: Refusal) -> str:
    """Return why a node refuses what another one wants."""
    why = refusal.why
    peer = refusal.peer
    term = refusal.term
    index = refusal.index
    log = raft.log
    if why is Reason.HAS_VOTED and raft.vote == raft.replica_id:
        return NODES + (
            f"[votes|vote] for nobody else: [it has|each has] voted for itself in term {term}."
        )
    if why is Reason.HAS_VOTED:
        return NODES + (
            f"[refuses|refuse] node {peer} [its|their] vote: in term {term} [it has|they have]"
            f" voted for node {raft.vote}."
        )
    if why is Reason.HEARS_LEADER:
        return NODES + (
            f"[does|do] not answer node {peer}: [it still hears|they still hear] from node"
            f" {raft.leader_id}, the leader."
        )
    if why is Reason.LOG_BEHIND:
        end = f"ends at index {index} in term {term}" if index else "is empty"
        return NODES + (
            f"[refuses|refuse] to vote for node {peer}, whose log is less up-to-date. That log"
            f" {end}, and [its own|theirs] ends at index {log.last_index} in term {log.last_term}."
        )
    if why is Reason.OLD_TERM and term == raft.term:
        return NODES + (
            f"[tells|tell] node {peer} that it asks too late: term {term} has already begun."
        )
    if why is Reason.OLD_TERM:
        return NODES + f"[tells|tell] node {peer} that term {raft.term} has already begun."
    if why is Reason.ENTRY_MISSING:
        return NODES + (
            f"[rejects|reject] the AppendEntries of node {peer}: [it has|they have] no entry at"
            f" prevLogIndex {index}. The leader will try an earlier index."
        )
    if why is Reason.ENTRY_DIFFERS:
        return NODES + (
            f"[rejects|reject] the AppendEntries of node {peer}: [its|their] entry at prevLogIndex"
            f" {index} has term {log.term(index)}, but prevLogTerm is {term}."
        )
    # This is Reason.EARLIER_TERM. Lessons have no leases, so PROMISED does not occur.
    text = text_of(log, index)
    return text and (
        f"A majority has {text}. Node {{}} does not commit it yet, because the entry is from term"
        f" {term} and the current term is {raft.term}."
    )


def voted(message: Message) -> str:
    """Describe the vote that a message grants. Return "" for any other message."""
    if message.kind != MessageKind.VOTE_REPLY or message.reject:
        return ""
    return NODES + f"[votes|vote] for node {message.to} in term {message.term}."


def writes(log: EntryLog, indexes: Iterable[int]) -> list[str]:
    """Return the labels of the clients' writes among these entries, such as `x=1`."""
    return [text for index in indexes if (text := text_of(log, index))]


def removed(texts: Sequence[str], leader_id: int) -> str:
    """Describe how a follower removes entries that conflict with its leader's log."""
    gone = f"{texts[0]} was" if len(texts) == 1 else "those entries were"
    return NODES + (
        f"[removes|remove] {names(texts)} from [its log, which conflicts|their logs, which"
        f" conflict] with the log of node {leader_id}. That is safe: {gone} never committed."
    )


def committed(raft: RaftReplica, indexes: Sequence[int]) -> list[str]:
    """Describe how a node commits these entries, or learns that they are committed."""
    log = raft.log
    if raft.role is not Role.LEADER:
        done = writes(log, indexes)
        if not done:
            return []
        pattern = NODES + (
            f"[learns|learn] that {names(done)} {_is(done)} committed. [It applies|They apply]"
            f" {_it(done)} to [its state machine|their state machines]."
        )
        return [pattern]
    found = []
    if earlier := writes(log, [index for index in indexes if log.term(index) != raft.term]):
        found.append(
            f"A majority has the no-op entry of the current term, {raft.term}. Node {{}} commits"
            f" it, and that commits {names(earlier)} too."
        )
    if done := writes(log, [index for index in indexes if log.term(index) == raft.term]):
        found.append(
            f"{names(done)} {_is(done)} on {quorum(raft, indexes[-1])}. Node {{}}"
            f" commits {_it(done)}, applies {_it(done)} to its state machine and answers the"
            f" client{'s' if len(done) > 1 else ''}."
        )
    return found


def quorum(raft: RaftReplica, index: int) -> str:
    """Return why a leader can commit an entry: `2 of 3 nodes, a majority`."""
    return f"{copies(raft, index)}, {'both majorities' if raft.conf.outgoing else 'a majority'}"


def copies(raft: RaftReplica, index: int) -> str:
    """Return how many voters have an entry of this leader, as in `2 of 3 nodes`."""
    have = {raft.replica_id}
    have |= {peer.replica_id for peer in raft.status().peers if peer.match_index >= index}
    conf = raft.conf
    old, new = (f"{len(have & {*half})} of {len(half)}" for half in (conf.outgoing, conf.voters))
    if conf.outgoing:
        return f"{new} new voters and {old} old ones"
    return f"{new} {'voters' if conf.learners else 'nodes'}"


def compacted(snapshot: Snapshot) -> str:
    """Describe how a node replaces its applied entries by a snapshot."""
    return NODES + (
        f"[compacts its log|compact their logs] up to entry {snapshot.index}. Only the result"
        f" stays, as a snapshot: {value(snapshot.x)}."
    )


def sends_snapshot(fetch: Fetch) -> str:
    """Describe why a leader sends a peer its snapshot instead of entries."""
    return (
        f"Node {fetch.replica_id} needs entry {fetch.first_index}, which node {{}} no longer has."
        " So it gets the snapshot instead, in InstallSnapshot."
    )


def installed(snapshot: Snapshot) -> str:
    """Describe how a node installs the snapshot of its leader."""
    return NODES + (
        f"[replaces its|replace their] state machine and log with the snapshot:"
        f" {value(snapshot.x)}. The log goes on after entry {snapshot.index}."
    )


def _is(words: Sequence[str]) -> str:
    return "is" if len(words) == 1 else "are"


def _it(words: Sequence[str]) -> str:
    return "it" if len(words) == 1 else "them"
