"""Real servers that run one at a time, by a clock that only the driver advances.

In a round, each server syncs its log and then makes one pass of its event loop. So the batches and
the timers of a run do not depend on the speed of the machine.
`native/lock_step.c` is the other side.
"""

from __future__ import annotations

import re
import socket
import struct
import subprocess
import time
from contextlib import suppress
from enum import IntEnum
from pathlib import Path

from bench.programs import compiled
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle.processes import HUGE_PAGES, log_tail

ROUND_NS = 50_000
PATIENCE_S = 600.0
"""Of real time for one pass. The first one includes the start of a server under valgrind."""
_DAY_S = 86_400
_ORDER, _ANSWER = struct.Struct("qq"), struct.Struct("q")
_ACTIVITY = re.compile(r"(?:State|ctxt_switches):\s+(\w+)")


class Action(IntEnum):
    PASS = 0
    START_COUNT = 1
    END_COUNT = 2


class Server:
    """A process that stands still between two orders. It runs in `directory`."""

    def __init__(self, command: list[str], directory: Path, seed: int, epoch_s: int) -> None:
        self.directory = directory
        self._socket, theirs = socket.socketpair()
        self._socket.settimeout(PATIENCE_S)
        # Nothing is inherited, as variables change settings and the addresses of objects.
        environment = {
            **HUGE_PAGES,  # or a node executes itself again, without valgrind
            "ERAFT_IMPL": "cython",
            "ERAFT_IO_THREAD": "off",
            "PYTHONHASHSEED": "0",
            "LD_PRELOAD": compiled("lock_step", "-shared", "-fPIC", "-ldl"),
            "LOCK_STEP_SOCKET": str(theirs.fileno()),
            "LOCK_STEP_EPOCH_S": str(epoch_s),
            "LOCK_STEP_SEED": str(seed),
        }
        with theirs, (directory / "log").open("wb") as log:
            self.process = subprocess.Popen(
                command,
                cwd=directory,
                env=environment,
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def order(self, action: Action, now_ns: int) -> int:
        """Let the server act, and return the time until which it is idle."""
        self._socket.sendall(_ORDER.pack(action, now_ns))
        return self.wait()

    def wait(self) -> int:
        """Wait until the server stands still, and return the time until which it is idle."""
        try:
            return int(*_ANSWER.unpack(self._socket.recv(_ANSWER.size)))
        except (OSError, struct.error) as error:
            tail = log_tail(str(self.directory / "log"))
            raise CommandFailed(f"a server has ended or hangs; its log ends:\n{tail}") from error

    def await_threads(self) -> None:
        """Wait until no thread runs or waits for the disk.

        One thread may wake another while they are read, so two readings have to agree.
        """
        deadline_s = time.monotonic() + PATIENCE_S
        while {"R", "D"} & {*(activity := self._activity())} or activity != self._activity():
            if time.monotonic() > deadline_s:
                raise CommandFailed(f"a thread of the server in {self.directory} never rests")
            time.sleep(0.001)

    def _activity(self) -> list[str]:
        """Return the state of each thread, and its numbers of context switches."""
        found = []
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
                found += _ACTIVITY.findall((thread / "status").read_text())
        return found

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self._socket.close()


class LockStep:
    """The servers of a run, and their clock."""

    def __init__(self) -> None:
        self.servers: list[Server] = []
        self.now_ns = 0
        self.awaits_threads = False
        """Whether the work of other threads takes none of this clock's time. That slows rounds."""

    def start(self, commands: dict[Path, list[str]]) -> None:
        """Start a server in each directory, and wait until all have reached their event loops."""
        # A fixed date would not do: certificates have to be valid.
        epoch_s = (int(time.time()) // _DAY_S + 2) * _DAY_S
        for seed, (directory, command) in enumerate(commands.items(), 1):
            self.servers.append(Server(command, directory, seed, epoch_s))
        for server in self.servers:
            server.wait()

    def run_round(self) -> int:
        """Give each server a pass, and return the time until which all of them are idle."""
        for server in self.servers if self.awaits_threads else ():
            server.await_threads()
        self.now_ns += ROUND_NS
        return min(server.order(Action.PASS, self.now_ns) for server in self.servers)

    def run_until(self, end_ns: int) -> None:
        """Run rounds, and skip the time in which no server has work."""
        was_idle = False
        while self.now_ns < end_ns:
            idle_until_ns = self.run_round()
            # The log's thread of an idle follower may have sent an answer in this round.
            if was_idle:
                self.now_ns = max(self.now_ns, min(idle_until_ns, end_ns) - ROUND_NS)
            was_idle = idle_until_ns > self.now_ns

    def close(self) -> None:
        for server in self.servers:
            server.stop()
