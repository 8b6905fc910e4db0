"""The stores of an archive: flat maps of names to objects, which are created once."""

import os
import shlex
import sys
import warnings
from contextlib import suppress

from eraft.errors import ConfigError
from eraft.quoting import printable
from eraft.tools.archive.stores import urls
from eraft.tools.archive.stores.directory import DirectoryStore
from eraft.tools.archive.stores.listing import Listing
from eraft.tools.archive.stores.patient import PatientStore
from eraft.tools.archive.stores.store import Store, StoreFailed


def open_store(url: str) -> Store:
    """Return the store of `s3://bucket/prefix`, or of a directory.

    A URL that looks like a mistake is refused, unless it already has an archive.
    """
    shown = printable(os.fsencode(urls.redacted(url)))
    flaw = urls.flaw_of(url)
    store = PatientStore((_bucket if url.startswith("s3://") else DirectoryStore)(url, shown))
    if not flaw:
        return store
    with suppress(StoreFailed):
        if Listing(store).first:
            warnings.warn(f"warning: '{shown}' {flaw}, but it has an archive", stacklevel=1)
            return store
    raise ConfigError(f"the URL '{shown}' {flaw}: give s3://bucket/prefix, /path or ./path")


def _bucket(url: str, shown: str) -> Store:
    try:
        from eraft.tools.archive.stores.s3 import S3Store
    except ModuleNotFoundError as error:
        command = shlex.join([sys.executable, "-m", "pip", "install", "boto3"])
        raise ConfigError(f"S3 needs boto3: {command}") from error
    urls.check_variables()
    return S3Store(url, shown)
