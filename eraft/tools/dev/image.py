"""Behaviour in the container image, where `eraft redis-server` stands in for Redis's image."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

_READY: Final = b"ready"
_ANSWER_S: Final = 5.0


def is_inside() -> bool:
    """Return whether this process runs in the image."""
    return bool(os.environ.get("ERAFT_IMAGE"))


def enter_redis_directory() -> None:
    """Work where Redis's image does, unless the container has a working directory of its own.

    The image's own is the root, from which the relative paths of other commands count.
    """
    if is_inside() and os.getcwd() == "/":
        os.chdir("/data")


def with_command(words: Sequence[str]) -> Sequence[str]:
    """Return a container's command, with `redis-server` put before Redis's flags or a .conf file.

    Redis's image lets one leave that word out.
    """
    if not (words and is_inside()):
        return words
    from eraft.tools.dev import directive_table

    name = words[0].partition(" ")[0].removeprefix("--")
    # `--user` and `--tls-ca` are flags of `eraft` itself.
    is_flag = words[0].startswith("--") and name != "user" and not name.startswith("tls-")
    is_of_redis = directive_table.is_known(name) if is_flag else words[0].endswith(".conf")
    return ["redis-server", *words] if is_of_redis else words


def _health_address() -> str:
    """Return the abstract socket of this container: it needs no writable file, and no password.

    Containers may share the host's network, so the name has the pid namespace.
    """
    return f"\0eraft-ready-{os.stat('/proc/self/ns/pid').st_ino}"


@contextmanager
def answering_health_checks() -> Iterator[None]:
    """Tell `eraft ready` that a node serves: the health check does not see the node's flags."""
    with socket.socket(socket.AF_UNIX) as listener:
        loop = asyncio.get_running_loop()
        with suppress(OSError):  # another node of this container answers
            listener.bind(_health_address())
            listener.listen()
            listener.setblocking(False)
            loop.add_reader(listener.fileno(), _answer, listener)
        try:
            yield
        finally:
            loop.remove_reader(listener.fileno())


def _answer(listener: socket.socket) -> None:
    with suppress(OSError), listener.accept()[0] as sock:
        sock.send(_READY)


def has_ready_node() -> bool:
    """Return whether `eraft redis-server` or `eraft dev` serves in this container."""
    with suppress(OSError), socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(_ANSWER_S)
        sock.connect(_health_address())
        return sock.recv(len(_READY)) == _READY
    return False
