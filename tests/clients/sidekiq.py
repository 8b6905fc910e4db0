"""Sidekiq 7 and 8, run from their sources, because Debian has only 6.4.

`ERAFT_SIDEKIQ_7` and `ERAFT_SIDEKIQ_8` each name a directory with checkouts of `GEMS`. `ERAFT_RUBY`
names the directory of `ruby`, if the one on the PATH is too old.
"""

import os
import shutil
from pathlib import Path

from eraft.cli import sidekiq_fetch
from tests.clients.library import Missing

GEMS = ("sidekiq", "redis-client", "connection_pool")
FETCH = Path(sidekiq_fetch.__file__).with_suffix(".rb")


def install(directory: Path, major: int = 8) -> dict[str, str]:
    """Copy the fetch class to a directory. Return Sidekiq's variables, or raise `Missing`."""
    name = f"ERAFT_SIDEKIQ_{major}"
    sources = Path(os.environ.get(name, "")).absolute()
    libraries = [sources / it / "lib" for it in GEMS]
    if not all(it.is_dir() for it in libraries):
        raise Missing(f"{name} names no directory with the sources of {', '.join(GEMS)}")
    paths = (str(sources / "sidekiq/bin"), os.environ.get("ERAFT_RUBY"), os.environ["PATH"])
    path = os.pathsep.join(filter(None, paths))
    if not shutil.which("ruby", path=path):
        raise Missing("ruby is not installed")
    shutil.copy(FETCH, directory)
    return {"PATH": path, "RUBYLIB": os.pathsep.join(map(str, libraries))}
