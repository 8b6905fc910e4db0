"""MONITOR: a line for each command that this node admits, and for each call of its scripts.

While there is a monitor, no connection takes the fast path, so that `on_command` sees every
command. That method only queues the command, and a background job makes the lines. The reasons are
that a large value takes many turns to quote, and that a script may run in a fiber. If the queue
overflows, the monitors are disconnected.

A relayed script runs at the leader, and not at the client's node (the front). So a front with
monitors sends an empty MONITOR frame to all nodes in each tick. A leader then sends it the calls of
its scripts, in MONITOR frames with one byte for the database and the calls as RESP arrays.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Mapping
from typing import Any, Final, NamedTuple

from eraft import databases, features, limits
from eraft._impl import frames, resp
from eraft.errors import InvariantViolation, ProtocolError
from eraft.node.events.slow_subscribers import SlowSubscribers
from eraft.node.peers.channel import Channel
from eraft.node.routing.router import Router
from eraft.node.session.connected_client import ConnectedClient
from eraft.node.session.reply_queue import do_nothing
from eraft.node.session.session import Session
from eraft.node.shards.script_calls import ScriptCalls
from eraft.node.turn import Job, Turn
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec
from eraft.shardkv.errors import CommandError
from eraft.shardkv.transactions import split

MONITOR_PIECE_BYTES = 64 * limits.KIB  # the max part of an argument that is quoted in one step
MONITOR_WORK_PER_BYTE = 32  # the cost of quoting a byte, for the work budget
MONITOR_SILENT_S = 1.0  # a front that is silent for this long counts as having no monitors
_FRAME_BYTES = limits.PEER_BULK_BYTES // 2
# A call that exceeds `_FRAME_BYTES` is cut to this many arguments, each of this many bytes.
_SHOWN_ARGS = 32
_SHOWN_BYTES = 1024
_REDACTED: Final = b"(redacted)"
_ESCAPES: Final = dict(zip(b'\\"\n\r\t\a\b', '\\"nrtab', strict=True))
_QUOTED: Final = [
    "\\" + _ESCAPES[it] if it in _ESCAPES else chr(it) if 32 <= it < 127 else f"\\x{it:02x}"
    for it in range(256)
]
"""The text by which MONITOR shows each value of a byte."""
_DATABASES: Final = {b"%d" % number: number for number in range(databases.DATABASES)}
_COMMAND_BYTES: Final = 256
"""The memory of a queued command besides its arguments."""
_ARGUMENT_BYTES: Final = 48
"""The memory of a queued argument besides its bytes."""


class _Command(NamedTuple):
    head: bytes
    """The time, the database and the client."""
    args: list[bytes]
    monitors: tuple[ConnectedClient, ...]
    """The node's monitors when the command was queued."""


