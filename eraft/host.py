"""Embedding API: a node with your own state machine in your own program.

The node is the one that `eraft serve` runs: peer and admin port, log,
metaserver, config table, snapshots, comparison of the replicas, membership.
Two things differ: its data groups run your state machine in place of shardkv,
and your program serves the clients. `docs/library/host.md` has a complete program.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, ExitStack, closing, nullcontext, suppress
from typing import Any, Generic, Self, TypeVar, cast

from eraft import limits
from eraft.errors import (
    BadReply,
    MemberRemoved,
    NotApplied,
    NotLeader,
    OutcomeUnknown,
    RequestError,
)
from eraft.metaserver.operation_kinds import Operation
from eraft.net.disk_work import log_silent_disk
from eraft.net.loop_thread import LoopThread
from eraft.net.member_directory import Member
from eraft.net.patient_task import PatientTask, finished
from eraft.net.process import dependencies, descriptors
from eraft.net.process import signals as process_signals
from eraft.net.server import EXIT_FAILED, Server
from eraft.node.monitoring.health import removal, unjoined_reasons
from eraft.node.node import Node
from eraft.node.options import NodeOptions
from eraft.node.peers.known import Peer
from eraft.node.placement import member_removal
from eraft.node.placement.member_removal import MemberStatus
from eraft.node.placement.member_setup import MemberGoal, MemberSetup
from eraft.node.shards.hosted_replica import HostedRead, HostedReplica, MissingReply, not_leader
from eraft.storage.directory import DataDirectory, open_directory, unformat_directory
from eraft.storage.hosted_rows import ReplicaRows, StateMachine
from eraft.storage.replica_rows import MemoryStore
from eraft.storage.rows import prefix_end
from eraft.storage.state_machine import StateMachineFactory
from eraft.types import METASERVER_GID, NodeAddress

__all__ = [
    "Host",
    "MemberStatus",
    "MemoryStore",
    "NodeOptions",
    "ReplicaRows",
    "StateMachine",
    "SyncHost",
    "prefix_end",
]

STOPPED = "the node has stopped"
_RETRY_PAUSE_S = 0.02
"""The pause before a request that was certainly not applied is tried again."""
_REMOVAL_PAUSE_S = 0.2
"""The pause between two steps of a member's removal."""

M = TypeVar("M", bound=StateMachine)
T = TypeVar("T")


