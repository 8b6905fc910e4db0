"""Record the traffic of stock libraries again, for `make bench-counts`. Needs redis-server."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from bench.counts.exit_status import status_of
from bench.counts.traffic.recorder import LIBRARIES, record
from bench.counts.traffic.recording import path_of


def _parse(arguments: Sequence[str] | None) -> list[str]:
    parser = argparse.ArgumentParser("python -m bench.counts.traffic", description=__doc__)
    known = ", ".join(LIBRARIES)
    parser.add_argument("libraries", nargs="*", help=f"any of {known} (default: all)")
    # The other benchmarks take names with commas between them.
    names = [it for word in parser.parse_args(arguments).libraries for it in word.split(",")]
    if unknown := [it for it in names if it not in LIBRARIES]:
        parser.error(f"there is no {unknown[0]!r}, only {known}")
    return names or list(LIBRARIES)


def _record_all(names: list[str]) -> None:
    for name in names:
        recording = record(name)
        recording.write(path_of(name))
        commands = sum(len(step.commands) for step in recording.job)
        print(f"{name}: a job has {commands} commands in {len(recording.job)} steps", flush=True)


def main(arguments: Sequence[str] | None = None) -> int:
    return status_of(lambda: _record_all(_parse(arguments)))


if __name__ == "__main__":
    sys.exit(main())
