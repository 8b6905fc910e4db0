"""The interface of a store."""

from typing import NamedTuple, Protocol

from eraft.errors import EraftError


class StoreFailed(EraftError):
    """A call has failed. If it writes, its outcome is unknown."""


class StoreRefused(StoreFailed):
    """A call has failed for a reason that time does not mend, such as a missing permission."""


class StaleKeys(StoreRefused):
    """The store refuses the credentials in the environment, which only a new process can renew."""


class Page(NamedTuple):
    """Some names within a folder, in order."""

    names: list[str]
    has_more: bool = False


class Store(Protocol):
    """Objects with names of the form `folder/name`. Any thread may call, and get StoreFailed."""

    url: str
    """For messages: it has no secrets."""

    def prepare(self, folders: tuple[str, ...]) -> None:
        """Let objects be created in these folders."""

    def create(self, name: str, data: bytes) -> bool:
        """Store a whole object durably; return False, and change nothing, if it exists."""

    def read(self, name: str, tail_bytes: int = 0) -> bytes | None:
        """Return an object, or its last `tail_bytes` if that is not 0; None if it is missing."""

    def list(self, folder: str, after: str, count: int) -> Page:
        """Return about `count` names after a name. A store that cannot seek returns them all."""

    def delete(self, name: str) -> None:
        """Delete an object, if it exists."""
