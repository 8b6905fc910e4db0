"""The context of a server command: the parts of the node that its function may use.

The function of each server command is called with the node's `ServerContext`, the `Session` of the
connection, and the command's `Args`. It returns the reply, or `error_texts.NO_REPLY`, or a `Later`
if the reply has to wait.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias

from eraft.metaserver import database_sizes
from eraft.metaserver.cluster_settings import CLUSTER_SETTINGS, Redeliver
from eraft.node.auth.authenticator import Authenticator
from eraft.node.commands.command_times import CommandTimes
from eraft.node.commands.persistence import Persistence
from eraft.node.commands.settings import Settings
from eraft.node.commands.statistics import Statistics
from eraft.node.events.subscriber_counts import SubscriberCounts
from eraft.node.events.tracking.change_feed import ChangeFeed
from eraft.node.events.tracking.tracking_table import TrackingTable
from eraft.node.observers import Observers
from eraft.node.peers.client_broadcast import ClientBroadcast
from eraft.node.routing.availability import Availability
from eraft.node.routing.database_sizes import DatabaseSizes
from eraft.node.routing.master_choice import MasterChoice
from eraft.node.routing.router import Router
from eraft.node.routing.sentinel_master import SentinelMaster
from eraft.node.scripts.script_broadcast import ScriptBroadcast
from eraft.node.scripts.script_cache import Scripts
from eraft.node.scripts.stopped_scripts import StoppedScripts
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.pause import Pause
from eraft.node.session.reply_queue import ClientMemory
from eraft.node.session.session import Port, Session
from eraft.node.turn import Turn

_REDELIVER: Final = CLUSTER_SETTINGS[b"redeliver"]
Args: TypeAlias = list[bytes]
"""The words of a command as the client has sent them, beginning with its name."""


@dataclass(slots=True, frozen=True)
class Later:
    """A deferred reply. The connection executes nothing else until it is complete."""

    begin: Callable[[Callable[[Any], None]], None]
    """Begins the work; its argument is to be called with the reply."""


@dataclass(slots=True, frozen=True)
class Usage:
    """Memory usage and CPU time of the node's process, and a description of its machine."""

    memory_bytes: int = 0
    cpu_user_s: float = 0.0
    cpu_system_s: float = 0.0
    peak_memory_bytes: int = 0
    machine_memory_bytes: int = 0
    system: str = ""
    """The kernel, its version and the processor, as Redis names them."""
    busy_s: float = 0.0
    """The time in which the event loop has run, or waited for a core."""


class TicketCounts(NamedTuple):
    """The tickets in the groups that a node leads."""

    waiting: int = 0
    undelivered: int = 0
    returned: int = 0
    """The elements that have gone back to their keys since the node's start."""


@dataclass(eq=False, repr=False, kw_only=True)
class ServerContext:
    """The node as server commands see it. `node/assembly.py` makes it."""

    turn: Turn
    router: Router
    random: Random
    authenticator: Authenticator
    availability: Availability
    master_choice: MasterChoice
    observers: Observers

    cluster_id: str
    pid: int
    run_id: str
    """A random id, which is new at each start of the node."""
    started_s: float
    patience_s: float
    has_io_thread: bool

    clients: Mapping[int, ConnectedClient]
    """The open connections by their id, the oldest first."""
    memory: ClientMemory
    statistics: Statistics
    tracking: TrackingTable
    change_feed: ChangeFeed
    subscriber_counts: SubscriberCounts
    scripts: Scripts
    stopped_scripts: StoppedScripts
    script_broadcast: ScriptBroadcast
    client_broadcast: ClientBroadcast
    settings: Settings
    persistence: Persistence
    pause: Pause
    command_times: CommandTimes
    sizes: DatabaseSizes
    master: SentinelMaster

    moved: Sequence[Mapping[str, int]]
    """The last moves of buckets from groups led here."""
    progress: Callable[[], Sequence[Mapping[str, object]]]
    """Returns the progress of the moves to groups that are led here."""
    count_blocked: Callable[[], int]
    """Returns how many connections wait for elements, a leader or the end of a pause."""
    count_keys: Callable[[], tuple[int, int]]
    """Returns how many keys the groups led here have, and about how many of these expire."""
    count_tickets: Callable[[], TicketCounts]
    refuses_writes: Callable[[], object]
    """Returns whether this node takes no writes, as its disk has no space for them."""

    usage: Usage = Usage()
    """The usage of the process, as the shell has last measured it."""
    answers: dict[tuple[object, ...], Any] = field(default_factory=dict)
    """Replies by command, cached until this turn ends: they are the same for all clients."""

    def waives_login(self, session: Session) -> bool:
        """Return whether a client needs no login for Sentinel's discovery."""
        return session.port is Port.SENTINEL and self.authenticator.waives_login

    def tick(self) -> None:
        """Let one tick pass."""
        self.pause.tick()
        self.script_broadcast.requests.tick()
        self.client_broadcast.requests.tick()
        self.command_times.tick(self.turn.now_s)
        self.master.tick()

    @property
    def redeliver(self) -> Redeliver:
        """Which popped elements return to their keys if their replies may not have been sent."""
        pops: Redeliver = _REDELIVER.value(self.authenticator.copy, self.router.protocol)
        return pops

    def memory_limit(self, session: Session) -> dict[bytes, bytes]:
        """Return Redis's settings for the size of a client's database, nothing if it has none."""
        # An operator gives a database its size in the cluster's setting `database-sizes`.
        size = database_sizes.declared(self.authenticator.copy.database_sizes).get(session.database)
        if size is None or not session.standalone:
            return {}
        policy = database_sizes.REDIS_NAMES[size.policy]
        return {b"maxmemory": b"%d" % size.size_bytes, b"maxmemory-policy": policy}

    @property
    def other_nodes(self) -> set[int]:
        """The other nodes that are up."""
        others = self.router.table.nodes.keys() - {self.router.node_id}
        return set(filter(self.availability.is_up, others))

    @property
    def sessions(self) -> list[Session]:
        """The sessions of all client connections, oldest first."""
        return [client.session for client in self.clients.values()]

    def add_work(self, work_bytes: int) -> None:
        """Count work that shows neither in the size of the request nor in that of the reply."""
        self.turn.answer_budget.left_bytes -= work_bytes
