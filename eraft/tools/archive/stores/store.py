"""The interface of a store."""

from collections.abc import Iterator
from typing import Protocol

from eraft.errors import EraftError


class StoreFailed(EraftError):
    """A call has failed. If it writes, its outcome is unknown."""


class Store(Protocol):
    """Objects with names of the form `folder/name`. Any thread may call, and get StoreFailed."""

    url: str

    def prepare(self, folders: tuple[str, ...]) -> None:
        """Let objects be created in these folders."""

    def create(self, name: str, data: bytes) -> bool:
        """Store a whole object durably; return False, and change nothing, if it exists."""

    def read(self, name: str) -> bytes | None:
        """Return an object, None if there is none."""

    def names(self, folder: str) -> Iterator[str]:
        """Yield the names within a folder, in any order."""

    def delete(self, name: str) -> None:
        """Delete an object, if it exists."""
