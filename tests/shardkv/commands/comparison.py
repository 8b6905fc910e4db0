"""Comparison of the state machine's replies with those of a real redis-server."""

from typing import Any

from eraft._impl import resp
from tests.shardkv.commands.redis_server import Connection, ErrorReply, SimpleReply
from tests.shardkv.group import Group


def typed(reply: Any) -> Any:
    """Return a reply value with the kind of reply, for comparison."""
    match reply:
        case SimpleReply() | resp.Simple():
            return ("+", bytes(reply))
        case ErrorReply() | resp.ReplyError():
            return ("-", bytes(reply))
        case dict():
            return [typed(part) for field in reply.items() for part in field]
        case list():
            return [typed(item) for item in reply]
    return reply


def compare(redis: Connection, commands: list[list[bytes]]) -> None:
    """Execute on both and compare every reply."""
    group = Group(wall_ms=2_000_000_000_000)
    group.configure()
    redis.execute(b"FLUSHALL")
    theirs = redis.pipeline(commands)
    for index, (args, reply) in enumerate(zip(commands, theirs, strict=True)):
        ours = group.execute(*args)
        assert typed(ours) == typed(reply), (index, commands[max(index - 8, 0) : index + 1])
