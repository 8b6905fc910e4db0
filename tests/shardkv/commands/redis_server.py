"""A real redis-server on a free loopback port, for differential tests."""

import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.cli.local import WAIT_S
from tests.hot.parsing import command
from tests.shardkv.commands.frames import Frame

SERVER = shutil.which("redis-server")
NEWER = os.environ.get("ERAFT_NEWER_SERVERS", "")
"""The directory into which `ci/newer_servers.sh` has installed."""


def program_of(version: str) -> str | None:
    """Return the server "7.0", "7.4", "8.8" or "valkey"; None if it is not installed."""
    name = "valkey-server" if version == "valkey" else "redis-server"
    return (
        SERVER
        if version == "7.0"
        else (NEWER and shutil.which(f"{NEWER}/{version}/bin/{name}")) or None
    )


class ErrorReply(bytes):
    """An error reply, without its minus."""


class SimpleReply(bytes):
    """A simple string reply, without its plus."""


class Connection:
    """Sends commands, reads replies; nothing more."""

    def __init__(self, port: int) -> None:
        self.port = port
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S)
        self._file = self._socket.makefile("rb")

    def close(self) -> None:
        self._file.close()
        self._socket.close()

    def execute(self, *args: bytes) -> Any:
        return self.pipeline([args])[0]

    def pipeline(self, commands: Sequence[Sequence[bytes]]) -> list[Any]:
        """Send all commands at once and return their replies."""
        self._socket.sendall(b"".join(command(*args) for args in commands))
        return [self.read_reply() for _ in commands]

    def frame(self, *args: bytes) -> Frame:
        """Execute a command, and return its reply as it was written in either protocol."""
        self.send(*args)
        return self.read_frame()

    def send(self, *args: bytes) -> None:
        self._socket.sendall(command(*args))

    def read_frame(self) -> Frame:
        return Frame.read(self._file)

    def read_reply(self) -> Any:
        line = self._file.readline()
        kind, rest = line[:1], line[1:-2]
        match kind:
            case b"+":
                return SimpleReply(rest)
            case b"-":
                return ErrorReply(rest)
            case b":":
                return int(rest)
            case b"$":
                return None if rest == b"-1" else self._file.read(int(rest) + 2)[:-2]
            case b"*":
                return None if rest == b"-1" else [self.read_reply() for _ in range(int(rest))]
        raise ValueError(f"not a reply: {line!r}")


@contextmanager
def redis_server(
    directory: Path,
    *,
    cluster: bool = True,
    program: str | None = SERVER,
    flags: Sequence[str] = (),
) -> Iterator[Connection]:
    """Start a server, which in a `cluster` owns all hash slots; stop it at the end."""
    assert program is not None
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    settings = {
        "port": str(port),
        "bind": "127.0.0.1",
        "cluster-enabled": "yes" if cluster else "no",
        **({"cluster-port": str(_free_port())} if cluster else {}),  # unknown to Redis 6
        "save": "",
        "set-proc-title": "no",  # it would take the place of the mark that `guard` looks for
        "dir": str(directory),
    }
    command = [program, *flags]
    for name, value in settings.items():
        command += [f"--{name}", value]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert process.stdout is not None
    # A server whose log is not read stops answering.
    log_reader = threading.Thread(target=process.stdout.read, daemon=True)
    try:
        for line in process.stdout:
            if b"Ready to accept connections" in line:
                break
        else:
            raise RuntimeError(f"redis-server did not start: exit status {process.wait()}")
        log_reader.start()
        connection = Connection(port)
        try:
            if cluster:
                connection.execute(b"CLUSTER", b"ADDSLOTSRANGE", b"0", b"16383")
            while cluster and b"cluster_state:ok" not in connection.execute(b"CLUSTER", b"INFO"):
                pass
            yield connection
        finally:
            connection.close()
    finally:
        process.terminate()
        process.wait()
        if log_reader.is_alive():
            log_reader.join()
        process.stdout.close()


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port
