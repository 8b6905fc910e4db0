"""The periodic work of a node on the event loop: ticks and measurements.

`Server` starts the ticker once the node can serve. Each tick lets the node advance its timeouts,
such as those of elections and heartbeats. Once a second the ticker also measures the disk, the
memory and the CPU, reloads changed certificates, and ends stalled connections.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import TYPE_CHECKING

from eraft.net.clients.connections import Traffic
from eraft.net.clock import Clock
from eraft.net.disk_work import DiskWork
from eraft.net.node_connection import guarded
from eraft.net.peers.peer_receiver import PeerReceivers
from eraft.net.ports.listeners import Listeners
from eraft.net.process import process_usage
from eraft.net.shell import Shell
from eraft.node.monitoring.cluster_watch import Watch

if TYPE_CHECKING:
    from eraft.net.tls.certificates import Certificates

logger = logging.getLogger("eraft.node")

MEASURE_INTERVAL_S = 1.0
"""The time between two measurements of the free disk space, the memory and the CPU time."""


class Ticker:
    """Lets the node tick, and measures its use of the machine."""

    def __init__(
        self,
        shell: Shell,
        clock: Clock,
        traffic: Traffic,
        disk_work: DiskWork,
        listeners: Listeners,
        certificates: Certificates | None,
    ) -> None:
        self.watch = Watch(shell.node)
        """The monitoring's view of the cluster, which the admin and HTTP ports show."""
        self._shell = shell
        self._clock = clock
        self._traffic = traffic
        self._disk_work = disk_work
        self._listeners = listeners
        self._certificates = certificates
        self._loop = asyncio.get_running_loop()
        self._tick_at = self._measured_s = 0.0

    def start(self, receivers: PeerReceivers) -> None:
        """Let the node tick from now on."""
        self._receivers = receivers
        # A new group has its first election at once. Only simulations leave that to the timers.
        self._shell.node.ticking.hurries = True
        self._measure()
        self._tick_at = self._loop.time()
        self._tick()

    def _tick(self) -> None:
        """Let the node tick. Ticks do not drift, and missed ones are not made up for."""
        shell = self._shell
        node = self._shell.node
        if shell.ended.done():
            return
        now_s = self._loop.time()
        late_s = now_s - self._tick_at
        # Only a node that is embedded in a program has a `state_machine`.
        if late_s >= node.options.election_s and node.state_machine is not None:
            _log_stall(late_s)
        self._tick_at = max(self._tick_at + node.options.tick_s, now_s)
        self._loop.call_at(self._tick_at, guarded, shell, self._tick)
        self._clock.add_sleep()
        # Report a finished record first. Otherwise, after a long turn, the node would blame the
        # disk for its own delay.
        shell.poll_log_writer()
        shell.set_time()
        try:
            if (thread := self._traffic.sockets.thread) is not None:
                # If the I/O thread gets no CPU time, its replies are still sent within a tick.
                thread.settle_all()
                node.counters["io_threaded_writes_processed"] += thread.sends
                thread.sends = 0
            node.disk_speed.measure()
            self._disk_work.tick()
            node.tick()
            is_ending = shell.stop is not None and not shell.stop.takes_commands
            self._listeners.refuse_clients(node.refuses_connections or is_ending)
        except Exception as error:
            shell.fail(error)
        shell.schedule_if_needed()
        # An orderly stop advances only in turns, so it gets one with each tick.
        if shell.stop is not None:
            shell.schedule()
        if now_s >= self._measured_s + MEASURE_INTERVAL_S:
            self._measure()
            self._receivers.abort_silent()
            self._traffic.count_memory()
            self._traffic.end_stalled(node.service.memory, now_s)
        # A flush also resumes reading, if the node can take input of the connection again.
        for connection in list(self._traffic.paused):
            connection.flush()
        self._loop.call_soon(guarded, shell, self.watch.tick)

    def _measure(self) -> None:
        """Tell the node how much of the disk, memory and CPU it has or takes."""
        node = self._shell.node
        self._measured_s = self._loop.time()
        self._disk_work.measure()
        with suppress(OSError):  # there may be no free descriptor
            node.service.measure(process_usage.measure())
        if self._certificates is not None:
            self._certificates.refresh()
            node.expiry = self._certificates.expiry


def _log_stall(late_s: float) -> None:
    """Warn of a blocked event loop, which an embedded node shares with its program."""
    logger.warning(
        "the event loop was blocked for %.1f s, and a leader that stalls for so long is replaced."
        " Run blocking work in a thread, as with asyncio.to_thread. If there is none, the process"
        " was paused or got no CPU",
        late_s,
    )
