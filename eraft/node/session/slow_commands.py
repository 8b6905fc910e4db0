"""The entry of SLOWLOG for an admitted command, in the form that its client knows."""

from eraft import databases
from eraft.node.session.session import Session
from eraft.node.turn import Turn
from eraft.shardkv import pubsub, transactions
from eraft.shardkv.command_table import tags
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL
from eraft.shardkv.idempotency import ONCE


def note_slow(turn: Turn, duration_s: float, args: list[bytes], session: Session) -> None:
    """Add a command to SLOWLOG: without its token, and of a transaction only the beginning."""
    tag = databases.TAGS[session.database] if session.standalone else b""
    shown = _as_sent(args, tag) or [session.last_command]
    turn.timings.slow.add(turn.wall_ms, duration_s, shown, session.addr, session.name)


def _as_sent(args: list[bytes], tag: bytes) -> list[bytes]:
    if args[0] in INTERNAL:
        parts = (it for it in transactions.split(args[-1]) if it[0] != b"ERAFT.ONCE")
        first = _as_sent(next(parts, [b""]), tag)
        return first if args[0] == ONCE or not first else [b"EXEC", *first]
    if args[0] in pubsub.LOGGED:
        return [args[0][1:], *args[2:4]]
    if args[0] not in ALL_COMMANDS:
        return []
    name, *rest = tags.remove(ALL_COMMANDS[args[0]], args, tag)
    return [name.partition(b"|")[0], *rest]
