"""Guards: read methods that run before each call of a `with` block, in the same atomic step.

A lock uses one to refuse the writes of a holder that has lost it. The guards belong to the context
of a thread or task, like any context variable, so the tasks that a block starts have them too.

`BoundMethod.guard` makes a `Guard`, and each call takes the `active` guards along in its request.

A guard has to end in two places: in the context that runs the block, and in the copies of that
context which the block's tasks have. `__exit__` removes it from the first. It cannot reach the
copies, so it switches the shared `Guard` off with `_is_active` instead.
"""

from __future__ import annotations

from asyncio import Future
from contextlib import suppress
from contextvars import ContextVar, Token


class Guard:
    """A `with` block in which one read call guards all calls that go through one client."""

    def __init__(self, client: object, call: bytes) -> None:
        self._client = client
        self._call = call
        """The encoded call of the read method."""
        self._is_active = False
        self._wakeups: set[Future[None]] = set()
        """A future for each guarded call that waits. The call may be waiting only for the guard."""
        self._before: Token[tuple[Guard, ...]]
        """The token of the context variable, which identifies the context that began the block."""

    def __enter__(self) -> None:
        self._is_active = True
        self._before = _guards.set((*_guards.get(), self))

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        # Tasks and threads that the block has started have copies of this guard. After an exception
        # they may still be at work that needs it, so it stays active for them. After a normal end,
        # the block has chosen not to wait for them, so the guard ends for them too.
        self._is_active = kind is not None
        others = tuple(it for it in _guards.get() if it is not self)
        # `reset` is called only for its ValueError, which shows that this is not the context in
        # which the block began. The `set` below overwrites the value that it restores.
        try:
            _guards.reset(self._before)
        except ValueError:
            # The block ends in another context, as when an abandoned generator is closed. The
            # original context cannot be changed from here, and the guard would run before its calls
            # for ever. So switch the guard off.
            self._is_active = False
        # Remove only this guard, because a block that began later may still be open.
        _guards.set(others)
        self._wake_calls()

    def _wake_calls(self) -> None:
        # The block may run in another thread than the member's loop, which changes the set.
        for wakeup in self._wakeups.copy():
            with suppress(RuntimeError):  # The loop has been closed, so no call waits any more.
                wakeup.get_loop().call_soon_threadsafe(wakeup.cancel)


_guards: ContextVar[tuple[Guard, ...]] = ContextVar("eraft.objects.guards", default=())


def active(client: object) -> list[bytes]:
    """Return the calls that guard a client's calls in this context."""
    return [it._call for it in _guards.get() if it._is_active and it._client is client]


def watch(client: object, wakeup: Future[None]) -> None:
    """Cancel the future when the block of one of a client's guards in this context ends."""
    for guard in _guards.get():
        if guard._client is client:
            guard._wakeups.add(wakeup)
            wakeup.add_done_callback(guard._wakeups.discard)
