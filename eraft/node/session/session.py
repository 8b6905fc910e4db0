"""The session of a client connection: its user, its name, the protocol.

Each connection has one `Session`. Server commands such as SELECT and CLIENT change it, and every
other command reads it. The fields that the fast path reads are C fields of `SessionBase`.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import Protocol

from eraft import limits
from eraft._impl import resp
from eraft._shared import base_classes
from eraft.databases import CLUSTER, STANDALONE
from eraft.node.auth.authenticator import Account
from eraft.node.session.client_socket import NO_SOCKET, ClientSocket
from eraft.node.session.tracker import Tracker
from eraft.node.session.transaction import Transaction
from eraft.shardkv.watching import Watched


class ReplyMode(Enum):
    """Which commands are answered, as CLIENT REPLY sets it."""

    ON = "on"
    OFF = "off"
    SKIP = "skip"
    """The next command gets no reply, those after it do."""


class Port(Enum):
    """The role in which a node appears to a connection. The values are names of settings."""

    CLIENT = "client"
    SENTINEL = "sentinel"
    REPLICA = "sentinel_replica"
    """Serves as CLIENT does, but tells the role of a replica: clients of Sentinel check that."""


class BlockedCommand(Protocol):
    """The command that a connection is blocked on, whose class lies above."""

    keys: int
    """How many keys it waits for."""
    deadline_s: float
    """When it times out."""

    def resume(self) -> None:
        """Take the next step, if one is possible."""

    def time_out(self) -> None:
        """Let it time out now."""

    def unblock(self, reply: resp.Reply) -> bool:
        """End its wait with this reply; return False if it is being executed."""

    def abandon(self) -> None:
        """Let it wait no longer, as its connection is closed."""


@dataclass(slots=True)
class Session(base_classes.SessionBase):
    """One client connection; `addr` and `laddr` are host:port of its two ends.

    Times are monotonic seconds of the node. `closing` asks for the end of
    the connection once the current reply has left.
    """

    id: int = field()  # or the slot of the base class would pass for a default
    addr: str
    laddr: str
    created_s: float
    name: bytes = b""
    lib_name: bytes = b""
    lib_ver: bytes = b""
    readonly: bool = False
    monitor: bool = False
    database: int = 0
    standalone: bool = False
    """Whether the client sees one Redis with databases, so that its commands are relayed."""
    stored: bool = False
    """Whether the client has asked for the stored keys, as in cluster mode."""
    last_command: bytes = b""
    reply_mode: ReplyMode = ReplyMode.ON
    closing: bool = False
    encrypted: bool = False
    """Whether the client speaks TLS: then redirections name the ports for TLS."""
    port: Port = Port.CLIENT
    account: Account | None = None
    """The user that the connection acts for, None if it may do nothing yet."""
    transaction: Transaction | None = None
    """The commands since MULTI, None outside of a transaction."""
    finishes_exec: bool = False
    """Whether server commands of its last transaction have yet to be executed."""
    tracker: Tracker | None = None
    watched: Watched | None = None
    """The keys that may not change before the next EXEC."""
    watch_failed: bool = False
    """Whether a WATCH has failed while the client was sending on. The client may count on it all
    the same, so the next EXEC answers null."""
    blocked: BlockedCommand | None = None
    subscriptions: tuple[dict[bytes, None], ...] = ()
    """The client's channels, patterns and shard channels; () unless it has any."""
    barriers: int = 0
    """How many of its replies wait for earlier messages; see `eraft.node.events.barriers`."""
    input_ended: bool = False
    """Whether the client has closed its side. It may be gone, so it gets no blocking pop."""
    patience_s: float = 0.0
    """How much longer than usual its commands wait; see `eraft.node.session.patience`."""
    socket: ClientSocket = NO_SOCKET
    has_popped: bool = False
    """Whether it has been sent an element that had a ticket."""
    notes_jobs: bool = False
    """Whether one of its jobs was noted; see `eraft.node.legacy.front_notes`."""
    sends_tokens: bool = False
    """Whether the client has ever sent an idempotency token on this connection."""
    is_stale: bool = False
    """Whether it is older than a freeze of this node; see `eraft.node.thawing`."""

    def __post_init__(self) -> None:
        base_classes.SessionBase.__init__(self, self.created_s)

    def reset(self) -> None:
        """Restore the defaults that RESET restores."""
        self.name = b""
        self.protocol = 2
        self.readonly = self.stored = self.monitor = False
        self.database = 0
        self.reply_mode = ReplyMode.ON
        self.transaction = None
        self.unwatch()

    def postponed(self, time_s: float) -> float:
        """Return a command's deadline or start, postponed by what is left of the patience.

        The patience begins at `time_s`, but at the latest limits.HOLD_LONGEST_S after the client
        was last active (`active_s`). So a command that gets its deadline late gets only the rest. A
        blocked command has all of the patience, however long ago it came.
        """
        if self.blocked is not None:
            return time_s + self.patience_s
        return max(time_s, min(time_s, self.active_s + limits.HOLD_LONGEST_S) + self.patience_s)

    def has_held_longest(self, since_s: float, now_s: float) -> bool:
        """Return whether a command, held since then, has waited as long as any may."""
        return now_s - self.postponed(since_s) >= limits.HOLD_LONGEST_S

    @property
    def only_listens(self) -> bool:
        """Whether it is a subscriber in RESP2, whose client cannot tell replies from messages."""
        return bool(self.subscriptions) and self.protocol == 2

    @property
    def redirect(self) -> int:
        """The connection that gets its invalidations: 0 for its own, -1 without tracking."""
        return -1 if self.tracker is None else self.tracker.redirect

    @property
    def is_redis_py(self) -> bool:
        """Whether the client has named redis-py as its library, alone or below another one."""
        return self.lib_name.startswith(b"redis-py")

    @property
    def watching(self) -> bool:
        """Whether the next transaction depends on a WATCH."""
        return self.watched is not None or self.watch_failed

    def unwatch(self) -> None:
        """Watch no keys any longer."""
        self.watched = None
        self.watch_failed = False

    def watch(self, watched: Watched) -> None:
        """Watch more keys. One that is watched already keeps the version that it had then."""
        if self.watched is None:
            self.watched = watched
        else:
            self.watched.add(watched)

    @property
    def mode(self) -> str:
        """The kind of Redis that the client sees."""
        if self.port is Port.SENTINEL:
            return "sentinel"
        return STANDALONE if self.standalone else CLUSTER
