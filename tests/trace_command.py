"""The path of a command through the layers: `python -m tests.trace_command SET key value`.

Two real nodes run in this process, with sockets on the loopback interface and logs on disk. A
client sends the command to the leader, and a profiler records the calls until the reply arrives.
Each block of the output is one callback of the event loop, or one request to a log writer thread.
A line shows where the command enters another file, whose folder is its layer. A comma as a word
of its own separates the commands of a pipeline.

The nodes tick only while the client waits and nothing else happens. Of these ticks, the output has
those that lead to a reply.

    python -m tests.trace_command --standalone SET key value
    python -m tests.trace_command MULTI , INCR key , GET key , EXEC
    python -m tests.trace_command EVAL "return redis.call('INCR', KEYS[1])" 1 key
    python -m tests.trace_command BRPOP queue 1
    python -m tests.trace_command --meanwhile "LPUSH queue job" BRPOP queue 0
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle, groupby
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

if TYPE_CHECKING:
    from eraft.net.shell import Shell
    from eraft.node.node import Node
    from tests.net.serving import Stream

CODE: Final = f"{Path(__file__).parents[1] / 'eraft'}/"
KERNEL: Final = "kernel"
SYSTEM_CALLS: Final = {"readv", "write", "send", "pwritev", "fdatasync"}
WRITE_NOTES: Final = {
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
NOTES: Final = WRITE_NOTES | {
    "Blocked.on_filled": "takes the popped element",
    "Blocked.time_out": "the timeout has passed",
}
"""Remarks on the milestones of a write and of a pop. These functions are always shown."""
MIN_CALLS: Final = 8
"""A function that leads to fewer calls is a detail, unless one is a milestone or a system call."""
READ_BYTES: Final = 65536
POLL_S: Final = 0.005
QUIET_S: Final = 0.025
"""The nodes take turns to tick after so long without a call, so each has about its usual rate."""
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
        self.blocks: list[tuple[int, Call] | str] = []
        """The outermost calls in the order of their start, each with the id of its node, and
        remarks between them."""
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
        elif event == "c_call" and len(stack) == 1 and function.__qualname__ == "SimpleQueue.get":
            stack.clear()  # the thread's next request is a new block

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


def replicates(node: Node) -> bool:
    """Whether the node waits for a batch to fill, or for an entry to commit."""
    led = (replica.raft for replica in node.replicas.values() if replica.leading)
    return bool(node.turn.lingering) or any(raft.commit < raft.log.last_index for raft in led)


def expects_events(node: Node) -> bool:
    """Whether the node waits for a thread, a timer or a follower."""
    return bool(node.journal.flight or node.log._preparing) or replicates(node)


async def until_idle(shells: list[Shell]) -> None:
    """Wait until no node expects an event, and the event loop has had none for them."""
    while True:
        for shell in shells:
            shell.poll_log_writer()  # it wakes nobody for a record that is only acknowledged
            shell.schedule_if_needed()  # the last tick's report would leave with the command
        recorder = Recorder()
        recorder.is_on = True
        sys.setprofile(recorder.profile)
        await asyncio.sleep(POLL_S)
        sys.setprofile(None)
        if not recorder.blocks and not any(expects_events(shell.node) for shell in shells):
            return


class Exchange:
    """A client's wait for `count` replies, while the nodes' own ticks are off."""

    def __init__(self, client: Stream, count: int, recorder: Recorder, nodes: list[Node]) -> None:
        from tests.sim.commands import parse

        self.reply = b""
        self._is_complete = lambda: parse(b"*%d\r\n" % count + self.reply, 0) is not None
        self._client = client
        self._recorder = recorder
        self._nodes = nodes

    async def waits(self) -> bool:
        """Read until all replies are there, or the nodes are quiet. Return whether one lacks."""
        reader, blocks = self._client.reader, self._recorder.blocks
        while not (self._is_complete() or reader.at_eof()):
            before = len(blocks)
            try:
                self.reply += await asyncio.wait_for(reader.read(READ_BYTES), QUIET_S)
            except TimeoutError:
                if len(blocks) == before and not self._replicates():
                    return True
        return False

    def _replicates(self) -> bool:
        sys.setprofile(None)  # these calls are not the command's
        found = any(map(replicates, self._nodes))
        sys.setprofile(self._recorder.profile)
        return found

    async def tick_until_replied(self, ticks: dict[int, Callable[[], None]], wait_s: float) -> None:
        """Let the nodes tick in turn, and keep the blocks of the ticks that lead to a reply."""
        blocks, end_s = self._recorder.blocks, time.monotonic() + wait_s
        for node_id in cycle(ticks):
            kept, before = len(blocks), self.reply
            blocks.append("The client waits until this tick.")
            NODE.set(node_id)
            ticks[node_id]()
            if not await self.waits():
                return
            if self.reply == before:
                del blocks[kept:]
            if time.monotonic() > end_s:
                blocks.append(f"The client still waits after {wait_s:g} s.")
                return


async def record(
    options: argparse.Namespace, directory: Path
) -> tuple[list[tuple[int, Call] | str], dict[int, str], bytes]:
    """Send commands to a new cluster. Return the blocks, the roles of the nodes, and the reply."""
    from eraft.net.ticker import Ticker
    from eraft.node.options import NodeOptions
    from eraft.storage.directory import format_directory
    from eraft.tools.cluster_client import admin
    from eraft.tools.supervisor.local_cluster.free_ports import PORTS_PER_NODE, choose_base_port
    from tests.cli.local import SEGMENT_SIZE_BYTES
    from tests.cluster.nodes import command as encode
    from tests.net.serving import Stream, serving, until

    recorder, servers, nodes, standalone = Recorder(), {}, {}, options.standalone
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
        address = nodes[follower if standalone else leader].client
        client, other = await Stream.to(address), await Stream.to(address)
        if standalone:  # a front relays writes only once its start is durable
            await until(lambda: servers[follower].node.relays.start.number)
        # No heartbeats: all that runs is due to the command.
        tick, stopped = Ticker._tick, {}
        with patch.object(Ticker, "_tick", lambda ticker: stopped.setdefault(NODE.get(), ticker)):
            await until(lambda: len(stopped) == len(servers))  # each has had its last tick
            await until_idle([server.shell for server in servers.values()])
            commands, running = commands_of(options.command), [it.node for it in servers.values()]
            exchange = Exchange(client, len(commands), recorder, running)
            sys.setprofile(recorder.profile)
            recorder.is_on = True
            client.writer.write(b"".join(encode(*it) for it in commands))
            if options.meanwhile and await exchange.waits():
                recorder.blocks.append(f"A second client sends {shlex.join(options.meanwhile)}.")
                other.writer.write(b"".join(encode(*it) for it in commands_of(options.meanwhile)))
            if await exchange.waits():
                ticks = {node_id: partial(tick, ticker) for node_id, ticker in stopped.items()}
                await exchange.tick_until_replied(ticks, options.wait_s)
            recorder.is_on = False
            sys.setprofile(None)
        client.writer.close()
        other.writer.close()
    roles = {leader: "leader", follower: "front" if standalone else "follower"}
    return recorder.blocks, roles, exchange.reply


def commands_of(words: list[str]) -> list[list[bytes]]:
    """Return the commands between the commas."""
    runs = groupby(map(os.fsencode, words), lambda it: it == b",")
    return [[*run] for is_comma, run in runs if not is_comma]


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


def trace(options: argparse.Namespace) -> Iterator[str]:
    """Yield the lines to print."""
    os.environ["ERAFT_IMPL"] = "python"  # the profiler does not see compiled functions
    import uvloop

    with TemporaryDirectory() as directory:
        recording = record(options, Path(directory))
        blocks, roles, reply = uvloop.run(asyncio.wait_for(recording, WAIT_S + options.wait_s))
    for block in blocks:
        if isinstance(block, str):
            yield block
        elif lines := list(lines_of(block[1], everything=options.all)):
            yield f"{roles[block[0]]}:"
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
    parser.add_argument(
        "--meanwhile",
        type=shlex.split,
        metavar="COMMAND",
        help="a command that a second client sends once the first one waits",
    )
    parser.add_argument(
        "--wait-s", type=float, default=10, help="seconds after which a waiting client gives up"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER, help="by default SET key value")
    options = parser.parse_args()
    options.command = options.command or ["SET", "key", "value"]
    print(*trace(options), sep="\n")


if __name__ == "__main__":
    main()
