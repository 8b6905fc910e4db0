"""`eraft up`: the service that runs all nodes of one machine."""

from __future__ import annotations

import argparse
import hashlib
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from eraft import limits
from eraft.cli import credentials, node_settings
from eraft.cli.arguments import Commands, add_command, positive
from eraft.cli.files import text_files
from eraft.cli.machines import capacity
from eraft.cli.machines.up_settings import Settings, parse_machines
from eraft.errors import ConfigError
from eraft.net.ports.advertised import check_name
from eraft.node.options import NodeOptions
from eraft.types import is_loopback, split_address

logger = logging.getLogger("eraft.machine")

TEXT = """
Runs the nodes of this machine, one for every processor that it may use if there is memory
for them, and starts those again that end.
Give the same list of machines on each. Once all of them are there and have empty
directories, they found a cluster: a group for each machine (with --nodes: for each node),
each with its replicas on different machines, and open for clients. Until then the command
says for whom it waits. Later the list only tells where to ask: a machine that is not in
the cluster yet joins it. `eraft machine balance` gives it its share, and adds groups until
there is one for each node.

A machine that comes back without its data does not begin by itself: `eraft machine
replace NAME` lets it.

With --certs, everything speaks TLS: DIR has ca.crt, NAME.crt and NAME.key, as
`eraft certs` makes them. Machines that others reach need them, or --insecure.
--password-file gives the user `default` its password when the cluster is founded.

Each setting is a flag and a key of the TOML file, and so are those of `eraft serve`
that are no addresses. The clients' ports begin with 6379, or with TLS at 7379; the
others are 2000 (HTTP), 10000 (peers) and 20000 (admin) above 6379.

In paths, ~ and $NAME count as in a shell. A relative path in the file is looked for in
the working directory, and then beside the file. Write whole paths for a service.
"""
EXAMPLES = """
  eraft up --machine m1 --machines m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3 \\
      --data-dir /var/lib/eraft --certs /etc/eraft/certs --password-file /etc/eraft/password
  eraft up --config /etc/eraft.toml
  eraft up --machine m1 --machines m1=127.0.0.1 --data-dir ./try --nodes 2
"""

_OWN: Final[dict[str, type]] = {
    "machine": str,
    "machines": str,
    "data_dir": str,
    "cluster_id": str,
    "nodes": int,
    "certs": str,
    "password_file": str,
    "insecure": bool,
}
_REQUIRED: Final = ("machine", "machines", "data_dir")
_NOT_FOR_NODES: Final = (
    *node_settings.ADDRESSES,
    *("machine", "data_dir", "insecure", "tls_cert", "tls_key", "tls_ca", "tls_only"),
    "peers_at",
)


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "up", run, "run the nodes of this machine", TEXT, EXAMPLES)
    parser.add_argument(
        "--config", type=text_files.path, metavar="FILE.toml", help="settings; flags override it"
    )
    for flag, metavar, text in (
        ("--machine", "NAME", "the name of this machine"),
        ("--machines", "NAME=HOST[:PORT],...", "all machines; PORT is the first for clients"),
        ("--data-dir", "DIR", "where the nodes keep their data"),
        ("--cluster-id", "NAME", "name of the cluster, as in the certificates (eraft)"),
        ("--certs", "DIR", "ca.crt, and this machine's certificate and key"),
        ("--password-file", "FILE", "the password of the user `default` in a new cluster"),
    ):
        kind = text_files.path if metavar in ("DIR", "FILE") else str
        parser.add_argument(flag, type=kind, default=argparse.SUPPRESS, metavar=metavar, help=text)
    parser.add_argument(
        "--nodes",
        type=positive,
        default=argparse.SUPPRESS,
        metavar="N",
        help=f"how many nodes (by processors and memory, at most {limits.MACHINE_NODES})",
    )
    parser.add_argument(
        "--insecure",
        action="store_true",
        default=argparse.SUPPRESS,
        help="allow ports that others reach without TLS and without a password",
    )
    node_settings.add_flags(parser, without=_NOT_FOR_NODES)


