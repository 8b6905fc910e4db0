"""The one-time load of the data that a Redis has left in the directory."""

from __future__ import annotations

import asyncio
import fcntl
import os
import secrets
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from eraft import limits
from eraft.cli import environment, node_settings
from eraft.cli.arguments import CommandFailed
from eraft.cli.dev import configured_users, data_directory, dev_node
from eraft.cli.dev.plan import ANY_PORT
from eraft.cli.dev.process_setup import say
from eraft.cli.dev.redis_settings import RedisSettings
from eraft.net.server import Server
from eraft.node.options import PORTS, NodeOptions
from eraft.storage.log_files import sync_directory


def find(directory: str, settings: RedisSettings) -> Path | None:
    """Return the file or directory from which Redis would load its keys."""
    name = settings.get("appendfilename", "appendonly.aof")
    parts = Path(directory, settings.get("appenddirname", "appendonlydir"))
    logs = [*filter(_has_data, (parts / f"{name}.manifest", Path(directory, name), parts))]
    if logs and settings.get("appendonly") == "yes":
        return logs[0]
    if logs:
        say(f"WARNING: {logs[0]} is not loaded, as in Redis: that takes --appendonly yes")
    dump = Path(directory, settings.get("dbfilename", "dump.rdb"))
    return dump if os.path.lexists(dump) else None


def _has_data(path: Path) -> bool:
    try:
        return any(path.iterdir()) if path.is_dir() else path.stat().st_size > 0
    except FileNotFoundError:
        return False
    except PermissionError:
        return True  # the import says what is wrong


def load(source: Path, options: NodeOptions) -> None:
    """Make the node's directory, with all keys of Redis's files or not at all."""
    target = Path(options.data_dir)
    work = target.with_name(f"{target.name}.loading")
    with _locked(target.parent):
        if data_directory.is_formatted(options.data_dir):
            return  # by another start, for which this one has waited
        say(f"loading {source}, which stays as it is")
        shutil.rmtree(work, ignore_errors=True)  # of a start that was killed
        work.mkdir(mode=0o700)
        try:
            filled = Event()
            staged = _staging_options(options, work / "node")
            if dev_node.run(staged, partial(_fill, source, work, filled)):
                raise CommandFailed(f"{source} is not loaded: the node has failed")
            if not filled.is_set():  # a signal has stopped the node
                raise KeyboardInterrupt(f"{source} is not loaded")
            (work / "node").rename(target)
            sync_directory(str(target.parent))
        finally:
            shutil.rmtree(work, ignore_errors=True)


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _staging_options(options: NodeOptions, path: Path) -> NodeOptions:
    """Return the settings of a node with the same limits, at free ports of the loopback."""
    without = (*PORTS, *(f"advertise_{it}" for it in PORTS), *node_settings.TLS_FILES)
    values: dict[str, Any] = dict.fromkeys(without, "")
    values |= dict.fromkeys(("client", "peer", "admin"), ANY_PORT)
    values |= {"connections": limits.CLIENT_CONNECTIONS, "tls_only": False}
    return replace(options, data_dir=str(path), **values)


async def _fill(source: Path, work: Path, filled: Event, server: Server) -> None:
    """Import into a node that only the import can use."""
    password = secrets.token_hex(32).encode()
    (work / "password").write_bytes(password)
    await dev_node.set_users(server, configured_users.only_default(password))
    for name in ("admin", "client"):
        server.listeners.resume(name, server.ports.accepts[name])
    status, output = await _import(source, server.node.address.admin, work / "password")
    for name in ("admin", "client"):
        server.listeners.pause(name)
    if status:
        raise CommandFailed(
            f"{source} cannot be loaded in full, so nothing is kept and nothing is started. Move it"
            " away to start without its keys: `eraft import` then loads what eraft can take"
        )
    await dev_node.set_users(server, configured_users.only_default(b""))
    say(output)
    filled.set()


async def _import(source: Path, admin: str, password_file: Path) -> tuple[int, str]:
    """Return the exit status and the output of `eraft import`, which shows its own errors."""
    credentials = {*map(environment.variable, ("user", *node_settings.TLS_FILES))}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "eraft", "import", str(source.absolute())),
        *("--node", admin, f"--password-file={password_file}"),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        env={name: it for name, it in os.environ.items() if name not in credentials},
    )
    try:
        output, _ = await process.communicate()
    finally:
        with suppress(ProcessLookupError):
            process.kill()
    return await process.wait(), output.decode(errors="replace").strip()