class Monitors:
    """The connections of a node that have sent MONITOR, and the commands still to be shown."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        channel: Channel,
        clients: Mapping[int, ConnectedClient],
        slow: SlowSubscribers,
    ) -> None:
        self.active: tuple[ConnectedClient, ...] = ()
        self.fronts: dict[int, float] = {}
        """The other nodes that have monitors, and when each has said so last."""
        self._turn = turn
        self._router = router
        self._send = channel.sender(frames.MONITOR)
        channel.handlers[frames.MONITOR] = self._on_frame
        self._clients = clients
        self._slow = slow
        self._queue: deque[_Command] = deque()
        self._queued_bytes = 0
        """The size of the queued commands, which is above 0 while the job runs. Once it exceeds the
        limit, it also counts the dropped commands, and the job disconnects the monitors.
        """
        self._left_bytes = 0
        """The work that this slice may still do."""

    def update(self) -> None:
        """Called when a connection has become a monitor, or is none any longer."""
        was_active = bool(self.active)
        self.active = tuple(it for it in self._clients.values() if it.session.monitor)
        if bool(self.active) != was_active:
            for client in self._clients.values():
                # This turns the fast path of the connection off or on.
                client.sync_session()
            self.tick()

    def tick(self) -> None:
        """Tell the other nodes of this one's monitors, and forget those that are silent."""
        router = self._router
        oldest_s = self._turn.now_s - MONITOR_SILENT_S
        if self.fronts:
            self.fronts = {it: told_s for it, told_s in self.fronts.items() if told_s >= oldest_s}
        if self.active and router.standalone and router.protocol >= features.RELAYED_MONITORS:
            for node_id in router.table.nodes:
                if node_id != router.node_id and router.reachable(node_id):
                    self._send(node_id, b"")

    def _on_frame(self, node_id: int, body: bytes) -> None:
        """Take a MONITOR frame: an empty one from a front, or a script's calls from a leader."""
        if not body:
            self.fronts[node_id] = self._turn.now_s
            return
        try:
            commands = list(split(body[1:]))
        except InvariantViolation:
            raise ProtocolError(f"malformed MONITOR body of {len(body)} bytes") from None
        self._show_calls(body[0], commands)

    def on_command(self, session: Session, spec: CommandSpec, args: list[bytes]) -> None:
        """Called with an authorized command. Admin commands may have secrets, and are left out."""
        if "admin" in spec.flags:
            return
        database = session.database
        if spec.name == b"SELECT" and session.standalone:  # Redis shows it in the new database
            database = _DATABASES.get(args[1], database)
        self._add(database, session.addr.encode(), _without_passwords(spec, args))

    def on_script(self, recorded: RecordedCalls, front: int) -> None:
        """Called when a script has run to its end, and not before: a stopped one may run again.

        `front` is the node of the script's client.
        """
        database = databases.TAGS.index(recorded.tag) if recorded.tag else 0
        self._show_calls(database, recorded.commands)
        for calls in _in_frames(recorded.commands) if front in self.fronts else ():
            self._send(front, bytes([database]) + resp.encode(calls, 0, len(calls), 2))

    def _show_calls(self, database: int, commands: list[list[bytes]]) -> None:
        for args in commands if self.active else ():
            self._add(database, b"lua", args)

    def _add(self, database: int, source: bytes, args: list[bytes]) -> None:
        if not self._queued_bytes:
            self._turn.start(Job(self._show_all(), do_nothing))
        self._queued_bytes += _size_bytes(args)
        if self._queued_bytes <= limits.MONITOR_QUEUE_BYTES:
            head = b"+%d.%03d000 [%d %b]" % (*divmod(self._turn.wall_ms, 1000), database, source)
            self._queue.append(_Command(head, args, self.active))

    def _show_all(self) -> Generator[None, None, None]:
        """Push a line for each queued command, a slice in each turn."""
        self._left_bytes = limits.DELIVERY_WORK_BYTES
        while self._queue and self._queued_bytes <= limits.MONITOR_QUEUE_BYTES:
            head, args, monitors = self._queue.popleft()
            line = yield from self._quote(head, args)
            for client in monitors:
                if client.session.monitor and not client.closed:
                    client.replies.push(line)
                    self._slow.watch(client)
                    self._left_bytes -= limits.COMMAND_WORK_BYTES + len(line)
            if self._queued_bytes <= limits.MONITOR_QUEUE_BYTES:
                self._queued_bytes -= _size_bytes(args)
        # Bytes are left over only if the queue has overflowed.
        if self._queued_bytes:
            self._queue.clear()
            self._queued_bytes = 0
            for client in self.active:
                client.evict("commands come faster than MONITOR can show them", at_once=True)

    def _quote(self, head: bytes, args: list[bytes]) -> Generator[None, None, bytes]:
        line = bytearray(head)
        step = MONITOR_PIECE_BYTES
        for arg in args:
            line += b' "'
            for start in range(0, len(arg) or 1, step):
                if self._left_bytes <= 0:
                    yield
                    self._left_bytes = limits.DELIVERY_WORK_BYTES
                piece = arg[start : start + step].decode("latin-1")
                line += piece.translate(_QUOTED).encode()
                self._left_bytes -= (len(piece) + _ARGUMENT_BYTES) * MONITOR_WORK_PER_BYTE
            line += b'"'
        line += b"\r\n"
        return bytes(line)


class RecordedCalls:
    """The calls of a script, with a list of the commands that monitors are to see."""

    def __init__(self, calls: ScriptCalls) -> None:
        self.tag = calls.tag
        self.commands: list[list[bytes]] = []
        """The recorded commands. The list ends with the first one that would overflow the queue."""
        self._call: Callable[[list[bytes]], Any] = calls
        self._size_bytes = 0

    def __call__(self, args: list[bytes]) -> Any:
        """Return the reply to a command."""
        if self._size_bytes <= limits.MONITOR_QUEUE_BYTES and _is_shown_in_scripts(args):
            self._size_bytes += _size_bytes(args)
            self.commands.append(args.copy())
        return self._call(args)


def _in_frames(calls: list[list[bytes]]) -> list[list[list[bytes]]]:
    """Divide the calls into small frames, and cut off any call that is too large for one.

    A large frame would take the bulk connection, and the other frames would overtake it.
    """
    parts: list[list[list[bytes]]] = []
    left_bytes = 0
    for args in calls:
        if _size_bytes(args) > _FRAME_BYTES:
            args = [*(arg[:_SHOWN_BYTES] for arg in args[:_SHOWN_ARGS]), b"(cut off)"]
        if (size_bytes := _size_bytes(args)) > left_bytes:
            parts.append([])
            left_bytes = _FRAME_BYTES
        parts[-1].append(args)
        left_bytes -= size_bytes
    return parts


def _is_shown_in_scripts(args: list[bytes]) -> bool:
    try:
        return {"admin", "noscript"}.isdisjoint(validation.lookup(args).flags)
    except CommandError:
        return False


def _without_passwords(spec: CommandSpec, args: list[bytes]) -> list[bytes]:
    """Return a copy of a command without passwords. Its handler may change the original."""
    if spec.name == b"AUTH":
        return [args[0], *[_REDACTED] * (len(args) - 1)]
    if spec.name == b"HELLO":
        # The two words after each AUTH are a user and a password.
        logins = {index for index, arg in enumerate(args) if arg.upper() == b"AUTH"}
        return [_REDACTED if logins & {at - 1, at - 2} else arg for at, arg in enumerate(args)]
    return args.copy()


def _size_bytes(args: list[bytes]) -> int:
    return _COMMAND_BYTES + _ARGUMENT_BYTES * len(args) + sum(map(len, args))
