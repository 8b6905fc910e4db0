"""A node knows all commands, and describes their arguments as Redis does."""

import subprocess
import sys
from typing import Any

import pytest

from eraft._impl import resp
from eraft.shardkv.command_table.specs import ALL_COMMANDS
from tests.node.commands.conftest import RealRedis
from tests.node.commands.decoding import decoded
from tests.node.commands.local_node import LocalNode
from tests.shardkv.random_commands import is_in_random_types

pytestmark = pytest.mark.ci


IMPORT_THE_REST = """
import sys
from importlib import import_module
from pkgutil import walk_packages

import_module(sys.argv[1])

from eraft import node, shardkv
from eraft.shardkv.command_table.specs import ALL_COMMANDS

known = set(ALL_COMMANDS)
for package in (node, shardkv):
    for module in walk_packages(package.__path__, package.__name__ + "."):
        import_module(module.name)
sys.exit(f"missing: {set(ALL_COMMANDS) - known}" if set(ALL_COMMANDS) - known else 0)
"""


@pytest.mark.parametrize("module", ["eraft.node.node", "eraft.node.admin.admin_client"])
def test_what_serves_clients_or_checks_users_knows_all_commands(module: str) -> None:
    subprocess.run([sys.executable, "-c", IMPORT_THE_REST, module], check=True)


# COMMAND DOCS

SINCE = frozenset((b"since", b"deprecated_since"))
"""What Redis also says of arguments."""
DIFFERENT = {
    **dict.fromkeys(
        (b"EXPIRE", b"PEXPIRE", b"EXPIREAT", b"PEXPIREAT"), "XX and GT can be given together"
    ),
    b"SET": "IFEQ and IFNE are eraft's own",
    **dict.fromkeys((b"PSUBSCRIBE", b"PUNSUBSCRIBE"), "its patterns are strings"),
    b"COPY": "its keys have other names",
    b"LCS": "MINMATCHLEN has another name for its value",
    b"RESTORE": "IDLETIME has another name for its value",
    b"SCAN": "TYPE has another name for its value",
    **dict.fromkeys(
        (b"ACL|LOG", b"CLIENT|REPLY", b"COMMAND|LIST", b"HELLO"), "a choice has another name"
    ),
    **dict.fromkeys(
        (b"CLIENT|NO-EVICT", b"CLIENT|PAUSE", b"CLIENT|UNBLOCK"), "a choice has another name"
    ),
    **dict.fromkeys((b"CLIENT|KILL", b"CLIENT|LIST"), "simpler"),
    **dict.fromkeys((b"COMMAND|GETKEYS", b"COMMAND|GETKEYSANDFLAGS"), "Redis shows none"),
    **dict.fromkeys((b"BITCOUNT", b"BITPOS", b"BITFIELD"), "a block has another name"),
    b"BITFIELD_RO": "Redis has a flag for words that are repeated",
    b"CONFIG|GET": "Redis has a block of one argument",
    **dict.fromkeys(
        (b"ZINCRBY", b"ZINTER", b"ZINTERSTORE", b"ZUNION", b"ZUNIONSTORE"),
        "Redis calls an increment or a weight an integer",
    ),
    **dict.fromkeys((b"ZCOUNT", b"ZREMRANGEBYSCORE"), "a bound such as (1 is no double"),
    **dict.fromkeys((b"SORT", b"SORT_RO"), "Redis has a flag for words that are repeated"),
    **dict.fromkeys((b"XREADGROUP", b"XTRIM", b"ZRANGESTORE"), "other blocks, with the same hint"),
    **dict.fromkeys(
        b"GEOHASH GEOPOS HSCAN PFMERGE XADD ZRANK ZREVRANK".split(), "as in later versions of Redis"
    ),
    **dict.fromkeys(
        b"CLIENT|TRACKING GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO GEOSEARCH"
        b" GEOSEARCHSTORE".split(),
        "other blocks",
    ),
}


def described(arguments: list[list[Any]], ignored: frozenset[bytes]) -> list[dict[bytes, Any]]:
    """Return what COMMAND DOCS says of arguments, without the ignored fields."""
    found = []
    for flat in arguments:
        fields = dict(zip(flat[::2], flat[1::2], strict=True))
        if b"arguments" in fields:
            fields[b"arguments"] = described(fields[b"arguments"], ignored)
        found.append({name: it for name, it in fields.items() if name not in ignored})
    return found


def arguments(reply: bytes, ignored: frozenset[bytes]) -> list[dict[bytes, Any]]:
    """Return the arguments in a reply to COMMAND DOCS about one command."""
    marked = reply.replace(b"\r\n+", b"\r\n++")  # redis-cli insists that flags are status replies
    _, flat = decoded(marked)
    return described(dict(zip(flat[::2], flat[1::2], strict=True)).get(b"arguments", []), ignored)


def test_arguments_are_described_as_by_redis(redis: RealRedis) -> None:
    node = LocalNode()
    session = node.connect()
    differing = set()
    for spec in ALL_COMMANDS.values():
        ask = [b"COMMAND", b"DOCS", spec.name]
        if redis.ask(ask) == b"*0\r\n":
            continue  # it is not in Redis 7.0
        ours = resp.encode([node.execute(session, ask)], 0, 1, 2)
        # Commands on collections have many choices and blocks, whose names no hint shows.
        ignored = SINCE | {b"name"} if is_in_random_types(spec) else SINCE
        if arguments(ours, ignored) != arguments(redis.ask(ask), ignored):
            differing.add(spec.name)
    assert sorted(differing ^ set(DIFFERENT)) == []
