"""The version of Redis that tests compare with, and the commands that it has."""

from eraft.shardkv.command_table.specs import CommandSpec

VERSION = (7, 0)
DESCRIBED_OTHERWISE = (b"ZRANK", b"ZREVRANK", b"GEORADIUS", b"GEORADIUSBYMEMBER", b"PFCOUNT")
"""The first two have got another arity. Of the next two only COMMAND GETKEYS tells the second key.
Redis's PFCOUNT writes its result into the key."""


def is_as_in_redis(spec: CommandSpec) -> bool:
    """Return whether that Redis describes a command as eraft does."""
    return redis_has(spec) and spec.name not in DESCRIBED_OTHERWISE


def redis_has(spec: CommandSpec) -> bool:
    """Return whether that Redis has the command, according to its declaration."""
    major, minor, _ = map(int, spec.since.split("."))
    return (major, minor) <= VERSION and not spec.name.startswith((b"ERAFT.", b"SENTINEL"))


def flags_as_in_eraft(flags: list[bytes]) -> list[bytes]:
    """Return that Redis's flags of a command, but scripts may call blocking ones, as from 7.2."""
    return [flag for flag in flags if flag != b"noscript" or b"blocking" not in flags]
