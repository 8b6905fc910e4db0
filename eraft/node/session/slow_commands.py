"""The entries of SLOWLOG for admitted commands, in the form that their clients know.

By the time that a command is answered, it has its logged form: its keys have a tag, and it may be
wrapped in an internal command. Replicas and the relay call this module to undo that.
"""

from collections import deque
from collections.abc import Iterable, Iterator

from eraft import databases
from eraft._shared import pending_replies
from eraft.node.session.reply_queue import PendingReply, session_of
from eraft.node.session.session import Session
from eraft.node.turn import Turn
from eraft.shardkv import flushes, pubsub, transactions
from eraft.shardkv.command_table import tags
from eraft.shardkv.command_table.specs import ALL_COMMANDS, INTERNAL
from eraft.shardkv.idempotency import ONCE


def by_waiter(
    waiters: Iterable[pending_replies.Waiter], commands: Iterable[list[bytes]]
) -> Iterator[tuple[object, list[bytes]]]:
    """Yield the first commands of an entry or a batch, each behind its waiter."""
    return zip((it for it in waiters for _ in range(it.count)), commands, strict=False)


def note_all(turn: Turn, duration_s: float, commands: Iterable[tuple[object, list[bytes]]]) -> None:
    """Add commands that were slow together, if their waiters are clients."""
    slow = turn.timings.slow
    of_clients = (
        (session, waiter, args) for waiter, args in commands if (session := session_of(waiter))
    )
    # Only the last commands are added, as they would push the earlier ones out of the SLOWLOG.
    for session, waiter, args in deque(of_clients, maxlen=slow.room):
        # A FLUSHALL has one waiter for the flushes of several groups, and is added only once.
        if args[0] not in flushes.NAMES or isinstance(waiter, PendingReply):
            note_slow(turn, duration_s, args, session)
        elif waiter not in slow.flushes:
            slow.flushes.add(waiter)
            note_slow(turn, duration_s, [b"FLUSHALL"], session)


def note_slow(turn: Turn, duration_s: float, args: list[bytes], session: Session) -> None:
    """Add a command to SLOWLOG: without its token, and of a transaction only the beginning."""
    tag = databases.TAGS[session.database] if session.standalone else b""
    shown = _as_sent(args, tag) or [session.last_command]
    turn.timings.slow.add(turn.wall_ms, duration_s, shown, session.addr, session.name)


def _as_sent(args: list[bytes], tag: bytes) -> list[bytes]:
    """Return a logged command as its client has sent it, or [] if it is no known command.

    A transaction is shown as EXEC, followed by its first command.
    """
    if args[0] in INTERNAL:
        parts = (it for it in transactions.split(args[-1]) if it[0] != b"ERAFT.ONCE")
        first = _as_sent(next(parts, [b""]), tag)
        return first if args[0] == ONCE or not first else [b"EXEC", *first]
    if args[0] in pubsub.LOGGED:
        return [args[0][1:], *args[2:4]]
    if flushes.sender_of(args):
        return args[:1]
    spec = ALL_COMMANDS.get(args[0].upper())
    if spec is None:
        return []
    return [spec.name.partition(b"|")[0], *tags.remove(spec, args, tag)[1:]]
