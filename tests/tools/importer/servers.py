"""Real sources of several servers."""

import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.cli.local import wait_until
from tests.shardkv.commands.redis_server import SERVER, Connection, ErrorReply, redis_server

needs_redis = pytest.mark.skipif(SERVER is None, reason="redis-server is not installed")
SLOT_OF_A = 15495


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def run(server: Connection, *lines: str) -> Any:
    """Execute commands that must succeed; return the last reply."""
    replies = server.pipeline([it.encode().split() for it in lines])
    assert not [it for it in replies if isinstance(it, ErrorReply)], replies
    return replies[-1]


@contextmanager
def redis_cluster(directory: Path, *flags: Sequence[str]) -> Iterator[list[Connection]]:
    """Yield two masters, started with these flags. The first has the key b, the second a."""
    with ExitStack() as stack:
        masters = []
        for number, own in enumerate(flags or ((), ())):
            (home := directory / f"master{number}").mkdir()
            masters.append(stack.enter_context(redis_server(home, flags=own)))
        first, second = masters
        run(first, "CLUSTER DELSLOTSRANGE 8192 16383")
        run(second, "CLUSTER DELSLOTSRANGE 0 8191")
        port, bus = run(second, "CLUSTER NODES").split()[1].rpartition(b":")[2].split(b"@")
        run(first, f"CLUSTER MEET 127.0.0.1 {int(port)} {int(bus.partition(b',')[0])}")

        def is_whole(master: Connection) -> bool:
            state = run(master, "CLUSTER INFO")
            return b"cluster_state:ok" in state and b"cluster_slots_ok:16384" in state

        wait_until(lambda: all(map(is_whole, masters)), "the masters know each other")
        run(first, "SET b 1")
        run(second, "SET a 1")
        yield masters
