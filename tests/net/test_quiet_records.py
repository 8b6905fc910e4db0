"""A record is quiet only if the log writer can do all that follows from its sync."""

import os
import select
import socket
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from eraft._impl import wal_writer
from eraft.net.shell import Shell
from eraft.node.disk.journal import Batch, Journal
from eraft.node.node import Node
from eraft.node.peers.known import Peers
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import Turn
from eraft.storage.write_ahead_log import WriteRequest


@pytest.mark.parametrize("waiting", ["nothing", "own entry", "acknowledgement", "message", "call"])
async def test_a_record_wakes_the_loop_for_what_only_the_loop_can_do(
    tmp_path: Path, waiting: str
) -> None:
    turn, outbox, replica = Turn(0, 0.0), Outbox(Peers(1)), SimpleNamespace(retired=False)
    node = Node.__new__(Node)
    node.turn, node.outbox, node.journal = turn, outbox, Journal(None, "", turn, outbox)
    traffic = SimpleNamespace(sockets=SimpleNamespace(unflushed={}), waiting_to_read=())
    shell = Shell(node, None, traffic)
    shell.disk_work = SimpleNamespace(prepare_segments=lambda: None)
    node.journal.flight = flight = Batch()
    flight.promises.append((replica, 2, b"two"))
    flight.tokens += [(replica, 7)] * (1 + (waiting == "own entry"))
    flight.after += [(replica, [])] * (waiting == "message")
    flight.calls += [print] * (waiting == "call")
    flight.seal()
    transport = SimpleNamespace(get_write_buffer_size=lambda: int(waiting == "acknowledgement"))
    near, far = socket.socketpair()
    wire = shell.wires[2] = wal_writer.Wire(near.fileno(), None, transport)
    writer = shell.log_writer
    with near, far, closing(wire), (tmp_path / "log").open("wb") as file, closing(writer):
        shell.write(WriteRequest(file=file, offset=0, data=bytes(4096), position=1), True)
    rings = bool(select.select([writer], [], [], 0)[0])
    os.close(writer.fileno())
    assert (writer.error, rings) == (0, waiting != "nothing")
