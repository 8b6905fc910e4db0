"""The replication link of a live import: a thread that acts as a replica of the source Redis.

It sends PSYNC, and writes the snapshot and the stream of writes to the spool, from which
`LiveImport` replays them. It connects again after a failure. An offset counts the bytes of the
stream so far, while PSYNC takes the number of the next byte.

The *spool* is a directory of files. Its `end` is the offset up to which the stream is received. Its
`history` is the source's replication id, and is empty until a snapshot is complete.
"""

from __future__ import annotations

import re
import socket
import sys
import threading
import time
from collections import deque
from contextlib import closing, suppress
from functools import partial
from typing import BinaryIO, Final, NamedTuple

from eraft import limits
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.importer import source
from eraft.tools.importer.follow import lineage
from eraft.tools.importer.follow.acknowledgements import HEARTBEAT_S, Acknowledger
from eraft.tools.importer.follow.spool import Spool
from eraft.tools.importer.source import Info, Server

_POLL_S: Final = 0.1
_SWITCH_S: Final = 0.0001
"""After each system call, the thread waits this long for a busy replay to yield the interpreter.
With Python's 5 ms, a WAIT at the source would take many times that."""
_AGAIN_S: Final = 0.2
"""The pause before the link connects again."""
_SNAPSHOTS: Final = 3
"""How many snapshots the source may abort before the import gives up."""
_VALKEY_VERSION: Final = "9.0.0"
"""Valkey writes a snapshot for its replica's version, and fails at field TTLs for an older one."""
_LINE_BYTES: Final = 1 * limits.KIB
_FULL: Final = re.compile(rb"\+FULLRESYNC (\w+) (\d+)")
_PARTIAL: Final = re.compile(rb"\+CONTINUE ?(\w*)")
_SIZE: Final = re.compile(rb"\$(?:(\d+)|EOF:(.{40}))")
_PASSING: Final = ("LOADING", "NOMASTERLINK", "BUSY", "MASTERDOWN", "max number of clients")
REFUSED: Final = (
    "Its user needs +psync and +replconf, and hosted services often allow neither. Without them,"
    " stop the application, and run `eraft import redis://...` without --follow"
)


class _Broken(Exception):
    """The connection has ended, and another one may work."""


class _Arrival(NamedTuple):
    offset: int
    time_s: float


