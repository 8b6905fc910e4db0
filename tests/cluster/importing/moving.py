"""The commands of a move into a cluster, and data for its source."""

import random
from pathlib import Path

from eraft.cli.main import main
from eraft.tools.cluster_client import admin
from tests.cli.local import wait_until
from tests.cluster import migration
from tests.cluster.migration import Following, call
from tests.cluster.nodes import Cluster


class Moving:
    """The commands of one move into an empty cluster."""

    def __init__(self, cluster: Cluster, directory: Path, capsys) -> None:
        self.cluster, self.directory, self._capsys = cluster, directory, capsys
        self.front = cluster.node("n1")["client"]
        self._flags = ("--dir", cluster.directory, "--report", directory / "left")

    def follow(self, where: str, *flags: object) -> Following:
        spool = ("--spool", self.directory / "spool")
        return Following(self.directory, where, *self._flags, *spool, *flags)

    def run(self, what: object, *flags: object) -> tuple[int, str]:
        status = main(["import", *map(str, (what, *self._flags, *flags))])
        return status, "".join(self._capsys.readouterr())

    def cut_over(self, where: str, *flags: object) -> tuple[int, str]:
        return self.run(
            f"redis://{where}", "--cut-over", "--spool", self.directory / "spool", *flags
        )

    def write_as_tool(self, name: str, key: str, *rest: str) -> None:
        """Write to database 0 after ERAFT.STORED, which an import does not keep out."""
        where = self.front
        while True:
            with admin.Connection(where) as connection:
                connection.call("ERAFT.STORED")
                try:
                    connection.call(name, "{db0}" + key, *rest)
                    return
                except admin.Refused as refusal:
                    code, *_, where = str(refusal).split()
                    assert code == "MOVED", refusal

    def left_out(self) -> list[str]:
        """Return the keys in the report, each after its database."""
        lines = (self.directory / "left").read_text().splitlines()
        return sorted(" ".join(it.split("\t")[:2]) for it in lines)

    def wait_for_writes(self, where: str) -> None:
        mark = b"%d" % random.getrandbits(60)
        call(where, "SET", "mark", mark)
        wait_until(lambda: call(self.front, "GET", "mark") == mark, "the writes have arrived")


def fill(redis: str, seed: int) -> None:
    for database in migration.DATABASES:
        with migration.client_of(redis, database) as client:
            for n in range(30):
                migration.work(client, random.Random(seed + n))


def refused_when_it_runs(redis: str) -> list[tuple[object, ...]]:
    """Return writes of which the second passes all checks, and fails at eraft."""
    call(redis, "SET", "large", random.Random(1).randbytes(9_000_000))
    payload = call(redis, "DUMP", "large")
    call(redis, "DEL", "large")
    return [
        ("SET", "report", "old"),
        ("RESTORE", "report", 2**45, payload, "REPLACE", "ABSTTL"),
        ("APPEND", "report", "end"),
        ("COPY", "report", "derived"),
        ("RPUSH", "queue", "job"),
    ]
