"""The temporary clusters of `eraft bench --compare`.

There is one cluster for each implementation of the nodes: the compiled one, and pure Python. The
environment variable ERAFT_IMPL chooses between them.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from eraft import _impl
from eraft.databases import CLUSTER
from eraft.errors import ConfigError
from eraft.tools.bench import interrupts
from eraft.tools.cluster_client import credentials, status_report
from eraft.tools.failures import interruptible, restated
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, cluster_start

START_S = 60.0
_VARIABLE = "ERAFT_IMPL"


def check() -> None:
    """Raise ConfigError unless clusters of both implementations can be started and loaded."""
    if _impl.IMPL != "cython":
        if os.environ.get(_VARIABLE):
            raise ConfigError(f"a comparison runs both implementations: unset {_VARIABLE}")
        raise ConfigError(
            "this eraft has no compiled modules, so there is nothing to compare:"
            " install a wheel for this platform, or install it again with a C compiler"
        )
    if credentials.mine.user or credentials.mine.context:
        raise ConfigError(
            "a comparison starts clusters without users and TLS: leave out --password-file and"
            " --tls-ca, also as environment variables"
        )


@contextmanager
def running(impl: str) -> Iterator[status_report.Status]:
    """Yield the status of a new cluster of this implementation, and remove it afterwards."""
    with interruptible():
        with restated(OSError, ConfigError, "the clusters need a directory below the current one"):
            # Not in /tmp, which may be memory, where a sync costs nothing.
            directory = Path(tempfile.mkdtemp(prefix="eraft-bench-", dir=Path.cwd()))
        try:
            flags = cluster_start.StartFlags(None, None, None, None, {}, CLUSTER)
            with _inherited(impl):
                cluster = cluster_start.start(directory, flags, START_S)
            yield status_report.gather({node.id: node.admin for node in cluster.nodes})
        finally:
            _remove(directory)


@contextmanager
def _inherited(impl: str) -> Iterator[None]:
    """Let the processes that the block starts run this implementation."""
    before = os.environ.get(_VARIABLE)
    os.environ[_VARIABLE] = impl
    try:
        yield
    finally:
        if before is None:
            del os.environ[_VARIABLE]
        else:
            os.environ[_VARIABLE] = before


def _remove(directory: Path) -> None:
    """Kill the nodes and remove their files. A second Ctrl-C does not stop this."""
    with interrupts.handled_by(lambda: None):
        if cluster_file.exists(directory):
            for node in cluster_file.read(directory).nodes:
                if node.pid is not None:
                    cluster_nodes.kill(node)
        shutil.rmtree(directory)