class Host(Generic[M]):
    """One node of a cluster whose nodes all have the same state machine.

    Use it as an asynchronous context manager in the event loop of any thread: entering starts the
    node, leaving stops it cleanly. The node changes nothing that belongs to the process, such as
    signal handlers, the loop's exception handler, the garbage collector or resource limits.

    `Host.member` makes a node that needs no set-up. The constructor is for a node that an operator
    sets up with `eraft init` and `eraft meta join`.

    Args:
        options: The data directory, the addresses, and other settings. The node does not bind
            `client`: your program listens there, and other nodes name that address to their
            clients.
        machine: Makes the state machine of a group from its gid and the rows of a replica. Called
            at the start, for each new replica, and whenever a snapshot has replaced the rows.
        retry_s: For how long a read or a forwarded proposal is tried again while it is certainly
            not applied, as during an election.

    Raises:
        ConfigError, StorageError: on entering, when the node cannot start with
            its dependencies, settings, directory, ports or disk.
    """

    def __init__(
        self, options: NodeOptions, machine: Callable[[int, ReplicaRows], M], *, retry_s: float = 0
    ) -> None:
        self._options = options
        self._state_machine = cast(StateMachineFactory, machine)  # the node gives it such rows
        self._retry_s = retry_s
        self._member: Member | None = None
        self._waiting: dict[asyncio.Future[Any], RequestError] = {}
        """The futures of the calls in progress, each with the error that it gets if the node stops.
        """
        self._lead_changed: asyncio.Event
        self._server: Server
        self._serving: asyncio.Task[int]
        self._status: asyncio.Future[int]
        """The node's exit status. It is not a task, so it survives if the program cancels all
        tasks."""
        self._handlers: Mapping[signal.Signals, Any]
        """The signal handlers that the program had when it entered the host."""

    @classmethod
    def member(
        cls,
        state_machine: Callable[[int, ReplicaRows], M],
        node_id: int,
        peers: Mapping[int, str],
        data_dir: str | os.PathLike[str],
        *,
        cluster_id: str = "eraft",
        groups: int = 1,
        joins: bool = False,
        replaces: int = 0,
        retry_s: float = limits.HOSTED_RETRY_S,
        **settings: Any,
    ) -> Host[M]:
        """Return a node that formats its directory and makes its groups by itself.

        A new cluster serves once all of its members have started. Later a majority is enough.

        Args:
            state_machine: As `machine` of `Host`; here that name is a setting.
            node_id: This member's key in `peers`. An id is never used for a second directory.
            peers: The host:port of every member, this one included, by node id.
            data_dir: This member's directory; absent or empty at its first start.
            cluster_id: A name, the same on all members.
            groups: The number of groups; their gids begin with 1.
            joins: Whether this is a further member of a cluster that already runs.
            replaces: The id of a member whose place this one takes in a cluster that already runs.
            retry_s: As for `Host`.
            settings: Fields of `NodeOptions`. `admin` is a free port unless it is given.

        Raises:
            ConfigError: the arguments contradict each other, or other machines would reach a port
                without TLS and `insecure` is not set.
        """
        if not callable(state_machine):
            raise TypeError(f"give the class of the state machine, not {state_machine!r}")
        if inspect.iscoroutinefunction(getattr(state_machine, "apply", None)):
            raise TypeError("a state machine's `apply` must not be async: it may not wait")
        member = Member(cluster_id, node_id, peers, MemberGoal(groups, joins, replaces))
        host = cls(member.options(os.fspath(data_dir), settings), state_machine, retry_s=retry_s)
        host._member = member
        return host

    # Start and stop

    async def __aenter__(self) -> Self:
        dependencies.check()
        options = self._options
        member = self._member
        descriptors.warn_if_few(options)
        with ExitStack() as undo:
            if member is not None and member.format_if_new(options):
                # If the start fails, undo the formatting. The directory would otherwise keep a list
                # of peers that may be the cause of the failure.
                undo.callback(unformat_directory, options.data_dir)
            directory = undo.enter_context(open_directory(options.data_dir))
            if member is not None:
                member.check(options.data_dir, directory.identity)
            server = Server(options, directory, self._state_machine)
            await server.start()
            undo.pop_all()
        self._server = server
        node = server.node
        if member is not None:
            node.setup = MemberSetup(member.goal, node.address, node.turn, node.meta)
        self._lead_changed = asyncio.Event()
        node.observers.on_leadership = self._lead_changed.set
        # The node stops if an exception, even a SystemExit, may have left an entry half applied.
        node.observers.on_torn = server.shell.fail
        self._handlers = process_signals.handlers()
        self._run(directory)
        return self

    async def __aexit__(self, *_: object) -> None:
        # A node that is `leaving` is stopping already. A second `stop` would cut that short.
        if not (self._has_ended or self._server.node.leadership.leaving):
            self._server.stop("the program ends")
        if not self._status.done():
            await finished(self._status)

    def _run(self, directory: DataDirectory) -> None:
        """Start the task that serves until the node stops, and that then sets `_status`.

        The directory stays locked until all disk work has ended. If the disk hangs at the stop, the
        status is set after `limits.SHUT_DOWN_S` all the same.
        """
        loop = asyncio.get_running_loop()
        server = self._server
        status = self._status = loop.create_future()

        def on_ended(_: object) -> None:
            self._lead_changed.set()
            for future, error in self._waiting.items():
                _failer(future)(error)
            timer = loop.call_later(limits.SHUT_DOWN_S, give_up)
            status.add_done_callback(lambda _: timer.cancel())

        def give_up() -> None:
            log_silent_disk()
            _setter(status)(EXIT_FAILED)

        def on_closed(serving: asyncio.Task[int]) -> None:
            if serving.cancelled():  # the disk is still silent
                return
            directory.close()
            try:
                _setter(status)(serving.result())
            except Exception as error:
                _failer(status)(error)

        server.shell.ended.add_done_callback(on_ended)
        # `asyncio.run` cancels all tasks after a SystemExit, which may have interrupted an entry
        # half applied. So a cancellation aborts the server, instead of stopping it cleanly.
        self._serving = PatientTask(server.run(), server.abort)
        self._serving.add_done_callback(on_closed)

    async def stopped(self, *, signals: bool = True) -> int:
        """Wait until the node has stopped. Return 0 after a clean stop, 1 after any other.

        With `signals`, SIGTERM and SIGINT stop the node during this wait, in the main thread. A
        handler that the program had before it entered the host is called too. One that it has
        installed since then has the signal to itself.
        """
        stop = self._server.stop
        with process_signals.borrowed(stop, self._handlers) if signals else nullcontext():
            return await asyncio.shield(self._status)

    @property
    def _has_ended(self) -> bool:
        return self._server.shell.ended.done()

    @property
    def _obstacle(self) -> str:
        """Why a member has not finished its set-up, "" if it has."""
        setup = self._server.node.setup
        return "" if setup is None or setup.done else setup.obstacle

    def _stopped_error(self) -> NotApplied:
        return NotApplied(f"{STOPPED}: {self._obstacle}" if self._obstacle else STOPPED)

    def _check_not_removed(self) -> None:
        if removed := removal(self._server.node):
            raise MemberRemoved(removed)

    def _check_call(self, gid: int) -> None:
        if gid == METASERVER_GID:
            raise ValueError("group 0 is the metaserver's")
        if asyncio.get_running_loop() is not self._status.get_loop():
            raise RuntimeError("call a Host in the event loop that entered it, or use SyncHost")

    async def ready(self) -> None:
        """Wait until this node votes in all of its groups, and each of them has a leader.

        Raises:
            NotApplied: the node has stopped, or was removed from the cluster.
        """
        while not self._has_ended:
            self._check_not_removed()
            if _is_ready(self._server.node):
                return
            await self._pause(self._options.tick_s)
        raise self._stopped_error()

    # Leadership

    @property
    def address(self) -> NodeAddress:
        """This node's id, store id and addresses."""
        return self._server.node.address

    def leader(self, gid: int) -> NodeAddress | None:
        """Return the node that leads a group, or None if this node knows of no leader."""
        self._server.shell.set_time()
        node = self._server.node
        return node.table.nodes.get(node.leader_of(gid))

    async def elected(self, gid: int) -> int:
        """Wait until this node leads a group and has applied all earlier entries; return its term.

        Raises:
            NotApplied: the node has stopped.
            ValueError: `gid` is the metaserver's.
        """
        while not (term := self._term_led(gid)):
            if self._has_ended:
                raise self._stopped_error()
            await self._next_lead_change()
        return term

    async def deposed(self, gid: int, term: int) -> None:
        """Wait until this node has ceased to lead a group in that term, or has stopped.

        A leader that is cut off or paused notices late, so another one may have been elected
        before. Only the group can decide which of the two still counts: see `propose`.
        """
        while term and self._term_led(gid) == term:
            await self._next_lead_change()

    def _term_led(self, gid: int) -> int:
        """Return the term in which this node serves a group as its leader, 0 if it does not."""
        self._check_call(gid)
        replica = self._server.node.replicas.get(gid)
        if self._has_ended or replica is None or not (replica.serving and replica.leading):
            return 0
        return replica.raft.term

    async def _next_lead_change(self) -> None:
        self._lead_changed.clear()
        await self._lead_changed.wait()

    # Members

    def members(self) -> list[MemberStatus]:
        """Return the members of the cluster, by this node's copy of the config table."""
        node = self._server.node
        own = Peer(connected=True, quarantined=node.has_quarantine)
        return member_removal.statuses(node.table, node.peers, node.node_id, own)

    async def remove_member(self, node_id: int) -> None:
        """Remove a member for good, and wait until that is done. It may be running, or this one.

        If the call fails, repeat it on any member: it goes on where the last one has ended.

        Raises:
            ConfChangeRefused: there is no such member, or too few of the others are healthy.
            NotApplied: this node has stopped, or was removed itself.
            OutcomeUnknown: the removal was not finished within `limits.MEMBER_REMOVAL_S`.
        """
        node = self._server.node
        loop = asyncio.get_running_loop()
        is_own = node_id == node.node_id
        if self._has_ended:
            raise self._stopped_error()
        if not is_own:
            self._check_not_removed()
        member_removal.check_removal(node.table, node_id, self.members())
        deadline_s = loop.time() + limits.MEMBER_REMOVAL_S
        while step := member_removal.next_removal_step(node.table, node_id):
            # The others refuse a removed member, so its own table may never show the last step.
            if is_own and removal(node):
                return
            # A step is either a request to the metaserver, or a text that says what to wait for.
            obstacle = step if isinstance(step, str) else await self._ask_metaserver(step)
            if self._has_ended or loop.time() >= deadline_s:
                why = STOPPED if self._has_ended else obstacle or "the config table is behind"
                raise OutcomeUnknown(f"the removal of member {node_id} is not finished: {why}")
            await self._pause(_REMOVAL_PAUSE_S)

    async def _ask_metaserver(self, operation: Operation) -> str:
        """Return the metaserver's error for an operation, "" if there is none."""
        future = asyncio.get_running_loop().create_future()
        if not self._has_ended:
            self._server.shell.set_time()
            node = self._server.node
            node.meta.request(operation, _setter(future), gone=lambda: bool(removal(node)))
            with suppress(NotApplied):
                return str((await self._answer(future, NotApplied(STOPPED))).get("error", ""))
        return STOPPED

    # Requests

    async def propose(self, gid: int, payload: bytes, *, forward: bool = False) -> Any:
        """Replicate `payload` in a group and return the reply of this node's state machine.

        Only the group's leader takes proposals; with `forward` a follower sends them there. When
        the reply comes, the entry is durable on a majority and applied here. A payload is applied
        at most once. An attempt ends within `limits.ANSWER_DEADLINE_S`. A caller that stops
        waiting earlier does not know the outcome.

        Raises:
            NotLeader: another node leads, or none; `leader` is its client address. With `forward`:
                this node reaches no leader, has no replica, or the leader has an older release.
            NotApplied: this and its other subclasses: the payload was not
                applied and never will be. Retrying is safe.
            OutcomeUnknown: the payload was applied, or will be later, or never.
            BadReply: the payload was applied, but `apply` has not appended exactly one reply.
            ValueError: `payload` is larger than `limits.HOSTED_PAYLOAD_BYTES`,
                or `gid` is the metaserver's.
        """
        try:
            payload = bytes(memoryview(payload))
        except TypeError:
            raise TypeError(f"a payload must be bytes, not {type(payload).__name__}") from None
        if len(payload) > limits.HOSTED_PAYLOAD_BYTES:
            raise ValueError(
                f"a payload of {len(payload)} bytes: the limit is {limits.HOSTED_PAYLOAD_BYTES}"
            )

        async def attempt() -> Any:
            replica, future = self._begin(gid)
            if forward:
                forwarding = self._server.node.forwarding
                forwarding.request(replica, payload, _setter(future), _failer(future))
            else:
                replica.request(payload, _setter(future), _failer(future))
            reply = await self._answer(future, OutcomeUnknown(STOPPED))
            if type(reply) is MissingReply:
                raise BadReply(str(reply))
            return reply

        return await self._retried(attempt, self._retry_s if forward else 0)

    async def read(self, gid: int, function: Callable[[M, ReplicaRows], T]) -> T:
        """Return what `function` returns for the state of a group: a linearizable read.

        `function` is called with this node's state machine and rows, once they hold
        everything that was acknowledged before this call. The leader confirms
        with a quorum that it still leads (ReadIndex, Raft dissertation 6.4); a
        follower asks the leader. `function` cannot write, and must not block or keep
        the rows. An exception that it raises is raised here.

        Raises:
            NotLeader: no leader answers, or this node has no replica of the group.
            NotApplied: no read index was confirmed in time. Retrying is safe.
            ValueError: `gid` is the metaserver's.
        """

        async def attempt() -> T:
            replica, future = self._begin(gid)
            replica.read(HostedRead(replica, function, _setter(future), _failer(future)))
            found: T = await self._answer(future, NotApplied(STOPPED))
            return found

        return await self._retried(attempt, self._retry_s)

    async def _retried(self, attempt: Callable[[], Awaitable[T]], retry_s: float) -> T:
        """Return the result of `attempt`, repeated for up to `retry_s` after each NotApplied."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + retry_s
        while True:
            try:
                return await attempt()
            except NotApplied:
                self._check_not_removed()
                if self._has_ended or loop.time() + _RETRY_PAUSE_S > deadline_s:
                    raise
            await self._pause(_RETRY_PAUSE_S)

    async def _pause(self, duration_s: float) -> None:
        """Sleep, but wake at the node's stop, so that a call ends before `SyncHost` cancels it."""
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        loop.call_later(duration_s, _setter(future), None)
        with suppress(NotApplied):
            await self._answer(future, NotApplied(STOPPED))

    def _begin(self, gid: int) -> tuple[HostedReplica, asyncio.Future[Any]]:
        """Update the node's clock; return the replica to ask and a future for its answer."""
        self._check_call(gid)
        if self._has_ended:
            raise self._stopped_error()
        if gid not in self._server.node.table.groups and self._obstacle:
            raise NotLeader(self._obstacle)
        self._server.shell.set_time()
        replica = hosted(self._server.node, gid)
        return replica, asyncio.get_running_loop().create_future()

    async def _answer(self, future: asyncio.Future[Any], when_stopped: RequestError) -> Any:
        """Give the node a turn, and wait for `future`. Raise `when_stopped` if the node stops."""
        self._waiting[future] = when_stopped
        self._server.shell.schedule()
        try:
            return await future
        finally:
            del self._waiting[future]


