"""The path of a command through the layers: `python -m tests.trace_command SET key value`.

Two real nodes run in this process, with sockets on the loopback interface and logs on disk. A
client sends the command to the leader, and a profiler records the calls until the reply arrives.
Each block of the output is one callback of the event loop, or one request to a log writer thread.
A line shows where the command enters another file, whose folder is its layer. A comma as a word
of its own separates the commands of a pipeline.

    python -m tests.trace_command --standalone SET key value
    python -m tests.trace_command MULTI , INCR key , GET key , EXEC
    python -m tests.trace_command EVAL "return redis.call('INCR', KEYS[1])" 1 key
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack
from contextvars import ContextVar
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

if TYPE_CHECKING:
    from eraft.net.shell import Shell
    from eraft.node.node import Node

CODE: Final = f"{Path(__file__).parents[1] / 'eraft'}/"
KERNEL: Final = "kernel"
SYSTEM_CALLS: Final = {"readv", "write", "send", "pwritev", "fdatasync"}
NOTES: Final = {
    "Sockets.receive": "reads the client's socket",
    "Parser.feed_and_parse": "parses the command",
    "WriteBatch.append": "adds it to the write batch",
    "RelayQueue._take": "makes a batch for the leader",
    "WriteSetRequest.execute": "executes it on a write set",
    "Invocation.run": "runs the script",
    "ReplicaState.propose": "makes the batch an entry",
    "Wire.post": "sends a frame to a node",
    "WriteAheadLog.append": "makes a log record",
    "append_entries": "appends the entry",
    "LogWriter._run": "makes the record durable",
    "Wire.answer": "acknowledges the entry",
    "Leadership.on_append_reply": "counts the follower's copy",
    "Leadership.on_persisted": "counts its own copy",
    "ReplicaState.take_committed": "a majority has it: committed",
    "apply_entries": "applies the entry",
    "Overlay.put": "to RocksDB in a later turn",
    "RelayQueue.on_answer": "takes the leader's replies",
    "PlainTransport.write": "sends the reply",
}
"""Remarks on the milestones of a write. These functions are shown whenever they run."""
MIN_CALLS: Final = 8
"""A function that leads to fewer calls is a detail, unless one is a milestone or a system call."""
READ_BYTES: Final = 65536
POLL_S: Final = 0.005
WAIT_S: Final = 30.0

NODE: Final = ContextVar("node", default=0)
"""The id of the running node. Callbacks of the event loop inherit it."""


@dataclass
class Call:
    """A function of eraft or a system call, with the calls that it has made."""

    file: str
    name: str
    frame: FrameType | None = None
    calls: list[Call] = field(default_factory=list)

    def walk(self) -> Iterator[Call]:
        """Yield this call and all below it."""
        yield self
        for call in self.calls:
            yield from call.walk()

    @property
    def is_detail(self) -> bool:
        """Whether the short form leaves it out."""
        calls = list(self.walk())
        matters = any(call.file == KERNEL or call.name in NOTES for call in calls)
        return len(calls) <= MIN_CALLS and not matters


class Recorder:
    """The profiler of all threads."""

    def __init__(self) -> None:
        self.is_on = False
        self.blocks: list[tuple[int, Call]] = []
        """The outermost calls in the order of their start, each with the id of its node."""
        self._stacks: dict[int, list[Call]] = {}

    def profile(self, frame: FrameType, event: str, function: Any) -> None:
        """Called by the interpreter at each call and return."""
        code = frame.f_code
        if not self.is_on or not code.co_filename.startswith(CODE):
            return
        stack = self._stacks.setdefault(threading.get_ident(), [])
        if event == "call":
            if not stack and frame.f_back and frame.f_back.f_code.co_filename.startswith(CODE):
                self._enter(stack, frame.f_back)  # the loop of a thread, which has begun earlier
            self._enter(stack, frame)
        elif event == "return" and stack and stack[-1].frame is frame:
            stack.pop().frame = None
        elif event == "c_call" and stack and function.__name__ in SYSTEM_CALLS:
            stack[-1].calls.append(Call(KERNEL, f"{function.__name__}()"))

    def _enter(self, stack: list[Call], frame: FrameType) -> None:
        call = Call(frame.f_code.co_filename.removeprefix(CODE), frame.f_code.co_qualname, frame)
        if stack:
            stack[-1].calls.append(call)
        else:
            self.blocks.append((NODE.get(), call))
        stack.append(call)

    def follow_threads(self, node_id: int) -> None:
        """Profile the threads that start from now on, as those of this node."""

        def begin(*_: object) -> None:
            NODE.set(node_id)
            sys.setprofile(self.profile)

        threading.setprofile(begin)


def expects_events(node: Node) -> bool:
    """Whether the node waits for a thread, a timer or a follower."""
    led = (replica.raft for replica in node.replicas.values() if replica.leading)
    uncommitted = any(raft.commit < raft.log.last_index for raft in led)
    return bool(node.journal.flight or node.log._preparing or node.turn.lingering or uncommitted)


async def until_idle(shells: list[Shell]) -> None:
    """Wait until no node expects an event, and the event loop has had none for them."""
    while True:
        for shell in shells:
            shell.poll_log_writer()  # it wakes nobody for a record that is only acknowledged
        recorder = Recorder()
        recorder.is_on = True
        sys.setprofile(recorder.profile)
        await asyncio.sleep(POLL_S)
        sys.setprofile(None)
        if not recorder.blocks and not any(expects_events(shell.node) for shell in shells):
            return


async def record(
    commands: list[list[bytes]], directory: Path, *, standalone: bool
) -> tuple[list[tuple[str, Call]], bytes]:
    """Send commands to a new cluster. Return the blocks, each with a role, and the reply."""
    from eraft.cli import admin
    from eraft.cli.local_cluster.free_ports import PORTS_PER_NODE, choose_base_port
    from eraft.net.ticker import Ticker
    from eraft.node.options import NodeOptions
    from eraft.storage.directory import format_directory
    from tests.cli.local import SEGMENT_SIZE_BYTES
    from tests.cluster.nodes import command as encode
    from tests.net.serving import Stream, serving, until
    from tests.sim.commands import parse

    recorder, servers, nodes = Recorder(), {}, {}
    for node_id, base in enumerate((port := choose_base_port(2), port + PORTS_PER_NODE), 1):
        addresses = (f"127.0.0.1:{base + offset}" for offset in range(3))
        nodes[node_id] = NodeOptions(str(directory / str(node_id)), *addresses)
    peers = {node_id: node.peer for node_id, node in nodes.items()}
    async with AsyncExitStack() as stack:
        for node_id, node in nodes.items():
            format_directory(
                node.data_dir, "trace", node_id, peers, segment_size_bytes=SEGMENT_SIZE_BYTES
            )
            NODE.set(node_id)
            recorder.follow_threads(node_id)
            servers[node_id] = await stack.enter_async_context(serving(node))
        threading.setprofile(None)
        first = servers[1].node
        await until(lambda: sum(bool(it.store_id) for it in first.table.nodes.values()) == 2)
        mode = "standalone" if standalone else "cluster"
        for words in (("JOIN", 1, 1, 2), ("MODE", mode), ("OPEN",)):
            await asyncio.to_thread(admin.ask, nodes[1].admin, "META", *words)
        await until(lambda: any(any(it.node.service.batches.admit) for it in servers.values()))
        await until(
            lambda: all(it.node.table.opened and it.node.leader_of(1) for it in servers.values())
        )
        leader = first.leader_of(1)
        (follower,) = nodes.keys() - {leader}
        client = await Stream.to(nodes[follower if standalone else leader].client)
        if standalone:  # a front relays writes only once its start is durable
            await until(lambda: servers[follower].node.relays.start.number)
        # No heartbeats: all that runs is due to the command.
        with patch.object(Ticker, "_tick") as tick:
            await until(lambda: tick.call_count == len(servers))  # each has had its last tick
            await until_idle([server.shell for server in servers.values()])
            sys.setprofile(recorder.profile)
            recorder.is_on = True
            client.writer.write(b"".join(encode(*args) for args in commands))
            reply, head = b"", b"*%d\r\n" % len(commands)
            while parse(head + reply, 0) is None and not client.reader.at_eof():
                reply += await client.reader.read(READ_BYTES)
            recorder.is_on = False
            sys.setprofile(None)
        client.writer.close()
    roles = {leader: "leader", follower: "front" if standalone else "follower"}
    return [(roles[node_id], call) for node_id, call in recorder.blocks], reply


def lines_of(call: Call, *, everything: bool, caller: str = "", depth: int = 0) -> Iterator[str]:
    """Yield a line for the call if it enters another file, and the lines of its calls."""
    if call.is_detail and not everything:
        return
    if everything or call.file != caller or call.name in NOTES:
        name = " " * depth + call.name
        yield f"  {call.file:40} {name:42} {NOTES.get(call.name, '')}".rstrip()
        depth += 1
    for inner in call.calls:
        yield from lines_of(inner, everything=everything, caller=call.file, depth=depth)


def trace(commands: list[list[bytes]], *, everything: bool, standalone: bool) -> Iterator[str]:
    """Yield the lines to print."""
    os.environ["ERAFT_IMPL"] = "python"  # the profiler does not see compiled functions
    import uvloop

    with TemporaryDirectory() as directory:
        recording = record(commands, Path(directory), standalone=standalone)
        blocks, reply = uvloop.run(asyncio.wait_for(recording, WAIT_S))
    for role, call in blocks:
        if lines := list(lines_of(call, everything=everything)):
            yield f"{role}:"
            yield from lines
    yield f"reply: {reply!r}"


def main() -> None:
    """Print the path of the command on the command line."""
    parser = argparse.ArgumentParser(
        "python -m tests.trace_command",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--all", action="store_true", help="also show the small functions")
    parser.add_argument(
        "--standalone", action="store_true", help="standalone mode, with the follower as the front"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER, help="by default SET key value")
    args = parser.parse_args()
    words = map(os.fsencode, args.command or ["SET", "key", "value"])
    commands = [[*run] for is_comma, run in groupby(words, lambda it: it == b",") if not is_comma]
    print(*trace(commands, everything=args.all, standalone=args.standalone), sep="\n")


if __name__ == "__main__":
    main()
