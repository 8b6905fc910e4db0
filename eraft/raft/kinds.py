"""The kinds of messages and entries as integers, and sets of them."""

from eraft.types import EntryKind, MessageKind

# These are plain integers, because a lookup in an IntEnum would double the cost of a comparison.
PRE_VOTE = int(MessageKind.PRE_VOTE)
PRE_VOTE_REPLY = int(MessageKind.PRE_VOTE_REPLY)
VOTE = int(MessageKind.VOTE)
VOTE_REPLY = int(MessageKind.VOTE_REPLY)
APPEND = int(MessageKind.APPEND)
APPEND_REPLY = int(MessageKind.APPEND_REPLY)
HEARTBEAT = int(MessageKind.HEARTBEAT)
HEARTBEAT_REPLY = int(MessageKind.HEARTBEAT_REPLY)
TIMEOUT_NOW = int(MessageKind.TIMEOUT_NOW)
SNAPSHOT = int(MessageKind.SNAPSHOT)
READ_INDEX = int(MessageKind.READ_INDEX)
READ_INDEX_REPLY = int(MessageKind.READ_INDEX_REPLY)

KINDS = frozenset(int(kind) for kind in MessageKind)
REPLY_TO = {
    PRE_VOTE: PRE_VOTE_REPLY,
    VOTE: VOTE_REPLY,
    APPEND: APPEND_REPLY,
    HEARTBEAT: HEARTBEAT_REPLY,
    SNAPSHOT: APPEND_REPLY,
    READ_INDEX: READ_INDEX_REPLY,
}
"""Maps the kind of each request to the kind of its reply."""
FROM_LEADER = frozenset((APPEND, HEARTBEAT, TIMEOUT_NOW, SNAPSHOT))
"""The kinds of messages whose receiver follows the sender as the leader of the message's term."""
FROM_NON_MEMBER = FROM_LEADER | {PRE_VOTE, VOTE, READ_INDEX_REPLY}
"""Messages that a replica accepts from one that is not in its configuration yet."""
TERM_LIMIT = 1 << 62
"""Terms stay below this, and a message with a higher one is refused. With one election per
microsecond, a group would need 100,000 years to reach it."""
INDEX_LIMIT = 1 << 62
"""No log can begin at or after this index (see `EntryLog`)."""

COMMANDS = int(EntryKind.COMMANDS)
NOOP = int(EntryKind.NOOP)
CONF_CHANGE = int(EntryKind.CONF_CHANGE)
CHECK = int(EntryKind.CHECK)
