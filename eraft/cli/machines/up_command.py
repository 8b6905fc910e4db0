"""`eraft up`: the service that runs all nodes of one machine.

This module reads the machine's settings from the TOML file, the environment and the flags, checks
them, and starts the `Supervisor` of `eraft.tools.supervisor.machines`. `eraft ready` reads the
settings through the same functions.
"""

from __future__ import annotations

import argparse
import logging
import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from eraft import limits, schema
from eraft.cli.arguments import Commands, add_command, add_path
from eraft.cli.flags import setting_flags
from eraft.databases import MODES
from eraft.errors import ConfigError, ProtocolError
from eraft.metaserver.users import DEFAULT
from eraft.net.ports.advertised import check_name, unusable
from eraft.net.ports.exposure import check_client_files
from eraft.node.options import SENTINEL_PORTS, SETTINGS, NodeOptions, Setting
from eraft.tools.cluster_client import credentials
from eraft.tools.settings import address, environment, node_settings
from eraft.tools.supervisor.lifecycle import default_password
from eraft.tools.supervisor.machines import capacity, record
from eraft.tools.supervisor.machines.up_settings import Settings, parse_machines, with_port
from eraft.tools.terminal import logs
from eraft.types import is_loopback, is_unspecified, split_address

logger = logging.getLogger("eraft.machine")

TEXT = """
Runs the nodes of this machine, and restarts any that exit. By default it runs one node for
each available CPU, or fewer if memory is short.

To create a cluster, run the command on every machine, with the same --machines list and an
empty data directory. It prints which machines it is waiting for. Once all are up, they
create one group (shard) per machine, or one per node if you set --nodes. The replicas of a
group go to different machines, and the cluster opens for clients.

Every node of a new cluster acts as a single Redis with 16 databases. For a Redis Cluster, give
--mode cluster on all machines. You cannot change the mode later.

A machine that you start later uses the list only to find the cluster, and joins it. Then run
`eraft machine balance`, which moves replicas to it and adds groups until there is one per
node. A machine that has lost its data waits until you run `eraft machine replace NAME`.

--certs DIR turns on TLS for all ports. DIR must contain ca.crt, NAME.crt and NAME.key from
`eraft certs`. If other hosts can reach the machine, you need either --certs or --insecure.
To show clients your company's certificate, add --client-tls-cert and --client-tls-key.
--password-file sets the password of the user `default` whenever that user has none. It never
replaces a password.

The first node uses port 6379 for clients (7379 with TLS), 8379 for HTTP, 16379 for peers and
26379 for admin commands. Further nodes use the next ports. The nodes listen on the machine's
address in the list and on 127.0.0.1. In a container, --listen 0.0.0.0 opens all addresses.

You can give each setting as a flag, as an environment variable such as ERAFT_DATA_DIR, or as
a key in the TOML file, in that order of precedence. This includes the settings of
`eraft serve`, except for its addresses and the files that --certs stands for.

In paths, eraft expands ~ and $NAME. A relative path in the TOML file counts from that
file's directory. For a service, write an absolute data_dir.
"""
EXAMPLES = """
  eraft up --machine m1 --machines m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3 \\
      --data-dir /var/lib/eraft --certs /etc/eraft/certs --password-file /etc/eraft/password
  eraft up --config /etc/eraft.toml
  eraft up --machine m1 --machines m1=127.0.0.1 --data-dir ./try --nodes 2
  ERAFT_MACHINES=m1=m1,m2=m2,m3=m3 ERAFT_DATA_DIR=/data eraft up --insecure \\
      --listen 0.0.0.0 --advertise-client 203.0.113.7:6380
"""

_OWN: Final = {
    "machine": Setting(str, "this machine's name in --machines (default: its host name)"),
    "machines": Setting(
        str,
        "all machines of the cluster; PORT is a machine's first client port",
        "NAME=HOST[:PORT],...",
    ),
    "data_dir": Setting(str, "the directory in which the nodes keep their data", "DIR"),
    "cluster_id": Setting(
        str, "the cluster's name, which must match the certificates", default="eraft"
    ),
    "mode": Setting(
        str, "act as a standalone Redis (default) or as a Redis Cluster", "|".join(MODES)
    ),
    "nodes": Setting(
        int,
        f"the number of nodes, up to {limits.MACHINE_NODES} (default: chosen from CPUs and memory)",
    ),
    "certs": Setting(
        str, "the directory with ca.crt and this machine's certificate and key", "DIR"
    ),
    "password_file": Setting(
        str, "a file with the password that the user `default` gets if it has none", "FILE"
    ),
    "insecure": Setting(bool, "let other hosts connect without TLS and without a password"),
    "listen": Setting(
        str, "the address to listen on (default: this machine's host in --machines)", "HOST"
    ),
    "loopback": Setting(bool, "listen on 127.0.0.1", default=True),
    "advertise_client": Setting(
        str,
        "the first node's client address as clients reach it, such as through NAT",
        "HOST[:PORT]",
    ),
    "advertise_http": Setting(
        str, "the first node's HTTP address as browsers reach it", "HOST[:PORT]"
    ),
    "sentinel_ports": Setting(
        bool, "open a sentinel port (9379) and a replica port (10379) for Sentinel clients"
    ),
}
"""The settings of the machine itself, which `settings_of` checks."""
_REQUIRED: Final = ("machines", "data_dir")
_DERIVED: Final = {
    *node_settings.ADDRESSES,
    *node_settings.TLS_FILES,
    *("tls_only", "peers_at", "awaits_password"),
}
"""The settings of a node that follow from those of its machine."""
_SETTINGS: Final = _OWN | {it: SETTINGS[it] for it in SETTINGS if it not in {*_OWN, *_DERIVED}}
_OTHER_VARIABLES: Final = ("config", "node")
"""ERAFT_CONFIG and ERAFT_NODE are no settings, but must not be taken for misspelt ones."""


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "up", run, "run the nodes of this machine", TEXT, EXAMPLES)
    add_config(parser)
    setting_flags.add_flags(parser, _SETTINGS)


