"""A batch of writes on its way through the log.

The log gets a batch as one `_BATCH` command, whose id lets the group recognize a repeat.
`BatchServer` makes a `LoggedBatch` as the waiter for that command, and the replica calls `resolve`
or `fail`. Any doubt is answered with AGAIN, as the next attempt finds out what has happened.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eraft._impl import resp
from eraft.node.relay.relay_frames import Answer
from eraft.node.relay_leader.request import Request
from eraft.shardkv import batches

_BATCH = batches.BATCH
_DONE = Answer.DONE
_pack_id = batches.ID.pack


class LoggedBatch(Request):
    """The `Waiter` for a `_BATCH`, and the `ScriptOrigin` of a batch that needs a write set."""

    # As a waiter, it gets the reply to one command: the `_BATCH`.
    count = 1

    @property
    def id(self) -> bytes:
        """The id of the batch in the log, which is the same for all attempts."""
        return _pack_id(self.front, self.start, self.batch_number)

    @property
    def is_first(self) -> bool:
        """Whether no other attempt at this batch is known."""
        return self.attempt_number == 1 and self.newest is self.attempt

    def command(self, commands: bytes, replies: bytes = b"") -> list[bytes]:
        """Return the `_BATCH` for the log. It has `replies` if a write set has made them."""
        return [_BATCH, self.tag, self.id, replies, commands]

    def wait_for_room(self, admit: Callable[[], None]) -> None:
        """Call `admit` when the group's write batch, or the database, may have room again."""
        self._admit = admit
        # With False, the batch is resumed after the clients that have sent little.
        self.context.wait_for_batch(self, False)

    def resume(self) -> None:
        """Called when the write batch has room again."""
        if self.closed or not self.is_led:
            self.answer(Answer.AGAIN)
        else:
            self._admit()

    def tick(self) -> None:
        self.deadline_s = self.turn.now_s + self.turn.answer_s  # only the front times it out
        super().tick()

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer with the encoded replies. Any other result, such as `NotOwned`, means AGAIN."""
        if type(replies[start]) is bytes:
            self.answer(_DONE, replies[start])
        else:
            self.answer(Answer.AGAIN)

    def fail(self, error: resp.ReplyError) -> None:
        """Let the front find out by another attempt whether this one had an effect."""
        self.answer(Answer.AGAIN)

    def route_held(self) -> None:
        """Called if the group cannot run the batch on a write set."""
        self.answer(Answer.AGAIN)

    def on_script_run(self) -> None:
        """Do nothing: the front's next batch comes after the answer."""
