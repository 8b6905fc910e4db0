"""`python -m bench.archive_age`: the commands of an archive, on a young one and on an old one."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench import s3_server
from bench.programs import BUILD
from bench.scale import WAIT_S, ScaledSystem
from bench.systems import stop, wait_until
from eraft.cli.arguments import positive
from eraft.metaserver.table import ConfigTable
from eraft.tools.archive import objects
from eraft.tools.archive.objects import Base, Header, Track
from eraft.tools.cluster_client import admin
from eraft.tools.terminal.layout import columns
from eraft.tools.times import now_ms

DAY_MS = 86_400_000
ERAFT = (sys.executable, "-m", "eraft", "archive")


def past_objects(node: str, count: int, step_ms: int = 1000) -> Iterator[tuple[str, bytes]]:
    """Yield an archive that a new cluster can continue: it was empty, with a base each day."""
    table, sha256 = ConfigTable.from_dict(admin.ask(node, "STATUS", "TABLE")), ""
    stores = tuple(it.store_id for it in table.nodes.values())
    start_ms, base = now_ms() - 60_000 - count * step_ms, Base(0)
    for sequence in range(1, count + 1):
        time_ms = start_ms + sequence * step_ms
        if time_ms - base.time_ms >= DAY_MS:
            base = Base(sequence, time_ms=time_ms)
        tracks = [
            Track(it, 1, 1, base=base, time_ms=time_ms, anchor=1) for it in table.groups if it
        ]
        header = Header(
            "aged",
            "aged",
            table.mode,
            sequence,
            sha256,
            table.protocol,
            stores,
            time_ms,
            (*tracks,),
        )
        data, sha256 = objects.encode_log(header, b"")
        yield objects.log_name(sequence), data


def measure(server: s3_server.S3Server, node: str, count: int) -> list[tuple[str, ...]]:
    url, environment, rows = f"s3://bench/{count}", os.environ | server.environment, []
    for name, data in past_objects(node, count):
        server.put(f"{count}/{name}", data)

    @contextmanager
    def measured(what: str) -> Iterator[None]:
        server.counts.clear()
        began_s = time.monotonic()
        yield
        counts = (f"{server.counts[it]:,}" for it in ("requests", "listed"))
        rows.append((f"{count:,}", what, f"{time.monotonic() - began_s:.1f}", *counts))

    with measured("status"):
        subprocess.run([*ERAFT, "status", url], env=environment, capture_output=True, check=True)
    following = f"{count}/{objects.log_name(count + 1)}"
    with subprocess.Popen([*ERAFT, "run", url, "--node", node], env=environment) as archiver:
        try:
            with measured("run, until it stores"):
                wait_until(lambda: following in server.objects, WAIT_S, lambda: "the next object")
        finally:
            archiver.kill()
    admin.ask(node, "ARCHIVED", 0, 0, 0)
    return rows


def main(argv: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.archive_age", description=__doc__)
    parser.add_argument("--objects", type=positive, nargs="+", default=[86_400, 604_800])
    parser.add_argument("--delay-ms", type=int, default=20, help="of each request (default 20)")
    args, system, rows = parser.parse_args(argv), ScaledSystem("eraft"), []
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    BUILD.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=BUILD) as directory, s3_server.serving() as server:
        server.delay_s = args.delay_ms / 1000
        try:
            system.start(Path(directory))
            for count in args.objects:
                rows += measure(server, system.node(1).admin, count)
        finally:
            stop(system)
    print(*columns(("objects", "command", "seconds", "requests", "names listed"), rows), sep="\n")


if __name__ == "__main__":
    main()
