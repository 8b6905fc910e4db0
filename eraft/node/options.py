"""The settings of a node, each declared once: as a field of `NodeOptions`.

Flags, the TOML file, the environment, CONFIG GET and the table in docs/operations.md follow from
a field's type, its `Setting`, its default and its docstring, which is the help.
"""

from dataclasses import KW_ONLY, dataclass, fields
from typing import Annotated, Final

from eraft import limits
from eraft.limits import KIB, MIB

PORTS: Final = ("client", "client_tls", "peer", "admin", "http")
"""The ports that a node can have; `peer` and `admin` it must have."""
_GIB: Final = 1024 * MIB
_TIB: Final = 1024 * _GIB


@dataclass(slots=True, frozen=True)
class Setting:
    """The properties of a setting that its type does not tell. A number has to have bounds."""

    min: float = 0
    max: float = 0
    share: bool = False
    """Whether 0 is accepted too, and stands for a share of the machine's memory."""
    choices: tuple[str, ...] = ()
    metavar: str = "NAME"
    """The form of a text. H:P is checked as an address; DIR and FILE are expanded as paths."""
    redis: bytes = b""
    """The name under which CONFIG GET shows the value."""


_Address = Annotated[str, Setting(metavar="H:P")]
_File = Annotated[str, Setting(metavar="FILE")]


@dataclass(slots=True, frozen=True)
class NodeOptions:
    """The settings of one node; all other values are fixed in `eraft.limits`.

    Addresses are host:port; a port of 0 takes a free one. "" means that there is no such port.
    Instead of a share of the memory, a node in a program of your own takes a fixed size.
    """

    data_dir: Annotated[str, Setting(metavar="DIR", redis=b"dir")]
    """The node's data directory, made by `eraft init`."""
    # Programs give these by position too, so their order never changes.
    client: _Address = "127.0.0.1:6379"
    """Address for Redis clients without TLS; '' for none."""
    peer: _Address = "127.0.0.1:16379"
    """Address for the other nodes."""
    admin: _Address = "127.0.0.1:26379"
    """Address for `eraft status` and `eraft meta`."""
    advertise_client: _Address = ""
    """Address that clients are told, if it differs from the bound one."""
    advertise_peer: _Address = ""
    """Address that other nodes are told, if it differs from the bound one."""
    advertise_admin: _Address = ""
    """Address that `eraft status` is told, if it differs from the bound one."""
    tick_s: Annotated[float, Setting(0.001, 10)] = limits.TICK_S
    """Length of a Raft tick in seconds."""
    election_ticks: Annotated[int, Setting(2, 1000)] = limits.ELECTION_TICKS
    """Ticks without a leader until an election; drawn from n to 2n."""
    heartbeat_ticks: Annotated[int, Setting(1, 999)] = limits.HEARTBEAT_TICKS
    """Ticks between two heartbeats."""
    check_ticks: Annotated[int, Setting(1, 10_000_000)] = limits.CHECK_TICKS
    """Ticks between two comparisons of the replicas of a group."""
    balance_interval_s: Annotated[float, Setting(0.1, 86400)] = limits.BALANCE_INTERVAL_S
    """Seconds between two checks whether leaders are spread evenly, over nodes, then machines."""
    segment_size_bytes: Annotated[int, Setting(64 * KIB, _GIB)] = limits.SEGMENT_SIZE_BYTES
    """Size of a segment of the write-ahead log; less on a small disk."""
    log_tail_bytes: Annotated[int, Setting(64 * KIB, _GIB)] = limits.LOG_TAIL_BYTES
    """Log entries kept in memory for slow followers, of all groups."""
    log_retention_bytes: Annotated[int, Setting(MIB, _TIB)] = limits.LOG_RETENTION_BYTES
    """Log kept on disk for followers that were away, while there is room; less on a small disk."""
    free_disk_bytes: Annotated[int, Setting(MIB, _TIB)] = limits.FREE_DISK_BYTES
    """All writes are refused while less than this is free; less on a small disk."""
    connections: Annotated[int, Setting(1, 10**6, redis=b"maxclients")] = limits.CLIENT_CONNECTIONS
    """Max client connections at the same time."""
    value_size_bytes: Annotated[
        int, Setting(KIB, limits.LARGEST_VALUE_BYTES, redis=b"proto-max-bulk-len")
    ] = limits.LARGEST_VALUE_BYTES
    """Size of the largest value."""
    _: KW_ONLY
    client_tls: _Address = ""
    """Address for Redis clients with TLS; none without it."""
    http: _Address = ""
    """Address for /metrics, /health and /ready; none without it."""
    advertise_client_tls: _Address = ""
    """Address that clients with TLS are told, if it differs."""
    advertise_http: _Address = ""
    """Address of the HTTP port that others are told, if it differs."""
    machine: str = ""
    """Name of the machine; replicas of a group belong on different ones."""
    zone: str = ""
    """Name of the room, building or region; replicas of a group belong in different ones."""
    tls_cert: _File = ""
    """This node's certificate, made by `eraft certs`; with it, the node speaks TLS too."""
    tls_key: _File = ""
    """The key of tls_cert."""
    tls_ca: _File = ""
    """The certificate of the cluster's CA."""
    tls_only: bool = False
    """Refuse peers, operators and visitors that speak no TLS."""
    tls_client_certs: bool = False
    """Let clients with TLS in only with a certificate of the cluster."""
    client_memory_bytes: Annotated[
        int, Setting(limits.COMMAND_SIZE_BYTES, _TIB, redis=b"maxmemory-clients")
    ] = limits.CLIENT_MEMORY_BYTES
    """Max memory for unfinished commands and unread replies, of all clients."""
    log_format: Annotated[str, Setting(choices=("text", "json"))] = "text"
    """Text, or json with one object a line."""
    insecure: bool = False
    """Let other machines in without TLS, and without a password as long as there is none."""
    cache_bytes: Annotated[
        int, Setting(limits.MIN_CACHE_BYTES, limits.MAX_CACHE_BYTES, share=True)
    ] = 0
    """Max memory for cached rows and blocks; 0 for a share of the machine's."""
    peers_at: Annotated[str, Setting(metavar="ID=H:P,...")] = ""
    """Where to dial nodes or machines that do not answer at their addresses in the config table."""
    loopback: bool = False
    """Serve clients, operators and HTTP at 127.0.0.1 too."""
    script_time_s: Annotated[float, Setting(0.1, 600)] = limits.LONG_SCRIPT_S
    """Seconds of CPU time after which a script ends without any effect."""
    command_memory_bytes: Annotated[int, Setting(limits.MIN_BUDGET_BYTES, _TIB, share=True)] = 0
    """Max memory that one command may take; 0 for a share of the machine's."""
    skip_commands: Annotated[str, Setting(metavar="GROUP:INDEX:NUMBER,...")] = ""
    """Logged commands that stop their group and are not to be executed."""

    @property
    def election_s(self) -> float:
        """The min election timeout."""
        return self.election_ticks * self.tick_s


SETTINGS: Final[dict[str, Setting]] = {
    it.name: getattr(it.type, "__metadata__", [Setting()])[0] for it in fields(NodeOptions)
}
