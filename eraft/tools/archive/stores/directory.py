"""A store in a directory, whose files only their owner can read."""

import errno
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from eraft.storage.log_files import sync_directory
from eraft.tools.archive.stores.store import Page, StoreFailed, StoreRefused

_PASSING: Final = (errno.EIO, errno.ESTALE, errno.ETIMEDOUT, errno.EAGAIN, errno.EHOSTDOWN)
"""The errors of a network file system whose server is away."""


class DirectoryStore:
    """See `Store`. `create` syncs a temporary file and links it, which fails if the name exists."""

    def __init__(self, path: str, shown: str) -> None:
        self.url = shown
        self._path = Path(path)

    def prepare(self, folders: tuple[str, ...]) -> None:
        # Only this method makes directories. So if the disk is unmounted later, writes fail instead
        # of landing beneath the mount point.
        with self._restated(""):
            self._path.mkdir(mode=0o700, parents=True, exist_ok=True)
            for folder in folders:
                (self._path / folder).mkdir(mode=0o700, exist_ok=True)
            sync_directory(str(self._path))

    def create(self, name: str, data: bytes) -> bool:
        path = self._path / name
        with self._restated(name):
            with tempfile.NamedTemporaryFile(dir=path.parent, prefix=".") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
                try:
                    os.link(file.name, path)
                    is_new = True
                except FileExistsError:  # an earlier attempt may not have synced the directory
                    is_new = False
            sync_directory(str(path.parent))
        return is_new

    def read(self, name: str, tail_bytes: int = 0) -> bytes | None:
        with (
            self._restated(name),
            suppress(FileNotFoundError),
            open(self._path / name, "rb") as file,
        ):
            if tail_bytes:
                file.seek(max(os.fstat(file.fileno()).st_size - tail_bytes, 0))
            return file.read()
        return None

    def list(self, folder: str, after: str, count: int) -> Page:
        with self._restated(folder), suppress(FileNotFoundError):
            return Page(sorted(it for it in os.listdir(self._path / folder) if it > after))
        return Page([])

    def delete(self, name: str) -> None:
        with self._restated(name):
            (self._path / name).unlink(missing_ok=True)

    @contextmanager
    def _restated(self, name: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            kind = StoreFailed if error.errno in _PASSING else StoreRefused
            raise kind(f"{Path(self.url, name)}: {error.strerror}") from error
