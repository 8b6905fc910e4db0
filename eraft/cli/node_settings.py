"""A node's settings, from a TOML file and from flags. Flags override the file."""

import argparse
import difflib
from collections.abc import Mapping
from dataclasses import fields
from typing import Any, Final, get_type_hints

from eraft import limits
from eraft.cli import address
from eraft.cli.files import text_files, toml_file
from eraft.errors import ConfigError
from eraft.node import skipped_commands
from eraft.node.options import PORTS, NodeOptions

HELP: Final = {
    "data_dir": "the node's data directory, made by `eraft init`",
    "client": "address for Redis clients without TLS; '' for none",
    "client_tls": "address for Redis clients with TLS; none without it",
    "peer": "address for the other nodes",
    "admin": "address for `eraft status` and `eraft meta`",
    "http": "address for /metrics, /health and /ready; none without it",
    "advertise_client": "address that clients are told, if it differs from the bound one",
    "advertise_client_tls": "address that clients with TLS are told, if it differs",
    "advertise_peer": "address that other nodes are told, if it differs from the bound one",
    "advertise_admin": "address that `eraft status` is told, if it differs from the bound one",
    "advertise_http": "address of the HTTP port that others are told, if it differs",
    "loopback": "serve clients, operators and HTTP at 127.0.0.1 too",
    "peers_at": "where nodes or machines are now, if all have new addresses",
    "machine": "name of the machine; replicas of a group belong on different ones",
    "zone": "name of the room, building or region; replicas of a group belong in different ones",
    "tls_cert": "this node's certificate, made by `eraft certs`",
    "tls_key": "the key of tls_cert",
    "tls_ca": "the certificate of the cluster's authority",
    "tls_only": "refuse peers, operators and visitors that speak no TLS",
    "tls_client_certs": "let clients with TLS in only with a certificate of the cluster",
    "tick_s": "length of a Raft tick in seconds",
    "election_ticks": "ticks without a leader until an election; drawn from n to 2n",
    "heartbeat_ticks": "ticks between two heartbeats",
    "check_ticks": "ticks between two comparisons of the replicas of a group",
    "balance_interval_s": "seconds between two checks whether leaders are spread evenly",
    "segment_size_bytes": "size of a segment of the write-ahead log; less on a small disk",
    "log_tail_bytes": "log entries kept in memory for slow followers, of all groups",
    "log_retention_bytes": "log kept on disk for followers that were away; less on a small disk",
    "free_disk_bytes": "all writes are refused while less than this is free; less on a small disk",
    "connections": "most client connections at the same time",
    "client_memory_bytes": "most memory for unfinished commands and unread replies",
    "value_size_bytes": "size of the largest value",
    "log_format": "text, or json with one object a line",
    "insecure": "let other machines in without a password as long as there is none",
    "cache_bytes": "most memory for cached rows and blocks; 0 for a share of the machine's",
    "script_time_s": "seconds of CPU time after which a script ends without any effect",
    "command_memory_bytes": "most memory that one command may take; 0 for a share of the machine's",
    "skip_commands": "logged commands that stop their group and are not to be executed",
}
_HINTS: Final = get_type_hints(NodeOptions)
KINDS: Final[dict[str, type]] = {name: _HINTS[name] for name in HELP}
ADDRESSES: Final = (*PORTS, *(f"advertise_{name}" for name in PORTS))
PATHS: Final = ("data_dir", "tls_cert", "tls_key", "tls_ca", "certs", "password_file")
"""Settings of `eraft serve` and `eraft up` that are paths."""
REQUIRED: Final = ("peer", "admin")
CHOICES: Final = {"log_format": ("text", "json")}
BOUNDS: Final[dict[str, tuple[float, float]]] = {
    "tick_s": (0.001, 10),
    "election_ticks": (2, 1000),
    "heartbeat_ticks": (1, 999),
    "check_ticks": (1, 10_000_000),
    "balance_interval_s": (0.1, 86400),
    "segment_size_bytes": (64 * limits.KIB, 1024 * limits.MIB),
    "log_tail_bytes": (64 * limits.KIB, 1024 * limits.MIB),
    "log_retention_bytes": (limits.MIB, 1024 * 1024 * limits.MIB),
    "free_disk_bytes": (limits.MIB, 1024 * 1024 * limits.MIB),
    "connections": (1, 1_000_000),
    "client_memory_bytes": (limits.COMMAND_SIZE_BYTES, 1024 * 1024 * limits.MIB),
    "value_size_bytes": (limits.KIB, limits.LARGEST_VALUE_BYTES),
    "cache_bytes": (0, limits.MAX_CACHE_BYTES),
    "script_time_s": (0.1, 600),
    "command_memory_bytes": (0, 1024 * 1024 * limits.MIB),
}
"""The minimum and the maximum of each numeric setting."""


def add_flags(parser: argparse.ArgumentParser, without: tuple[str, ...] = ()) -> None:
    """Add a flag for each setting; the namespace has only the flags that are given."""
    defaults = {field.name: field.default for field in fields(NodeOptions)}
    for name, kind in KINDS.items():
        if name in without:
            continue
        if kind is bool:
            parser.add_argument(
                flag(name),
                action="store_true",
                default=argparse.SUPPRESS,
                help=HELP[name],
            )
            continue
        metavar = "N" if kind is not str else "H:P" if name in ADDRESSES else "NAME"
        if name.startswith("tls"):
            metavar = "FILE"
        if name == "peers_at":
            metavar = "ID=H:P,..."
        if name == "skip_commands":
            metavar = "GROUP:INDEX:NUMBER,..."
        default = f" (default {defaults[name]})" if defaults[name] not in ("",) else ""
        if name == "data_dir":
            default, metavar = "", "DIR"
        parser.add_argument(
            flag(name),
            dest=name,
            type=text_files.path if name in PATHS else kind,
            default=argparse.SUPPRESS,
            metavar="|".join(CHOICES.get(name, (metavar,))),
            help=HELP[name] + default,
        )


