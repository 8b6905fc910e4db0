"""Flow control of a connection's input: when it is parsed, and where it waits until then.

The compiled `ConnectionInput` handles the common case by itself, and calls `parse_input` for the
rest. `Connection.resume` calls it too. Parsing stops when the connection has used its share of the
turn, when too many replies are pending, or when a command has to wait. Input that arrives while a
client is blocked or does not read goes into the connection's query buffer.
"""

from __future__ import annotations

from typing import Any

from eraft import limits
from eraft._impl import resp
from eraft.node.clients.connection import Connection
from eraft.node.session.query_buffer import QueryBuffer

# One call of `parse_input` takes at most this much of the turn's budget, so that other connections
# get their share.
CLIENT_WORK_BYTES = limits.ANSWER_WORK_BYTES // 8


def parse_input(connection: Connection) -> None:
    """Parse and admit buffered input, until it ends or the connection has to wait."""
    parser = connection.parser
    replies = connection.replies
    budget = connection.turn.answer_budget
    # Budgets count work in bytes, downwards. This call stops when the budget has fallen to here.
    stop_bytes = max(budget.left_bytes - CLIENT_WORK_BYTES, 0)
    while connection.awaits is None and not connection.closed and not connection.awaits_reader:
        large = replies.size_bytes > limits.REPLY_PIECE_BYTES
        if budget.left_bytes <= stop_bytes or (large and replies.output):
            connection.wait_for_turn()
            return
        if len(replies) > limits.CLIENT_PENDING_REPLIES:
            connection.pause()
            connection.service.waiting.hold(connection)
            return
        # All commands are answered, so the room that was reserved for their replies is free again.
        if not len(replies) and not large:
            parser.reserved_bytes = 0
        if connection.memory.scarce:
            # Memory is scarce, so reserve all room for replies. Then no read rides, and writes that
            # return values take the slow path.
            parser.reserved_bytes = max(parser.reserved_bytes, limits.RESERVED_REPLY_BYTES)
        # Always ask the parser anew why it stops, because the write batch may have space by now.
        before_bytes = parser.buffered_bytes
        has_reads = connection.reads > 0
        items = _parse_slowly(connection) if connection.output_full else parser.parse(has_reads)
        parsed_bytes = before_bytes - parser.buffered_bytes
        budget.left_bytes -= parsed_bytes * limits.REQUEST_WORK_PER_BYTE
        budget.left_bytes -= parser.inspections * limits.INSPECTION_WORK_BYTES
        if not items and parser.stopped in (resp.NEED_DATA, resp.BROKEN):
            if connection.query_buffer is None:
                return
            _feed(connection, connection.query_buffer)
        connection.admit(items)
        # READS_FIRST means that the next command must not overtake earlier ones. It waits for
        # riding reads, for other reads, or in standalone mode (`tag`) for the commands in another
        # relay queue. `on_read_done` resumes the connection in the second case.
        if parser.stopped == resp.READS_FIRST and replies.riding:
            connection.pause()
            replies.on_ridden = connection.resume_later
        elif parser.stopped == resp.READS_FIRST and connection.reads:
            connection.pause()
        elif parser.stopped == resp.READS_FIRST and parser.tag and replies.writing:
            connection.pause()
            replies.on_answered = connection.resume_later
        elif parser.stopped == resp.BATCH_FULL:
            _on_batch_full(connection)


def _on_batch_full(connection: Connection) -> None:
    """Wait for space in the batch. In an outage, take the slow path, whose wait has a deadline."""
    if connection.parser.tag and connection.relays.is_stuck(connection.session.database):
        connection.admit(_parse_slowly(connection))
    else:
        connection.pause()
        connection.wait_for_batch()


def _parse_slowly(connection: Connection) -> list[Any]:
    """Parse the next command for the slow path."""
    connection.parser.fast = False
    items = connection.parser.parse(connection.reads > 0)
    # This turns the fast path on again, if the session allows it.
    connection.sync_session()
    return items


def buffer_input(connection: Connection, data: bytes) -> None:
    """Buffer the input of a client that is blocked or does not read its replies.

    Later input comes here too, until the query buffer is empty.
    """
    limit_bytes = connection.memory.input_limit_bytes
    if connection.input_bytes + len(data) > limit_bytes:
        connection.evict(
            f"more than {limit_bytes} bytes were sent before earlier replies were read"
        )
        return
    if connection.query_buffer is None:
        connection.query_buffer = QueryBuffer()
    connection.query_buffer.add(data)
    # A subscriber may change its subscriptions although it does not read.
    if connection.has_subscribed and connection.awaits is None:
        connection.resume_later()


def _feed(connection: Connection, query_buffer: QueryBuffer) -> None:
    """Give the parser the next piece of the query buffer."""
    piece = query_buffer.pop()
    if not query_buffer:
        connection.query_buffer = None
    if connection.reads:
        connection.count_unanswered(len(piece))
    connection.parser.feed(piece)
