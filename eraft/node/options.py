"""The settings of one node, from its TOML file or flags."""

from dataclasses import KW_ONLY, dataclass
from typing import Final

from eraft import limits

PORTS: Final = ("client", "client_tls", "peer", "admin", "http")
"""The ports that a node can have; `peer` and `admin` it must have."""


@dataclass(slots=True, frozen=True)
class NodeOptions:
    """The settings of one node; all other values are fixed in `eraft.limits`.

    Addresses are host:port; a port of 0 takes a free one. "" means that there is
    no such port. `advertise_*` is the address that others are told, by default the bound address.
    With `tls_cert`, `tls_key` and `tls_ca` a node speaks TLS as well as plain; with `tls_only`,
    only TLS. With `insecure` other machines need neither a password nor TLS.
    For a `cache_bytes` or `command_memory_bytes` of 0, `eraft serve` takes a share of the memory,
    and a node in a program of your own takes a fixed size. `skip_commands` is a list like
    `1:5012:3,2:77:1`: logged commands that are not executed, by group, index and number.
    `peers_at` is a list like `2=HOST:PORT,m3=HOST:PORT`: where nodes or machines are dialled if
    they do not answer at their addresses in the config table. With `loopback`, all ports but that
    for peers are also open at 127.0.0.1.
    """

    data_dir: str
    # Programs give these by position too, so their order never changes.
    client: str = "127.0.0.1:6379"
    peer: str = "127.0.0.1:16379"
    admin: str = "127.0.0.1:26379"
    advertise_client: str = ""
    advertise_peer: str = ""
    advertise_admin: str = ""
    tick_s: float = limits.TICK_S
    election_ticks: int = limits.ELECTION_TICKS
    heartbeat_ticks: int = limits.HEARTBEAT_TICKS
    check_ticks: int = limits.CHECK_TICKS
    balance_interval_s: float = limits.BALANCE_INTERVAL_S
    segment_size_bytes: int = limits.SEGMENT_SIZE_BYTES
    log_tail_bytes: int = limits.LOG_TAIL_BYTES
    log_retention_bytes: int = limits.LOG_RETENTION_BYTES
    free_disk_bytes: int = limits.FREE_DISK_BYTES
    connections: int = limits.CLIENT_CONNECTIONS
    value_size_bytes: int = limits.LARGEST_VALUE_BYTES
    _: KW_ONLY
    client_tls: str = ""
    http: str = ""
    advertise_client_tls: str = ""
    advertise_http: str = ""
    machine: str = ""
    zone: str = ""
    tls_cert: str = ""
    tls_key: str = ""
    tls_ca: str = ""
    tls_only: bool = False
    tls_client_certs: bool = False
    client_memory_bytes: int = limits.CLIENT_MEMORY_BYTES
    log_format: str = "text"
    insecure: bool = False
    cache_bytes: int = 0
    peers_at: str = ""
    loopback: bool = False
    script_time_s: float = limits.LONG_SCRIPT_S
    command_memory_bytes: int = 0
    skip_commands: str = ""

    @property
    def election_s(self) -> float:
        """The min election timeout."""
        return self.election_ticks * self.tick_s
