"""The load of a Redis's dump or append-only file, at the first start of `eraft dev`.

`serving.py` calls `find`, and then `load`. That runs a private node in a staging directory, and
`eraft import` against it. The directory gets its final name only after the import has succeeded, so
a start never serves a part of the keys.
"""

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
from typing import Any, Final

from eraft import limits
from eraft.errors import ConfigError
from eraft.net.server import Server
from eraft.node.options import CLIENT_TLS_FILES, PORTS, NodeOptions
from eraft.storage.directory import is_formatted
from eraft.storage.log_files import sync_directory
from eraft.tools.dev import configured_users, dev_node
from eraft.tools.dev.plan import ANY_PORT
from eraft.tools.dev.process_setup import say
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.failures import CommandFailed
from eraft.tools.importer.soundness.flaws import Waiver
from eraft.tools.settings import environment, node_settings

_ANEW: Final = "start without the node's own files, which have the current keys"


def find(directory: str, settings: RedisSettings) -> Path | None:
    """Return the file or directory from which Redis would load its keys.

    Raise ConfigError if an append-only file that is not chosen may be newer than the dump, because
    no later start would load it.
    """
    log, dump = _files(directory, settings)
    if log and settings.get("appendonly") == "yes":
        return log
    if log:
        from eraft.tools.importer.soundness import files  # slow to import

        newer, facts = files.compare(log, dump) if dump else (log, "there is no dump")
        if newer != dump:
            raise ConfigError(
                f"{log} {'has' if newer else 'may have'} the newest keys, as {facts}. eraft imports"
                " only at its first start: give --appendonly yes if Redis ran with that to the end,"
                " or else move the file away"
            )
        say(f"WARNING: {log} is not loaded. To load it, give --appendonly yes, and {_ANEW}")
    return dump


def has_files(directory: str, settings: RedisSettings) -> bool:
    """Return whether a Redis has left a dump or an append-only file."""
    return any(_files(directory, settings))


def warn_of_newer(directory: str, settings: RedisSettings, data_dir: str) -> None:
    """Name the files of Redis that were written after the first start."""
    first_start_s = os.stat(os.path.join(data_dir, "identity.json")).st_mtime
    for path in filter(None, _files(directory, settings)):
        if _changed_s(path) > first_start_s:
            say(f"WARNING: {path} is new, but is not loaded. To load it, {_ANEW}")


def _files(directory: str, settings: RedisSettings) -> tuple[Path | None, Path | None]:
    """Return the append-only file and the dump, as far as they are there."""
    name = settings.get("appendfilename", "appendonly.aof")
    parts = Path(directory, settings.get("appenddirname", "appendonlydir"))
    logs = filter(_has_data, (parts / f"{name}.manifest", Path(directory, name), parts))
    dump = Path(directory, settings.get("dbfilename", "dump.rdb"))
    return next(logs, None), dump if os.path.lexists(dump) else None


def _changed_s(path: Path) -> float:
    """Return when a file, or a part of an append-only file, was written last; 0 if unknown."""
    with suppress(OSError):
        folder = path.parent if path.suffix == ".manifest" else path
        parts = folder.iterdir() if folder.is_dir() else [path]
        return max((it.stat().st_mtime for it in parts), default=0)
    return 0


def _has_data(path: Path) -> bool:
    try:
        return any(path.iterdir()) if path.is_dir() else path.stat().st_size > 0
    except FileNotFoundError:
        return False
    except PermissionError:
        return True  # the import says what is wrong


def load(source: Path, settings: RedisSettings, options: NodeOptions) -> None:
    """Make the node's directory, with all keys of Redis's files or not at all."""
    target = Path(options.data_dir)
    work = target.with_name(f"{target.name}.loading")
    with _locked(target.parent):
        if is_formatted(options.data_dir):
            # Another start has loaded the files while this one waited for the lock.
            return
        say(f"loading {source}; the file is not changed")
        shutil.rmtree(work, ignore_errors=True)  # left by a start that was killed
        work.mkdir(mode=0o700)
        try:
            filled = Event()
            staged = _staging_options(options, work / "node")
            if dev_node.run(staged, partial(_fill, source, _waivers(settings), work, filled)):
                raise CommandFailed(f"{source} was not loaded: the node failed")
            if not filled.is_set():  # a signal has stopped the node
                raise KeyboardInterrupt(f"{source} was not loaded")
            (work / "node").rename(target)
            sync_directory(str(target.parent))
        finally:
            shutil.rmtree(work, ignore_errors=True)


def _waivers(settings: RedisSettings) -> list[Waiver]:
    """Return the flags with which the import accepts each file that Redis would start with."""
    # With these settings Redis refuses a truncated file, so --allow-partial is left out.
    is_strict = settings.get("appendonly") == "yes" and settings.get("aof-load-truncated") == "no"
    return [Waiver.STALE] if is_strict else [Waiver.STALE, Waiver.PARTIAL]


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
    values: dict[str, Any] = dict.fromkeys((*without, *CLIENT_TLS_FILES), "")
    values |= dict.fromkeys(("client", "peer", "admin"), ANY_PORT)
    values |= {"connections": limits.CLIENT_CONNECTIONS, "tls_only": False}
    return replace(options, data_dir=str(path), **values)


async def _fill(
    source: Path, waivers: list[Waiver], work: Path, filled: Event, server: Server
) -> None:
    """Import into a node that only the import can use."""
    password = secrets.token_hex(32).encode()
    (work / "password").write_bytes(password)
    await dev_node.set_users(server, configured_users.only_default(password))
    for name in ("admin", "client"):
        server.listeners.resume(name, server.ports.accepts[name])
    status, output = await _import(source, waivers, server.node.address.admin, work / "password")
    for name in ("admin", "client"):
        server.listeners.pause(name)
    if status:
        raise CommandFailed(
            f"{source} cannot be loaded completely, so the node does not start. Fix the error"
            " above, or move the file away to start without its keys"
        )
    # The import's temporary password must not stay in the data.
    await dev_node.set_users(server, configured_users.only_default(b""))
    say(output)
    filled.set()


async def _import(
    source: Path, waivers: list[Waiver], admin: str, password_file: Path
) -> tuple[int, str]:
    """Return the exit status and the output of `eraft import`, which shows its own errors."""
    credentials = {*map(environment.variable, ("user", *node_settings.TLS_FILES))}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "eraft", "import", str(source.absolute())),
        *("--node", admin, f"--password-file={password_file}", *waivers),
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
