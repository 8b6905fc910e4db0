"""What a connection's pending replies tell the parser about riding reads."""

from typing import Any


def test_reads_ride_until_the_last_of_their_entries_is_answered(twin: Any) -> None:
    """Before that, a write to another group could overtake them."""
    queue = twin.pending_replies.Queue(twin.resp, *[lambda *_: None] * 4)
    first, second = (queue.open_logged(1, [b"SET", b"GET"], {1: None}, 2, 5.0) for _ in range(2))
    first.fill(b"+OK\r\n$-1\r\n")
    assert queue.riding == 1
    second.fill(b"+OK\r\n$-1\r\n")
    assert queue.riding == 0