class ReplicaLink:
    """Receives from the start of a `with` block to its end, and connects again by itself."""

    def __init__(self, server: Server, spool: Spool) -> None:
        self.trouble = "it has not answered yet"
        """Why there is no connection, "" if there is one."""
        self.applied = 0
        """The offset that the replay has reached."""
        self.snapshot_bytes = 0
        self._server = server
        self._spool = spool
        self._arrivals: deque[_Arrival] = deque()
        """Offsets of the stream, each with the time at which the bytes after it arrived."""
        self._snapshots = 0
        self._acknowledger: Acknowledger | None = None
        self._usual_switch_s = sys.getswitchinterval()
        self._error: Exception | None = None
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="replica link", daemon=True)

    def __enter__(self) -> ReplicaLink:
        sys.setswitchinterval(_SWITCH_S)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join(admin.CONNECT_S + HEARTBEAT_S)  # even if it is late, it writes no more
        sys.setswitchinterval(self._usual_switch_s)

    def check(self) -> None:
        """Raise what has ended the thread."""
        if self._error is not None:
            raise self._error

    @property
    def clients(self) -> int:
        """How many of the source's `connected_clients` are the link's. A replica is not one."""
        return int(self._acknowledger is not None and self._acknowledger.connection is not None)

    @property
    def lag_s(self) -> float:
        """For how long the oldest write that is received has waited to be applied."""
        arrivals = self._arrivals
        while len(arrivals) > 1 and arrivals[1].offset <= self.applied:
            arrivals.popleft()
        is_behind = arrivals and self.applied < self._spool.end
        return time.monotonic() - arrivals[0].time_s if is_behind else 0.0

    def _run(self) -> None:
        try:
            while not self._stopped.is_set():
                try:
                    self._follow()
                except (_Broken, admin.Unreachable) as error:
                    self.trouble = str(error)
                except admin.Refused as error:
                    if not any(it in str(error) for it in _PASSING):
                        raise CommandFailed(
                            f"the source refuses to replicate: {error}. {REFUSED}"
                        ) from None
                    self.trouble = str(error)
                self._stopped.wait(_AGAIN_S)
        except Exception as error:
            self._error = error

    def _follow(self) -> None:
        spool = self._spool
        with self._server.connect() as connection:
            # With `eof` the source needs no room on its disk, and its dump.rdb stays as it is.
            connection.call("REPLCONF", "capa", "eof", "capa", "psync2")
            with suppress(admin.Refused):  # only Valkey knows it
                connection.call("REPLCONF", "version", _VALKEY_VERSION)
            info = Info.read(connection.call("INFO"))
            wire = _Wire(connection.detach(), self._stopped)
            history = spool.history
            wire.send("PSYNC", *((history, spool.end + 1) if history else ("?", -1)))
            self.trouble = "it is making the snapshot" if not history else self.trouble
            line = wire.line()
            if (full := _FULL.fullmatch(line)) and not history:
                self._count_snapshot()
                with spool.receiving_snapshot(full[1].decode(), int(full[2])) as file:
                    self._receive_snapshot(wire, file)
            # The source cannot resume. A new copy is safe only if it has all writes of the old one.
            elif full and lineage.has_all(info, history, spool.origin, spool.end):
                raise lineage.BacklogLost
            elif full:
                raise lineage.OtherHistory(info)
            elif resumed := _PARTIAL.fullmatch(line):
                spool.history = resumed[1].decode() or history  # another one after a failover
            else:
                raise admin.Refused(line.decode(errors="replace").removeprefix("-"))
            spool.origin = lineage.origin_of(info)
            self.trouble = ""
            connect = partial(self._server.connect_to, connection.where)
            with closing(Acknowledger(connect, info)) as self._acknowledger:
                self._receive_writes(wire, self._acknowledger)

    def _count_snapshot(self) -> None:
        """Give up after some failures: for each snapshot the source forks, and reads all keys."""
        self._snapshots += 1
        if self._snapshots > _SNAPSHOTS:
            raise CommandFailed(
                f"the source has aborted {_SNAPSHOTS} snapshots. Its log says why; if it names the"
                ' output buffer: CONFIG SET client-output-buffer-limit "replica 0 0 0"'
            )

    def _receive_snapshot(self, wire: _Wire, file: BinaryIO) -> None:
        line = wire.line()
        size = _SIZE.fullmatch(line)
        if size is None:
            raise _Broken(f"expected a snapshot, but the source sent {line[:80]!r}")
        self.trouble = ""
        self.snapshot_bytes = 0
        # The source announces either the snapshot's length, or a mark that ends it.
        length, mark = size.groups()
        tail = b""
        while not (tail == mark if mark else self.snapshot_bytes == int(length)):
            left_bytes = limits.MIB if mark else int(length) - self.snapshot_bytes
            data = wire.receive(left_bytes)
            file.write(data)
            self.snapshot_bytes += len(data)
            tail = (tail + data[-40:])[-40:]

    def _receive_writes(self, wire: _Wire, acknowledger: Acknowledger) -> None:
        spool = self._spool
        while True:
            if time.monotonic() >= acknowledger.due_s:
                wire.send("REPLCONF", "ACK", acknowledger.next_offset(spool.end))
            if data := wire.receive(limits.MIB, min(acknowledger.pause_s, _POLL_S)):
                now_s = time.monotonic()
                if not self._arrivals or now_s - self._arrivals[-1].time_s >= _POLL_S:
                    self._arrivals.append(_Arrival(spool.end, now_s))
                spool.append(data)
                acknowledger.on_received(data, spool.end)


class _Wire:
    """A socket whose reads time out quickly, so that its thread can acknowledge and stop."""

    def __init__(self, sock: socket.socket, stopped: threading.Event) -> None:
        if sock.family != socket.AF_UNIX:  # an ACK gets no reply, so Nagle would delay the next one
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket = sock
        self._stopped = stopped
        self._heard_s = time.monotonic()

    def send(self, *command: str | int) -> None:
        try:
            self._wait_at_most(_POLL_S)
            self._socket.sendall(admin.encode(*command))
        except OSError as error:
            raise _Broken(error.strerror or str(error)) from None

    def _wait_at_most(self, timeout_s: float) -> None:
        if self._socket.gettimeout() != timeout_s:
            self._socket.settimeout(timeout_s)

    def receive(self, max_bytes: int, wait_s: float = _POLL_S) -> bytes:
        """Return what has come, b"" if nothing has for a moment."""
        try:
            self._wait_at_most(wait_s)
            data = self._socket.recv(min(max_bytes, limits.MIB))
        except TimeoutError:
            data = None
        except OSError as error:
            raise _Broken(error.strerror or str(error)) from None
        if data == b"" or self._stopped.is_set():
            raise _Broken("the source has closed the connection")
        if data:
            self._heard_s = time.monotonic()
        elif time.monotonic() - self._heard_s > source.ANSWER_S:
            raise _Broken(f"the source has been silent for {source.ANSWER_S:.0f} s")
        return data or b""

    def line(self) -> bytes:
        """Return the next line. While it makes a snapshot, the source sends empty ones."""
        line = b""
        while not line.endswith(b"\r\n") and len(line) < _LINE_BYTES:
            line = (line + self.receive(1)).lstrip(b"\n")
        return line.removesuffix(b"\r\n")
