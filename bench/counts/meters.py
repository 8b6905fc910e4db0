"""The two things that can be counted in a server: instructions, and interpreted calls."""

from __future__ import annotations

import json
import signal
from collections import Counter
from typing import Protocol

from bench.counts import call_counter, callgrind
from bench.counts.charging import Account, charge
from bench.counts.lock_step import Action, LockStep, Server
from bench.programs import program

CALLERS = 16
"""How far up the stack a compiled function of eraft is looked for."""


class Meter(Protocol):
    unit: str

    def wrap(self, command: list[str]) -> list[str]:
        """Return the command that runs a server with this meter."""

    def reset(self, lock_step: LockStep, server: Server) -> None:
        """Begin to count, from 0."""

    def read(self, lock_step: LockStep, server: Server) -> Counter[Account]:
        """Return the count of the main thread."""


class Instructions:
    """Instructions outside the kernel, by valgrind's callgrind."""

    unit = "instructions"

    def wrap(self, command: list[str]) -> list[str]:
        return [
            *(program("valgrind"), "--tool=callgrind", "--instr-atstart=no", "--vgdb=no"),
            "--collect-atstart=no",  # instrumentation starts between two passes
            *("--separate-threads=yes", f"--separate-callers={CALLERS}", "--separate-recs=1"),
            *("--compress-strings=no", "--compress-pos=no", "--callgrind-out-file=dump"),
            *command,
        ]

    def reset(self, lock_step: LockStep, server: Server) -> None:
        server.order(Action.START_COUNT, lock_step.now_ns)

    def read(self, lock_step: LockStep, server: Server) -> Counter[Account]:
        server.order(Action.END_COUNT, lock_step.now_ns)
        [dump] = server.directory.glob("dump.*-01")
        with dump.open(errors="replace") as lines:
            costs = callgrind.read(lines)
        dump.unlink()
        return charge(costs)


class Calls:
    """Calls of interpreted functions, which callgrind cannot tell apart."""

    unit = "interpreted calls"

    def wrap(self, command: list[str]) -> list[str]:
        return [command[0], "-P", call_counter.__file__, *command[command.index("serve") :]]

    def reset(self, lock_step: LockStep, server: Server) -> None:
        self.read(lock_step, server)

    def read(self, lock_step: LockStep, server: Server) -> Counter[Account]:
        file = server.directory / call_counter.FILE
        file.unlink(missing_ok=True)
        server.process.send_signal(signal.SIGUSR1)
        while not file.exists():
            lock_step.run_round()
        return Counter(
            {
                Account(module.removeprefix("eraft.").replace(".", "/"), function, ""): calls
                for module, function, calls in json.loads(file.read_text())
            }
        )
