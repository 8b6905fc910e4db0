"""The client sockets of `eraft dev`, as Redis's `port`, `bind` and `unixsocket` ask for them."""

from __future__ import annotations

import errno
import os
import shutil
import socket
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from eraft.errors import ConfigError
from eraft.net.ports import binding
from eraft.net.ports.advertised import format_address, reason
from eraft.tools.supervisor.local_cluster.cluster_file import HOST

_WILDCARDS: Final = {"*": "0.0.0.0", "::*": "::"}
_LOCAL: Final = {"0.0.0.0": HOST, "::": "::1"}
_ABSENT: Final = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT)


@dataclass(slots=True, frozen=True)
class Endpoints:
    """Where clients without TLS connect."""

    hosts: tuple[str, ...] = ()
    """The words of `bind`. The machine may lack a host that begins with `-`. Empty for no TCP."""
    port: int = 0
    """0 for a free one."""
    path: str = ""
    """The Unix socket, "" for none."""
    mode: int = 0
    """Its permissions, 0 for those of the umask."""
    group: str = ""


@dataclass(slots=True, frozen=True)
class Sockets:
    """The bound sockets of `Endpoints`, which do not listen yet."""

    tcp: list[socket.socket]
    unix: list[socket.socket]

    @property
    def address(self) -> str:
        """The TCP address for a client on this machine, "" if there is none."""
        if not self.tcp:
            return ""
        hosts = [_LOCAL.get(host, host) for host, *_ in (it.getsockname() for it in self.tcp)]
        return format_address(HOST if HOST in hosts else hosts[0], self.tcp[0].getsockname()[1])


@contextmanager
def bound_tcp(endpoints: Endpoints) -> Iterator[list[socket.socket]]:
    """Yield the TCP sockets, all with the same port."""
    found: list[socket.socket] = []
    try:
        for word in dict.fromkeys(endpoints.hosts):
            found += _bind(word, found[0].getsockname()[1] if found else endpoints.port)
        if endpoints.hosts and not found:
            raise ConfigError("bind: this machine has none of these addresses: give 127.0.0.1")
        yield found
    finally:
        binding.close(found)


def _bind(word: str, port: int) -> list[socket.socket]:
    host = word.removeprefix("-")
    try:
        return binding.bind_exactly(_WILDCARDS.get(host, host), port)
    except (OSError, UnicodeError) as error:
        number = getattr(error, "errno", None)
        # As in Redis, a leading `-` means that the address may be missing.
        if word != host and (number in _ABSENT or isinstance(error, socket.gaierror)):
            return []
        if number in (errno.EADDRINUSE, errno.EACCES):
            raise ConfigError(
                f"port {port} is not available: is Redis or another `eraft dev` running? Stop it,"
                " or give another --port"
            ) from error
        raise ConfigError(
            f"bind {host}: {reason(error, host)}: give an address of this machine, or write"
            f" -{host} if it may be absent"
        ) from error


@contextmanager
def bound_unix(endpoints: Endpoints) -> Iterator[list[socket.socket]]:
    """Yield the Unix socket if there is one. It has its permissions before it listens."""
    path = endpoints.path
    if not path:
        yield []
        return
    with ExitStack() as stack:
        sock = stack.enter_context(socket.socket(socket.AF_UNIX))
        try:
            _remove_stale(path)
            sock.bind(path)
            stack.callback(Path(path).unlink, missing_ok=True)
            if endpoints.group:
                shutil.chown(path, group=endpoints.group)
            if endpoints.mode:
                os.chmod(path, endpoints.mode)
        except (OSError, LookupError) as error:
            why = getattr(error, "strerror", None) or error
            raise ConfigError(f"unixsocket {path}: {why}: correct that, or give another") from error
        yield [sock]


def _remove_stale(path: str) -> None:
    """Remove the socket of a killed server. Any other file stays, and `bind` fails."""
    with suppress(FileNotFoundError), socket.socket(socket.AF_UNIX) as probe:
        probe.setblocking(False)
        if stat.S_ISSOCK(os.lstat(path).st_mode) and probe.connect_ex(path) == errno.ECONNREFUSED:
            os.unlink(path)
