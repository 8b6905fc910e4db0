"""Retries with exponential backoff, around any store."""

import logging
import random
import time
from collections.abc import Callable
from typing import Final, TypeVar

from eraft.tools.archive.stores.store import Page, Store, StoreFailed, StoreRefused

logger = logging.getLogger("eraft.archive")

PATIENCE_S: Final = 600.0
"""How long a failed call is retried, once the store has answered any call."""
_FIRST_PATIENCE_S: Final = 25.0
"""The same before the first answer, as the address may be wrong. It outlasts one stalled call."""
_PAUSE_S = 0.05
_LONGEST_PAUSE_S = 4.0
_REFUSALS: Final = 4
"""How often a refused call is retried. The store may renew its credentials in between."""
_WARN_S: Final = 60.0
"""The shortest interval between two warnings."""
_T = TypeVar("_T")


class PatientStore:
    """See `Store`. `create` also returns False if an earlier attempt has made the object."""

    def __init__(self, store: Store) -> None:
        self.url = store.url
        self._store = store
        self._patience_s = _FIRST_PATIENCE_S
        self._warn_s = 0.0

    def prepare(self, folders: tuple[str, ...]) -> None:
        self._store.prepare(folders)

    def create(self, name: str, data: bytes) -> bool:
        return self._retried(lambda: self._store.create(name, data))

    def read(self, name: str, tail_bytes: int = 0) -> bytes | None:
        return self._retried(lambda: self._store.read(name, tail_bytes))

    def list(self, folder: str, after: str, count: int) -> Page:
        return self._retried(lambda: self._store.list(folder, after, count))

    def delete(self, name: str) -> None:
        self._retried(lambda: self._store.delete(name))

    def _retried(self, call: Callable[[], _T]) -> _T:
        until_s = time.monotonic() + self._patience_s
        pause_s = _PAUSE_S
        refusals = 0
        while True:
            try:
                result = call()
                self._patience_s = PATIENCE_S
                return result
            except StoreFailed as error:
                if isinstance(error, StoreRefused):
                    refusals += 1
                now_s = time.monotonic()
                if refusals > _REFUSALS or now_s > until_s:
                    raise
                if pause_s == _LONGEST_PAUSE_S and now_s > self._warn_s:
                    self._warn_s = now_s + _WARN_S
                    logger.warning("still trying to reach the store: %s", error)
            time.sleep(pause_s * random.uniform(0.5, 1))
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
