"""The commands with which a test sets a job aside, as the state machine does."""

from eraft.shardkv.tickets import dead_lists
from eraft.shardkv.tickets.dead_lists import Reason, Record


def set_aside(
    queue: bytes,
    job: bytes,
    command: str = "RPUSH",
    score: str | None = None,
    *,
    reason: Reason = Reason.UNREAD,
    at_ms: int = 1_700_000_000_000,
    standalone: bool = True,
) -> list[list[bytes]]:
    record = Record(reason, 10, at_ms, command, score).encode()
    reasons = dead_lists.reasons_key(queue, standalone=standalone)
    return [
        [b"HSET", reasons, dead_lists.field_of(job), record],
        [b"LPUSH", dead_lists.dead_key(queue, standalone=standalone), job],
    ]
