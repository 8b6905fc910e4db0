"""The fast path of the Raft core: the steady state without a `Ready`.

In the steady state, the leader sends entries to its followers, all of them log and commit these
entries, and nothing else happens. The *slow path* collects a replica's output in a `Ready`. The
fast path saves the cost of that object.

This module has no Raft rule of its own. Each function checks that a `Ready` would contain nothing
else, calls the same rules as the slow path, and returns their output at once. In any other
situation, the function declines and has no effect.

`node/replica/fast_path.py` passes in the messages of peers. `node/replica/replica.py` sends and
logs new entries through `lead` and `take_for_log`.

The *host* is the code that owns the replica and does its I/O. A `Run` has the first index, the
bytes and the last index of some entries. A *token* is the sequence number of a disk write. A
replica is `_dirty` if its next `Ready` may have more than entries to log and to apply.
"""

from eraft import limits
from eraft.errors import InvariantViolation, ProtocolError
from eraft.raft.kinds import APPEND, APPEND_REPLY, HEARTBEAT, HEARTBEAT_REPLY
from eraft.raft.leader import NO_RUN, Run
from eraft.raft.rules import ReplicaRules
from eraft.types import Message


def enable_fast_path(raft: ReplicaRules, node_id: int) -> None:
    """Let messages of the leader, which lives on that node, take the fast path.

    The host calls this after an append has taken the slow path, unless the host has to see each
    append itself. The fast path ends by itself as soon as the role, the term, the leader or the
    members change. To end it earlier, the host passes 0 as `node_id`.
    """
    if raft.leader_id not in (0, raft.replica_id):
        raft.leader_node = node_id


def step_leader(raft: ReplicaRules, message: Message) -> bool:
    """Handle a peer's acknowledgement as leader. Return False if it needs the slow path."""
    kind = message.kind
    return (
        kind in (APPEND_REPLY, HEARTBEAT_REPLY) and _leads_steadily(raft) and _step(raft, message)
    )


def step_follower(raft: ReplicaRules, node_id: int, message: Message) -> Message | None:
    """Handle a heartbeat, or an append to the end of the log, from the leader's node.

    Return the reply, or None if the slow path has to handle the message. After an append, the host
    logs the entries (`take_for_log`), and sends the reply only when they are durable.
    """
    if raft.leader_node != node_id or message.sender != raft.leader_id or not _is_settled(raft):
        return None
    log = raft.log
    kind = message.kind
    if kind == APPEND:
        fits = (
            message.index == log.last_index
            and message.log_term == log.last_term
            and 0 < len(message.entries) < limits.APPLY_AT_ONCE_BYTES
        )
    else:
        fits = kind == HEARTBEAT and message.commit <= log.last_index
    if not fits or not _step(raft, message):
        return None
    # Nothing waited before this message, so its reply is the only output. Taking that out leaves no
    # work for a `Ready`.
    raft._dirty = False
    return (raft._persisted_messages if kind == APPEND else raft._messages).pop()


def is_quiet(raft: ReplicaRules) -> bool:
    """Return `raft.quiet`; compiled code reaches a function faster than a property."""
    return raft._is_quiet()


def may_read(raft: ReplicaRules) -> bool:
    """Return whether the lease would give a read index now, and that index is applied."""
    leadership = raft._leadership
    commit = raft.commit
    return leadership is not None and raft.applied >= commit and leadership.is_leased(commit)


def lead(raft: ReplicaRules, messages: list[Message]) -> Run:
    """As leader, add to `messages` a new round of reads, and appends with the newest entries.

    Return these entries, which the host has to log (`take_for_log`), or `NO_RUN`.
    """
    leadership = raft._leadership
    if leadership is None or not _leads_steadily(raft) or not _is_settled(raft):
        return NO_RUN
    # If followers have asked for read indexes, the slow path begins the round.
    if not leadership.remote_reads and leadership.reads.begin(raft.replica_id, raft.commit):
        leadership.ask_quorum(raft.commit, messages)
    log = raft.log
    first, last = raft._durability.handed_index + 1, log.last_index
    if first > last:
        return NO_RUN
    size_bytes = log.size_from(first)
    if size_bytes > limits.PEER_BULK_BYTES or not leadership.needs_only(first, size_bytes):
        return NO_RUN
    run = (first, log.slice(first, last, size_bytes)[0], last)
    leadership.send_appends(raft.commit, run, messages, [])
    return run


def take_for_log(raft: ReplicaRules, first_index: int) -> tuple[int, bool]:
    """Hand the entries from `first_index` on to the disk.

    Return their token, and whether the hard state has to be logged in one record with them.
    """
    if raft._has_new_vote() or raft._durability.handed_index != first_index - 1:
        raise InvariantViolation(
            f"group {raft.gid}: entry {first_index} would be logged before an earlier entry, term"
            " or vote"
        )
    has_hard_state = raft._hand_out()
    return raft._durability.token, has_hard_state


def _is_settled(raft: ReplicaRules) -> bool:
    """Return whether no output waits, the term is durable, and no membership change is pending."""
    return (
        not raft._dirty
        and raft.term == raft._durability.durable_term
        and raft._pending_change <= raft.applied
    )


def _leads_steadily(raft: ReplicaRules) -> bool:
    """Return whether the replica has committed an entry as leader, and changes no members."""
    leadership = raft._leadership
    return (
        leadership is not None
        and raft.commit >= leadership.first_index
        and raft._pending_change <= raft.applied
    )


def _step(raft: ReplicaRules, message: Message) -> bool:
    """Apply the rules to a message of the current term. Return False if it needs the slow path."""
    if message.term != raft.term or message.reject:
        return False
    try:
        raft.step(message)
    except ProtocolError:
        # The message has had no effect. The slow path meets the same error, and reports it.
        return False
    return True
