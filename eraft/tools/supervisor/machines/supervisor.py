"""The supervisor of one machine, which `eraft up` runs.

At its first start, it polls the other machines until they agree on a *plan* for a new cluster, or
until an existing cluster lets it join (`agreement.py`). It then formats the directories of its
nodes, and keeps the nodes running (`keeper.py`). Once all machines' nodes have registered, it
creates the groups and *opens* the cluster, which assigns the buckets. All the while, it answers the
other supervisors at its RPC port, and sees to the configured password (`password_watch.py`).

The machine's `Record` keeps the plan on disk. It says `founded` once the cluster is known to exist,
and only then do the nodes start. Until then, a `WaitingPort` answers at their HTTP port.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import secrets
import shutil
import signal
import socket
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from eraft import limits
from eraft.databases import CLUSTER
from eraft.errors import ConfigError, EraftError, ProtocolError
from eraft.metaserver import modes
from eraft.metaserver.replica_placement import first_groups
from eraft.quoting import counted
from eraft.storage.directory import format_directory
from eraft.tools.cluster_client import admin, config_table, credentials
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import bootstrap, default_password
from eraft.tools.supervisor.machines import capacity, port, record
from eraft.tools.supervisor.machines.agreement import (
    PLAN,
    REPORT,
    Bootstrap,
    BootstrapPlan,
    Join,
    Report,
    Store,
    Wait,
    next_step,
)
from eraft.tools.supervisor.machines.keeper import Keeper
from eraft.tools.supervisor.machines.password_watch import PasswordWatch
from eraft.tools.supervisor.machines.record import Record
from eraft.tools.supervisor.machines.stream_server import StreamServer
from eraft.tools.supervisor.machines.up_settings import Settings
from eraft.tools.supervisor.machines.waiting_port import WaitingPort

MACHINE_OPEN_S = 5.0
"""Before it tries to open the cluster, a machine waits this long for each machine before it."""
MACHINE_JOIN_STEPS = 10
"""A joining machine waits this many polls for the first listed machine, before it asks another."""
MACHINE_STEP_S = 1.0
"""The pause between two polls of the other machines."""
if TYPE_CHECKING:
    from eraft.net.tls.certificates import Certificates

_MAX_NODES = limits.MACHINE_NODES
_NOT_THERE_YET = (errno.EADDRNOTAVAIL, socket.EAI_AGAIN, socket.EAI_NONAME, socket.EAI_NODATA)
"""Transient errors: the address is not assigned yet, or the name does not resolve yet."""

logger = logging.getLogger("eraft.machine")


class Supervisor:
    """The state of one machine, and the handler of its RPC port."""

    def __init__(self, settings: Settings) -> None:
        """ConfigError if the directory belongs to something else."""
        self._settings = settings
        self._name = settings.machine
        self._record = record.read(settings.data_dir)
        if self._record is not None:
            if self._record.name != self._name:
                raise ConfigError(f"{settings.data_dir} belongs to machine {self._record.name!r}")
            self._check_mode(self._record.plan)
        self._anew = False
        """Whether an operator lets this machine begin without its data."""
        self._table: dict[str, Any] = {}
        """The config table, as far as this machine's nodes tell."""
        self._reserved = 0
        """The last node id that a joining machine was told to use."""
        self._passed_over = 0
        """How many polls in a row this machine has waited for an earlier machine, to join by it."""
        self._said = ""
        self._certificates: Certificates | None = None
        if settings.certs is not None:
            from eraft.net.tls.certificates import Certificates

            self._certificates = Certificates(settings.options(), settings.cluster)
            credentials.mine.context = self._certificates.dialling
        own = self._certificates
        self._waiting = WaitingPort(settings, None if own is None else lambda: own.operators)

    async def run(self) -> int:
        """Run until SIGTERM or SIGINT; return the exit status of the process."""
        stopping = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stopping.set)
        keeper = Keeper()
        work = asyncio.create_task(self._supervise(keeper))
        stopped = asyncio.create_task(stopping.wait())
        await asyncio.wait((work, stopped), return_when=asyncio.FIRST_COMPLETED)
        stopped.cancel()
        work.cancel()
        await keeper.stop()
        if not work.cancelled() and work.done() and (error := work.exception()) is not None:
            raise error
        return 0

    def _check_mode(self, plan: BootstrapPlan) -> None:
        if self._settings.mode not in ("", plan.mode):
            raise ConfigError(
                f"--mode {self._settings.mode}: cluster {plan.cluster_id} is in {plan.mode} mode."
                " Leave the setting out, or carry the data to a new cluster with `eraft export`"
                " and `eraft import`"
            )

    def _warn_of_sentinel_ports(self, plan: BootstrapPlan) -> None:
        if self._settings.sentinel_ports and plan.mode == CLUSTER:
            logger.warning(
                "--sentinel-ports is ignored: %s is in cluster mode, which has no Sentinel",
                plan.cluster_id,
            )

    # Requests from other machines and operators

    def _answer(self, request: dict[str, Any]) -> object:
        match request:
            case {"ask": "report", "zone": True}:
                return self._report()
            case {"ask": "report"}:
                # An earlier release has asked, which would refuse the newer fields.
                return REPORT.write(replace(self._report(), zone=""), version=0)
            case {"ask": "join", "nodes": int(nodes)} if self._table and 0 < nodes <= _MAX_NODES:
                return self._invite(nodes)
            # `eraft machine replace` sends this, with the ids of the lost and the removed nodes.
            case {"ask": "begin anew", "old": list(old)}:
                if self._record is None:
                    self._anew = True
                elif not set(old).isdisjoint(own := self._record.plan.node_ids[self._name]):
                    raise ProtocolError(
                        f"its data directory still has the nodes {', '.join(map(str, own))}; if"
                        " they have left the cluster, start it with an empty directory"
                    )
                return {}
        raise ProtocolError("this machine cannot answer that request now")

    def _report(self) -> Report:
        settings = self._settings
        known = self._record
        return Report(
            self._name,
            settings.cluster,
            settings.machines,
            tuple(settings.port("peer", index) for index in range(settings.nodes)),
            known.plan if known else None,
            known.founded if known else False,
            tuple(sorted({it["machine"] for it in self._table.get("nodes", {}).values()} - {""})),
            settings.node_settings.get("zone", ""),
            known.plan.mode if known else settings.mode or modes.DEFAULT,
        )

    def _invite(self, nodes: int) -> BootstrapPlan:
        """Return the plan for a machine that joins with so many nodes."""
        assert self._record is not None, "there are nodes, as there is a table"
        table = self._table
        first = max(config_table.next_node(table), self._reserved + 1)
        self._reserved = first + nodes - 1
        node_ids = tuple(range(first, first + nodes))
        peers = config_table.metaserver_peers(table)
        # The empty name stands for the joining machine, which puts its own name in.
        return replace(self._record.plan, node_ids={"": node_ids}, metaserver=peers)

    # From the first start to running nodes

    async def _supervise(self, keeper: Keeper) -> None:
        with closing(self._waiting), closing(await self._listen()):
            if self._record is None:
                nodes = counted(self._settings.nodes, "node")
                logger.info("starting %s on %s", nodes, capacity.measure())
            if self._record is None or not self._record.founded:
                self._waiting.open()
            while self._record is None or not self._record.founded:
                if not await self._step():
                    await self._pause()
            await self._run_nodes(keeper, self._record)

    async def _listen(self) -> StreamServer:
        """Open the machine's port, as soon as its address is there."""
        certificates = self._certificates
        settings = self._settings
        context = None if certificates is None else lambda: certificates.peers
        while True:
            try:
                return port.serve(
                    settings.listening("supervisor"),
                    self._answer,
                    context,
                    settings.cluster,
                    settings.machines.values(),
                )
            except CommandFailed as error:
                if getattr(error.__cause__, "errno", None) not in _NOT_THERE_YET:
                    raise
                if not self._said:
                    self._waiting.open()
                self._wait(Wait(str(error)))
            await self._pause()

    async def _run_nodes(self, keeper: Keeper, known: Record) -> None:
        plan = known.plan
        node_ids = plan.node_ids[self._name]
        if not known.formatted:
            for node_id in node_ids:
                await asyncio.to_thread(self._format, plan, node_id)
            await self._remember(replace(known, formatted=True))
        room = capacity.measure()
        given = self._settings.node_settings
        memory_bytes = given.get("client_memory_bytes", limits.CLIENT_MEMORY_BYTES)
        shares = room.shares(len(node_ids), memory_bytes)
        shares = {name: given.get(name) or share_bytes for name, share_bytes in shares.items()}
        io_thread = room.io_thread(len(node_ids), given.get("io_thread", ""))
        self._waiting.close()
        for index, node_id in enumerate(node_ids):
            if (self._directory(node_id) / "identity.json").exists():
                settings = self._settings.node(node_id, index)
                keeper.keep(node_id, settings | shares | {"io_thread": io_thread})
            else:
                path = self._directory(node_id)
                logger.error("node %d cannot start: %s has lost its data", node_id, path)
        numbers = ", ".join(map(str, node_ids))
        if len(node_ids) != (wanted := self._settings.nodes):
            logger.warning(
                "running %d nodes, not %d: the number is fixed when a machine joins",
                len(node_ids),
                wanted,
            )
        if shortage := room.shortage(len(node_ids), memory_bytes, shares["cache_bytes"]):
            logger.warning("%s", shortage)
        self._warn_of_sentinel_ports(plan)
        logger.info("%s runs the nodes %s of cluster %s", self._name, numbers, plan.cluster_id)
        tasks = [self._follow_cluster(plan)]
        if digest := self._settings.password_digest:
            tasks.append(PasswordWatch(self._settings.port("admin"), digest).run())
        await asyncio.gather(*tasks)

    async def _follow_cluster(self, plan: BootstrapPlan) -> NoReturn:
        await self._open(plan)
        while True:
            await self._learn_table()
            await self._pause()

    async def _pause(self) -> None:
        """Wait before the next step, and load renewed certificates."""
        await asyncio.sleep(MACHINE_STEP_S)
        if self._certificates is not None:
            self._certificates.refresh()
            credentials.mine.context = self._certificates.dialling

    async def _step(self) -> bool:
        """Do the next step towards a cluster; return False if it is to wait."""
        others = [name for name in self._settings.machines if name != self._name]
        answers = await asyncio.gather(*map(self._ask, others))
        step = next_step(
            self._report(),
            dict(zip(others, answers, strict=True)),
            secrets.token_hex(6),
            anew=self._anew,
            names_mode=bool(self._settings.mode),
        )
        match step:
            case Wait():
                self._wait(step)
                return False
            case Store(plan):
                await self._remember(Record(self._name, plan, False))
            case Bootstrap():
                assert self._record is not None, "only a machine with a plan founds a cluster"
                await self._remember(Record(self._name, self._record.plan, True))
            case Join(by):
                earlier = answers[: others.index(by)]
                return await self._join(by, is_first=all(isinstance(it, Report) for it in earlier))
        return True

    async def _ask(self, name: str) -> Report | str:
        try:
            return REPORT.read(await self._request(name, ask="report", zone=True), "report")
        except ProtocolError as error:
            return str(error)

    async def _join(self, by: str, *, is_first: bool) -> bool:
        """Ask the machine `by` for node ids, and store its plan; return False if it is to wait.

        `is_first` says that all machines which are listed before `by` have answered.
        """
        # Machines that join at the same time get different node ids only if they ask the same one.
        self._passed_over = 0 if is_first else self._passed_over + 1
        if 0 < self._passed_over <= MACHINE_JOIN_STEPS:
            self._wait(Wait(f"a machine listed before {by} does not answer"))
            return False
        try:
            plan = PLAN.read(await self._request(by, ask="join", nodes=self._settings.nodes), by)
        except ProtocolError as error:
            self._wait(Wait(f"cannot join through {by} yet: {error}"))
            return False
        self._check_mode(plan)
        own = replace(plan, node_ids={self._name: plan.node_ids[""]})
        await self._remember(Record(self._name, own, True))
        return True

    async def _request(self, machine: str, **request: object) -> Any:
        context = None if self._certificates is None else self._certificates.dialling
        return await port.ask(self._settings.supervisor(machine), request, context)

    async def _remember(self, known: Record) -> None:
        await asyncio.to_thread(record.write, self._settings.data_dir, known)
        self._record = known

    def _wait(self, wait: Wait) -> None:
        """Tell the log and the HTTP port why there are no nodes yet."""
        self._waiting.wait = wait
        self._say(f"waiting: {wait.why}")

    def _say(self, text: str) -> None:
        """Log a message, unless it repeats the previous one."""
        if text != self._said:
            self._said = text
            logger.info("%s", text)

    def _directory(self, node_id: int) -> Path:
        return self._settings.data_dir / f"n{node_id}"

    def _format(self, plan: BootstrapPlan, node_id: int) -> None:
        """Make the directory of a node, if that was not done before."""
        path = self._directory(node_id)
        if (path / "identity.json").exists():
            return
        shutil.rmtree(path, ignore_errors=True)  # a crash may have left half of it
        format_directory(str(path), plan.cluster_id, node_id, plan.metaserver)

    # The cluster

    async def _open(self, plan: BootstrapPlan) -> None:
        """Wait until the cluster is open. The machines try to open it one after the other."""
        await asyncio.sleep(sorted(plan.node_ids).index(self._name) * MACHINE_OPEN_S)
        loop = asyncio.get_running_loop()
        quiet_until_s = loop.time() + limits.START_QUIET_S
        while why := await asyncio.to_thread(self._prevents_opening, plan):
            if loop.time() >= quiet_until_s:
                self._say(f"waiting: {why}")
            await self._pause()
        self._say("the cluster is open")

    def _prevents_opening(self, plan: BootstrapPlan) -> str:
        """Do the remaining bootstrap steps; return the obstacle, "" once the cluster is open.

        Any machine can do this, also several at the same time, or after a crash in the middle.
        """
        where = self._settings.port("admin")
        try:
            table = admin.ask(where, "META", "QUERY")
            if table["opened"]:
                return ""
            firsts = [nodes[0] for nodes in plan.node_ids.values()]
            if missing := config_table.unregistered(table, firsts):
                return f"node {missing[0]} has not registered yet"
            # Each node gets the zone of its machine's first node, as the others may not have
            # registered yet. So all machines choose the same groups.
            zones = config_table.zones(table)
            zone_of = {node: zones[nodes[0]] for nodes in plan.node_ids.values() for node in nodes}
            groups = first_groups(plan.node_ids, zone_of, per_node=self._settings.group_per_node)
            default_password.apply(where, self._settings.password_digest)
            if bootstrap.make_groups(where, groups, plan.mode):
                bootstrap.open_buckets(where)
        except EraftError as error:
            has_password = bool(credentials.mine.user)
            # NOAUTH is no obstacle here: a machine that has the password opens the cluster.
            return str(error) if has_password or not str(error).startswith("NOAUTH") else ""
        return ""

    async def _learn_table(self) -> None:
        """Refresh the config table, which joining machines need."""
        try:
            where = self._settings.port("admin")
            self._table = await asyncio.to_thread(admin.ask, where, "STATUS", "TABLE")
        except EraftError as error:
            self._say(f"cannot read the config table from the local nodes: {error}")
            return
        known = {it["machine"] for it in self._table["nodes"].values()} - {""}
        if unlisted := known - {*self._settings.machines}:
            self._say(
                f"add {', '.join(sorted(unlisted))} to `machines` here: otherwise, if all listed"
                " machines lost their data at once, they would create a second cluster"
            )
        elif self._name in config_table.drained(self._table):
            self._say(f"{self._name} is drained: `eraft machine balance` gives it replicas again")
        elif self._name in config_table.unused_machines(self._table):
            self._say(f"{self._name} has no replicas: `eraft machine balance` gives it its share")
