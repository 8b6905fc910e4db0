"""The start plan of `eraft dev`, made from Redis's directives and eraft's own settings.

`dev_command.py` calls `make`, and `eraft.tools.dev` carries the plan out. In this module,
`settings` are the directives from redis.conf and the command line, and `own` are eraft's settings.
`as_redis` is true for the aliases `redis-server` and `valkey-server`, which have Redis's defaults.
The `report` collects remarks and refusals, so that the user sees all of them at once.
"""

import argparse
import os
from dataclasses import replace
from typing import Any, Final

from eraft import limits
from eraft.cli.flags import setting_flags
from eraft.errors import ConfigError
from eraft.net.ports.exposure import check_exposed, is_exposed
from eraft.node.options import NodeOptions
from eraft.tools.dev import conf_file, configured_users, data_directory, image, process_setup
from eraft.tools.dev.directives import COMMAND_LINE, Directive, Report
from eraft.tools.dev.endpoints import Endpoints
from eraft.tools.dev.plan import ANY_PORT, DEV_SEGMENT_BYTES, StartPlan
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.local_cluster.cluster_file import HOST
from eraft.tools.supervisor.machines.up_settings import PORT

WITHOUT: Final = {
    "data_dir": "give --dir",
    "client": "give --bind and --port",
    "loopback": "give --bind",
    "awaits_password": "give --requirepass",
    **dict.fromkeys(("peer", "advertise_peer", "peers_at"), "one node has no peers"),
}
"""The node settings that `eraft dev` does not take, each with the advice for its error message."""

_ON_SIGNALS: Final = ("shutdown-on-sigint", "shutdown-on-sigterm")
_DEFAULTS: Final[dict[str, Any]] = {
    **dict.fromkeys(("client", "peer", "admin"), ANY_PORT),
    # A single voter has no leader to wait for.
    "election_ticks": 2,
    "heartbeat_ticks": 1,
    "segment_size_bytes": DEV_SEGMENT_BYTES,
}


def make(args: argparse.Namespace) -> StartPlan:
    """Return the plan; ConfigError lists all that is refused."""
    report = Report()
    flags = [
        Directive(name, (os.fsencode(str(value)),))
        for name, value in (("port", args.port), ("dir", args.dir))
        if value is not None
    ]
    settings = RedisSettings(conf_file.read(args.file, [*args.foreign, *flags], report), report)
    own = _own_settings(args)
    endpoints = _endpoints(settings, own, report, as_redis=args.as_redis)
    users = configured_users.read(settings, report)
    is_supervised = settings.get("supervised") in ("auto", "systemd") and bool(
        process_setup.systemd_socket()
    )
    if settings.get("supervised") == "upstart":
        report.remark("supervised", "eraft tells only systemd that it is ready")
    # `image` is eraft's container image. A container ends with its first process, and --parent ends
    # the node with its parent.
    is_daemon = settings.get("daemonize") == "yes" and not is_supervised
    if is_daemon and (image.is_inside() or args.parent):
        report.remark("daemonize", "staying in the foreground: a daemon would end at once")
        is_daemon = False
    if args.as_redis and not os.path.isdir(settings.get("dir", ".")):
        report.refuse(settings.last["dir"], f"{settings.get('dir')} is not a directory: create it")
    report.check()  # raises the refusals, before any directory is chosen
    # A file was written for Redis, so all that it leaves out has Redis's defaults for persistence.
    has_conf = args.file is not None or any(it.name == "include" for it in args.foreign)
    saves_by_default = args.as_redis or has_conf
    data_dir = _data_dir(settings, as_redis=args.as_redis, saves_by_default=saves_by_default)
    options = _options(data_dir, settings, own, args)
    return StartPlan(
        settings,
        _with_protected_mode(options, settings, report),
        endpoints,
        # If only a Unix socket is open, an admin port would be a way around its permissions.
        has_admin=bool(endpoints.hosts or own.get("client_tls") or own.get("admin")),
        users=users,
        redis_directory=settings.get("dir", ".") if data_dir or saves_by_default else "",
        has_file=args.file not in (None, conf_file.STDIN),
        log_level=settings.get("loglevel", "notice" if args.as_redis else "warning"),
        is_daemon=is_daemon,
        is_supervised=is_supervised,
        remarks=report.remarks,
    )