class SyncHost(Generic[M]):
    """A `Host` for a synchronous program: the node runs in a thread of its own, and calls block.

    Use it as a context manager. Any number of threads may call it. The state machine and the
    functions of reads run in the node's thread. A wait with `timeout_s` raises TimeoutError.
    """

    def __init__(self, host: Host[M]) -> None:
        self._host = host
        self._entered = AsyncExitStack()
        self._thread: LoopThread | None = None
        self._lock = threading.Lock()
        """Keeps a call from reaching a loop that has ended."""

    def __enter__(self) -> Self:
        self._thread = LoopThread("eraft-host")
        try:
            self._call(lambda: self._entered.enter_async_context(self._host))
        except BaseException:
            self.__exit__()  # after Ctrl-C the node may have started all the same
            raise
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            thread, self._thread = self._thread, None
        if thread is not None:
            with closing(thread):
                thread.start(self._entered.aclose)()

    def _call(self, call: Callable[[], Awaitable[T]], timeout_s: float | None = None) -> T:
        async def limited() -> T:
            async with asyncio.timeout(timeout_s):
                return await call()

        with self._lock:
            if self._thread is None:
                raise NotApplied(STOPPED)
            wait = self._thread.start(limited)
        return wait()

    @property
    def address(self) -> NodeAddress:
        """This node's id, store id and addresses."""
        return self._host.address

    def ready(self, timeout_s: float | None = None) -> None:
        """See `Host.ready`."""
        self._call(self._host.ready, timeout_s)

    def stopped(self, timeout_s: float | None = None) -> int:
        """See `Host.stopped`; the signals stay the program's."""
        return self._call(self._host.stopped, timeout_s)

    def leader(self, gid: int) -> NodeAddress | None:
        """See `Host.leader`."""

        async def leader() -> NodeAddress | None:
            return self._host.leader(gid)

        return self._call(leader)

    def elected(self, gid: int, timeout_s: float | None = None) -> int:
        """See `Host.elected`."""
        return self._call(lambda: self._host.elected(gid), timeout_s)

    def deposed(self, gid: int, term: int, timeout_s: float | None = None) -> None:
        """See `Host.deposed`."""
        self._call(lambda: self._host.deposed(gid, term), timeout_s)

    def members(self) -> list[MemberStatus]:
        """See `Host.members`."""

        async def members() -> list[MemberStatus]:
            return self._host.members()

        return self._call(members)

    def remove_member(self, node_id: int) -> None:
        """See `Host.remove_member`."""
        self._call(lambda: self._host.remove_member(node_id))

    def propose(self, gid: int, payload: bytes, *, forward: bool = False) -> Any:
        """See `Host.propose`."""
        return self._call(lambda: self._host.propose(gid, payload, forward=forward))

    def read(self, gid: int, function: Callable[[M, ReplicaRows], T]) -> T:
        """See `Host.read`."""
        return self._call(lambda: self._host.read(gid, function))


