"""A store in a directory, whose files only their owner can read."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from eraft.storage.log_files import sync_directory
from eraft.tools.archive.stores.store import StoreFailed


class DirectoryStore:
    """See `Store`. A link makes a synced file visible, and fails if the name is taken."""

    def __init__(self, path: str) -> None:
        self.url = path
        self._path = Path(path)

    def prepare(self, folders: tuple[str, ...]) -> None:
        # Only now: if its disk is unmounted later, nothing may be written beneath the mount point.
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

    def read(self, name: str) -> bytes | None:
        with self._restated(name), suppress(FileNotFoundError):
            return (self._path / name).read_bytes()
        return None

    def names(self, folder: str) -> Iterator[str]:
        with (
            self._restated(folder),
            suppress(FileNotFoundError),
            os.scandir(self._path / folder) as found,
        ):
            yield from (it.name for it in found)

    def delete(self, name: str) -> None:
        with self._restated(name):
            (self._path / name).unlink(missing_ok=True)

    @contextmanager
    def _restated(self, name: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise StoreFailed(f"{self._path / name}: {error.strerror}") from error