def flag(name: str) -> str:
    """Return the flag of a setting."""
    return "--" + name.replace("_", "-")


def flag_words(name: str, value: object) -> list[str]:
    """Return the words that give a setting on a command line."""
    return [flag(name)] if value is True else [flag(name), str(value)]


def given_flags(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings that were given as flags."""
    return {name: value for name, value in vars(args).items() if name in KINDS}


def load(path: str | None, flags: Mapping[str, Any]) -> NodeOptions:
    """Return the node's settings.

    Raises:
        ConfigError: the file cannot be read or is not TOML, a key is unknown, or
            a value has the wrong type or is out of range. The message names the
            file or the flag.
    """
    values = read_file(path) if path else {}
    named = {name: f"{path}: {name}" for name in values}
    values.update(flags)
    named.update({name: flag(name) for name in flags})
    if not values.get("data_dir"):
        where = f"{path}: data_dir is missing" if path else "--data-dir is missing"
        raise ConfigError(f"{where}: give the directory that `eraft init` has formatted")
    options = NodeOptions(**values)
    check(options, named)
    return options


def read_file(path: str, kinds: Mapping[str, type] = KINDS) -> dict[str, Any]:
    """Return the settings in a TOML file; ConfigError for unknown names and wrong types."""
    values = toml_file.read(path, kinds)
    for name, value in values.items():
        if name not in kinds:
            near = difflib.get_close_matches(name, kinds, 1)
            hint = f" (did you mean {near[0]!r}?)" if near else ""
            if isinstance(value, dict):
                hint = f": settings have no sections, so remove the line [{name}]"
            raise ConfigError(f"{path}: unknown key {name!r}{hint}; known keys: {', '.join(kinds)}")
        found = _typed(path, name, value, kinds[name])
        values[name] = text_files.path_beside(found, path) if name in PATHS and found else found
    return values


def _typed(path: str, name: str, value: Any, kind: type) -> Any:
    if kind is float and type(value) is int:
        return float(value)
    # A list and a table say the same as the text.
    if name == "machines" and isinstance(value, dict):
        value = [f"{machine}={where}" for machine, where in value.items()]
    if name in toml_file.LISTS and isinstance(value, list):
        value = ",".join(map(str, value))
    if type(value) is not kind:
        raise ConfigError(f"{path}: {name} = {value!r} is not {toml_file.EXPECTED[kind]}")
    return value


def check(options: NodeOptions, named: Mapping[str, str]) -> None:
    """Refuse values with which a node cannot run; `named` has the source of each."""
    for name in ADDRESSES:
        text = getattr(options, name)
        if text or name in REQUIRED:
            address.parse(text, named.get(name, name), port_zero=name in PORTS)
    if options.peers_at:
        what = named.get("peers_at", "peers_at")
        listed = address.named(options.peers_at, what, "NODE_ID=HOST:PEERPORT")
        for index, (name, where) in enumerate(listed):
            address.parse(where, what)
            if name in dict(listed[:index]):
                raise ConfigError(f"{what}: {name} is listed twice")
    skipped_commands.parse(options.skip_commands, named.get("skip_commands", "skip_commands"))
    for name, choices in CHOICES.items():
        text = getattr(options, name)
        if text not in choices:
            raise ConfigError(f"{named.get(name, name)}: {text!r} is not {' or '.join(choices)}")
    bound = [getattr(options, name) for name in PORTS]
    for n, text in enumerate(bound):
        if text and text in bound[:n] and not text.endswith(":0"):
            other = PORTS[bound.index(text)]
            raise ConfigError(
                f"{named.get(PORTS[n], PORTS[n])}: {text} is already the {other} address"
            )
    _check_tls(options, named)
    for name, (minimum, maximum) in BOUNDS.items():
        value = getattr(options, name)
        if not minimum <= value <= maximum:  # refuses NaN too
            raise ConfigError(
                f"{named.get(name, name)}: {value} is not from {minimum} to {maximum}"
            )
    if 0 < options.cache_bytes < limits.MIN_CACHE_BYTES:
        raise ConfigError(
            f"{named.get('cache_bytes', 'cache_bytes')}: {options.cache_bytes} is less than "
            f"{limits.MIN_CACHE_BYTES}; 0 stands for a share of the machine's memory"
        )
    if options.election_ticks <= options.heartbeat_ticks:
        raise ConfigError(
            f"{named.get('election_ticks', 'election_ticks')}: {options.election_ticks} has to be "
            f"more than heartbeat_ticks, which is {options.heartbeat_ticks}: otherwise every "
            "heartbeat comes too late"
        )


def _check_tls(options: NodeOptions, named: Mapping[str, str]) -> None:
    files = ("tls_cert", "tls_key", "tls_ca")
    given = [name for name in files if getattr(options, name)]
    missing = [name for name in files if name not in given]
    if given and missing:
        raise ConfigError(f"{named.get(given[0], given[0])} needs {' and '.join(missing)} too")
    for name in ("client_tls", "tls_only", "tls_client_certs"):
        if getattr(options, name) and not given:
            raise ConfigError(f"{named.get(name, name)} needs tls_cert, tls_key and tls_ca")
    if not options.client and not options.client_tls:
        raise ConfigError(f"{named.get('client', 'client')}: a node needs client or client_tls")
