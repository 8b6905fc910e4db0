"""The exceptions of eraft.

For a caller the important distinction is between two kinds of `RequestError`.
After `NotApplied` the request certainly had no effect and never will have, so it
is safe to retry. After `OutcomeUnknown` it is not.
"""


class EraftError(Exception):
    """The base class of all errors in eraft."""


class ConfigError(EraftError):
    """The node cannot start with this setting, flag, file or directory."""


class InvariantViolation(EraftError):
    """A rule that must always hold is broken; the node must stop.

    The message names the invariant. Only the outermost shell catches this
    error: it logs the error and ends the process.
    """


class TooOld(InvariantViolation):
    """The cluster uses formats and protocols that this program does not know."""


class ProtocolError(EraftError):
    """A client or another node has violated the protocol."""


class TooManyAccounts(ProtocolError):
    """The users or the function libraries would exceed one of eraft's limits."""


class FrameTooLarge(ProtocolError):
    """A frame or command announces more bytes than the limit."""


class ChecksumMismatch(ProtocolError):
    """A peer frame's checksum does not match its bytes."""


class StorageError(EraftError):
    """The base class for problems with the disk and with the data on it."""


class LogCompacted(StorageError):
    """The requested entries are no longer in the log, or not in its memory."""


class LogCorrupt(StorageError):
    """A record that was durable can no longer be read, or the records contradict each other.

    The affected replica, or all replicas of the node, are quarantined: they
    neither vote nor serve until they are replaced from their peers.
    """


class Diverged(StorageError):
    """A replica's state differs, or may differ, from its group's; it must not take part."""


class StoreStalled(StorageError):
    """RocksDB asks writers to wait. The batch was not written; write it again later."""


class DiskFull(StorageError):
    """The free disk space is below the limit for writes."""


def stops_node(error: BaseException) -> bool:
    """Return whether the state, the log or the store is broken, so that the node must stop.

    Any other error belongs to the connection for which the node was working,
    and ends only that connection.
    """
    return isinstance(error, (InvariantViolation, StorageError))


class BadReply(EraftError):
    """A proposal was applied, but the program's `apply` has not appended exactly one reply."""


class RequestError(EraftError):
    """A request has failed."""


class NotApplied(RequestError):
    """The request had no effect and never will have; it is safe to retry."""


class NotLeader(NotApplied):
    """This replica does not lead its group.

    `leader` is the client address of the node that does, as host:port, or "" if
    this node does not know it.
    """

    def __init__(self, text: str, leader: str = "") -> None:
        super().__init__(text)
        self.leader = leader


class MemberRemoved(NotLeader):
    """This member was removed from its cluster, or replaced. It never serves again."""


class ConfChangeRefused(NotApplied):
    """This change of a group's members is impossible, or not possible now; the text says why."""


class TransferRefused(NotApplied):
    """Leadership cannot be transferred to that replica now; the text says why."""


class TransferUnderWay(NotApplied):
    """The leader is transferring its leadership, and takes no proposals meanwhile."""


class Overloaded(NotApplied):
    """A limit is reached; retry later."""


class OutcomeUnknown(RequestError):
    """The request may or may not take effect; it is not safe to retry blindly."""