def run(args: argparse.Namespace) -> int:
    import asyncio

    from eraft.cli.machines.supervisor import Supervisor
    from eraft.cli.serve import start_logging
    from eraft.net.process import dependencies

    dependencies.check()
    values = read(args)
    settings = _settings(values)
    start_logging(str(settings.node_settings.get("log_format", "text")))
    for remark in remarks(args, values):
        logger.warning("%s", remark)

    async def supervise() -> int:
        return await Supervisor(settings).run()

    return asyncio.run(supervise())


def read(args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings from the file and the flags."""
    known = {**node_settings.KINDS, **_OWN}
    given = {name: value for name, value in vars(args).items() if name in known}
    values = {**(node_settings.read_file(args.config, known) if args.config else {}), **given}
    named = {
        name: node_settings.flag(name) if name in given else f"{args.config}: {name}"
        for name in values
    }
    _check_node_settings(values, named)
    return values


def _check_node_settings(values: dict[str, Any], named: dict[str, str]) -> None:
    """Refuse settings with which no node could run, before there is a cluster."""
    tls = dict.fromkeys(("tls_cert", "tls_key", "tls_ca"), str(values.get("certs", "")))
    options = NodeOptions(**{"data_dir": "", **_node_settings(values), **tls})
    node_settings.check(options, named)


def remarks(args: argparse.Namespace, values: dict[str, Any]) -> Iterator[str]:
    """Yield warnings of settings that may not mean what the operator wants."""
    file = credentials.mine.from_file
    if file is not None and file.remark:
        yield file.remark
    path = Path(values["data_dir"])
    is_elsewhere = args.config and Path(args.config).absolute().parent != Path.cwd()
    if is_elsewhere and "data_dir" not in args and not path.is_absolute() and not path.exists():
        yield (
            f"{args.config}: data_dir: {path.absolute()} is new. A start from another directory"
            " would make another one: write the whole path"
        )


def _settings(values: dict[str, Any]) -> Settings:
    """Return the settings of a machine; a ConfigError names the wrong one."""
    for name in _REQUIRED:
        if not values.get(name):
            raise ConfigError(f"{node_settings.flag(name)} is missing")
    machines = parse_machines(values["machines"])
    if values["machine"] not in machines:
        raise ConfigError(f"--machine {values['machine']} is not in the list of machines")
    memory_bytes = values.get("client_memory_bytes", limits.CLIENT_MEMORY_BYTES)
    fitting = capacity.measure().nodes(memory_bytes, values.get("cache_bytes", 0))
    nodes = values.get("nodes", fitting)
    if not 1 <= nodes <= limits.MACHINE_NODES:
        raise ConfigError(f"--nodes: from 1 to {limits.MACHINE_NODES}")
    found = Settings(
        machine=values["machine"],
        machines=machines,
        data_dir=Path(values["data_dir"]).absolute(),
        cluster=values.get("cluster_id", "eraft"),
        nodes=nodes,
        certs=Path(values["certs"]).absolute() if values.get("certs") else None,
        password_digest=_password(values.get("password_file", ""), bool(values.get("certs"))),
        insecure=bool(values.get("insecure")),
        node_settings=_node_settings(values),
        group_per_node="nodes" in values,
    )
    _check_exposed(found)
    return found


def _password(file: str, has_certificate: bool) -> str:
    """Return the digest of the password in a file; log in with it if there is no certificate."""
    if not file:
        return ""
    credentials.mine.user = "" if has_certificate else "default"
    credentials.mine.read(file)
    return hashlib.sha256(credentials.mine.password).hexdigest()


def _node_settings(values: dict[str, Any]) -> dict[str, Any]:
    found = {
        name: it for name, it in values.items() if name in node_settings.KINDS and name not in _OWN
    }
    for name in found:
        if name in _NOT_FOR_NODES:
            raise ConfigError(f"{name}: `eraft up` sets it for each node")
    return found


def _check_exposed(settings: Settings) -> None:
    host = split_address(settings.machines[settings.machine])[0]
    if settings.certs is None and not settings.insecure and not is_loopback(host):
        check_name(host, f"machines: {settings.machine}")
        raise ConfigError(
            f"{host} is not loopback, and nothing there would be encrypted: give --certs, which"
            " `eraft certs` makes, or --insecure in a network that you trust"
        )
