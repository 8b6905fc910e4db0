"""Conversations of several connections, byte for byte against a real redis-server."""

import socket
from contextlib import ExitStack

from tests.cli.local import WAIT_S
from tests.sim.opening import opened


def compare(real: tuple[str, int], conversation: str, protocol: int) -> None:
    """Assert that all connections get what Redis sends. `real` is the fixture of that name.

    The steps are separated by bars or lines. Each is the name of a connection, and its command.
    """
    mode, port = real
    steps = [it.split(None, 1) for it in conversation.strip().replace("\n", "|").split("|")]
    world = opened(mode=mode)
    world.tick(4)
    with ExitStack() as stack:
        pairs = {}
        for number, who in enumerate(sorted({who for who, _ in steps})):
            ours = world.connect(world.leader(1) if mode == "cluster" else 1 + number % 3)
            theirs = stack.enter_context(socket.create_connection(("127.0.0.1", port), WAIT_S))
            stream = stack.enter_context(theirs.makefile("rb"))
            ours.ask(f"HELLO {protocol}")
            theirs.sendall(b"HELLO %d\r\nFLUSHALL\r\nPING\r\n" % protocol)
            assert b"+PONG\r\n" in stream
            ours.received = b""
            pairs[who] = ours, theirs, stream
        for who, command in [*steps, *((who, "RESET") for who in pairs)]:
            pairs[who][0].ask(command)
            pairs[who][1].sendall(command.encode() + b"\r\n")
            world.tick()
            assert pairs[who][0].client.idle, (who, command)
            for ours, _, stream in pairs.values():
                for line in ours.received.splitlines(keepends=True):
                    assert line == stream.readline(), (who, command, ours.received)
                ours.received = b""
