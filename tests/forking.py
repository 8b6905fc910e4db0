"""Cheap starts: `python -P -m eraft ...` is forked from a process that has loaded eraft already.

A real start spends most of a second on imports. `install` lets `subprocess.Popen` ask a fork server
instead. The new process is a child of the caller, with the arguments, environment, directory and
standard streams of a real one. It shares the server's hash seed, and has all modules loaded. So
tests of imports and of the start itself use the fixture `real_starts`.
"""

import atexit
import ctypes
import gc
import inspect
import os
import pickle
import pkgutil
import resource
import runpy
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

from eraft.tools.supervisor.lifecycle.processes import HUGE_PAGES

ERAFT = [sys.executable, "-P", "-m", "eraft"]
READ_AT_START = ("PYTHON", "LD_", "LC_", "LANG", "TZ", "MALLOC_", "GLIBC_", "ERAFT_IMPL")
"""Prefixes of the variables that take effect before `main`."""
PRELOADED = ("cli", "net", "node", "scripting", "shardkv", "tools")
RLIMITS = (resource.RLIMIT_NOFILE, resource.RLIMIT_FSIZE)
COMMAND_LINE_BYTES = 4096
REQUEST_BYTES = 128 * 1024
PR_SET_CHILD_SUBREAPER = 36
GROUP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
"""The server outlives these signals to its process group. It ends with its owner."""

_execute_child = subprocess.Popen._execute_child
_PARAMETERS = inspect.signature(_execute_child)
_UNSUPPORTED = ("executable", "preexec_fn", "pass_fds", "shell", "gid", "gids", "uid")


class Request(NamedTuple):
    words: list[str]
    environment: dict[str, str]
    directory: str
    new_session: bool
    rlimits: dict[int, tuple[int, int]]


def inherited(environment: Mapping[str, str]) -> object:
    """Return the state that a forked process takes from the server, and not from the caller."""
    variables = {**HUGE_PAGES, **environment}
    status = Path("/proc/thread-self/status").read_text().splitlines()
    return (
        {name: it for name, it in variables.items() if name.startswith(READ_AT_START)},
        [it for it in status if it.startswith(("Umask", "Uid", "Cpus_allowed:", "Seccomp:"))],
        os.readlink("/proc/thread-self/ns/net"),
    )


class Forks:
    """The caller's end of a fork server."""

    def __init__(self, connection: socket.socket | None) -> None:
        self._connection = connection
        self._environment = {**HUGE_PAGES, **os.environ}
        self.inherited = inherited(os.environ)
        self._lock = threading.Lock()

    def fork(self, request: Request, streams: list[int]) -> int:
        """Return the pid of a new child. The server orphans it, and this process adopts it."""
        prctl = ctypes.CDLL(None).prctl
        with self._lock:
            self._connection = self._connection or self._start_server()
            prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
            try:
                socket.send_fds(self._connection, [pickle.dumps(tuple(request))], streams)
                return int(self._connection.recv(32))
            finally:
                prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

    def _start_server(self) -> socket.socket:
        own, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        atexit.register(own.close)
        command = [sys.executable, "-P", __file__, " " * COMMAND_LINE_BYTES]
        with other:
            server = subprocess.Popen(
                command, stdin=other, stdout=subprocess.DEVNULL, env=self._environment
            )
        server.returncode = 0  # it ends after this process, which would cause a useless warning
        return own


_forks: Forks | None = None


def install(connection: socket.socket | None = None) -> None:
    """Fork the commands of eraft that this process runs, by this server or by a new one."""
    global _forks
    _forks = Forks(connection)
    subprocess.Popen._execute_child = _fork_or_execute


@contextmanager
def real_starts() -> Iterator[None]:
    """Start processes as users do."""
    global _forks
    before, _forks = _forks, None
    try:
        yield
    finally:
        _forks = before


def _fork_or_execute(process: subprocess.Popen[Any], *positional: Any) -> None:
    given = _PARAMETERS.bind(process, *positional).arguments
    words = [*map(str, given["args"])] if isinstance(given["args"], list | tuple) else []
    environment = dict(os.environ if given["env"] is None else given["env"])
    if (
        _forks is None
        or words[: len(ERAFT)] != ERAFT
        or len(os.fsencode(" ".join(words))) > COMMAND_LINE_BYTES
        or any(given[name] for name in _UNSUPPORTED)
        or (given["umask"], given["process_group"]) != (-1, -1)
        or inherited(environment) != _forks.inherited
    ):
        _execute_child(process, *positional)
        return
    directory = os.path.abspath(given["cwd"] or ".")
    rlimits = {it: resource.getrlimit(it) for it in RLIMITS}
    request = Request(words, environment, directory, given["start_new_session"], rlimits)
    ends = (given["p2cread"], given["c2pwrite"], given["errwrite"])
    process.pid = _forks.fork(request, [own if it == -1 else it for own, it in enumerate(ends)])
    process._child_created = True
    pipes = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
    process._close_pipe_fds(*(given[name] for name in pipes))


def serve(connection: socket.socket) -> Request:
    """Fork a process for each request. Only these processes return."""
    for number in GROUP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    while True:
        data, streams, _, _ = socket.recv_fds(connection, REQUEST_BYTES, 3)
        if not data:
            os._exit(0)
        reading, writing = os.pipe()
        if not (parent := os.fork()):
            if os.fork():
                os._exit(0)
            request = Request(*pickle.loads(data))
            become(request, streams)
            os.write(writing, b"%d" % os.getpid())
            connection.detach()
            os.closerange(3, max(reading, writing, *streams) + 1)
            return request
        for descriptor in (writing, *streams):
            os.close(descriptor)
        os.waitpid(parent, 0)
        connection.send(os.read(reading, 32))
        os.close(reading)


def become(request: Request, streams: list[int]) -> None:
    """Give this process the state of a new interpreter with the request's command."""
    if request.new_session:
        os.setsid()
    for number in GROUP_SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for kind, values in request.rlimits.items():
        resource.setrlimit(kind, values)
    os.chdir(request.directory)
    os.environ.clear()
    os.environ.update({**HUGE_PAGES, **request.environment})
    for number, descriptor in enumerate(streams):
        os.dup2(descriptor, number)
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        buffering = 1 if name == "stderr" or os.isatty(number) or old.write_through else -1
        new = open(number, old.mode, buffering, old.encoding, old.errors, "\n", closefd=False)  # noqa: SIM115
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)
    sys.orig_argv, sys.argv = request.words, request.words[len(ERAFT) - 1 :]
    # eraft recognizes a node by /proc/PID/cmdline, which shows this memory: see proc_pid_stat(5).
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[45:47])
    line = b"\0".join(map(os.fsencode, request.words))
    ctypes.memmove(start, line.ljust(end - start, b"\0"), end - start)


def main() -> None:
    for name in PRELOADED:
        package = import_module(f"eraft.{name}")
        for module in pkgutil.walk_packages(package.__path__, f"eraft.{name}."):
            import_module(module.name)
    gc.freeze()  # a collection would copy every page
    request = serve(socket.socket(fileno=os.dup(0)))
    while "serve" not in request.words:  # a tool may start nodes, which have to be its children
        own, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        if os.fork():
            other.close()
            install(own)
            break
        own.close()
        with open(os.devnull, "r+b") as nothing:
            for number in range(3):
                os.dup2(nothing.fileno(), number)
        request = serve(other)
    runpy.run_module("eraft", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