def _own_settings(args: argparse.Namespace) -> dict[str, Any]:
    values = node_settings.read_file(args.config) if args.config else {}
    if refused := [f"{name} ({WITHOUT[name]})" for name in values if name in WITHOUT]:
        raise ConfigError(f"{args.config}: remove {', '.join(refused)}")
    return values | setting_flags.given_flags(args)


def _endpoints(
    settings: RedisSettings, own: dict[str, Any], report: Report, *, as_redis: bool
) -> Endpoints:
    hosts = settings.get("bind", "* -::*" if as_redis else HOST).split()
    port = int(settings.get("port", str(PORT)))
    path = settings.path("unixsocket")
    has_other = bool(path or own.get("client_tls"))
    # As in Redis, port 0 means no TCP port. Only `eraft dev --port 0` without another endpoint
    # picks a free one.
    if port == 0 and (has_other or as_redis or settings.last["port"].where != COMMAND_LINE):
        hosts = []
    if not hosts and not has_other:
        why = "no client could connect: give a port and an address, or a unixsocket"
        report.refuse(settings.last["bind" if port else "port"], why)
    mode = int(settings.get("unixsocketperm", "0"), 8)
    return Endpoints(tuple(hosts), port, path, mode, settings.get("unixsocketgroup"))


def _persists(settings: RedisSettings, *, saves_by_default: bool) -> bool:
    """Return whether a Redis with these settings would have its data after a restart."""
    has_schedule = bool(settings.get("save")) if "save" in settings.last else saves_by_default
    on_signals = (settings.get(it).lower().split() for it in _ON_SIGNALS)
    saves_at_end = any("save" in it for it in on_signals)
    return has_schedule or saves_at_end or settings.get("appendonly") == "yes"


def _data_dir(settings: RedisSettings, *, as_redis: bool, saves_by_default: bool) -> str:
    """Return the directory of the node, "" for a temporary one."""
    directory = settings.get("dir")
    if _persists(settings, saves_by_default=saves_by_default) or (directory and not as_redis):
        path = data_directory.choose(
            directory or ".",
            may_fill=bool(directory) and not as_redis,
            other_files=map(settings.path, ("logfile", "pidfile", "unixsocket")),
        )
        data_directory.check_writable(path)
        return path
    return ""


def _options(
    data_dir: str, settings: RedisSettings, own: dict[str, Any], args: argparse.Namespace
) -> NodeOptions:
    values = dict(_DEFAULTS)
    if clients := settings.get("maxclients"):
        values["connections"] = int(clients)
    if size_bytes := settings.get("proto-max-bulk-len"):
        values["value_size_bytes"] = min(int(size_bytes), limits.LARGEST_VALUE_BYTES)
    options = NodeOptions(data_dir, **values | own)
    flags = setting_flags.given_flags(args)
    named = {it: node_settings.flag(it) if it in flags else f"{args.config}: {it}" for it in own}
    node_settings.check(options, named)
    node_settings.check_registered(options, named)
    check_exposed(options)
    return options


def _with_protected_mode(
    options: NodeOptions, settings: RedisSettings, report: Report
) -> NodeOptions:
    """Let `protected-mode no` admit other machines without a password, but only as clients."""
    mode = settings.get("protected-mode", "no" if image.is_inside() else "yes")
    if mode == "yes" or options.insecure:
        return options
    if is_exposed(options.admin) or is_exposed(options.http):
        why = (
            "protected mode stays on, as the admin or HTTP port is exposed: give a password, or"
            " --insecure"
        )
        report.remark("protected-mode", why)
        return options
    return replace(options, insecure=True)
