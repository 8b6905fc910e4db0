"""Supervision of a machine's node processes: restart with exponential backoff."""

from __future__ import annotations

import asyncio
import ctypes
import logging
import os
import signal
from collections.abc import Mapping
from typing import Any, Final

from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.machines import cgroups
from eraft.tools.terminal import logs

logger = logging.getLogger("eraft.machine")

_MIN_BACKOFF_S: Final = 1.0
"""The delay before the first restart of a node; doubled for each further one."""
_MAX_BACKOFF_S: Final = 30.0
_STEADY_S: Final = 60.0
"""A node that has run this long has its backoff reset."""
_PR_SET_PDEATHSIG: Final = 1

_libc = ctypes.CDLL(None)


class Keeper:
    """The node processes of a machine, which are restarted until `stop`."""

    def __init__(self) -> None:
        self._stopping = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._processes: dict[int, asyncio.subprocess.Process] = {}
        self._kills = cgroups.oom_kills()
        """The OOM kills that preceded the nodes, or that have been logged."""

    def keep(self, node_id: int, settings: Mapping[str, Any]) -> None:
        """Run a node from now on."""
        command = [*processes.SERVE]
        for name, value in settings.items():
            if value is True:
                command.append(node_settings.flag(name))
            elif value is not False:
                command.append(f"{node_settings.flag(name)}={value}")
        self._tasks.append(asyncio.create_task(self._run(node_id, command)))

    async def stop(self) -> None:
        """End all nodes cleanly, and wait for them as long as their disks need."""
        self._stopping.set()
        for process in self._processes.values():
            process.send_signal(signal.SIGTERM)
        await asyncio.gather(*self._tasks)

    async def _run(self, node_id: int, command: list[str]) -> None:
        loop = asyncio.get_running_loop()
        backoff_s = _MIN_BACKOFF_S
        while not self._stopping.is_set():
            started_s = loop.time()
            try:
                process = await asyncio.create_subprocess_exec(
                    *command,
                    env={**processes.HUGE_PAGES, **os.environ, logs.SPEAKER: str(node_id)},
                    preexec_fn=_end_with_parent,
                    process_group=0,  # otherwise Ctrl-C reaches the nodes too, and counts twice
                )
            except OSError as error:  # too many open files or processes: that can pass
                logger.error("node %d cannot be started: %s", node_id, error)
                await asyncio.sleep(_MIN_BACKOFF_S)
                continue
            self._processes[node_id] = process
            if self._stopping.is_set():
                process.send_signal(signal.SIGTERM)
            status = await process.wait()
            del self._processes[node_id]
            if self._stopping.is_set():
                return
            if loop.time() - started_s > _STEADY_S:
                backoff_s = _MIN_BACKOFF_S
            why = self._why(status)
            logger.error("node %d exited (%s): restarting it in %d s", node_id, why, backoff_s)
            try:
                await asyncio.wait_for(self._stopping.wait(), backoff_s)
            except TimeoutError:
                backoff_s = min(2 * backoff_s, _MAX_BACKOFF_S)

    def _why(self, status: int) -> str:
        """Return why a node has ended."""
        if status >= 0:
            return f"status {status}"
        if status == -signal.SIGKILL and cgroups.oom_kills() > self._kills:
            self._kills += 1
            return "SIGKILL: the kernel killed it for lack of memory"
        try:
            return signal.Signals(-status).name
        except ValueError:  # real-time signals have no names
            return f"signal {-status}"


def _end_with_parent() -> None:
    """Have the kernel end this process with the supervisor, which may be killed."""
    _libc.prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
