"""The replies of Redis 7.4 to random commands on streams, as checksums, for tests without it.

Usage, after a change of the commands:

    ERAFT_NEWER_SERVERS=DIR python -m tests.shardkv.commands.recorded_streams
"""

import random
import textwrap
import zlib
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.shardkv.commands.frames import Frame
from tests.shardkv.commands.redis_server import Connection, program_of, redis_server
from tests.shardkv.random_types import mixed, streams_7_4

FILE = Path(__file__).with_suffix(".txt")
COMMANDS = 2500


def commands() -> list[list[bytes]]:
    rng = random.Random(1)
    return [mixed(rng, "streams_7_4") for _ in range(COMMANDS)]


def checksum(args: list[bytes], reply: Frame) -> str:
    if reply.mark != b"-":
        reply = streams_7_4.normalize([args[0].upper(), *args[1:]], reply)
    return f"{zlib.crc32(repr(reply).encode()) & 0xFFFF:04x}"


def checksums_of(redis: Connection) -> list[str]:
    redis.execute(b"FLUSHALL")
    return [checksum(args, redis.frame(*args)) for args in commands()]


def recorded() -> list[str]:
    return FILE.read_text().split()


if __name__ == "__main__":
    with (
        TemporaryDirectory() as folder,
        redis_server(Path(folder), program=program_of("7.4")) as it,
    ):
        FILE.write_text(textwrap.fill(" ".join(checksums_of(it)), 100) + "\n")
