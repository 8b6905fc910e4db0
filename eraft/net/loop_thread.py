"""An event loop in a thread of its own, for callers that block.

The blocking interfaces of `eraft.host` and `eraft.objects` run their node in this thread. So a
program without asyncio can call them from any of its own threads.
"""

import asyncio
import logging
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import uvloop

logger = logging.getLogger("eraft.node")

T = TypeVar("T")


class LoopThread:
    """Runs coroutines for any other thread. It leaves the process's event loop policy alone."""

    def __init__(self, name: str) -> None:
        self._loop = uvloop.new_event_loop()
        self._ended = self._loop.create_future()
        # The thread is a daemon. So a program that forgets `close` ends as in a crash, instead of
        # hanging.
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        async def wait() -> None:
            await self._ended

        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            while not self._ended.done():
                try:
                    runner.run(wait())
                except (SystemExit, KeyboardInterrupt):
                    # The loop goes on, because other threads wait for its answers.
                    logger.exception("an exit in the node's thread cannot end the program")

    def start(self, call: Callable[[], Coroutine[Any, Any, T]]) -> Callable[[], T]:
        """Start a coroutine; return a function that waits for its result.

        If the wait is interrupted, as by Ctrl-C, the coroutine is cancelled.
        """
        if threading.current_thread() is self._thread:
            raise RuntimeError("a blocking call in the event loop's own thread would never return")
        future = asyncio.run_coroutine_threadsafe(call(), self._loop)

        def wait() -> T:
            try:
                return future.result()
            finally:
                future.cancel()

        return wait

    def close(self) -> None:
        """Cancel the coroutines that are left, and end the thread."""
        self._loop.call_soon_threadsafe(self._ended.set_result, None)
        self._thread.join()
