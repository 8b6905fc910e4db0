"""The pushes that a client has repeated while its node was waiting out an outage.

A client that times out closes its connection, and sends the same push on a new one. The writes of
closed connections are executed too, so each attempt would add the job. Only a job's id proves that
two equal requests mean one job: two equal INCRs are two writes.

`RelayQueue` calls `merge` on its carryover during and just after an outage.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from eraft._impl import apply, resp
from eraft.jobs import libraries
from eraft.node.relay.carryover import Run, Sender
from eraft.node.session.patience import postponed
from eraft.node.session.reply_queue import session_of
from eraft.shardkv import transactions

_MERGED: Final = resp.encode_command(
    [transactions.ERROR, b"ERR the push was not executed, as a later connection has repeated it"]
)


def merge(carryover: list[Run], is_optional: Callable[[Sender], bool]) -> None:
    """Replace each push of a closed connection with an error, if a later copy will be executed.

    The copy must come from another connection of the same user, and must not time out sooner. That
    connection must have no command that `is_optional`, or the copy might be dropped with it. A push
    stays if another write of its own connection follows: that may delete the job's other copy.
    """
    unreliable = {run.waiter.queue for run in carryover if is_optional(run.waiter)}
    # By user and command: the id of the client that has sent the last copy, and its deadline.
    copies: dict[tuple[bytes, bytes], tuple[int, float]] = {}
    has_later_write: set[int] = set()
    for waiter, commands in reversed(carryover):
        if (client := session_of(waiter)) is None or waiter.queue in unreliable:
            continue
        own_deadline_s = postponed(waiter, waiter.deadline_s)
        is_closed = client.input_ended or waiter.queue.closed
        for index, command in reversed([*enumerate(commands)]):
            request = client.user, libraries.canonical(command)
            sender, deadline_s = copies.setdefault(request, (client.id, own_deadline_s))
            is_repeated = is_closed and sender != client.id and deadline_s >= own_deadline_s
            if is_repeated and client.id not in has_later_write and _is_push(command):
                commands[index] = _MERGED
            elif command is not _MERGED:
                has_later_write.add(client.id)


def _is_push(command: bytes) -> bool:
    args, _ = apply.read_command(command, 0)
    # The third item of an `_EXEC` has its watched keys. With any, its push may not take effect.
    is_unwatched = args[0] == transactions.EXEC and not args[2]
    return libraries.enqueues([*transactions.parts(args)] if is_unwatched else [args])
