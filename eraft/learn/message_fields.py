"""The names and fields of messages, in the words of figures 2 and 13 of the Raft paper.

The page of a lesson shows these fields when the user clicks a message. `recording.py` calls
`describe` for each message of a run, and `tools/learn/page_content.py` gets the explanations from
`glossary`.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from eraft.learn import sentences, shard_sentences
from eraft.learn.entries import NO_OP, label_of
from eraft.learn.network import Frame
from eraft.learn.snapshot import Snapshot
from eraft.raft import EntryLog
from eraft.types import Message, MessageKind


class Field(NamedTuple):
    """A field of a message: its name in the paper, its meaning, and the reader of its value."""

    name: str
    meaning: str
    value: Callable[[Message], object]


class Kind(NamedTuple):
    """A kind of message."""

    name: str
    purpose: str
    words: tuple[str, str]
    """The short label in the picture, and the label for a refusal. A heartbeat has neither."""
    fields: tuple[Field, ...]


def _entries(message: Message) -> list[tuple[int, int, str]]:
    """Return the index, the term and the label of each entry in an AppendEntries."""
    if not message.entries:
        return []
    # The entries of a message are encoded, so a temporary log decodes them.
    log = EntryLog(message.index, message.log_term)
    last = log.extend(message.index + 1, message.entries)
    return [(it, log.term(it), label_of(log, it)) for it in range(message.index + 1, last + 1)]


def _listed(message: Message) -> str:
    lines = [f"{index}: {text or NO_OP} (term {term})" for index, term, text in _entries(message)]
    return "\n".join(lines) or "none"


def _term(meaning: str) -> Field:
    return Field("term", meaning, lambda it: it.term)


def _agrees(name: str, meaning: str) -> Field:
    return Field(name, meaning, lambda it: "false" if it.reject else "true")


_LEADER = (_term("The leader's term"), Field("leaderId", "The leader", lambda it: it.sender))
_LEADER_COMMIT = Field("leaderCommit", "Entries up to here are committed", lambda it: it.commit)
_CANDIDATE = (
    Field("candidateId", "The node that asks", lambda it: it.sender),
    Field("lastLogIndex", "The index of its last entry", lambda it: it.index),
    Field("lastLogTerm", "The term of its last entry", lambda it: it.log_term),
)
_REPLY_TERM = _term("The sender's currentTerm")

_KINDS = {
    MessageKind.APPEND: Kind(
        "AppendEntries",
        "The leader replicates entries of its log to a follower.",
        ("same log?", ""),
        (
            *_LEADER,
            Field("prevLogIndex", "The index just before the new entries", lambda it: it.index),
            Field("prevLogTerm", "The term of the entry there", lambda it: it.log_term),
            Field("entries", "The entries to store", _listed),
            _LEADER_COMMIT,
        ),
    ),
    MessageKind.APPEND_REPLY: Kind(
        "AppendEntries reply",
        "A follower answers the leader. In eraft, this message also answers InstallSnapshot.",
        ("ok", "no"),
        (
            _REPLY_TERM,
            _agrees("success", "Whether the term and the previous entry were right"),
            Field(
                "matchIndex",
                "The logs match up to here. The paper's leader works this out itself",
                lambda it: "unknown" if it.reject else it.index,
            ),
        ),
    ),
    MessageKind.HEARTBEAT: Kind(
        "Heartbeat",
        "The leader shows that it is alive. In the paper, a heartbeat is an AppendEntries without"
        " entries. eraft also leaves out prevLogIndex and prevLogTerm.",
        ("", ""),
        (*_LEADER, _LEADER_COMMIT),
    ),
    MessageKind.HEARTBEAT_REPLY: Kind(
        "Heartbeat reply",
        "A node answers a heartbeat.",
        ("", ""),
        (_REPLY_TERM, _agrees("success", "Whether the leader's term is still current")),
    ),
    MessageKind.VOTE: Kind(
        "RequestVote",
        "A candidate asks for a vote.",
        ("vote?", ""),
        (_term("The candidate's term"), *_CANDIDATE),
    ),
    MessageKind.VOTE_REPLY: Kind(
        "RequestVote reply",
        "A node answers a candidate.",
        ("yes", "no"),
        (_REPLY_TERM, _agrees("voteGranted", "Whether the candidate gets the vote")),
    ),
    MessageKind.PRE_VOTE: Kind(
        "PreVote",
        "A node asks whether it could win an election. The paper does not have this message.",
        ("pre-vote?", ""),
        (_term("The term that the node would start"), *_CANDIDATE),
    ),
    MessageKind.PRE_VOTE_REPLY: Kind(
        "PreVote reply",
        "A node says whether it would vote for the other one. The answer binds nobody.",
        ("I would", "no"),
        (
            _term("The term in question, or after a refusal the sender's own"),
            _agrees("voteGranted", "Whether the sender would grant its vote"),
        ),
    ),
    MessageKind.SNAPSHOT: Kind(
        "InstallSnapshot",
        "The leader sends its snapshot to a follower that needs discarded entries.",
        ("snapshot", ""),
        (
            *_LEADER,
            Field("lastIncludedIndex", "The last entry that it replaces", lambda it: it.index),
            Field("lastIncludedTerm", "The term of that entry", lambda it: it.log_term),
            Field("data", "The state machine", lambda it: sentences.value(Snapshot.x_in(it))),
        ),
    ),
    MessageKind.READ_INDEX: Kind(
        "ReadIndex",
        "Before it answers a read, a follower asks the leader what is committed. The paper does not"
        " have this message.",
        ("read?", ""),
        (_REPLY_TERM,),
    ),
    MessageKind.READ_INDEX_REPLY: Kind(
        "ReadIndex reply",
        "The leader says which entries the follower must apply before it answers a read.",
        ("read", "no"),
        (
            _REPLY_TERM,
            _agrees("success", "Whether the sender is the leader"),
            Field("readIndex", "The last entry to apply first", lambda it: it.index),
        ),
    ),
}
_MOVE = Kind(
    "Bucket move",
    "The leaders of two groups talk about a bucket. This message is not part of Raft.",
    ("", ""),
    (),
)


def glossary() -> dict[str, Any]:
    """Return the purpose of each kind of message and the meanings of its fields, by its name."""
    return {
        kind.name: {"purpose": kind.purpose, "fields": {it.name: it.meaning for it in kind.fields}}
        for kind in (*_KINDS.values(), _MOVE)
    }


def describe(message: Message | Frame) -> dict[str, Any]:
    """Return the name of a message, its label of a word or two, and its fields."""
    if isinstance(message, Frame):
        return {"name": _MOVE.name, "word": shard_sentences.word_of(message), "fields": {}}
    kind = _KINDS[MessageKind(message.kind)]
    usual, refusal = kind.words
    word = refusal if message.reject else usual
    if message.kind == MessageKind.APPEND and message.entries:
        texts = [text for _, _, text in _entries(message) if text] or [NO_OP]
        word = texts[0] + (" …" if len(texts) > 1 else "")
    fields = {field.name: field.value(message) for field in kind.fields}
    return {"name": kind.name, "word": word, "fields": fields}
