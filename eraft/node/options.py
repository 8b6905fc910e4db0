"""The settings of one node.

Each field of `NodeOptions` declares one setting, with its default, its help text and its range. The
flags, the keys of the settings file, the environment variables, CONFIG GET and
docs/reference/settings.md are all derived from these declarations.
"""

from dataclasses import KW_ONLY, dataclass, field, fields
from typing import Any, Final, TypeVar, cast

from eraft import limits
from eraft.limits import KIB, MIB

REGISTERED_PORTS: Final = ("client", "client_tls", "peer", "admin", "http")
"""The ports whose addresses a node registers in the config table."""
SENTINEL_PORTS: Final = ("sentinel", "sentinel_replica")
CLIENT_PORTS: Final = ("client", "client_tls", *SENTINEL_PORTS)
PORTS: Final = (*REGISTERED_PORTS, *SENTINEL_PORTS)
"""All ports that a node can have. Only `peer` and `admin` are required."""
CLIENT_TLS_FILES: Final = ("client_tls_cert", "client_tls_key", "client_tls_ca")
_GIB: Final = 1024 * MIB
_TIB: Final = 1024 * _GIB
_T = TypeVar("_T")


@dataclass(slots=True, frozen=True)
class Setting:
    """The declaration of a setting."""

    kind: type
    text: str
    takes: str | tuple[float, float] = ""
    """The min and max of a number, or the form of a string as `--help` shows it.
    `H:P` is checked as an address and `a|b` as a choice; `DIR` and `FILE` are paths."""
    default: Any = ""
    zero: str = ""
    """The meaning of 0, if that is accepted below the min."""
    redis: bytes = b""
    """The name under which CONFIG GET shows the value."""

    @property
    def is_path(self) -> bool:
        return self.takes in ("DIR", "FILE")


def _setting(default: _T, text: str, takes: str | tuple[float, float] = "", **more: Any) -> _T:
    return field(default=default, metadata=dict(more, default=default, text=text, takes=takes))


