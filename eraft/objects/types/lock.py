"""A replicated lock with a lease and a fencing token.

It is a queue lock (CLH): each contender adds a claim that names the claim ahead of it, and waits
only for that one. So the lock is fair, and a release wakes one waiter. The claim with none ahead
holds the lock. A claim's token is its key in the state, and tokens grow along the line.

An expired lease only lets the next contender remove the claim. Until then the claim is still good,
so an outage alone takes no lock away, and no check depends on a clock.

`Lock` has the replicated methods. `Hold` runs only in the caller's process, and calls them for a
`with` block.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import copy_context
from math import inf
from typing import Any, Final, TypedDict

from eraft.errors import EraftError, NotApplied, RequestError
from eraft.objects.replicated import Replicated, read, write
from eraft.objects.types.durations import check_duration

logger = logging.getLogger("eraft.objects")

_LAST: Final = "last"
"""The key under which the state has the token of the last claim in the line."""
_RELEASED: Final = -inf
"""The `expires_at` of a released claim. Such a claim stays until the claim behind it removes it."""
_RENEWALS_PER_LEASE: Final = 3


class LockLost(EraftError):
    """The token no longer holds its lock, so the call has had no effect."""


class _Claim(TypedDict):
    ahead: int | None
    lease_s: float
    expires_at: float


class Lock(Replicated, name="eraft.Lock"):
    """A lock that is free again when its holder dies. It is not reentrant."""

    def hold(self, lease_s: float = 10, timeout_s: float | None = None) -> Hold:
        """Return a context for `with` or `async with`, which waits for the lock and has its token.

        The lease is renewed in the background. If the lock is lost all the same, the calls in the
        block raise `LockLost`. Entering raises TimeoutError after `timeout_s`.
        """
        return Hold(self, lease_s, timeout_s)

    @write
    def try_acquire(self, lease_s: float) -> int | None:
        """Take the lock and return its token, or return None if somebody holds it or waits."""
        token, is_held = self._join(lease_s)
        if not is_held:
            self.release(token)
        return token if is_held else None

    @write
    def renew(self, token: int) -> None:
        """Let the lease begin again; `LockLost` if the token has lost the lock."""
        claim = self._claim(token)
        claim["expires_at"] = self.now + claim["lease_s"]

    @write
    def release(self, token: int) -> None:
        """Give the lock up; `LockLost` if the token has lost it."""
        claim = self._claim(token)
        # The claim behind this one names it, so it has to stay. It only counts as expired.
        if self.state[_LAST] != token:
            claim["expires_at"] = _RELEASED
            return
        del self.state[token]
        if claim["ahead"] is None:
            del self.state[_LAST]
        else:
            self.state[_LAST] = claim["ahead"]

    @read
    def check(self, token: int) -> None:
        """Raise `LockLost` unless the token holds the lock."""
        if self._claim(token)["ahead"] is not None:
            raise LockLost(f"token {token} does not hold {self!r} yet")

    @write
    def _join(self, lease_s: float) -> tuple[int, bool]:
        """Add a claim at the end of the line. Return its token, and whether it holds the lock."""
        check_duration("lease_s", lease_s)
        if not lease_s:
            raise ValueError("a lock without any lease could not be held")
        token = self.new_id()
        claim = _Claim(ahead=self.state.get(_LAST), lease_s=lease_s, expires_at=self.now + lease_s)
        self.state[token] = claim
        self.state[_LAST] = token
        return token, self._move_up(claim) is None

    @write
    def _wait_for_turn(self, token: int, timeout_s: float) -> bool:
        """Wait until a claim holds the lock. Return False if it has expired and was removed."""
        if token not in self.state:
            return False
        if ahead := self._move_up(self._claim(token)):
            self.wait(until=ahead["expires_at"], timeout_s=timeout_s)
        self.renew(token)
        return True

    def _move_up(self, claim: _Claim) -> _Claim | None:
        """Remove the expired claims right ahead of a claim, and return the live one there."""
        while claim["ahead"] is not None:
            ahead: _Claim = self.state[claim["ahead"]]
            if ahead["expires_at"] > self.now:
                return ahead
            del self.state[claim["ahead"]]
            claim["ahead"] = ahead["ahead"]
        return None

    def _claim(self, token: int) -> _Claim:
        if type(token) is not int:
            raise TypeError(f"{token!r} is not the token of a lock")
        claim: _Claim | None = self.state.get(token)
        if claim is None or claim["expires_at"] == _RELEASED:
            raise LockLost(f"token {token} has lost {self!r}, or has released it")
        return claim


class Hold:
    """One stay in a lock: it waits for the lock, renews the lease, and guards the block's calls.

    A task of the member, the keeper, makes the claim, renews it and releases it. Cancelling the
    caller does not cancel the keeper, so no claim is left behind.

    The *guard* runs `Lock.check` before each call of the block, in the same atomic step. The
    *bridge* carries calls from the caller's thread into the member's event loop.
    """

    def __init__(self, lock: Lock, lease_s: float, timeout_s: float | None) -> None:
        self._lock = lock
        self._lease_s = lease_s
        self._timeout_s = timeout_s
        self._bridge = lock._remote.bridge
        self._is_used = False
        self._guard: AbstractContextManager[None]
        self._is_over = asyncio.Event()
        """Tells the keeper to release its claim."""
        self._keeper: asyncio.Task[None]

    def __enter__(self) -> int:
        with self._entering():
            return self._guarded(self._bridge.run(self._acquire))

    def __exit__(self, *exception: Any) -> None:
        self._guard.__exit__(*exception)
        self._end()
        with suppress(NotApplied):  # The member has stopped, so the lease ends the claim.
            self._bridge.run(self._released)

    async def __aenter__(self) -> int:
        with self._entering():
            return self._guarded(await self._bridge.run_async(self._acquire))

    async def __aexit__(self, *exception: Any) -> None:
        self._guard.__exit__(*exception)
        self._end()
        with suppress(NotApplied):
            await self._bridge.run_async(self._released)

    @contextmanager
    def _entering(self) -> Iterator[None]:
        """End the stay if the caller does not get its token, even if the lock is held already."""
        if self._is_used:
            raise RuntimeError("call `hold` anew for each `with`")
        self._is_used = True
        try:
            yield
        except BaseException:
            self._end()
            raise

    def _guarded(self, token: int) -> int:
        self._guard = self._lock.check.guard(token)
        self._guard.__enter__()
        return token

    def _end(self) -> None:
        self._bridge.call_soon(self._is_over.set)

    async def _released(self) -> None:
        await asyncio.wait([self._keeper])

    async def _acquire(self) -> int:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + (inf if self._timeout_s is None else self._timeout_s)
        while True:
            # Joining is a task of its own, so that the keeper gets the token even if the caller is
            # cancelled. It runs in the caller's context, so that the caller's guards apply.
            joining = self._bridge.start_task(self._lock._join.aio(self._lease_s), copy_context())
            self._keeper = self._bridge.start_task(self._keep(joining))
            token, is_held = await asyncio.shield(joining)
            if is_held or await self._take_turn(token, max(deadline_s - loop.time(), 0)):
                return token
            self._keeper.cancel()  # The claim is gone, so a new one goes to the end of the line.

    async def _take_turn(self, token: int, timeout_s: float) -> bool:
        try:
            return await self._lock._wait_for_turn.aio(token, timeout_s)
        except TimeoutError:
            self._is_over.set()
            await self._released()
            raise TimeoutError(f"{self._lock!r} was not free within {self._timeout_s} s") from None

    async def _keep(self, joining: asyncio.Task[tuple[int, bool]]) -> None:
        """Renew a claim until the stay is over, and then release it."""
        await asyncio.wait([joining])
        if joining.cancelled() or joining.exception():
            return
        token, _ = joining.result()
        try:
            while not await _is_set_within(self._is_over, self._lease_s / _RENEWALS_PER_LEASE):
                with suppress(RequestError):
                    await self._lock.renew.aio(token)
            await self._lock.release.aio(token)
        except LockLost as error:
            logger.warning("%s", error)
        except RequestError as error:
            logger.warning("%r stays held until its lease ends: %s", self._lock, error)


async def _is_set_within(event: asyncio.Event, duration_s: float) -> bool:
    with suppress(TimeoutError):
        async with asyncio.timeout(duration_s):
            await event.wait()
    return event.is_set()
