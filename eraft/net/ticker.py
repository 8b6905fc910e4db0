"""The periodic work of a node on the event loop: ticks and measurements."""

from __future__ import annotations

import asyncio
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

MEASURE_INTERVAL_S = 1.0  # of free disk space, memory and CPU time
if TYPE_CHECKING:
    from eraft.net.tls.certificates import Certificates


class Ticker:
    """Lets the node tick, and measures what it takes of its machine."""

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
        self._shell.node.ticking.hurries = True
        self._measure()
        self._tick_at = self._loop.time()
        self._tick()

    def _tick(self) -> None:
        """Let the node tick. Ticks do not drift, and missed ones are not made up for."""
        shell, node = self._shell, self._shell.node
        if shell.ended.done():
            return
        now_s = self._loop.time()
        self._tick_at = max(self._tick_at + node.options.tick_s, now_s)
        self._loop.call_at(self._tick_at, guarded, shell, self._tick)
        self._clock.add_sleep()
        # After a long turn the node would take its own delay for that of the disk.
        shell.poll_log_writer()
        shell.set_time()
        try:
            if (thread := self._traffic.sockets.thread) is not None:
                thread.settle_all()  # a thread without a core delays no reply beyond a tick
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
        if shell.stop is not None:
            shell.schedule()
        if now_s >= self._measured_s + MEASURE_INTERVAL_S:
            self._measure()
            self._receivers.abort_silent()
            self._traffic.count_memory()
            self._traffic.end_stalled(node.service.memory, now_s)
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