@dataclass(slots=True, frozen=True)
class NodeOptions:
    """The settings of one node; all other values are fixed in `eraft.limits`.

    Addresses are host:port; a port of 0 takes a free one. "" means that there is no such port.
    Where `eraft serve` takes a share of the memory, a node in a program of your own takes a fixed
    size. `peers_at` is dialled if a node does not answer at its address in the config table.
    """

    data_dir: str = field(
        metadata={"text": "data directory, made by `eraft init`", "takes": "DIR", "redis": b"dir"}
    )
    # Programs give these by position too, so their order never changes.
    client: str = _setting(
        "127.0.0.1:6379", "address for clients without TLS; '' turns this port off", "H:P"
    )
    peer: str = _setting(
        "127.0.0.1:16379", "address on which other nodes connect to this one", "H:P"
    )
    admin: str = _setting(
        "127.0.0.1:26379", "address for admin commands such as `eraft status`", "H:P"
    )
    advertise_client: str = _setting("", "address to advertise in place of `client`", "H:P")
    advertise_peer: str = _setting("", "address to advertise in place of `peer`", "H:P")
    advertise_admin: str = _setting("", "address to advertise in place of `admin`", "H:P")
    tick_s: float = _setting(limits.TICK_S, "length of a Raft tick in seconds", (0.001, 10))
    election_ticks: int = _setting(
        limits.ELECTION_TICKS,
        "election timeout in ticks; a follower waits one to two timeouts for its leader",
        (2, 1000),
    )
    heartbeat_ticks: int = _setting(limits.HEARTBEAT_TICKS, "ticks between heartbeats", (1, 999))
    check_ticks: int = _setting(
        limits.CHECK_TICKS,
        "ticks between checks that a group's replicas have the same state",
        (1, 10_000_000),
    )
    balance_interval_s: float = _setting(
        limits.BALANCE_INTERVAL_S, "seconds between attempts to balance leaders", (0.1, 86400)
    )
    segment_size_bytes: int = _setting(
        limits.SEGMENT_SIZE_BYTES,
        "size of a Raft log segment; the default shrinks on a small disk",
        (64 * KIB, _GIB),
    )
    log_tail_bytes: int = _setting(
        limits.LOG_TAIL_BYTES,
        "memory that caches recent log entries for slow followers, shared by all groups",
        (64 * KIB, _GIB),
    )
    log_retention_bytes: int = _setting(
        limits.LOG_RETENTION_BYTES,
        "disk space for old entries that followers may need; the default shrinks on a small disk",
        (MIB, _TIB),
    )
    free_disk_bytes: int = _setting(
        limits.FREE_DISK_BYTES,
        "free disk space below which all writes are refused; the default shrinks on a small disk",
        (MIB, _TIB),
    )
    connections: int = _setting(
        limits.CLIENT_CONNECTIONS, "max client connections", (1, 1_000_000), redis=b"maxclients"
    )
    value_size_bytes: int = _setting(
        limits.LARGEST_VALUE_BYTES,
        "max size of a value",
        (KIB, limits.LARGEST_VALUE_BYTES),
        redis=b"proto-max-bulk-len",
    )
    _: KW_ONLY
    client_tls: str = _setting("", "address for clients with TLS; off unless set", "H:P")
    http: str = _setting("", "address for /metrics, /health and /ready; off unless set", "H:P")
    advertise_client_tls: str = _setting("", "address to advertise in place of `client_tls`", "H:P")
    advertise_http: str = _setting("", "address to advertise in place of `http`", "H:P")
    machine: str = _setting(
        "", "name of the node's machine; eraft spreads a group's replicas over machines"
    )
    zone: str = _setting(
        "", "the node's room, building or region; eraft spreads a group's replicas over zones"
    )
    tls_cert: str = _setting("", "this node's certificate, made by `eraft certs`", "FILE")
    tls_key: str = _setting("", "the private key for `tls_cert`", "FILE")
    tls_ca: str = _setting("", "the certificate of the cluster's CA", "FILE")
    tls_only: bool = _setting(False, "require TLS on the peer, admin and HTTP ports")
    tls_client_certs: bool = _setting(
        False, "require TLS clients to present a certificate from `client_tls_ca` or `tls_ca`"
    )
    client_memory_bytes: int = _setting(
        limits.CLIENT_MEMORY_BYTES,
        "max memory for unfinished commands and unread replies",
        (limits.COMMAND_SIZE_BYTES, _TIB),
        redis=b"maxmemory-clients",
    )
    log_format: str = _setting(
        "text", "format of log messages; json has one object per line", "text|json"
    )
    insecure: bool = _setting(
        False, "let other machines connect without TLS, and before a password is set"
    )
    cache_bytes: int = _setting(
        0,
        "max memory for cached rows and blocks",
        (limits.MIN_CACHE_BYTES, limits.MAX_CACHE_BYTES),
        zero="a share of the machine's memory",
    )
    peers_at: str = _setting(
        "",
        "peer addresses to try if other nodes or machines do not answer at their known ones,"
        " as after all addresses have changed",
        "ID=H:P,...",
    )
    loopback: bool = _setting(False, "also open the client, admin and HTTP ports on 127.0.0.1")
    script_time_s: float = _setting(
        limits.LONG_SCRIPT_S,
        "CPU seconds after which a script is stopped and its writes are dropped",
        (0.1, 600),
    )
    command_memory_bytes: int = _setting(
        0, "max memory that one command may take", (MIB, _TIB), zero="a third of the node's memory"
    )
    skip_commands: str = _setting(
        "",
        "commands in the Raft log to skip, to free a group that is stuck on them",
        "GROUP:INDEX:NUMBER,...",
    )
    sentinel: str = _setting("", "address at which the node acts only as a Redis Sentinel", "H:P")
    sentinel_replica: str = _setting(
        "",
        "address of a further client port that reports itself as a replica, for Sentinel"
        " clients that read from replicas",
        "H:P",
    )
    advertise_sentinel: str = _setting("", "address to advertise in place of `sentinel`", "H:P")
    advertise_sentinel_replica: str = _setting(
        "", "address to advertise in place of `sentinel_replica`", "H:P"
    )
    patience_s: float = _setting(
        0.0,
        "extra seconds for which the node lets commands wait during an outage, before it"
        " answers with an error or closes the connection",
        (0, limits.PATIENCE_S),
    )
    io_thread: str = _setting(
        "auto",
        "whether a second thread sends the replies under load; auto takes the value of"
        " ERAFT_IO_THREAD if that is set, and otherwise means on if each node has two CPUs;"
        " always is for tests",
        "auto|on|off|always",
    )
    client_tls_cert: str = _setting(
        "",
        "a certificate that the node shows to clients in place of `tls_cert`, such as one"
        " from your company's CA",
        "FILE",
    )
    client_tls_key: str = _setting("", "the private key for `client_tls_cert`", "FILE")
    client_tls_ca: str = _setting(
        "",
        "the CA against which `tls_client_certs` checks clients, in place of `tls_ca`; its"
        " certificates give no access as an operator",
        "FILE",
    )
    awaits_password: bool = _setting(
        False,
        "let clients wait while the user `default` is an operator without a password; the admin"
        " port still takes the password",
    )

    @property
    def election_s(self) -> float:
        """The min election timeout."""
        return self.election_ticks * self.tick_s


SETTINGS: Final = {
    it.name: Setting(cast(type, it.type), **it.metadata) for it in fields(NodeOptions)
}
