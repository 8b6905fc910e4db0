"""A batch of writes on its way through the log."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eraft._impl import resp
from eraft.node.relay.relay_frames import Answer
from eraft.node.relay_leader.request import Request
from eraft.shardkv import batches

_BATCH, _DONE, _pack_id = batches.BATCH, Answer.DONE, batches.ID.pack


class LoggedBatch(Request):
    """The waiter for `_BATCH`, and the client of its script if it needs a write set."""

    count = 1

    @property
    def id(self) -> bytes:
        """Its name in the log."""
        return _pack_id(self.front, self.start, self.batch_number)

    @property
    def is_first(self) -> bool:
        """Whether no other attempt at this batch is known."""
        return self.attempt_number == 1 and self.newest is self.attempt

    def command(self, commands: bytes, replies: bytes = b"") -> list[bytes]:
        """Return its command for the log."""
        return [_BATCH, self.tag, self.id, replies, commands]

    def wait_for_room(self, admit: Callable[[], None]) -> None:
        """Call back when the group's write batch has been proposed."""
        self._admit = admit
        self.context.wait_for_batch(self, False)

    def resume(self) -> None:
        """End `wait_for_room`."""
        if self.closed or not self.is_led:
            self.answer(Answer.AGAIN)
        else:
            self._admit()

    def tick(self) -> None:
        self.deadline_s = self.turn.now_s + self.turn.answer_s  # a slow disk has to finish one
        super().tick()

    def resolve(self, replies: list[Any], start: int) -> None:
        """Answer with the replies that the log has kept."""
        if type(replies[start]) is bytes:
            self.answer(_DONE, replies[start])
        else:
            self.answer(Answer.AGAIN)

    def fail(self, error: resp.ReplyError) -> None:
        """Let the front find out by another attempt whether this one had an effect."""
        self.answer(Answer.AGAIN)

    def route_held(self) -> None:
        """Called if the group cannot run its script."""
        self.answer(Answer.AGAIN)

    def on_script_run(self) -> None:
        """Do nothing: the front's next batch comes after the answer."""
