"""The stores of an archive: flat maps of names to objects, which are created once."""

import re

from eraft.errors import ConfigError
from eraft.tools.archive.stores.directory import DirectoryStore
from eraft.tools.archive.stores.store import Store


def open_store(url: str) -> Store:
    """Return the store of `s3://bucket/prefix`, or of a directory."""
    if url.startswith("s3://"):
        try:
            from eraft.tools.archive.stores.s3 import S3Store
        except ModuleNotFoundError as error:
            raise ConfigError(f"S3 needs {error.name}: pip install 'eraft[s3]'") from error
        return S3Store(url)
    if re.match(r"(?i)\w+:/|s3:|s3//", url):  # a mistyped URL must not become a local directory
        raise ConfigError(f"{url}: an archive is in a directory, or at s3://bucket/prefix")
    return DirectoryStore(url)
