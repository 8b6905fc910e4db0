"""The RDB files in `dumps/`: `python -m tests.tools.importer.make_dumps SERVER...` makes them anew.

Each SERVER is the path of a redis-server or valkey-server. It gets the commands that it knows.
"""

import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tests.shardkv.commands.redis_server import Connection, ErrorReply, redis_server
from tests.shardkv.types import samples
from tests.shardkv.types.samples import LATER_MS

DUMPS: Final = Path(__file__).with_name("dumps")
LIBRARY: Final = b"#!lua name=kept\nredis.register_function('seven', function() return 7 end)"
FLAGS: Final = ("--databases", "32", "--maxmemory-policy", "volatile-lfu")
_LONG: Final = "v" * 100
"""Too long for a hash to be packed."""
_OTHERS: Final = f"""
SELECT 3; SET string three; SET {{tag}}key tagged; SET SET set
SELECT 20; SET string twenty
SELECT 5
HSET packed a 1 b 2; HPEXPIREAT packed {LATER_MS} FIELDS 1 b
HSET table a {_LONG} b 2; HPEXPIREAT table {LATER_MS} FIELDS 1 b
HSET persisted a 1; HPEXPIREAT persisted {LATER_MS} FIELDS 1 a; HPERSIST persisted FIELDS 1 a
VADD vectors VALUES 2 1 1 element
ARSET array 0 short 1 3.5 {_LONG}; ARINSERT array next
XADD released 1-1 a b; XGROUP CREATE released g 0; XREADGROUP GROUP g c STREAMS released >
XNACK released g FAIL IDS 1 1-1
XADD produced IDMP producer message * a b
SELECT 0
"""


def common_commands() -> Iterator[list[bytes]]:
    """Yield the commands for database 0, which all servers and eraft know."""
    yield from (it for it in samples.commands(130) if b"ENTRIESREAD" not in it)
    for index, value in enumerate((*samples.INTEGERS, *samples.TEXTS)):
        yield [b"SET", b"string:%d" % index, value]
    yield [b"SET", b"", b"no name", b"PXAT", b"%d" % LATER_MS]


def fill(server: Connection) -> None:
    """Give a server the data of the dumps."""
    for args in common_commands():
        assert not isinstance(reply := server.execute(*args), ErrorReply), reply
    server.pipeline([it.encode().split() for it in re.split("[;\n]", _OTHERS.strip())])
    server.execute(b"FUNCTION", b"LOAD", LIBRARY)


def name_of(server: Connection) -> str:
    """Return the name of a server's dump, such as redis-7.0."""
    info = server.execute(b"INFO", b"server").decode()
    return "-".join(re.findall(r"(redis|valkey)_version:(\d+\.\d+)", info)[-1])


def main(programs: list[str]) -> None:
    for program in programs:
        with (
            tempfile.TemporaryDirectory() as path,
            redis_server(Path(path), cluster=False, program=program, flags=FLAGS) as server,
        ):
            fill(server)
            assert server.execute(b"SAVE") == b"OK"
            shutil.copyfile(Path(path, "dump.rdb"), DUMPS / f"{name_of(server)}.rdb")


if __name__ == "__main__":
    main(sys.argv[1:])