def add_config(parser: argparse.ArgumentParser) -> None:
    """Add the flag for the file with the settings of a machine."""
    add_path(
        parser,
        "--config",
        "FILE.toml",
        "read settings from this file; flags and environment variables override them",
        default=environment.text("config") or None,
    )


def run(args: argparse.Namespace) -> int:
    import asyncio

    from eraft.net.process import dependencies, descriptors
    from eraft.tools.supervisor.machines.supervisor import Supervisor

    dependencies.check()
    settings = settings_of(read(args))
    options = NodeOptions("", **settings.node_settings)
    logs.start(options.log_format)
    descriptors.raise_limit(options)
    for remark in (*remarks(), *_listens_elsewhere(settings)):
        logger.warning("%s", remark)
    return asyncio.run(Supervisor(settings).run())


def read(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings from the file, the environment and the flags."""
    known = SETTINGS | _OWN
    flags = {name: value for name, value in vars(args).items() if name in known}
    variables = environment.read(_SETTINGS)
    # The login flags before the command stand in for their variables. With another user than
    # `default`, they name an operator's password.
    variables.pop("password_file", None)
    if args.my_password_file and args.my_user in ("", DEFAULT):
        variables["password_file"] = args.my_password_file
    values = node_settings.read_file(args.config, known, variables | flags) if args.config else {}
    # `named` says where each value comes from, for error messages.
    named = {name: f"{args.config}: {name}" for name in values}
    for given, name_of in ((variables, environment.variable), (flags, node_settings.flag)):
        values |= given
        named |= {name: name_of(name) for name in given}
    _check_node_settings(values, named)
    return values


def _check_node_settings(values: dict[str, Any], named: dict[str, str]) -> None:
    """Refuse settings with which no node could run, before there is a cluster."""
    # The check only asks whether the TLS files are set, so the directory stands in for them.
    tls = dict.fromkeys(node_settings.TLS_FILES, str(values.get("certs", "")))
    options = NodeOptions(**{"data_dir": "", **_node_settings(values), **tls})
    node_settings.check(options, named)


def remarks() -> Iterator[str]:
    """Yield warnings of settings that may not mean what the operator wants."""
    yield from environment.misspelt([*_SETTINGS, *_OTHER_VARIABLES])
    file = credentials.mine.from_file
    if file is not None and file.remark:
        yield file.remark


def _listens_elsewhere(settings: Settings) -> Iterator[str]:
    """Yield a warning if the machine's address in the list may lead to no port."""
    own = split_address(settings.machines[settings.machine])[0]
    if settings.listen not in ("", own) and not is_unspecified(settings.listen):
        yield (
            f"--listen {settings.listen}: all nodes, including this machine's, connect to {own}"
            " from `machines`. The cluster opens only if that address reaches the --listen address"
        )


def settings_of(values: dict[str, Any]) -> Settings:
    """Return the settings of a machine; a ConfigError names the wrong one."""
    for name in _REQUIRED:
        if not values.get(name):
            raise ConfigError(
                f"{node_settings.flag(name)} is missing; `eraft ready` reads it only from"
                f" {environment.variable(name)} or from the --config file"
            )
    machines = parse_machines(values["machines"])
    machine = _own_name(values.get("machine", ""), machines)
    options = NodeOptions("", **_node_settings(values))
    fitting = capacity.measure().nodes(options.client_memory_bytes, options.cache_bytes)
    nodes = values.get("nodes", fitting)
    if not 1 <= nodes <= limits.MACHINE_NODES:
        raise ConfigError(f"--nodes: from 1 to {limits.MACHINE_NODES}")
    mode = values.get("mode", "")
    if mode not in ("", *MODES):
        raise ConfigError(f"--mode: {mode!r} is not {' or '.join(MODES)}")
    found = Settings(
        machine=machine,
        machines=machines,
        data_dir=Path(values["data_dir"]).absolute(),
        cluster=values.get("cluster_id", _OWN["cluster_id"].default),
        nodes=nodes,
        certs=Path(values["certs"]).absolute() if values.get("certs") else None,
        password_digest=_password(values.get("password_file", ""), bool(values.get("certs"))),
        insecure=bool(values.get("insecure")),
        node_settings=_absolute(_node_settings(values)),
        group_per_node="nodes" in values,
        listen=_listen(values.get("listen", "")),
        loopback=values.get("loopback", _OWN["loopback"].default),
        mode=mode,
        sentinel_ports=bool(values.get("sentinel_ports")),
    )
    found = replace(found, advertised=_advertised(values, found))
    _check_names(found)
    _check_exposed(found)
    check_client_files(found.options())
    return found


def _own_name(given: str, machines: dict[str, str]) -> str:
    """Return the name of this machine: by default its host name, with or without the domain."""
    host = socket.gethostname()
    for name in [given] if given else [host, host.partition(".")[0]]:
        if name in machines:
            return name
    if given:
        raise ConfigError(f"--machine {given} is not in the list of machines")
    raise ConfigError(
        f"--machine is missing, and the host name {host} is not one of {', '.join(machines)}"
    )


def _listen(text: str) -> str:
    """Return the host of the setting `listen`, which may be an IPv6 address without brackets."""
    if text.isdigit() or text.rpartition("]")[2].count(":") == 1:
        raise ConfigError(f"--listen {text}: give only a host; the port comes from `machines`")
    # `parse` checks whole addresses, so give the host any port.
    return text and address.parse(f"[{text.strip('[]')}]:1", "--listen")[0]


def _advertised(values: dict[str, Any], settings: Settings) -> dict[str, str]:
    """Return the ports that are reached through NAT, by kind."""
    found = {}
    clients = "client_tls" if settings.certs else "client"
    for name, kind in (("advertise_client", clients), ("advertise_http", "http")):
        if text := values.get(name):
            flag = node_settings.flag(name)
            if text.isdigit() or "/" in text:
                raise ConfigError(f"{flag} {text}: this is not HOST or HOST:PORT")
            found[kind] = with_port(text, split_address(settings.port(kind))[1], flag)
            if why := unusable(found[kind], ()):
                raise ConfigError(f"{flag} {text}: {why}")
            if split_address(found[kind])[1] + limits.MACHINE_NODES > 1 << 16:
                raise ConfigError(f"{flag} {text}: too high; further nodes use the ports above it")
    if clients in found and settings.sentinel_ports:
        found |= {kind: settings.beside(kind, found[clients]) for kind in SENTINEL_PORTS}
        if split_address(found["sentinel_replica"])[1] + limits.MACHINE_NODES > 1 << 16:
            raise ConfigError("--advertise-client: too high; --sentinel-ports uses higher ports")
    return found


def _password(file: str, has_certificate: bool) -> str:
    """Return the digest of the password in a file; log in with it if there is no certificate."""
    if not file:
        return ""
    credentials.mine.user = "" if has_certificate else "default"
    credentials.mine.read(file)
    return default_password.digest_of(credentials.mine.password)


def _node_settings(values: dict[str, Any]) -> dict[str, Any]:
    found = {name: it for name, it in values.items() if name in SETTINGS and name not in _OWN}
    for name in found:
        if name in _DERIVED:
            raise ConfigError(f"{name} cannot be set: `eraft up` chooses it for each node")
    return found


def _absolute(values: dict[str, Any]) -> dict[str, Any]:
    """Make the paths in the settings absolute, because nodes run in another directory.

    Symbolic links are not resolved, so that an operator can still point them to other files.
    """
    paths = filter(values.get, node_settings.PATHS)
    return values | {name: str(Path(values[name]).absolute()) for name in paths}


def _check_names(settings: Settings) -> None:
    """Refuse names that other machines and the metaserver would refuse."""
    try:
        schema.name(settings.node_settings.get("zone", ""), "--zone")
        schema.name(settings.cluster, "--cluster-id")
        for name in settings.machines:
            schema.name(name, "--machines")
    except ProtocolError as error:
        if record.read(settings.data_dir) is None:
            raise ConfigError(str(error)) from error
        logger.warning("%s", error)  # registered nodes serve all the same, so an upgrade goes on


def _check_exposed(settings: Settings) -> None:
    """Refuse an address that the others cannot use, or that is open to them without TLS."""
    own = settings.machines[settings.machine]
    if why := unusable(own, ()):
        raise ConfigError(
            f"machines: {settings.machine}={own}: {why}. List the address or name by which the"
            " others reach this machine, or 127.0.0.1 if it is alone, and give --listen"
            f" {split_address(own)[0]}"
        )
    host = split_address(settings.listening("peer"))[0]
    if settings.certs is None and not settings.insecure and not is_loopback(host):
        check_name(host, "--listen" if settings.listen else f"machines: {settings.machine}")
        raise ConfigError(
            f"{host} is not loopback, and nothing there would be encrypted: give --certs, which"
            " `eraft certs` makes, or --insecure in a network that you trust"
        )