def hosted(node: Node, gid: int) -> HostedReplica:
    """Return the node's replica of a data group; NotLeader if the node has none."""
    replica = node.replicas.get(gid)
    if gid in node.quarantines:
        why = node.quarantines[gid].quarantined
        raise NotLeader(f"the replica of group {gid} on node {node.node_id} is quarantined: {why}")
    if not isinstance(replica, HostedReplica):
        raise not_leader(node, gid)
    return replica


def _is_ready(node: Node) -> bool:
    return not (node.quarantines or unjoined_reasons(node)) and all(
        (it.serving or it.following) and node.leader_of(gid)
        for gid, it in node.replicas.items()
        if gid != METASERVER_GID
    )


def _setter(future: asyncio.Future[Any]) -> Callable[[Any], None]:
    """Return a callback that sets the result of a future, unless that is done already."""

    def settle(value: Any) -> None:
        if not future.done():
            future.set_result(value)

    return settle


def _failer(future: asyncio.Future[Any]) -> Callable[[Exception], None]:
    """Return a callback that sets the exception of a future, unless that is done already."""

    def fail(error: Exception) -> None:
        if isinstance(error, StopIteration):  # no future or coroutine can raise it
            cause, error = error, RuntimeError("the function of a read raised StopIteration")
            error.__cause__ = cause
        if not future.done():
            future.set_exception(error)

    return fail
