"""The blocked clients of fronts that run release 35ac6e2f, until `eraft upgrade finish`.

That release has no tickets. Its front registers each blocked client at the leader as a *wait*, and
pops only after the leader has woken the wait. This module is the leader's side, and `Polling` calls
its `tick`. Waits with the same command form a *line*, whose keys are probed once for all of them.

A WAITS frame has messages in the form of commands, each with the id of its wait first:

    SLEEP id database age command   to the leader: the wait begins, or goes on. Repeated every 2 s
    LEAVE id                        to the leader
    WOKEN id                        to the front: the command may get something
    DROPPED id node                 to the front: that node may serve the database, or 0
"""

from __future__ import annotations

from collections import OrderedDict
from itertools import islice
from typing import NamedTuple

from eraft import databases
from eraft._impl import frames, resp
from eraft.errors import ProtocolError
from eraft.node.legacy.probes import probe, read_blocking
from eraft.node.peers.channel import Channel
from eraft.node.relay import relay_frames
from eraft.node.routing.router import Router
from eraft.node.turn import Turn
from eraft.shardkv.errors import parse_int
from eraft.shardkv.waits import BlockingRequest

LEASE_S = 7.0  # a wait is forgotten after this time without a SLEEP
LOOKS = 64  # the max number of lines that are probed in a tick
WAKES = 16  # the max number of waits of one line that are woken in a tick
# The max number of waits that are kept. Any further wait is probed only when it repeats its SLEEP.
WAITS = 200_000


class _Line(NamedTuple):
    """The waits with one command."""

    bucket: int
    request: BlockingRequest
    heard_s: dict[tuple[int, bytes], float]
    """By front and id: when the wait last sent SLEEP. The oldest wait comes first."""


class OlderFronts:
    """Wakes waits at once if something is there, and otherwise at a later tick."""

    def __init__(self, turn: Turn, router: Router, channel: Channel) -> None:
        self._turn = turn
        self._router = router
        self._channel = channel
        self._lines: OrderedDict[bytes, _Line] = OrderedDict()
        """By command, in the order in which ticks look at them."""
        self._waits: dict[tuple[int, bytes], _Line] = {}
        channel.handlers[frames.WAITS] = self._on_frame

    def tick(self) -> None:
        """Look at the keys of the next commands."""
        for command, line in list(islice(self._lines.items(), LOOKS)):
            self._lines.move_to_end(command)
            due_s = self._turn.now_s - LEASE_S
            for wait in [it for it, heard_s in line.heard_s.items() if heard_s <= due_s]:
                self._forget(wait)
            if not line.heard_s:
                del self._lines[command]
            elif self._is_ready(line):
                for wait in list(islice(line.heard_s, WAKES)):
                    self._send(wait, b"WOKEN")

    def _is_ready(self, line: _Line) -> bool:
        """Return whether this node leads the line's bucket, and the command would get something."""
        shard = self._router.leader_here(line.bucket)
        return shard is not None and not shard.rows.torn and bool(probe(shard, line.request))

    def _on_frame(self, front: int, body: bytes) -> None:
        for name, *args in relay_frames.split(body):
            if (name, len(args)) == (b"SLEEP", 4):
                self._on_sleep((front, args[0]), args[1], args[3])
            elif (name, len(args)) == (b"LEAVE", 1):
                self._forget((front, args[0]))
            else:
                raise ProtocolError(f"waits: {name[:20]!r} with {len(args)} arguments")

    def _on_sleep(self, wait: tuple[int, bytes], number: bytes, command: bytes) -> None:
        """Keep a wait, unless this node does not lead or the command would get something now."""
        database = parse_int(number)
        now_s = self._turn.now_s
        if database is None or not 0 <= database < databases.DATABASES:
            raise ProtocolError(f"waits: database {number[:20]!r}")
        request = read_blocking(command, databases.TAGS[database])
        line = self._lines.get(command) or _Line(databases.BUCKET_OF[database], request, {})
        if self._router.leader_here(line.bucket) is None:
            self._send(wait, b"DROPPED", b"%d" % self._router.server_of(line.bucket, now_s))
        elif self._is_ready(line):
            self._send(wait, b"WOKEN")
        elif len(self._waits) < WAITS and self._waits.setdefault(wait, line) is line:
            self._lines[command] = line
            line.heard_s[wait] = now_s

    def _send(self, wait: tuple[int, bytes], name: bytes, *args: bytes) -> None:
        """Send a wait its last message, and forget it."""
        self._forget(wait)
        front, wait_id = wait
        message = resp.encode_command([name, wait_id, *args])
        self._channel.send(front, frames.WAITS, message)

    def _forget(self, wait: tuple[int, bytes]) -> None:
        if (line := self._waits.pop(wait, None)) is not None:
            del line.heard_s[wait]
