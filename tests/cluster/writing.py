"""A stock client that writes while a test harms or changes a cluster."""

from __future__ import annotations

import itertools
import secrets
import time
from typing import Self

from eraft.tools.demo.demo_writer import Writer
from tests.cli.local import wait_until
from tests.cluster.nodes import Cluster

WRITES = 60


class ClusterWriter(Writer):
    """A context in which one new key after the other is written; `check` reads them again."""

    def __init__(self, cluster: Cluster, name: str = "n1") -> None:
        """Begin at the node with this name."""
        mark = secrets.token_hex(4)  # other tests may have the same cluster
        keys = (f"{mark}:{number}" for number in itertools.count())
        super().__init__("writer", cluster.node(name)["client"], keys)
        self._cluster = cluster

    def __enter__(self) -> Self:
        self.start()
        self.wait_more()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def wait_more(self) -> None:
        """Wait until more writes are acknowledged."""
        since_s = time.monotonic()
        wait_until(
            lambda: self.since(since_s) >= WRITES or bool(self.failure), "writes are acknowledged"
        )

    def check(self, name: str = "n1") -> None:
        """Check that all acknowledged writes are there, and that unknown ones are there or absent.

        A client that begins at the node with this name reads them.
        """
        self.stop()
        assert self.failure == ""
        with self._cluster.client(name) as client:
            pipeline = client.pipeline(transaction=False)
            written = {**self.acknowledged, **self.unknown}
            for key in written:
                pipeline.get(key)
            found = dict(zip(written, pipeline.execute(), strict=True))
        assert {key: found[key] for key in self.acknowledged} == self.acknowledged
        for key, value in self.unknown.items():
            assert found[key] in (value, None)
        assert len(self.acknowledged) >= 2 * WRITES
