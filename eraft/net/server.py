"""The server of one node: its start, its stop, and the signals of its process.

`Server` binds the ports, opens the disk, assembles the `Node`, and connects it to the shell, the
peers and the ticker. `shell.py` has what happens between the start and the stop.

`eraft serve` calls `run`, and the node then owns the process. `eraft.host` embeds a `Server` in a
program, which keeps its signals and serves its own clients.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import threading
from contextlib import AsyncExitStack, ExitStack
from random import SystemRandom
from typing import Any

import uvloop

from eraft import IMPL, __version__, limits
from eraft.errors import ConfigError, InvariantViolation, StorageError, TooOld
from eraft.net.clients.connections import Traffic
from eraft.net.clock import Clock, boot_time_s
from eraft.net.disk_work import Disk, DiskWork, log_silent_disk, open_disk
from eraft.net.node_connection import is_network_error
from eraft.net.node_ports import NodePorts
from eraft.net.patient_task import PatientTask, finished
from eraft.net.peers.peer_link import PeerLinks
from eraft.net.ports.exposure import check_client_files, check_exposed, with_directory
from eraft.net.ports.listeners import Listeners
from eraft.net.process.descriptors import client_connections
from eraft.net.process.heap import reuse_blocks, trim_when_idle
from eraft.net.process.signals import STOP_SIGNALS
from eraft.net.shell import Shell
from eraft.net.ticker import Ticker
from eraft.node.assembly import assemble
from eraft.node.monitoring.cluster_watch import Watch
from eraft.node.node import Node
from eraft.node.options import CLIENT_PORTS, REGISTERED_PORTS, SENTINEL_PORTS, NodeOptions
from eraft.node.thawing import thaw
from eraft.storage.directory import DataDirectory, open_directory
from eraft.storage.state_machine import StateMachineFactory
from eraft.types import PROTOCOL, NodeAddress

logger = logging.getLogger("eraft")

EXIT_OK = 0
EXIT_FAILED = 1
EXIT_CONFIG = 2


class Server:
    """Puts together a `Node` and all that it needs of the machine; starts and stops them."""

    def __init__(
        self,
        options: NodeOptions,
        directory: DataDirectory,
        state_machine: StateMachineFactory | None = None,
    ) -> None:
        """With a `state_machine`, its program serves the clients and owns the process."""
        self.options = with_directory(options, directory.identity)
        self._state_machine = state_machine
        self._directory = directory
        self._client_limit = client_connections(options) if state_machine is None else None
        self._watchdog: threading.Timer | None = None
        """Ends the process if the stop takes too long; None in the process of a program."""
        self.node: Node
        self.watch: Watch
        self.shell: Shell
        self.links: PeerLinks
        self.disk_work: DiskWork
        self.ports: NodePorts
        self.listeners: Listeners

    async def start(self, *, admits_clients: bool = True) -> None:
        """Bind, recover, and serve; ConfigError or StorageError if that is impossible.

        A start that fails leaves no port, file or thread behind.
        """
        async with AsyncExitStack() as undo:
            self._start(undo, admits_clients)
            undo.pop_all()
        self._log_start()

    def _start(self, undo: AsyncExitStack, admits_clients: bool) -> None:
        options = self.options
        identity = self._directory.identity
        check_client_files(options)
        certificates = None
        if options.tls_cert:
            from eraft.net.tls.certificates import Certificates  # its imports take 80 ms and 13 MB

            certificates = Certificates(options, identity.cluster_id)
        members = identity.metaserver.values()
        # `insecure` marks a directory of the first release. Its addresses have to keep working, so
        # an unusable one is only warned of.
        self.listeners = Listeners(options, members, strict=not identity.insecure)
        of_clients = CLIENT_PORTS if self._state_machine is None else ()
        self.listeners.bind(("peer", "admin", "http", *of_clients))
        undo.callback(self.listeners.close)
        clock = Clock()
        # Until `DiskWork` exists, a failure has to close the disk here. Later, `_abandon` does.
        with ExitStack() as until_disk_work:
            disk = open_disk(self._directory, options)
            until_disk_work.callback(disk.close)
            self.node = self._make_node(disk, clock)
            traffic = Traffic()
            undo.callback(traffic.sockets.close)
            traffic.start_io_thread(options.io_thread)
            shell = self.shell = Shell(self.node, clock, traffic)
            shell.links = self.links = PeerLinks(shell, certificates)
            shell.disk_work = self.disk_work = DiskWork(shell, disk)
            until_disk_work.pop_all()
        undo.push_async_callback(self._abandon)
        ticker = Ticker(shell, clock, traffic, self.disk_work, self.listeners, certificates)
        self.watch = ticker.watch
        limit = self._client_limit
        self.ports = NodePorts(shell, traffic, self.links, self.watch, certificates, limit)
        self.listeners.start(self.ports.accepts, of_clients=False)
        if admits_clients:
            self.admit_clients()
        ticker.start(self.ports.receivers)
        shell.on_thaw = self._on_thaw
        if self._state_machine is None:
            self._own_process()
        # The pid file comes last: from now on, a signal leads to a clean stop, which removes it.
        self._directory.write_pid()

    def _make_node(self, disk: Disk, clock: Clock) -> Node:
        node = assemble(
            self.options,
            self._directory.identity,
            self._address(),
            disk.log,
            disk.corrupt,
            disk.store,
            SystemRandom(),  # passwords come from it too
            os.getpid(),
            *clock.read(),
            boot_time_s,
            self._state_machine,
            disk.budget,
        )
        node.catalog.check_address()
        node.observers.on_shut_out = self._on_shut_out
        # The ports for Sentinel's clients are not in the node's entry of the config table.
        node.master_choice.advertise(*(self.listeners.advertised[it] for it in SENTINEL_PORTS))
        return node

    async def _abandon(self) -> None:
        """End a node that has not had a turn yet."""
        self.abort()
        self.listeners.close()
        await finished(PatientTask(self.disk_work.close(clean=False)))

    def _own_process(self) -> None:
        """Take over the signals, the loop's errors and the collector, in the node's own process."""
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unexpected)
        for number in STOP_SIGNALS:
            loop.add_signal_handler(number, self.stop, number.name)
        self._watchdog = threading.Timer(limits.SHUT_DOWN_S, _give_up)
        self._watchdog.daemon = True
        # The objects made so far stay for good, so later collections need not look at them.
        gc.collect()
        gc.freeze()

    def _log_start(self) -> None:
        identity = self._directory.identity
        address = self.node.address
        logger.info(
            "node %d of cluster %s serves clients at %s, peers at %s, admin at %s (eraft %s, %s)",
            identity.node_id,
            identity.cluster_id,
            " and ".join(filter(None, (address.client, address.client_tls))),
            address.peer,
            address.admin,
            __version__,
            IMPL,
        )

    def admit_clients(self) -> None:
        """Open the ports for clients, which refuse connections until now."""
        self.listeners.start(self.ports.accepts, of_clients=True)

    def _address(self) -> NodeAddress:
        """Return this node's entry for the config table."""
        options = self.options
        identity = self._directory.identity
        return NodeAddress(
            identity.node_id,
            identity.store_id,
            **{name: self.listeners.advertised[name] for name in REGISTERED_PORTS},
            machine=options.machine,
            zone=options.zone,
            encrypts=bool(options.tls_cert),
            protocol=PROTOCOL,
        )

    async def run(self) -> int:
        """Serve until a signal or a fatal error; return the exit status."""
        clean = await self.shell.ended
        self.listeners.close()
        self.links.close()
        self.ports.close()
        if self._watchdog is not None:
            self._watchdog.start()
        await self.disk_work.close(clean=clean)
        if self._watchdog is not None:
            self._watchdog.cancel()
        logger.info("stopped")
        return EXIT_OK if clean else EXIT_FAILED

    def stop(self, why: str) -> None:
        """Transfer the node's leaderships and stop; when called again, stop at once."""
        logger.info("stopping: %s", why)
        self.shell.leave()

    def abort(self) -> None:
        """Stop at once, without writing the rows that are only in memory: the log has them."""
        if not self.shell.ended.done():
            self.shell.ended.set_result(False)

    def _on_thaw(self, frozen_s: float) -> None:
        """Called when the process runs again after it has stood still: see `eraft.node.thawing`.

        All connections from before have to be marked as stale. So those that still wait in the
        kernel are accepted first.
        """
        logger.warning("this node has stood still for %.0f s, or its clock has jumped", frozen_s)
        self.listeners.accept_waiting()
        self.ports.on_thaw()
        thaw(self.node)
        self.shell.schedule()

    def _on_shut_out(self, why: str) -> None:
        logger.error("stopping: the metaserver refuses this node for good: %s", why)
        self.abort()

    def _unexpected(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Called with an exception out of a connection's callback, which ends that connection.

        A broken invariant or a failing disk ends the node.
        """
        error = context.get("exception")
        if isinstance(error, (InvariantViolation, StorageError)):
            self.shell.fail(error)
        elif not is_network_error(error):
            logger.error("%s", context.get("message"), exc_info=error)


def _give_up() -> None:
    """End the process as a crash would, as the disk does not answer."""
    log_silent_disk()
    logging.shutdown()
    os._exit(EXIT_FAILED)


async def _serve(options: NodeOptions, directory: DataDirectory) -> int:
    server = Server(options, directory)
    check_exposed(server.options)
    await server.start()
    trim_when_idle()
    return await server.run()


def run(options: NodeOptions) -> int:
    """Serve one node until SIGTERM or SIGINT; return the exit status of the process.

    0 after a clean stop, 1 after a fatal error, 2 when the node cannot start
    with its settings, directory, ports or disk.
    """
    reuse_blocks()
    try:
        with open_directory(options.data_dir) as directory:
            return uvloop.run(_serve(options, directory))
    except (ConfigError, StorageError, TooOld) as error:
        logger.error("%s", error)
        return EXIT_CONFIG
